//! The further processors of the machines.
//!
//! A job shares nothing with its node but a flag that ends it earlier. So a job of any length that returns
//! after any delay covers all that real processors can do.

use std::cell::Cell;

use base::{Duration, NodeId};
use node::{FinishedJob, Job};

use super::World;
use super::event::Event;
use crate::counts::Kind;

/// The range of the time that each step of a job takes.
const STEP: (Duration, Duration) = (Duration::from_micros(400), Duration::from_millis(3));
/// While faults are injected, one worker in so many stands still before it returns its job.
const STALLS_EVERY: u64 = 100;
const STALL_MAX: Duration = Duration::from_secs(5);

impl World {
    /// Runs a job, and schedules its return.
    pub(super) fn run_job(&mut self, id: NodeId, processor: usize, mut job: Box<dyn Job>) {
        let (step, clock) = (self.prng.duration_between(STEP.0, STEP.1), Cell::new(Duration::ZERO));
        job.run(&|| {
            clock.set(clock.get() + step);
            clock.get()
        });
        self.counts.increment(Kind::Jobs);
        let mut took = clock.get();
        if self.injects_faults && self.prng.chance(1, STALLS_EVERY) {
            self.counts.increment(Kind::WorkerStalls);
            // Stalls of all orders of magnitude are equally likely.
            let most = Duration::from_nanos(STALL_MAX.as_nanos() >> self.prng.below(8));
            took = took + self.prng.duration_between(Duration::ZERO, most);
        }
        let (boot, job) = (self.machine(id).boot, FinishedJob { processor, job, took });
        self.queue.push(self.now + took, Event::JobDone { id, boot, job });
    }

    pub(super) fn return_job(&mut self, id: NodeId, boot: u64, finished: FinishedJob) {
        let (now, processor, took) = (self.now, finished.processor, finished.took);
        let machine = self.machine_mut(id);
        let local = machine.local(now);
        let Some(node) = machine.node.as_mut().filter(|_| machine.boot == boot) else { return };
        node.handle_job(finished, local);
        self.trace.log(now, || {
            format!("processor {processor} of node {id} returns its job after {took}")
        });
        self.drain(id);
    }
}
