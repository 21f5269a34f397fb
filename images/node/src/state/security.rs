//! The state machine with the users, certificates and secrets.

use alloc::sync::Arc;

use acl::Rule;
use base::codec::{Codec, DecodeError};
use bytes::Bytes;
use security::{Action, Change, Refused, State, verdict};
use service::{Position, StateMachine};

/// The node's [`service::SECURITY_MACHINE`].
#[derive(Debug, Default)]
pub(crate) struct SecurityMachine {
    /// Invariant: a state is never changed in place, so a comparison of pointers finds every change.
    state: Arc<State>,
}

impl SecurityMachine {
    /// The state after the last entry that was applied.
    pub(crate) fn state(&self) -> &Arc<State> {
        &self.state
    }
}

impl StateMachine for SecurityMachine {
    fn apply(&mut self, command: &Bytes, at: Position) -> Bytes {
        let Ok(change) = Change::from_bytes(command) else {
            return verdict::encode(Err(Refused::Invalid("the command is malformed"))).into();
        };
        let mut state = State::clone(&self.state);
        let result = state.apply(&change, at.clock_ms.saturating_add_signed(at.clock_offset_ms));
        self.state = state.into();
        verdict::encode(result).into()
    }

    fn unsupported(&self, command: &[u8], version: u32) -> Option<&'static str> {
        let action = Change::from_bytes(command).ok()?.action;
        let is_new = |rule: &Rule| matches!(rule, Rule::Database(_) | Rule::AllDatabases);
        match &action {
            Action::SetUser { rules, .. } | Action::AddUser { rules, .. }
                if version < kv::machine::APPLICATIONS_VERSION && rules.iter().any(is_new) =>
            {
                Some("databases")
            }
            _ => action.unsupported(version),
        }
    }

    fn save(&self) -> Bytes {
        self.state.save().into()
    }

    fn restore(&mut self, state: &[u8]) -> Result<(), DecodeError> {
        self.state = State::restore(state)?.into();
        Ok(())
    }
}
