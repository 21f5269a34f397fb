//! Parses requests into ledger commands.

use alloc::boxed::Box;

use base::{Duration, NodeId, limits};
use bytes::Bytes;
use crypto::{Digest, Signature};
use hex::FromHex;
use ledger::{Author, Filter, Nonce, SignedEntry, Tile};
use service::query::{number, seconds};
use service::{ErrorCode, Request, ServiceError, invalid};

use super::query::Search;
use super::surveying::Order;
use super::views::View;

/// What a command or a route of the ledger asks for, before its arguments are parsed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Operation {
    Append,
    Get,
    Proof,
    /// Read a page of entries, find an entry, or show the status: the arguments decide.
    Query,
    Consistency,
    Members,
    NoteKeys,
    Checkpoint,
    Tile,
    Blocks,
    Pruned,
    Prune,
    Dismiss,
    Keys,
    Invite,
    Link,
    Show(View),
    Verify,
    #[cfg(feature = "adversary")]
    Adversary,
}

/// A command to the ledger service, with valid arguments.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Command {
    /// Append this entry.
    Append(Bytes),
    /// Append this entry for another service, which has made a [call](crate::Append).
    AppendForCall(Bytes),
    /// Append an entry with the client's own signature.
    AppendSigned(Box<SignedEntry>),
    /// Read the entry at this position.
    Get(u64),
    /// Read the entry at this position with its certificate.
    Proof(u64),
    /// Read entries with a compact proof, after waiting at most so long for the first.
    Page { from: u64, limit: u64, wait: Duration },
    /// Read the entry of a client that has this sequence number, with a compact proof.
    Find(Author, u64),
    /// Find an entry by its content or its time.
    Search(Search),
    /// Prove that the head at `to`, or else the latest, extends that at `from`.
    Consistency { from: u64, to: Option<u64> },
    /// List the changes of the replicas.
    Members,
    /// List the keys with which the replicas sign checkpoints.
    NoteKeys,
    /// Read the checkpoint of the transparency log.
    Checkpoint,
    /// Read one of its tiles.
    Tile(Tile),
    /// Export the blocks from this one on.
    Blocks(u64),
    /// Export what replaces the pruned blocks.
    Pruned,
    /// Consent to dropping the blocks that are in an archive.
    Prune(Order),
    /// Consent to this replica leaving.
    Dismiss(NodeId),
    /// Show the public keys of the founders.
    Keys,
    /// Sign the invitation of a node with this key.
    Invite(NodeId, [u8; crypto::KEY_BYTES]),
    /// Append this entry, which names the end of an earlier ledger, as the first.
    Link(Bytes),
    /// Show the state of the service.
    Show(View),
    /// Verify all entries on this disk and show the progress; `is_anew` repeats a finished verification.
    Verify { is_anew: bool },
    /// Make this node behave maliciously, or stop that.
    #[cfg(feature = "adversary")]
    Behaviour(Option<bft::Behaviour>),
}

const POSITION_MAX: u64 = i64::MAX as u64;
const BAD_LOOKUP: ServiceError = ServiceError::new(
    ErrorCode::Invalid,
    "a lookup takes client (64 hexadecimal digits) and sequence, and no other parameter",
);
const BAD_DIGEST: ServiceError = ServiceError::new(
    ErrorCode::Invalid,
    "digest is the SHA-256 of an entry (64 hexadecimal digits), and can only be combined with from",
);
const NO_TILE: ServiceError = ServiceError::new(
    ErrorCode::Absent,
    "no tile has this path; paths look like tile/0/x001/234.p/5",
);
const NOT_INTEGER: ServiceError =
    ServiceError::new(ErrorCode::Invalid, "value is not an integer or out of range");
const BAD_SIGNED_ENTRY: ServiceError = ServiceError::new(
    ErrorCode::Invalid,
    "a signed entry is followed by the client's key (64 hexadecimal digits), a sequence (1 or more) or else \
     EXPIRY and a number, and the signature (128 hexadecimal digits)",
);

