//! Graceful shutdown: transfers leadership, so that no election timeout has to pass, and completes pending
//! writes.

use base::{Duration, Instant};
use kv::KvService;
use shell::Source;

use super::Node;
use crate::journal::Level;
use crate::output::{Output, Stop};

/// Maximum duration of a shutdown. After that, the other nodes have to notice that this one is gone; no
/// acknowledged write is lost.
const LEAVE_WITHIN: Duration = Duration::from_millis(500);

/// A shutdown in progress.
#[derive(Debug)]
pub(super) struct Leaving {
    stop: Stop,
    until: Instant,
}

impl Leaving {
    pub(super) fn until(&self) -> Instant {
        self.until
    }
}

impl Node {
    /// Replies to the shutdown command, and starts to shut down.
    pub(super) fn leave(&mut self, source: &Source, farewell: &str, stop: Stop, now: Instant) {
        self.console.answer(source, farewell, 0);
        if self.leaving.is_some() {
            return;
        }
        let patience = match self.replica.hand_over(None, now) {
            Ok(to) => {
                let text = format_args!("transferring leadership to node {to}");
                self.journal.note(now, Level::Info, "node", text);
                LEAVE_WITHIN
            }
            Err(_) if self.leads() => Duration::ZERO,
            Err(_) => LEAVE_WITHIN,
        };
        self.leaving = Some(Leaving { stop, until: now + patience });
    }

    /// Transfers leadership if the node was elected during the shutdown.
    pub(super) fn hand_over_if_leaving(&mut self, now: Instant) {
        if self.leaving.is_some() && self.leads() {
            // An error means that a transfer is impossible or already in progress.
            let _ = self.replica.hand_over(None, now);
        }
    }

    /// Stops the node once there is nothing left to wait for.
    pub(super) fn stop_if_left(&mut self, now: Instant) {
        let is_busy = self.leads() || self.state.serving().is_some_and(KvService::has_writes);
        let Some(leaving) = self.leaving.take_if(|leaving| !is_busy || now >= leaving.until) else {
            return;
        };
        self.is_stopped = true;
        self.outputs.push_back(Output::Stop(leaving.stop));
    }

    fn leads(&self) -> bool {
        self.replica.member().is_some_and(|member| member.raft.is_leader())
    }
}
