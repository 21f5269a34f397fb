//! What replaces the first blocks of a ledger once they are in an archive.
//!
//! A quorum signs a [`Prefix`], and a [`PruneRequest`] records that in a block. The request changes no state.
//! Each replica then stores the prefix with the signatures, which anybody can verify with the founders' keys,
//! and frees the blocks.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use base::codec::{Codec, record};
use bft::Batch;
use bytes::Bytes;
use crypto::{Digest, Keyring};

use crate::change::Epoch;
use crate::decision::Decision;
use crate::endorsement::{Endorsement, Subject};
use crate::machine::{Executed, Ledger};
use crate::tlog::TILE_WIDTH;
use crate::tree::{Leaf, Tree, count_roots};

/// No request begins with this: no node has such a number.
const MAGIC: &[u8; 8] = b"cot-trim";

/// A ledger and its tree, which execute blocks together.
#[derive(Debug)]
pub struct Replay {
    /// The state.
    pub ledger: Ledger,
    /// It has the size of the ledger.
    pub tree: Tree,
    /// See [`Prefix::leaves`].
    leaves: Vec<Leaf>,
}

impl Replay {
    /// The empty ledger of these founders.
    pub fn new(founders: Keyring) -> Replay {
        Replay { ledger: Ledger::new(founders), tree: Tree::default(), leaves: Vec::new() }
    }

    /// Like [`Ledger::apply_stored`].
    ///
    /// # Panics
    /// If the decision is not the next one.
    pub fn take(&mut self, decision: &Decision, is_clean: bool) -> Vec<Executed> {
        let executed = self.ledger.apply_stored(decision, is_clean);
        let time_ms = decision.batch.time_ms();
        for head in executed.iter().flat_map(|request| &request.heads) {
            let leaf = Leaf::new(self.tree.size() + 1, time_ms, *head);
            self.tree.push(leaf.hash());
            self.leaves.push(leaf);
            if self.tree.size().is_multiple_of(TILE_WIDTH) {
                self.leaves.clear();
            }
        }
        executed
    }

    /// The summary of all that was executed, still without its epochs.
    pub fn summarize(&self, place: String) -> Prefix {
        Prefix {
            block: self.ledger.applied().0,
            entries: self.ledger.length(),
            state: self.ledger.snapshot().into(),
            subtrees: self.tree.roots(),
            leaves: self.leaves.clone(),
            epochs: Vec::new(),
            place,
        }
    }
}

/// All that is needed to go on after the first blocks of a ledger.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Prefix {
    /// The last of the blocks.
    pub block: u64,
    /// The number of entries in them.
    pub entries: u64,
    /// The [snapshot](Ledger::snapshot) after them.
    pub state: Vec<u8>,
    /// The [roots](Tree::roots) of their tree.
    pub subtrees: Vec<Digest>,
    /// Their leaves in the [tile](crate::Tile) that they share with later entries.
    pub leaves: Vec<Leaf>,
    /// All epochs up to the one whose replicas sign this, which may be later than the blocks.
    pub epochs: Vec<Arc<Epoch>>,
    /// Where the owner keeps the blocks, for people.
    pub place: String,
}

record!(Prefix { block, entries, state, subtrees, leaves, epochs, place }
    if tiles_fit(entries, Vec::len(&subtrees), Vec::len(&leaves)));

fn tiles_fit(entries: u64, subtrees: usize, leaves: usize) -> bool {
    entries <= base::limits::BFT_NUMBER_MAX
        && subtrees == count_roots(entries)
        && leaves as u64 == entries % TILE_WIDTH
}

impl Prefix {
    /// What a quorum signs.
    pub fn digest(&self) -> Digest {
        Digest::of(&self.to_bytes())
    }

    /// The state after the blocks, given the keyring of its epoch or of an earlier one. `None` if it is
    /// malformed.
    pub fn ledger(&self, keyring: &Keyring) -> Option<Ledger> {
        let ledger = Ledger::restore(&self.state, keyring.clone()).ok()?;
        (ledger.applied().0 == self.block && ledger.length() == self.entries).then_some(ledger)
    }

