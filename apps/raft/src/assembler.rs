//! Reassembles named commands from applied entries.
//!
//! The result depends on the log alone, so all members see the same commands. A leader appends all entries of
//! a command at once, consecutively and in its own term. If it is replaced before all of them are replicated,
//! the remaining ones have no end: the first entry of the next leader follows them, and they are dropped
//! there.

use alloc::vec::Vec;

use base::{LogIndex, Term, limits};
use bytes::Bytes;

use crate::message::{LogEntry, Payload};
use crate::named::{NamedCommand, StateMachineId};

/// A command whose last part is still missing.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Begun {
    machine: StateMachineId,
    /// Index and term of the entry with the latest part.
    last: (LogIndex, Term),
    /// Number of the next part.
    next_part: u16,
    content: Vec<u8>,
}

impl Begun {
    fn is_continued_by(&self, entry: &LogEntry, part: &NamedCommand) -> bool {
        (self.last.0.next(), self.last.1) == (entry.index, entry.term)
            && (self.machine, self.next_part) == (part.machine(), part.part())
    }
}

/// Joins the parts of commands. Holds at most one command of up to [`limits::NAMED_COMMAND_MAX_BYTES`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Assembler {
    begun: Option<Begun>,
}

impl Assembler {
    /// Adds the next applied entry, of whatever kind, and returns the command that it completes, if it is a
    /// named one.
    pub fn take(&mut self, entry: &LogEntry) -> Option<(StateMachineId, Bytes)> {
        let begun = self.begun.take();
        let Payload::Named(part) = &entry.payload else { return None };
        let machine = part.machine();
        if part.part() == 0 && !part.goes_on() {
            return Some((machine, part.content()));
        }
        let mut content = match begun.filter(|begun| begun.is_continued_by(entry, part)) {
            Some(begun) => begun.content,
            None if part.part() == 0 => Vec::new(),
            None => return None,
        };
        let piece = part.content();
        if content.len() + piece.len() > limits::NAMED_COMMAND_MAX_BYTES {
            return None;
        }
        content.reserve_exact(piece.len());
        content.extend_from_slice(&piece);
        if !part.goes_on() {
            return Some((machine, content.into()));
        }
        let last = (entry.index, entry.term);
        self.begun = Some(Begun { machine, last, next_part: part.part() + 1, content });
        None
    }

    /// Whether there is no incomplete command. Snapshots are only taken at such a point, because whoever
    /// continues from a snapshot has a new assembler. This holds before each command that spans several
    /// entries, and after its last one.
    pub fn is_idle(&self) -> bool {
        self.begun.is_none()
    }

    /// Size of the incomplete command.
    pub fn held_bytes(&self) -> usize {
        self.begun.as_ref().map_or(0, |begun| begun.content.len())
    }
}

#[cfg(test)]
mod tests;
