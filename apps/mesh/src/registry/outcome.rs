//! The results of commands, and their form on the way back to the node that proposed them.

use alloc::vec::Vec;

use base::codec::{Codec, Custom, DecodeError, Optional, choice, record};

use super::encoding::{read_address, read_text, write_address, write_text};
use crate::config::{Address, ConfigError, InstanceKey};

/// The result of a command that was accepted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Applied {
    /// The version of the registry afterwards.
    pub version: u64,
    /// What has happened.
    pub effect: Effect,
    /// The instance that was put or deleted, unless it has a DNS name.
    pub instance: Option<(InstanceKey, Address)>,
}

/// What a command has done.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Nothing: it was like that already, or there was nothing to delete. The version is the same.
    Unchanged,
    /// It has created its subject.
    Created,
    /// It has changed its subject. For a manifest: it has changed anything.
    Updated,
    /// It has deleted its subject.
    Deleted,
}

/// Why a command was refused. It has changed nothing.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{error}")]
pub struct Refusal {
    /// The kind of reason.
    pub kind: RefusalKind,
    /// The reason, with the field if it is about one.
    pub error: ConfigError,
}

/// The kind of reason for a refusal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RefusalKind {
    /// The command is malformed, or a setting is not valid.
    Invalid,
    /// It does not go with the state: a port is taken, or a version or a phase is not the expected one.
    Conflict,
    /// It would exceed a limit of the registry.
    Full,
}

impl Refusal {
    pub(super) fn new(kind: RefusalKind, field: &str, problem: &str) -> Refusal {
        Refusal { kind, error: ConfigError::new(field, problem) }
    }
}

impl From<ConfigError> for Refusal {
    fn from(error: ConfigError) -> Refusal {
        Refusal { kind: RefusalKind::Invalid, error }
    }
}

impl From<DecodeError> for Refusal {
    fn from(_: DecodeError) -> Refusal {
        Refusal::new(RefusalKind::Invalid, "", "the command is malformed")
    }
}

record!(Applied { effect, version, instance as Optional(INSTANCE) });
choice!(Effect { 0 => Unchanged, 1 => Created, 2 => Updated, 3 => Deleted });
record!(Refusal { kind, error as ERROR });
choice!(RefusalKind { 0 => Invalid, 1 => Conflict, 2 => Full });

const INSTANCE: Custom<(InstanceKey, Address)> = Custom {
    write: |writer, (key, address)| write_address(writer.u32(key.0), *address),
    read: |reader| Ok((InstanceKey::read(reader)?, read_address(reader)?)),
};
const ERROR: Custom<ConfigError> = Custom {
    write: |writer, error| {
        write_text(writer, &error.field);
        write_text(writer, &error.problem);
    },
    read: |reader| Ok(ConfigError::new(read_text(reader)?, read_text(reader)?)),
};

/// The result of [`super::Registry::apply`] as bytes.
pub fn encode_result(result: &Result<Applied, Refusal>) -> Vec<u8> {
    result.to_bytes()
}

/// The inverse of [`encode_result`].
///
/// # Errors
/// If the bytes are not a result.
pub fn decode_result(bytes: &[u8]) -> Result<Result<Applied, Refusal>, DecodeError> {
    Result::from_bytes(bytes)
}