impl Command {
    /// Parses a request.
    ///
    /// # Errors
    /// If an argument is wrong.
    pub(super) fn parse(request: Request<Operation>) -> Result<Command, ServiceError> {
        let Request { operation, arguments, .. } = request;
        Ok(match (operation, arguments.as_slice()) {
            (Operation::Append, [entry]) => Command::Append(entry.clone()),
            (Operation::Append, [entry, client, sequence, signature]) => signed_entry(
                entry,
                client,
                service::parse(sequence).map(Nonce::Sequence),
                signature,
            )?,
            (Operation::Append, [entry, client, word, expiry, signature])
                if word.eq_ignore_ascii_case(b"expiry") =>
            {
                signed_entry(entry, client, service::parse(expiry).map(Nonce::Expiry), signature)?
            }
            (Operation::Append, _) => return Err(BAD_SIGNED_ENTRY),
            (Operation::Get, [position]) => Command::Get(parse_position(position)?),
            (Operation::Proof, [position]) => Command::Proof(parse_position(position)?),
            (Operation::Query, all) if let Some(all) = all.as_array() => query(all)?,
            (Operation::Consistency, [from, to]) => {
                let from = number("from", from, 1..=POSITION_MAX)?
                    .ok_or_else(|| invalid("from is missing"))?;
                Command::Consistency { from, to: number("to", to, from..=POSITION_MAX)? }
            }
            (Operation::Members, []) => Command::Members,
            (Operation::Blocks, [from]) => {
                Command::Blocks(number("from", from, 1..=POSITION_MAX)?.unwrap_or(1))
            }
            (Operation::NoteKeys, []) => Command::NoteKeys,
            (Operation::Checkpoint, []) => Command::Checkpoint,
            (Operation::Tile, [path]) => {
                Command::Tile(str::from_utf8(path).ok().and_then(Tile::parse).ok_or(NO_TILE)?)
            }
            (Operation::Pruned, []) => Command::Pruned,
            (Operation::Prune, [block, head, place]) => Command::Prune(order(block, head, place)?),
            (Operation::Keys, []) => Command::Keys,
            (Operation::Invite, [node, key])
                if let Some((node, key)) =
                    service::parse(node).zip(FromHex::from_hex(key).ok()) =>
            {
                Command::Invite(node, key)
            }
            (Operation::Link, [entry]) => Command::Link(entry.clone()),
            (Operation::Dismiss, [node]) if let Some(node) = service::parse(node) => {
                Command::Dismiss(node)
            }
            (Operation::Verify, []) => Command::Verify { is_anew: false },
            (Operation::Verify, [word]) if word == "again" => Command::Verify { is_anew: true },
            #[cfg(feature = "adversary")]
            (Operation::Adversary, [word]) if word == "off" => Command::Behaviour(None),
            #[cfg(feature = "adversary")]
            (Operation::Adversary, [word]) => {
                let behaviour = core::str::from_utf8(word).ok().and_then(bft::Behaviour::parse);
                let unknown = ServiceError::new(ErrorCode::Invalid, "there is no such lie");
                Command::Behaviour(Some(behaviour.ok_or(unknown)?))
            }
            (Operation::Query, []) => Command::Show(View::Status),
            (Operation::Show(view), []) => Command::Show(view),
            (Operation::Verify, _) => return Err(invalid("the only argument is 'again'")),
            (Operation::Dismiss, _) => return Err(invalid("expected the number of a node")),
            (Operation::Invite, _) => {
                return Err(invalid("node must be a number, and key 64 hexadecimal digits"));
            }
            _ => return Err(invalid("wrong arguments")),
        })
    }
}

fn query(
    [from, limit, wait, client, sequence, digest, since]: &[Bytes; 7],
) -> Result<Command, ServiceError> {
    let are_absent = |others: &[&Bytes]| others.iter().all(|it| it.is_empty());
    if !are_absent(&[client, sequence]) {
        let is_alone = are_absent(&[from, limit, wait, digest, since]);
        let client = FromHex::from_hex(client).ok().filter(|_| is_alone);
        let sequence = number("sequence", sequence, 1..=u64::MAX)?;
        let (client, sequence) = client.zip(sequence).ok_or(BAD_LOOKUP)?;
        return Ok(Command::Find(Author::Client(client), sequence));
    }
    let from = number("from", from, 0..=POSITION_MAX)?.unwrap_or(1).max(1);
    if !digest.is_empty() {
        let digest = FromHex::from_hex(digest).ok().filter(|_| are_absent(&[limit, wait, since]));
        let filter = Filter::Content(Digest(digest.ok_or(BAD_DIGEST)?));
        return Ok(Command::Search(Search { filter, from, limit: 1 }));
    }
    let limit = number("limit", limit, 1..=limits::LEDGER_PAGE_MAX_ENTRIES)?
        .unwrap_or(limits::LEDGER_PAGE_ENTRIES);
    let wait = seconds("wait", wait, 0..=limits::LONG_POLL_MAX_SECONDS)?.map(Duration::from_secs);
    match (number("since", since, 0..=POSITION_MAX)?, wait) {
        (None, _) => Ok(Command::Page { from, limit, wait: wait.unwrap_or(Duration::ZERO) }),
        (Some(since_ms), None) => {
            Ok(Command::Search(Search { filter: Filter::Since(since_ms.max(1)), from, limit }))
        }
        (Some(_), Some(_)) => Err(invalid("since cannot be combined with wait")),
    }
}