    /// Like [`Prefix::ledger`], with the tree.
    pub fn replay(&self, keyring: &Keyring) -> Option<Replay> {
        let mut tree = Tree::default();
        tree.prune(self.entries, &self.subtrees);
        Some(Replay { ledger: self.ledger(keyring)?, tree, leaves: self.leaves.clone() })
    }

    /// The prefix with the same entries for a ledger that continues this one, given its state after the
    /// [ancestry](crate::Ancestry), and the head after the entries.
    #[must_use]
    pub fn inherited(&self, mut heir: Ledger, head: Digest) -> Prefix {
        heir.skip_to(self.entries, head);
        Prefix {
            block: heir.applied().0,
            state: heir.snapshot().into(),
            epochs: Vec::new(),
            ..self.clone()
        }
    }

    /// The epochs that have begun within the blocks.
    pub fn past_epochs(&self) -> &[Arc<Epoch>] {
        &self.epochs[..self.epochs.partition_point(|it| it.after.0 <= self.block)]
    }
}

/// A prefix that a quorum has agreed to drop.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pruned {
    /// What was signed.
    pub prefix: Prefix,
    /// The signatures of the replicas of its last epoch.
    pub endorsement: Endorsement,
}

record!(Pruned { prefix, endorsement });

impl Pruned {
    /// Verifies all signatures from the founders on, and returns the state after the prefix.
    #[cold]
    pub fn open(&self, founders: &Keyring) -> Option<Ledger> {
        let mut epochs = self.prefix.epochs.iter();
        let signers =
            epochs.try_fold(founders.clone(), |keyring, it| it.change.verify(&keyring))?;
        let is_signed = self.endorsement.proves(Subject::Pruning(self.prefix.digest()), &signers);
        is_signed.then(|| self.prefix.ledger(founders))?
    }
}

/// The decision to prune. It is ordered like a request, but has no position.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PruneRequest {
    /// The last block to drop. No signature covers this copy of it.
    pub block: u64,
    /// The digest of the prefix.
    pub digest: Digest,
    /// The signatures on that.
    pub endorsement: Endorsement,
}

record!(PruneRequest { block, digest, endorsement });

impl PruneRequest {
    /// The request for consensus.
    pub fn seal(&self) -> Bytes {
        [&MAGIC[..], &self.to_bytes()].concat().into()
    }

    /// Decodes a request if it is of this kind. Nothing is verified.
    pub fn read(request: &[u8]) -> Option<PruneRequest> {
        PruneRequest::from_bytes(request.strip_prefix(MAGIC)?).ok()
    }

    /// The first one in a batch. Nothing is verified.
    pub fn find(batch: &Batch) -> Option<PruneRequest> {
        batch.requests().iter().find_map(|request| PruneRequest::read(request))
    }

    /// Whether a quorum of this group has signed it.
    #[cold]
    pub fn verify(&self, keyring: &Keyring) -> bool {
        self.endorsement.proves(Subject::Pruning(self.digest), keyring)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::endorsement::tests::endorse;
    use crate::request::tests::keyring;

    #[test]
    fn it_takes_a_quorum_and_is_invalid_after_any_change() {
        let prefix = Replay::new(keyring()).summarize("the vault".into());
        let signed_by = |signers: &[u16]| Pruned {
            prefix: prefix.clone(),
            endorsement: endorse(Subject::Pruning(prefix.digest()), &keyring(), signers),
        };
        assert_eq!(signed_by(&[1, 2]).open(&keyring()), None);
        let good = signed_by(&[1, 2, 4]);
        assert_eq!(good.open(&keyring()), Some(Ledger::new(keyring())));
        for at in 0..good.to_bytes().len() {
            let mut changed = good.to_bytes();
            changed[at] ^= 1;
            assert_eq!(Pruned::from_bytes(&changed).ok().and_then(|it| it.open(&keyring())), None);
        }
    }
}
