//! Ledgers that continue those of other clusters.
//!
//! The owner writes the beginning of such a ledger before any replica runs. Its first block has the
//! [`Ancestry`]. The following ones have the old requests with their old times, and so lead to the same
//! positions, heads and tree. The last one ends the epoch of the founders. From then on, nothing has to treat
//! the old entries differently.

use alloc::vec::Vec;

use base::codec::{Codec, record};
use base::{ClusterId, NodeId};
use bytes::Bytes;
use crypto::{Digest, Hasher, KEY_BYTES, Keyring, VerifyingKey};

use crate::change::{Change, Members};
use crate::endorsement::{Endorsement, Subject};

/// No request begins with this: no node has such a number.
const MAGIC: &[u8; 8] = b"cot-from";

/// A ledger that another one continues.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Predecessor {
    /// The identity of its cluster.
    pub cluster: u64,
    /// Its founders.
    pub founders: Members,
    /// The changes that lead from them to its last replicas.
    pub changes: Vec<Change>,
    /// The size at which it is continued. It may have had more entries.
    pub entries: u64,
    /// The head of the chain at that size.
    pub head: Digest,
    /// The root of the tree at that size.
    pub root: Digest,
    /// The signatures of the founders of the next ledger.
    pub acceptance: Endorsement,
    /// The signatures of its last replicas, if their keys were available.
    pub endorsement: Option<Endorsement>,
}

record!(Predecessor { cluster, founders, changes, entries, head, root, acceptance, endorsement });

impl Predecessor {
    /// What the founders of the next ledger sign, given the founding group of this one.
    pub fn to_accept(&self, own: Digest) -> Subject<'static> {
        Subject::Acceptance(self.entries, self.digest("continues", own))
    }

    /// What its last replicas sign, given the founding group of the next ledger.
    pub fn to_endorse(&self, next: Digest) -> Subject<'static> {
        Subject::Continuation(self.entries, self.digest("continued; later entries may exist", next))
    }

    fn digest(&self, text: &str, group: Digest) -> Digest {
        let mut hasher = Hasher::new();
        hasher.update(text.as_bytes()).update(&self.root.0).update(&self.head.0).update(&group.0);
        hasher.finish()
    }

    /// Verifies its signatures, given the founders of the next ledger. Returns its own founders.
    fn verify(&self, next: &Keyring) -> Option<Keyring> {
        let admit = |(node, key): &(NodeId, [u8; KEY_BYTES])| {
            Some((*node, VerifyingKey::from_bytes(key).ok()?))
        };
        let members = self.founders.keys.iter().map(admit).collect::<Option<_>>()?;
        let founders = Keyring::new(ClusterId(self.cluster), 0, members).ok()?;
        let last =
            self.changes.iter().try_fold(founders.clone(), |keyring, it| it.verify(&keyring))?;
        let is_endorsed = |it: &Endorsement| it.proves(self.to_endorse(next.group()), &last);
        let is_accepted = self.acceptance.proves(self.to_accept(founders.group()), next);
        (is_accepted && self.endorsement.as_ref().is_none_or(is_endorsed)).then_some(founders)
    }
}

/// All ledgers that one continues, the oldest first. It is ordered like a request, but has no position.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ancestry(pub Vec<Predecessor>);

record!(Ancestry(predecessors));

impl Ancestry {
    /// The only request of the first block.
    pub fn seal(&self) -> Bytes {
        [&MAGIC[..], &self.to_bytes()].concat().into()
    }

    /// Decodes a request if it is an ancestry. Nothing is verified.
    pub fn read(request: &[u8]) -> Option<Ancestry> {
        Ancestry::from_bytes(request.strip_prefix(MAGIC)?).ok()
    }

    /// Whether all signatures are valid, from these founders back.
    #[cold]
    pub fn verify(&self, founders: &Keyring) -> bool {
        let oldest = self.0.iter().try_rfold(founders.clone(), |next, it| it.verify(&next));
        oldest.is_some() && !self.0.is_empty()
    }
}
