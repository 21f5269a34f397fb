//! Parses requests into ledger commands.

use alloc::boxed::Box;

use bytes::Bytes;
use crypto::Signature;
use hex::FromHex;
use ledger::SignedEntry;
use service::{ErrorCode, Request, ServiceError};

use super::views::View;

/// A command to the ledger service.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Command {
    /// Append this entry.
    Append(Bytes),
    /// Append an entry with the client's own signature.
    AppendSigned(Box<SignedEntry>),
    /// Read the entry at this position.
    Get(u64),
    /// Read the entry at this position with its certificate.
    Proof(u64),
    /// Show the state of the service.
    Show(View),
    /// Verify all entries on this disk and show the progress; `is_anew` repeats a finished verification.
    Verify { is_anew: bool },
    /// Make this node behave maliciously, or stop that.
    #[cfg(feature = "adversary")]
    Behaviour(Option<bft::Behaviour>),
}

const NOT_INTEGER: ServiceError =
    ServiceError::new(ErrorCode::Invalid, "value is not an integer or out of range");
const BAD_SIGNED_ENTRY: ServiceError = ServiceError::new(
    ErrorCode::Invalid,
    "a signed entry is followed by the client's key (64 hexadecimal digits), a sequence (1 or more) and the \
     signature (128 hexadecimal digits)",
);

impl Command {
    /// Parses a request.
    ///
    /// # Errors
    /// If an argument is wrong.
    pub(super) fn parse(request: Request) -> Result<Command, ServiceError> {
        let Request { command, arguments } = request;
        Ok(match (command, arguments.as_slice()) {
            ("ledger.append", [entry]) => Command::Append(entry.clone()),
            ("ledger.append", [entry, client, sequence, signature]) => {
                let signed = signed_entry(entry, client, sequence, signature);
                Command::AppendSigned(Box::new(signed.ok_or(BAD_SIGNED_ENTRY)?))
            }
            ("ledger.append", _) => return Err(BAD_SIGNED_ENTRY),
            ("ledger.get", [position]) => Command::Get(parse_position(position)?),
            ("ledger.proof", [position]) => Command::Proof(parse_position(position)?),
            ("bft.verify", []) => Command::Verify { is_anew: false },
            ("bft.verify", [word]) if word == "again" => Command::Verify { is_anew: true },
            #[cfg(feature = "adversary")]
            ("bft.adversary", [word]) if word == "off" => Command::Behaviour(None),
            #[cfg(feature = "adversary")]
            ("bft.adversary", [word]) => {
                let behaviour = core::str::from_utf8(word).ok().and_then(bft::Behaviour::parse);
                let unknown = ServiceError::new(ErrorCode::Invalid, "there is no such lie");
                Command::Behaviour(Some(behaviour.ok_or(unknown)?))
            }
            (command, []) if let Some(view) = View::named(command) => Command::Show(view),
            (command, _) => {
                let text = alloc::format!("wrong arguments for '{command}'");
                return Err(ServiceError::of(ErrorCode::Invalid, text));
            }
        })
    }
}

/// A position in the ledger. Entries start at 1; lower numbers become 0.
fn parse_position(word: &[u8]) -> Result<u64, ServiceError> {
    let number: Option<i64> = core::str::from_utf8(word).ok().and_then(|word| word.parse().ok());
    Ok(number.ok_or(NOT_INTEGER)?.max(0).cast_unsigned())
}

fn signed_entry(
    entry: &Bytes,
    client: &[u8],
    sequence: &[u8],
    signature: &[u8],
) -> Option<SignedEntry> {
    let sequence: u64 = core::str::from_utf8(sequence).ok()?.parse().ok()?;
    let client = FromHex::from_hex(client).ok()?;
    let signature = Signature(FromHex::from_hex(signature).ok()?);
    let signed = SignedEntry { entry: entry.clone(), client, sequence, signature };
    (sequence > 0).then_some(signed)
}

#[cfg(test)]
mod tests {
    use alloc::format;
    use alloc::string::String;

    use super::*;

    fn parse(command: &'static str, arguments: &str) -> Result<Command, ServiceError> {
        let arguments = arguments.split_whitespace().map(|word| Bytes::from(String::from(word)));
        Command::parse(Request { command, arguments: arguments.collect() })
    }

    #[test]
    fn a_signed_entry_has_a_key_a_sequence_and_a_signature() {
        let signed = |key: usize, sequence: &str, signature: usize| {
            let line = format!("a {} {sequence} {}", "7F".repeat(key), "c0".repeat(signature));
            parse("ledger.append", &line)
        };
        let (entry, client, signature) =
            (Bytes::from_static(b"a"), [0x7f; 32], Signature([0xc0; 64]));
        let expected = SignedEntry { entry, client, sequence: 5, signature };
        assert_eq!(signed(32, "5", 64), Ok(Command::AppendSigned(Box::new(expected))));
        for (key, sequence, signature) in [
            (31, "5", 64),
            (33, "5", 64),
            (32, "0", 64),
            (32, "-1", 64),
            (32, "x", 64),
            (32, "5", 63),
        ] {
            assert_eq!(signed(key, sequence, signature), Err(BAD_SIGNED_ENTRY));
        }
    }

    #[test]
    fn wrong_arguments_are_refused() {
        for (command, arguments) in [
            ("ledger.append", ""),
            ("ledger.append", "a b"),
            ("ledger.append", "a b c d e"),
            ("ledger.get", "x"),
            ("ledger.proof", ""),
            ("bft.verify", "twice"),
            ("bft.status", "x"),
            ("bft.nothing", ""),
        ] {
            assert!(parse(command, arguments).is_err(), "{command} {arguments}");
        }
        assert_eq!(parse("ledger.get", "-3"), Ok(Command::Get(0)));
        assert_eq!(parse("bft.verify", "again"), Ok(Command::Verify { is_anew: true }));
    }
}
