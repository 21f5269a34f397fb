//! The results of commands, and their form on the way back to the node that proposed them.

use alloc::vec::Vec;

use base::codec::{DecodeError, choice, record};

use crate::Epoch;
use crate::encoding;
use crate::spec::SpecError;

/// The result of a command.
pub type Outcome = Result<Effect, Refusal>;

/// What a command has done.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Effect {
    /// Nothing: it was like that already, or there was nothing to delete.
    Unchanged,
    /// It has created its subject.
    Created,
    /// It has changed its subject.
    Updated,
    /// It has deleted its subject.
    Deleted,
    /// The image is being copied: see [`super::State::upload`].
    Copying,
    /// The update to this revision of the container has begun.
    Updating { revision: u32 },
    /// The plan was carried out, except for so many steps.
    Planned { skipped: u16 },
    /// The migration with this epoch has begun.
    Migrating { epoch: Epoch },
}

choice!(Effect {
    0 => Unchanged,
    1 => Created,
    2 => Updated,
    3 => Deleted,
    4 => Copying,
    5 => Updating { revision },
    6 => Planned { skipped },
    7 => Migrating { epoch },
});

/// Why a command was refused. It has changed nothing.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{error}")]
pub struct Refusal {
    /// The kind of reason.
    pub kind: RefusalKind,
    /// The reason, with the field if it is about one.
    pub error: SpecError,
}

record!(Refusal { kind, error });

/// The kind of reason for a refusal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RefusalKind {
    /// The command is malformed, or a setting is not valid.
    Invalid,
    /// It does not go with the state: an image is missing, or a session or a term has ended.
    Conflict,
    /// It would exceed a capacity.
    Full,
    /// Its container does not exist.
    Absent,
}

choice!(RefusalKind { 0 => Invalid, 1 => Conflict, 2 => Full, 3 => Absent });

impl Refusal {
    pub(super) fn new(kind: RefusalKind, field: &str, problem: &str) -> Refusal {
        Refusal { kind, error: SpecError::new(field, problem) }
    }

    pub(super) fn conflict_unless(condition: bool, problem: &str) -> Result<(), Refusal> {
        if condition { Ok(()) } else { Err(Refusal::new(RefusalKind::Conflict, "", problem)) }
    }
}

impl From<SpecError> for Refusal {
    fn from(error: SpecError) -> Refusal {
        Refusal { kind: RefusalKind::Invalid, error }
    }
}

/// The result of [`super::State::apply`] as bytes.
pub fn encode_outcome(outcome: &Outcome) -> Vec<u8> {
    encoding::encode(outcome)
}

/// The inverse of [`encode_outcome`].
///
/// # Errors
/// If the bytes are not an outcome.
pub fn decode_outcome(bytes: &[u8]) -> Result<Outcome, DecodeError> {
    encoding::decode(bytes)
}
