//! The ledger: an append-only hash chain of entries, whose order malicious replicas cannot change.
//!
//! ```text
//! entries -> Gateway -> request, signed by the node -> (bft) -> decided batch -> Ledger -> Executed
//!               ^                                                                            |
//! receipts <----+----------------------------------------------------------------------------+
//! ```
//!
//! An *entry* consists of opaque bytes. Its *position* is its number in the ledger, starting at 1. The *head*
//! at a position is the digest of the entry and of the previous head, so a head commits to all entries up to
//! it. Entries are ordered by the sequence numbers of decided batches; the certificate of a batch proves
//! which requests it contains. Positions and heads follow from that identically at every replica, and
//! checkpoint certificates prove them. Third parties get proofs from the [`Tree`]. A [`Change`] hands the
//! ledger over to other replicas, and a [`Prefix`] replaces the blocks that are in an archive.
//!
//! Replicas only accept requests that are signed, either by the node that received the entries from its
//! clients (the *gateway*), or by the client itself. So a malicious replica can only append in its own name.
//! A request is executed once, even if it is ordered several times (`serials`, `expiry`).
//!
//! This crate has no clock and does no I/O. Nodes store each batch as a [`Decision`], which can be verified
//! on its own. [`Archived`] covers all kinds of records on the disk.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod ancestry;
mod archive;
mod catalog;
mod change;
mod clients;
mod decision;
mod endorsement;
mod exchange;
mod expiry;
mod gateway;
mod lookup;
mod machine;
mod pruning;
mod request;
mod serials;
mod tlog;
mod tree;
mod verifier;

pub use ancestry::{Ancestry, Predecessor};
pub use archive::Archived;
pub use catalog::{Catalog, Extent};
pub use change::{Change, Epoch, Members};
pub use clients::{Nonce, SignedEntry};
pub use decision::{Decision, DecisionError};
pub use endorsement::{Endorsement, Subject, quorums};
pub use exchange::Exchange;
pub use expiry::{Consent, Fingerprint};
pub use gateway::{AppendError, Gateway, LINK_SERIAL, Receipt};
pub use lookup::{Filter, Lookup};
pub use machine::{Executed, Ledger, Unfit, chain};
pub use pruning::{Prefix, PruneRequest, Pruned, Replay};
pub use request::{Author, Request};
pub use serials::Stale;
pub use tlog::{Checkpoint, NoteKey, Tile};
pub use tree::{Leaf, Leaves, Tree, leaf};
pub use verifier::{Fault, Flaw, Verifier};
