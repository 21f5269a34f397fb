//! Which of the node's further processors has whose job, and how much each has worked.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

use base::Duration;
use service::Job;
use wire::ServiceId;

/// Whose job it is.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Lender {
    Service(ServiceId),
    /// The connections of the node, for TLS.
    Clients,
}

/// What a processor has done.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Work {
    /// The number of jobs that it has returned.
    pub(crate) jobs: u64,
    pub(crate) busy: Duration,
}

/// A processor other than the first.
#[derive(Clone, Copy, Debug, Default)]
struct Worker {
    /// Set while it has a job.
    lender: Option<Lender>,
    work: Work,
}

/// The workers, each known by the number of its processor, from 1 on.
#[derive(Debug)]
pub(crate) struct Workers {
    all: Vec<Worker>,
    /// Invariant: the processors without a lender. The one that has worked last goes next, because its caches
    /// are warm, and it may not have halted yet.
    free: Vec<usize>,
    /// Jobs are only made for free workers, but two lenders may count on the same one.
    waiting: VecDeque<(Lender, Box<dyn Job>)>,
}

impl Workers {
    /// The workers of a node with so many processors.
    pub(crate) fn new(processors: usize) -> Workers {
        let free: Vec<usize> = (1..processors).rev().collect();
        Workers { all: alloc::vec![Worker::default(); free.len()], free, waiting: VecDeque::new() }
    }

    pub(crate) fn free(&self) -> usize {
        self.free.len()
    }

    /// What each worker has done, in the order of their numbers.
    pub(crate) fn work(&self) -> impl Iterator<Item = Work> {
        self.all.iter().map(|worker| worker.work)
    }

    pub(crate) fn submit(&mut self, lender: Lender, job: Box<dyn Job>) {
        self.waiting.push_back((lender, job));
    }

    /// The next job that can begin, with its processor.
    pub(crate) fn poll_job(&mut self) -> Option<(usize, Box<dyn Job>)> {
        let processor = self.free.pop_if(|_| !self.waiting.is_empty())?;
        let (lender, job) = self.waiting.pop_front()?;
        self.all[processor - 1].lender = Some(lender);
        Some((processor, job))
    }

    /// Frees a processor whose job `took` so long. Returns whose job that is, if it had one.
    pub(crate) fn take_back(&mut self, processor: usize, took: Duration) -> Option<Lender> {
        let worker = self.all.get_mut(processor.checked_sub(1)?)?;
        let lender = worker.lender.take()?;
        worker.work = Work { jobs: worker.work.jobs + 1, busy: worker.work.busy + took };
        self.free.push(processor);
        Some(lender)
    }
}
