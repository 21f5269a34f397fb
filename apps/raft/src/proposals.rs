//! Proposals: which commands a leader accepts.

use base::{LogIndex, Term, limits};
use bytes::Bytes;

use crate::errors::ProposeError;
use crate::message::Payload;
use crate::named::{NamedCommand, StateMachineId};
use crate::node::{RaftNode, Role};

impl RaftNode {
    /// Appends a command to the log of the leader. It is committed when an entry with the returned index and
    /// term is applied; if another entry is applied at that index, the command is lost.
    ///
    /// # Errors
    /// If the proposal is rejected; then nothing has changed.
    pub fn propose(&mut self, command: Bytes) -> Result<(LogIndex, Term), ProposeError> {
        self.admit_entry(command.len())?;
        self.counters.proposals += 1;
        Ok((self.append_own(Payload::Command(command)), self.hard_state.term))
    }

    /// Like [`RaftNode::propose`], for a command that names its state machine. A command that exceeds the
    /// size of an entry spans several; either all of them are appended, or none, and the position of the last
    /// one is returned. An [`Assembler`](crate::Assembler) restores the command when they are applied.
    ///
    /// All members must support such commands: older versions reject every message that contains one.
    ///
    /// # Errors
    /// If the proposal is rejected; then nothing has changed.
    pub fn propose_for(
        &mut self,
        machine: StateMachineId,
        command: &[u8],
    ) -> Result<(LogIndex, Term), ProposeError> {
        let is_too_long = command.len() > limits::NAMED_COMMAND_MAX_BYTES;
        self.admit(is_too_long, NamedCommand::weight(command.len()))?;
        self.counters.proposals += 1;
        for part in NamedCommand::parts(machine, command) {
            self.append_own(Payload::Named(part));
        }
        Ok((self.log.last_index(), self.hard_state.term))
    }

    /// Like [`RaftNode::propose_for`], for a command that fits in one entry and already starts with
    /// [`NamedCommand::header`], so that it is not copied.
    ///
    /// # Errors
    /// If the proposal is rejected; then nothing has changed.
    pub fn propose_named(&mut self, command: Bytes) -> Result<(LogIndex, Term), ProposeError> {
        self.admit_entry(command.len())?;
        let command = NamedCommand::decode(command).map_err(|_| ProposeError::TooLarge)?;
        self.counters.proposals += 1;
        Ok((self.append_own(Payload::Named(command)), self.hard_state.term))
    }

    /// Whether an entry with a payload of this length can be appended now.
    fn admit_entry(&mut self, length: usize) -> Result<(), ProposeError> {
        let is_too_long = length > limits::ENTRY_PAYLOAD_MAX_BYTES;
        self.admit(is_too_long, length + limits::ENTRY_OVERHEAD_BYTES)
    }

    /// Whether entries of this total size can be appended now.
    fn admit(&mut self, is_too_long: bool, weight: usize) -> Result<(), ProposeError> {
        let Role::Leader(leadership) = &self.role else {
            return Err(ProposeError::NotLeader { leader: self.leader() });
        };
        if is_too_long || weight > self.config.uncommitted_max_bytes {
            return Err(ProposeError::TooLarge);
        }
        if let Some(to) = leadership.transferring_to() {
            return Err(ProposeError::Transferring { to });
        }
        if !self.room.fits(weight / limits::ENTRY_PAYLOAD_MAX_BYTES + 1, weight) {
            return Err(ProposeError::LogFull);
        }
        let bytes = leadership.uncommitted_bytes() + weight;
        if bytes > self.config.uncommitted_max_bytes || self.faults.strike() {
            return Err(ProposeError::Busy);
        }
        Ok(())
    }
}
