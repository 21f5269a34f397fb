//! Controls the Raft trace.

use alloc::boxed::Box;

use base::Instant;

use super::{LogOutput, ReplicatedLog};
use crate::raft_trace::Transitions;

/// Whether the trace is on.
#[derive(Debug, Default)]
pub enum Tracing {
    #[default]
    Off,
    /// It starts when the disk has been read.
    Wanted,
    On(Box<Transitions>),
}

impl ReplicatedLog {
    /// Starts or stops the trace.
    pub fn set_trace(&mut self, is_on: bool, now: Instant) {
        self.tracing = match (&self.member, is_on) {
            (_, false) => Tracing::Off,
            (None, true) => Tracing::Wanted,
            (Some(member), true) => {
                let transitions = Transitions::new(self.config.raft.id, &member.raft, now);
                Tracing::On(Box::new(transitions))
            }
        };
    }

    /// Records the state changes of the last step.
    pub(super) fn trace_step(&mut self, now: Instant) {
        let Some(member) = &self.member else { return };
        match &mut self.tracing {
            Tracing::Off => {}
            Tracing::Wanted => self.set_trace(true, now),
            Tracing::On(transitions) => transitions.observe(&member.raft, now),
        }
    }

    /// Outputs all pending lines.
    pub(super) fn take_trace(&mut self) {
        if let Tracing::On(transitions) = &mut self.tracing {
            let lines = core::iter::from_fn(|| transitions.poll_line());
            self.outputs.extend(lines.map(LogOutput::Trace));
        }
    }
}
