//! Gives services the processor time that the node's own work leaves, and its further processors.

use alloc::boxed::Box;
use core::any::Any;
use core::cell::Cell;

use base::{Duration, Instant, limits};
use service::{Event, FinishedJob, Job, Slice};
use wire::ServiceId;

use super::{Node, Pending};
use crate::clients::HandshakeJob;
use crate::output::Output;
use crate::workers::Lender;

const SLICE_MAX: Duration = Duration::from_micros(limits::SLICE_MAX_US);
const SLICE_STRETCHED_MAX: Duration = Duration::from_micros(limits::SLICE_STRETCHED_MAX_US);
/// A slice is stretched to this many times the iteration before it.
const ITERATIONS_PER_SLICE: u64 = 40;
const SIMULATED_STEP: Duration =
    Duration::from_micros(limits::SLICE_MAX_US / Slice::SIMULATED_STEPS);

impl Node {
    /// Whether a service waits for [`Node::run_slice`].
    #[inline]
    pub fn wants_slice(&self) -> bool {
        !self.slices.is_empty()
    }

    /// Lets a service work after the iteration that began at `now` and `took` so long, until input comes or
    /// the node is `due`. However busy the node is, the service gets half as much time as the iteration, up
    /// to a whole slice. Outputs may follow.
    #[inline(never)]
    pub fn run_slice(
        &mut self,
        elapsed: &dyn Fn() -> Duration,
        has_input: &dyn Fn() -> bool,
        took: Duration,
        due: Option<Instant>,
        now: Instant,
    ) {
        let Some(service) = self.slices.pop_front() else { return };
        let min = Duration::from_nanos(took.as_nanos() / 2).min(SLICE_MAX);
        let whole = took.times(ITERATIONS_PER_SLICE).clamp(SLICE_MAX, SLICE_STRETCHED_MAX);
        let max = due.map_or(whole, |due| due.since(now + took)).clamp(min, whole);
        let slice = Slice { elapsed, has_input, min, max, free_workers: self.workers.free() };
        self.services.notify(ServiceId::new(service), Event::Slice(slice), now);
        self.pending = Pending::Anything;
    }

    pub(super) fn lend_job(&mut self, lender: Lender, job: Box<dyn Job>) {
        self.workers.submit(lender, job);
        self.begin_job();
    }

    fn begin_job(&mut self) {
        self.outputs
            .extend(self.workers.poll_job().map(|(processor, job)| Output::Job(processor, job)));
    }

    /// Takes back the job of an [`Output::Job`].
    ///
    /// # Panics
    /// If its processor had no job.
    pub fn handle_job(&mut self, finished: FinishedJob, now: Instant) {
        self.note_time(now);
        let lender = self.workers.take_back(finished.processor, finished.took);
        match lender.expect("the processor had a job") {
            Lender::Service(service) => {
                self.services.notify(service, Event::Workers(finished), now)
            }
            Lender::Clients => {
                let job = (finished.job as Box<dyn Any>).downcast::<HandshakeJob>();
                self.clients.handshakes().take_back(*job.expect("clients have no other jobs"));
                self.has_moved = true;
            }
        }
        self.begin_job();
        self.pending = Pending::Anything;
    }

    /// For callers without a running clock: [`Node::handle_deadline`], and a slice of fixed length.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.handle_deadline(now);
        let clock = Cell::new(SIMULATED_STEP);
        let elapsed = || clock.replace(clock.get() + SIMULATED_STEP);
        self.run_slice(&elapsed, &|| false, Duration::ZERO, None, now);
    }

    /// When to call [`Node::handle_timeout`].
    pub fn poll_timeout(&self, now: Instant) -> Option<Instant> {
        let slice = (self.wants_slice() && !self.is_stopped).then_some(self.called.min(now));
        Instant::earliest([slice, self.poll_deadline(now)])
    }
}
