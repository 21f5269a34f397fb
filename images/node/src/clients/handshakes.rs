//! Lends the steps of TLS handshakes to workers, and decides when a step waits for one.

use alloc::vec::Vec;

use base::{Duration, Instant};
use service::Job;
use tls::Step;

use super::ConnectionKey;

/// Steps wait for a worker that has another step, because that is soon done. After this time it may be
/// standing still, and they run on the first processor.
const PATIENCE: Duration = Duration::from_millis(100);

/// A step on its way to a worker, or back.
#[derive(Debug)]
pub(crate) struct HandshakeJob {
    pub(super) socket: ConnectionKey,
    pub(super) step: Step,
}

impl Job for HandshakeJob {
    fn run(&mut self, _elapsed: &dyn Fn() -> Duration) {
        self.step.run();
    }
}

/// The steps that are not with their sessions.
#[derive(Debug, Default)]
pub(crate) struct Handshakes {
    /// How many more steps could run on workers now.
    pub(crate) free_workers: usize,
    /// The steps that the node has yet to give to workers.
    pub(crate) outgoing: Vec<HandshakeJob>,
    /// The steps that have run.
    pub(super) returned: Vec<HandshakeJob>,
    /// The number of steps that have been lent, and have not returned.
    lent: usize,
    last_lent_at: Instant,
}

impl Handshakes {
    /// Takes a step for one of the free workers.
    pub(super) fn lend(&mut self, socket: ConnectionKey, step: Step, now: Instant) {
        self.free_workers -= 1;
        self.lent += 1;
        self.last_lent_at = now;
        self.outgoing.push(HandshakeJob { socket, step });
    }

    pub(crate) fn take_back(&mut self, job: HandshakeJob) {
        self.lent -= 1;
        self.returned.push(job);
    }

    /// Until when further steps wait for a worker, if they do.
    pub(super) fn waits_until(&self) -> Option<Instant> {
        (self.free_workers == 0 && self.lent > 0).then(|| self.last_lent_at + PATIENCE)
    }

    pub(super) fn must_wait(&self, now: Instant) -> bool {
        self.waits_until().is_some_and(|until| now < until)
    }
}
