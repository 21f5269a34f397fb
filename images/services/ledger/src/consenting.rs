//! Has a quorum consent to expiring requests, when a client first sends one. A ledger without such clients
//! thus keeps its format, and an unused one stays unused.

use base::{Duration, Instant, NodeId, limits};
use ledger::{Consent, Exchange, Subject};

use crate::LedgerService;
use crate::collection::Collection;

/// The version of the cluster from which all members understand expiring requests.
pub const EXPIRY_VERSION: u32 = 12;

const REPEAT_EVERY: Duration = Duration::from_millis(limits::BFT_RESEND_EVERY_MS);

/// A consent in the making.
#[derive(Debug)]
pub(crate) struct Consenting {
    pub(crate) collection: Collection,
    pub(crate) due: Instant,
}

impl LedgerService {
    pub(crate) fn may_consent(&self) -> bool {
        self.membership.cluster.version >= EXPIRY_VERSION
    }

    /// Begins to collect signatures, unless that is in progress.
    pub(crate) fn seek_consent(&mut self, now: Instant) {
        let Some(replica) = self.replica.as_mut().filter(|_| !self.is_held) else { return };
        replica.consenting.get_or_insert_with(|| Consenting {
            collection: Collection::new(Subject::Expiries, &self.keyring, self.id, &self.key),
            due: now,
        });
    }

    pub(crate) fn consent(&mut self, to: NodeId) {
        if self.may_consent() {
            self.send_signature(to, Subject::Expiries);
        }
    }

    /// Takes the next step if it is due, for as long as a client may be waiting.
    pub(crate) fn consent_on(&mut self, now: Instant) {
        let Some(replica) = &mut self.replica else { return };
        let Some(Consenting { collection, .. }) = replica.consenting.take_if(|it| it.due <= now)
        else {
            return;
        };
        if replica.ledger.accepts_expiries() || !replica.reads.are_waiting() {
            return;
        }
        let consent = collection.is_complete(&self.keyring).then(|| collection.endorsement.clone());
        let missing = collection.missing(&self.keyring);
        replica.consenting = Some(Consenting { collection, due: now + REPEAT_EVERY });
        match (consent, replica.active()) {
            // It is pending already, or is proposed again.
            (Some(consent), Some(bft)) => _ = bft.propose(Consent(consent).seal(), now),
            (Some(_), None) => {}
            (None, _) => {
                let digest = Subject::Expiries.statement(&self.keyring).digest;
                self.send_to_all(
                    missing,
                    &Exchange::AskApproval { epoch: self.keyring.epoch(), digest },
                );
            }
        }
    }
}
