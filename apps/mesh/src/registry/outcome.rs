//! The results of commands, and their form on the way back to the node that proposed them.

use alloc::vec::Vec;

use base::codec::{DecodeError, Reader, Writer};

use super::encoding::{read_address, read_text, write_address, write_text};
use crate::config::{Address, ConfigError, InstanceKey};

/// The result of a command that was accepted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Applied {
    /// The version of the registry afterwards.
    pub version: u64,
    /// What has happened.
    pub effect: Effect,
    /// The instance that was put or deleted.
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

/// In the order of their codes.
const EFFECTS: [Effect; 4] = [Effect::Unchanged, Effect::Created, Effect::Updated, Effect::Deleted];
const KINDS: [RefusalKind; 3] = [RefusalKind::Invalid, RefusalKind::Conflict, RefusalKind::Full];

/// The result of [`super::Registry::apply`] as bytes.
pub fn encode_result(result: &Result<Applied, Refusal>) -> Vec<u8> {
    let mut bytes = Vec::new();
    let writer = &mut Writer::new(&mut bytes);
    writer.bool(result.is_ok());
    match result {
        Ok(applied) => {
            writer.u8(applied.effect as u8).u64(applied.version).bool(applied.instance.is_some());
            if let Some((key, address)) = applied.instance {
                write_address(writer.u32(key.0), address);
            }
        }
        Err(refusal) => {
            write_text(writer.u8(refusal.kind as u8), &refusal.error.field);
            write_text(writer, &refusal.error.problem);
        }
    }
    bytes
}

/// The inverse of [`encode_result`].
///
/// # Errors
/// If the bytes are not a result.
pub fn decode_result(bytes: &[u8]) -> Result<Result<Applied, Refusal>, DecodeError> {
    let mut reader = Reader::new(bytes);
    let (is_applied, code) = (reader.bool()?, usize::from(reader.u8()?));
    let result = if is_applied {
        let (effect, version) = (*EFFECTS.get(code).ok_or(DecodeError)?, reader.u64()?);
        let instance = if reader.bool()? {
            Some((InstanceKey(reader.u32()?), read_address(&mut reader)?))
        } else {
            None
        };
        Ok(Applied { version, effect, instance })
    } else {
        let kind = *KINDS.get(code).ok_or(DecodeError)?;
        Err(Refusal::new(kind, read_text(&mut reader)?, read_text(&mut reader)?))
    };
    reader.finish()?;
    Ok(result)
}
