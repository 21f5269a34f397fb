//! What a read wants from the ledger, and who waits for it.

use alloc::boxed::Box;

use base::{Instant, NodeId};
use crypto::Digest;
use ledger::{Author, Filter, SignedEntry, Tile};
use service::RequestId;

/// What a read wants.
#[derive(Clone, Debug)]
pub(crate) enum Query {
    /// The entry at a position, alone or with the certificate of its block.
    Entry { position: u64, with_proof: bool },
    /// The outcome of a signed append.
    Receipt(Box<Claim>),
    /// The outcome of appending the first entry with an expiry, which waits for the consent of a quorum.
    Append(Box<SignedEntry>),
    /// At most `limit` entries from a position on, with a compact proof.
    Page { from: u64, limit: u64 },
    /// The entry of a client that has this sequence number, with a compact proof.
    Find { author: Author, serial: u64 },
    /// The page that begins with the first entry that is wanted.
    Search(Search),
    /// The proof that the head at `to`, or else the latest, extends the head at `from`.
    Consistency { from: u64, to: Option<u64> },
    /// A signed head of at least this size, once that is known.
    Checkpoint(Option<u64>),
    /// A tile of the transparency log.
    Tile(Tile),
    /// The changes of the replicas.
    Members,
}

/// A search for the first entry from a position on that a filter matches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Search {
    pub(crate) filter: Filter,
    pub(crate) from: u64,
    /// The answer has at most so many entries.
    pub(crate) limit: u64,
}

/// What a client has signed.
#[derive(Clone, Debug)]
pub(crate) struct Claim {
    pub(crate) author: Author,
    pub(crate) serial: u64,
    /// The digest of the entry.
    pub(crate) entry: Digest,
}

/// Who waits for the answer to a read.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Requester {
    /// A client of this node.
    Client(RequestId),
    /// Another node, which has given its request this number.
    Node { node: NodeId, number: u64 },
}

/// A read in progress.
#[derive(Clone, Debug)]
pub(crate) struct Read {
    pub(crate) requester: Requester,
    pub(crate) query: Query,
    /// When the read stops waiting for what it lacks.
    pub(crate) deadline: Instant,
    /// The first round of frontiers that begins after the read.
    pub(crate) round: u64,
}

impl Read {
    /// The request, unless the read is for another node.
    pub(crate) fn client(&self) -> Option<RequestId> {
        if let Requester::Client(id) = self.requester { Some(id) } else { None }
    }
}
