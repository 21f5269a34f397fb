//! Runs the node's jobs on the further processors. Each has a mailbox in each direction, and at most one job.

use alloc::boxed::Box;
use alloc::vec::Vec;

use base::{Duration, Instant};
use mailbox::{Mailbox, Receiver};
use node::{FinishedJob, Job, Node};
use platform::clock::Clock;
use platform::memory;
use platform::processors::{self, Processors};

/// A worker looks for its next job for this long before it halts, because waking it takes longer.
const POLL_FOR: Duration = Duration::from_micros(50);
/// A worker [flushes its TLB](memory::flush_translations) whenever it has worked for this long.
const FLUSH_EVERY: Duration = Duration::from_millis(100);

#[derive(Default)]
struct Mailboxes {
    jobs: Mailbox<Box<dyn Job>>,
    results: Mailbox<FinishedJob>,
}

/// The workers, as the first processor sees them.
pub struct Workers {
    processors: Processors,
    /// Those of processor 1 come first.
    mailboxes: &'static [Mailboxes],
    /// The processors that have a job. The event loop looks at no others.
    busy: Vec<usize>,
}

impl Workers {
    /// Lets all processors but the first wait for jobs.
    pub fn start(processors: Processors) -> Workers {
        tls::identify_processors(processors::current);
        let mailboxes =
            &*Vec::from_iter((1..processors.count()).map(|_| Mailboxes::default())).leak();
        for (processor, own) in (1..).zip(mailboxes) {
            processors.run(processor, move || work(processor, own, processors));
        }
        Workers { processors, mailboxes, busy: Vec::with_capacity(mailboxes.len()) }
    }

    /// Gives a job to a processor that has none.
    #[inline(never)]
    pub fn lend(&mut self, processor: usize, job: Box<dyn Job>) {
        self.busy.push(processor);
        if self.mailboxes[processor - 1].jobs.put(job) == Receiver::Asleep {
            self.processors.call(processor);
        }
    }

    /// Returns the jobs that have ended to the node.
    #[inline]
    pub fn return_jobs(&mut self, node: &mut Node, now: Instant) {
        if self.has_input() {
            self.busy.retain(|&processor| {
                let result = self.mailboxes[processor - 1].results.take();
                result.map(|finished| node.handle_job(finished, now)).is_none()
            });
        }
    }

    /// Whether a job has ended.
    #[inline]
    pub fn has_input(&self) -> bool {
        self.awaited().any(|it| it.results.is_full())
    }

    /// Lets the end of a job interrupt the first processor. Returns whether one has ended already.
    #[inline]
    pub fn arm(&self) -> bool {
        self.awaited().any(|it| it.results.arm())
    }

    /// Undoes [`Workers::arm`].
    #[inline]
    pub fn disarm(&self) {
        self.awaited().for_each(|it| it.results.disarm());
    }

    #[inline]
    fn awaited(&self) -> impl Iterator<Item = &Mailboxes> {
        self.busy.iter().map(|processor| &self.mailboxes[processor - 1])
    }
}

/// The loop of a worker.
fn work(processor: usize, own: &Mailboxes, processors: Processors) -> ! {
    let clock = Clock::new();
    let mut unflushed = Duration::ZERO;
    loop {
        let mut job = next_job(&own.jobs, clock);
        let began = clock.now();
        job.run(&|| clock.now().since(began));
        let took = clock.now().since(began);
        if own.results.put(FinishedJob { job, processor, took }) == Receiver::Asleep {
            processors.call(0);
        }
        unflushed = unflushed + took;
        if unflushed >= FLUSH_EVERY {
            unflushed = Duration::ZERO;
            memory::flush_translations();
        }
    }
}

fn next_job(jobs: &Mailbox<Box<dyn Job>>, clock: Clock) -> Box<dyn Job> {
    let halt_at = clock.now() + POLL_FOR;
    loop {
        if let Some(job) = jobs.take() {
            return job;
        }
        if clock.now() < halt_at {
            core::hint::spin_loop();
            continue;
        }
        if !jobs.arm() {
            processors::await_call();
        }
        jobs.disarm();
    }
}