fn order(block: &[u8], head: &[u8], place: &[u8]) -> Result<Order, ServiceError> {
    let block =
        number("block", block, 1..=POSITION_MAX)?.ok_or_else(|| invalid("block is missing"))?;
    let head =
        FromHex::from_hex(head).map_err(|_| invalid("head must be 64 hexadecimal digits"))?;
    let most = limits::LEDGER_PLACE_MAX_BYTES;
    let place = str::from_utf8(place)
        .ok()
        .filter(|it| (1..=most).contains(&it.len()) && !it.contains(char::is_control));
    let place = place.ok_or_else(|| {
        invalid(format_args!("the place of the archive must be one line of 1 to {most} bytes"))
    })?;
    Ok(Order { block, head: Digest(head), place: place.into() })
}

/// A position in the ledger. Entries start at 1; lower numbers become 0.
fn parse_position(word: &[u8]) -> Result<u64, ServiceError> {
    let number: Option<i64> = core::str::from_utf8(word).ok().and_then(|word| word.parse().ok());
    Ok(number.ok_or(NOT_INTEGER)?.max(0).cast_unsigned())
}

fn signed_entry(
    entry: &Bytes,
    client: &[u8],
    nonce: Option<Nonce>,
    signature: &[u8],
) -> Result<Command, ServiceError> {
    let nonce = nonce.filter(|it| *it != Nonce::Sequence(0)).ok_or(BAD_SIGNED_ENTRY)?;
    let client = FromHex::from_hex(client).map_err(|_| BAD_SIGNED_ENTRY)?;
    let signature = Signature(FromHex::from_hex(signature).map_err(|_| BAD_SIGNED_ENTRY)?);
    Ok(Command::AppendSigned(Box::new(SignedEntry {
        entry: entry.clone(),
        client,
        nonce,
        signature,
    })))
}

#[cfg(test)]
mod tests {
    use alloc::format;
    use alloc::string::String;

    use super::*;

    fn parse(operation: Operation, arguments: &str) -> Result<Command, ServiceError> {
        let arguments = arguments.split_whitespace().map(|word| Bytes::from(String::from(word)));
        Command::parse(Request::new(operation, arguments.collect(), service::Caller::SYSTEM))
    }

    #[test]
    fn a_signed_entry_has_a_key_a_sequence_and_a_signature() {
        let signed = |key: usize, sequence: &str, signature: usize| {
            let line = format!("a {} {sequence} {}", "7F".repeat(key), "c0".repeat(signature));
            parse(Operation::Append, &line)
        };
        let entry = Bytes::from_static(b"a");
        let client = [0x7f; 32];
        let signature = Signature([0xc0; 64]);
        let expected = SignedEntry { entry, client, nonce: Nonce::Sequence(5), signature };
        assert_eq!(signed(32, "5", 64), Ok(Command::AppendSigned(Box::new(expected.clone()))));
        let expected = SignedEntry { nonce: Nonce::Expiry(5), ..expected };
        assert_eq!(signed(32, "Expiry 5", 64), Ok(Command::AppendSigned(Box::new(expected))));
        for (key, sequence, signature) in [
            (31, "5", 64),
            (33, "5", 64),
            (32, "0", 64),
            (32, "-1", 64),
            (32, "x", 64),
            (32, "expiry -1", 64),
            (32, "until 5", 64),
            (32, "5", 63),
        ] {
            assert_eq!(signed(key, sequence, signature), Err(BAD_SIGNED_ENTRY));
        }
    }

    #[test]
    fn wrong_arguments_are_refused() {
        for (operation, arguments) in [
            (Operation::Append, ""),
            (Operation::Append, "a b"),
            (Operation::Append, "a b c d e"),
            (Operation::Get, "x"),
            (Operation::Blocks, "0"),
            (Operation::Prune, "5 c0ffee vault"),
            (Operation::Prune, &format!("0 {:064} vault", 0)),
            (Operation::Prune, &format!("5 {0:064} {0:0257}", 0)),
            (Operation::Prune, &format!("5 {:064} \u{1b}[2J", 0)),
            (Operation::Proof, ""),
            (Operation::Verify, "twice"),
            (Operation::Query, "x"),
            (Operation::Show(View::Status), "x"),
        ] {
            assert!(parse(operation, arguments).is_err(), "{operation:?} {arguments}");
        }
        assert_eq!(parse(Operation::Get, "-3"), Ok(Command::Get(0)));
        assert_eq!(parse(Operation::Verify, "again"), Ok(Command::Verify { is_anew: true }));
    }
}
