//! The scheduler's state as a state machine of the replicated log.

use base::codec::DecodeError;
use bytes::Bytes;
use kvproto::command::Write;
use sched::state::{Command, encode_outcome};
use service::{Position, StateMachine};

use crate::instances::AffectedReplicas;
use crate::{Containers, POOLS_VERSION, VERSION, fencing, memory};

/// The version of the cluster from which containers may have users and secrets.
const IDENTITIES_VERSION: u32 = 9;

impl StateMachine for Containers {
    fn apply(&mut self, command: &Bytes, at: Position) -> Bytes {
        self.is_state_changed = true;
        let leads = self.leader == Some(self.id);
        let affected = leads.then(|| AffectedReplicas::of(self.scheduler.state(), command));
        self.scheduler.handle_clock_offset(at.clock_offset_ms);
        let outcome = self.scheduler.apply(command, at.index, at.clock_ms);
        if let Some(affected) = affected {
            affected.remove_lost(self.scheduler.state(), &mut self.outbox);
        }
        encode_outcome(&outcome).into()
    }

    fn as_write(&self, command: &Bytes) -> Option<(acl::Grant, Write)> {
        let is_owner = |node, epoch| self.scheduler.state().is_owner(node, epoch);
        #[cfg(feature = "slicing")]
        let is_owner = |node, epoch| is_owner(node, epoch) || self.slicer.ignores_epochs();
        fencing::permitted_write(is_owner, command).ok()
    }

    fn unsupported(&self, command: &[u8], version: u32) -> Option<&'static str> {
        let command = (version < POOLS_VERSION).then(|| Command::decode(command).ok())??;
        command
            .latest_extension()
            .or(command.identity_extension().filter(|_| version < IDENTITIES_VERSION))
            .or(command.extension().filter(|_| version < VERSION))
    }

    fn handle_store_bytes(&mut self, bytes: u64) {
        self.scheduler.handle_store_bytes(bytes.max(memory::DATA_MIN_BYTES));
    }

    fn store_bytes_max(&self) -> Option<u64> {
        self.scheduler.state().store_bytes_max()
    }

    fn save(&self) -> Bytes {
        self.scheduler.state().save().into()
    }

    fn restore(&mut self, state: &[u8]) -> Result<(), DecodeError> {
        self.is_state_changed = true;
        self.scheduler.restore(state)
    }
}
