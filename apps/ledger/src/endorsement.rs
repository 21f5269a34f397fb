//! Statements that a quorum signs outside of consensus, because no honest replica could sign the opposite.

use alloc::vec::Vec;

use base::codec::{List, record};
use base::{NodeId, limits};
use bft::{FaultBound, Quorums};
use crypto::{Digest, KEY_BYTES, Keyring, Signature, Statement};

use crate::change::Members;
use crate::request::PROTOCOL;

/// The quorum sizes of a group.
pub fn quorums(keyring: &Keyring) -> Quorums {
    Quorums::of(keyring.size(), FaultBound::Quarter).expect("a keyring has 1 to 32 members")
}

/// What a quorum can endorse.
#[derive(Clone, Copy, Debug)]
pub enum Subject<'a> {
    /// The [`crate::Tree`] of so many entries has this root.
    TreeHead(u64, Digest),
    /// These may be the replicas of the next epoch.
    Successors(&'a Members),
    /// This node may become a replica with this key. The owner signs that with the keys of the founders.
    Invitation(NodeId, [u8; KEY_BYTES]),
    /// The replicas execute expiring requests.
    Expiries,
    /// The [`crate::Prefix`] with this digest replaces its blocks.
    Pruning(Digest),
    /// This ledger continues a [`crate::Predecessor`] after so many entries.
    Acceptance(u64, Digest),
    /// Another ledger continues this one after so many entries.
    Continuation(u64, Digest),
}

impl Subject<'_> {
    /// What each member of this group signs. Phases 1, 2 and 6 are those of requests.
    pub fn statement(self, keyring: &Keyring) -> Statement {
        let (phase, sequence, digest) = match self {
            Subject::TreeHead(size, root) => (3, size, root),
            Subject::Successors(members) => (4, keyring.epoch() + 1, members.digest()),
            Subject::Invitation(node, key) => (5, node.get().into(), Digest(key)),
            Subject::Expiries => (7, 0, Digest::default()),
            Subject::Pruning(prefix) => (8, 0, prefix),
            Subject::Acceptance(entries, digest) => (9, entries, digest),
            Subject::Continuation(entries, digest) => (10, entries, digest),
        };
        Statement { protocol: PROTOCOL, group: keyring.group(), phase, view: 0, sequence, digest }
    }
}

/// Signatures of one statement, in ascending order of their signers.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Endorsement {
    signatures: Vec<(NodeId, Signature)>,
}

record!(Endorsement { signatures as List::U8(limits::BFT_REPLICAS_MAX) });

impl Endorsement {
    /// The signers and their signatures.
    pub fn signatures(&self) -> &[(NodeId, Signature)] {
        &self.signatures
    }

    /// Whether it has a signature of this node.
    pub fn has(&self, signer: NodeId) -> bool {
        self.signatures.iter().any(|it| it.0 == signer)
    }

    /// Adds a signature without verifying it, unless the signer has one.
    pub fn add(&mut self, signer: NodeId, signature: Signature) {
        if let Err(at) = self.signatures.binary_search_by_key(&signer, |it| it.0) {
            self.signatures.insert(at, (signer, signature));
        }
    }

    /// Whether the signers are a quorum of this group, and all have signed the subject.
    pub fn proves(&self, subject: Subject<'_>, keyring: &Keyring) -> bool {
        let statement = subject.statement(keyring);
        let is_valid = |(signer, signature): &(NodeId, Signature)| {
            keyring
                .slot(*signer)
                .is_some_and(|slot| keyring.verify(slot, &statement, signature).is_ok())
        };
        self.signatures.len() >= quorums(keyring).quorum()
            && self.signatures.is_sorted_by(|one, next| one.0 < next.0)
            && self.signatures.iter().all(is_valid)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::request::tests::{id, key, keyring};

    pub(crate) fn endorse(subject: Subject<'_>, keyring: &Keyring, signers: &[u16]) -> Endorsement {
        let sign = |signer: &u16| (id(*signer), key(*signer).sign(&subject.statement(keyring)));
        Endorsement { signatures: signers.iter().map(sign).collect() }
    }

    #[test]
    fn it_takes_a_quorum_of_different_members_and_proves_one_thing() {
        let subject = Subject::TreeHead(5, Digest([7; 32]));
        let keyring = keyring();
        let good = endorse(subject, &keyring, &[1, 2, 4]);
        assert!(good.proves(subject, &keyring));
        assert!(!good.proves(Subject::TreeHead(6, Digest([7; 32])), &keyring));
        assert!(!good.proves(Subject::Invitation(id(5), [7; 32]), &keyring));
        assert!(!good.proves(subject, &Members::of(&keyring).keyring(&keyring, 1).unwrap()));
        for signers in [&[1, 2][..], &[1, 2, 2], &[1, 2, 1], &[1, 2, 5]] {
            assert!(!endorse(subject, &keyring, signers).proves(subject, &keyring), "{signers:?}");
        }
    }
}
