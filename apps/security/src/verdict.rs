//! The result of a [`Change`](crate::Change) as bytes. The sessions keep it, so snapshots contain it, too.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use acl::PolicyError;
use base::codec::{Codec, DecodeError, choice, record};

use crate::Refused;

/// Why a change was refused.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    /// What the client can do about it.
    pub kind: FailureKind,
    /// The reason, for people.
    pub text: String,
}

record!(Failure { kind, text });

/// The kind of a [`Failure`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FailureKind {
    /// The change is invalid in any state.
    Invalid,
    /// The state has no room for the change or forbids it, or another user has its credential.
    Conflict,
    /// The secret is too large.
    TooLarge,
    /// The user was to be new, but exists.
    Exists,
}

choice!(FailureKind { 0 => Invalid, 1 => Conflict, 2 => TooLarge, 3 => Exists });

/// Encodes the number of items that a change has affected, or why it was refused.
pub fn encode(result: Result<usize, Refused>) -> Vec<u8> {
    let describe = |refused: Refused| {
        let kind = match refused {
            Refused::Full(_)
            | Refused::Conflict(_)
            | Refused::Policy(PolicyError::Full | PolicyError::Shared) => FailureKind::Conflict,
            Refused::TooLarge => FailureKind::TooLarge,
            Refused::Exists => FailureKind::Exists,
            Refused::Invalid(_) | Refused::Policy(_) => FailureKind::Invalid,
        };
        Failure { kind, text: refused.to_string() }
    };
    result.map(|count| count as u32).map_err(describe).to_bytes()
}

/// The reverse of [`encode`].
///
/// # Errors
/// If the bytes are not an encoded result.
pub fn decode(bytes: &[u8]) -> Result<Result<u32, Failure>, DecodeError> {
    Codec::from_bytes(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_keep_the_encoding_that_released_snapshots_have() {
        let released = |result: Result<u32, (u8, String)>| result.to_bytes();
        assert_eq!(encode(Ok(7)), released(Ok(7)));
        for (refused, tag) in [
            (Refused::Invalid("no"), 0),
            (Refused::Policy(PolicyError::Shared), 1),
            (Refused::TooLarge, 2),
            (Refused::Exists, 3),
        ] {
            let text = refused.to_string();
            let bytes = encode(Err(refused));
            assert_eq!(bytes, released(Err((tag, text.clone()))));
            assert_eq!(decode(&bytes).unwrap().unwrap_err().text, text);
        }
    }
}
