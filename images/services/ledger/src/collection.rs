//! Collects the signatures of a quorum on one statement.

use base::{Instant, NodeId};
use crypto::{Digest, Keyring, Signature, SigningKey, Statement};
use ledger::{Endorsement, Exchange, Subject, quorums};

use crate::LedgerService;

/// The signatures so far.
#[derive(Debug)]
pub(crate) struct Collection {
    statement: Statement,
    pub(crate) endorsement: Endorsement,
}

impl Collection {
    /// Begins a collection with the signature of this replica.
    pub(crate) fn new(
        subject: Subject<'_>,
        keyring: &Keyring,
        id: NodeId,
        key: &SigningKey,
    ) -> Collection {
        let statement = subject.statement(keyring);
        let mut endorsement = Endorsement::default();
        endorsement.add(id, key.sign(&statement));
        Collection { statement, endorsement }
    }

    pub(crate) fn is_complete(&self, keyring: &Keyring) -> bool {
        self.endorsement.signatures().len() >= quorums(keyring).quorum()
    }

    /// The replicas that have not signed.
    pub(crate) fn missing(&self, keyring: &Keyring) -> alloc::vec::Vec<NodeId> {
        keyring.nodes().into_iter().filter(|node| !self.endorsement.has(*node)).collect()
    }
}

impl LedgerService {
    pub(crate) fn send_signature(&mut self, to: NodeId, subject: Subject<'_>) {
        let statement = subject.statement(&self.keyring);
        let epoch = self.keyring.epoch();
        let digest = statement.digest;
        self.send(to, &Exchange::Signature { epoch, digest, signature: self.key.sign(&statement) });
    }

    /// Adds a signature of the current epoch to the collection that waits for it, if there is one.
    pub(crate) fn take_signature(
        &mut self,
        from: NodeId,
        digest: Digest,
        signature: Signature,
        now: Instant,
    ) {
        let Some((replica, slot)) = self.replica.as_mut().zip(self.keyring.slot(from)) else {
            return;
        };
        let consent = replica.consenting.as_mut().map(|it| &mut it.collection);
        let pruning = replica.survey.as_mut().and_then(|it| it.collection());
        let open = [replica.certifier.collection(), self.membership.collection(), consent, pruning];
        let Some(collection) = open.into_iter().flatten().find(|it| it.statement.digest == digest)
        else {
            return;
        };
        if collection.endorsement.has(from) || collection.is_complete(&self.keyring) {
            return;
        }
        let is_good = self.keyring.verify(slot, &collection.statement, &signature).is_ok();
        if let Some(bft) = &mut replica.bft {
            bft.note_verified(from, is_good);
        }
        if is_good {
            collection.endorsement.add(from, signature);
        }
        if collection.is_complete(&self.keyring) {
            replica.certifier.wake(now);
            self.membership.wake(now);
            replica.consenting.iter_mut().for_each(|it| it.due = now);
            replica.survey.iter_mut().for_each(|it| it.due = now);
        }
    }
}
