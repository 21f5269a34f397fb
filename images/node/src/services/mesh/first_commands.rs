//! Repeats commands while a new cluster agrees on its version.
//!
//! That takes one more commit than it needs to serve, and scripts register services at once.

use alloc::vec::Vec;

use base::{Duration, Instant};
use bytes::Bytes;

use super::ticket_of;
use crate::service::{Effect, NOT_ALL, Outcome, RequestId};

const PAUSE: Duration = Duration::from_millis(100);
const REPEATS_MAX: u8 = 15;
/// Further commands are not repeated.
const COMMANDS_MAX: usize = 64;

struct Command {
    id: RequestId,
    bytes: Bytes,
    repeats: u8,
    /// `None` while it is proposed.
    due: Option<Instant>,
}

/// The commands that were proposed to an empty registry, until their outcome.
#[derive(Default)]
pub(super) struct FirstCommands(Vec<Command>);

impl FirstCommands {
    pub(super) fn remember(&mut self, id: RequestId, bytes: &Bytes) {
        if self.0.len() < COMMANDS_MAX {
            self.0.push(Command { id, bytes: bytes.clone(), repeats: 0, due: None });
        }
    }

    pub(super) fn forget(&mut self, id: RequestId) {
        self.0.retain(|command| command.id != id);
    }

    /// Takes the outcome of a request's command. Returns whether that is proposed again.
    pub(super) fn will_repeat(&mut self, id: RequestId, outcome: &Outcome, now: Instant) -> bool {
        match self.0.iter_mut().find(|command| command.id == id) {
            Some(command)
                if *outcome == Outcome::Failed(NOT_ALL) && command.repeats < REPEATS_MAX =>
            {
                (command.repeats, command.due) = (command.repeats + 1, Some(now + PAUSE));
                true
            }
            _ => {
                self.forget(id);
                false
            }
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.0.iter().filter_map(|command| command.due).min()
    }

    pub(super) fn poll_effect(&mut self, now: Instant) -> Option<Effect> {
        let command =
            self.0.iter_mut().find(|command| command.due.is_some_and(|due| due <= now))?;
        command.due = None;
        Some(Effect::Propose { ticket: ticket_of(command.id), command: command.bytes.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_repeated_while_the_version_is_missing_but_not_for_ever() {
        let (mut first, mut now, id) = (FirstCommands::default(), Instant::ORIGIN, RequestId(1));
        first.remember(id, &"command".into());
        while first.will_repeat(id, &Outcome::Failed(NOT_ALL), now) {
            assert!(first.poll_effect(now).is_none());
            now = first.poll_timeout().expect("it is due");
            assert!(matches!(first.poll_effect(now), Some(Effect::Propose { .. })));
        }
        assert_eq!((now, first.poll_timeout()), (Instant::from_millis(1_500), None));
        first.remember(id, &"command".into());
        assert!(!first.will_repeat(id, &Outcome::Applied(Bytes::new()), now) && first.0.is_empty());
    }
}
