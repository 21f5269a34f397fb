//! Collects votes, and verifies them when there may be a quorum.

use alloc::vec::Vec;

use base::LiteMap;
use crypto::{Digest, Keyring, Signature, Statement};

use crate::certificate::{QuorumCertificate, vote};
use crate::message::Vote;
use crate::numbers::{PhaseState, Sequence, ViewNumber, VoterSet};

/// The votes of one phase, view and sequence number.
///
/// There is space for one vote per replica. Votes are not verified when they arrive: most are valid, and
/// those after a quorum are not needed. A second, different vote of the same replica means that one of the
/// two is forged. In that case both are verified immediately, so that nobody can replace another replica's
/// vote.
#[derive(Clone, Debug)]
pub(crate) struct Votes {
    phase: PhaseState,
    view: ViewNumber,
    sequence: Sequence,
    held: LiteMap<usize, Held>,
}

#[derive(Clone, Copy, Debug)]
struct Held {
    digest: Digest,
    signature: Signature,
    is_verified: bool,
}

/// The result of verifying: the number of verified signatures, and the slots with invalid ones.
#[derive(Clone, Debug, Default)]
pub(crate) struct Verified {
    pub(crate) certificate: Option<QuorumCertificate>,
    pub(crate) checked: u64,
    pub(crate) bad: VoterSet,
}

impl Votes {
    pub(crate) fn new(phase: PhaseState, view: ViewNumber, sequence: Sequence) -> Votes {
        Votes { phase, view, sequence, held: LiteMap::new() }
    }

    pub(crate) fn is_of(&self, view: ViewNumber) -> bool {
        self.view == view
    }

    /// Whether there is a vote of this replica.
    pub(crate) fn has(&self, slot: usize) -> bool {
        self.held.contains_key(&slot)
    }

    /// All replicas with a vote.
    pub(crate) fn voters(&self) -> VoterSet {
        self.held.keys().copied().collect()
    }

    fn statement(&self, keyring: &Keyring, slot: usize, digest: Digest) -> Statement {
        vote(keyring, self.phase, self.view, self.sequence, digest, slot)
    }

    /// Adds this replica's own vote, which is not verified.
    pub(crate) fn add_own(&mut self, slot: usize, vote: &Vote) {
        let Vote { digest, signature, .. } = *vote;
        self.held.insert(slot, Held { digest, signature, is_verified: true });
    }

    /// Adds a vote.
    pub(crate) fn add(&mut self, slot: usize, vote: &Vote, keyring: &Keyring) -> Verified {
        let Vote { digest, signature, .. } = *vote;
        let mut verified = Verified::default();
        let Some(held) = self.held.get(&slot).copied() else {
            self.held.insert(slot, Held { digest, signature, is_verified: false });
            return verified;
        };
        if held.is_verified || (held.digest, held.signature) == (digest, signature) {
            return verified;
        }
        for (digest, signature) in [(held.digest, held.signature), (digest, signature)] {
            verified.checked += 1;
            let statement = self.statement(keyring, slot, digest);
            if keyring.verify(slot, &statement, &signature).is_ok() {
                self.held.insert(slot, Held { digest, signature, is_verified: true });
                return verified;
            }
            verified.bad.insert(slot);
        }
        self.held.remove(&slot);
        verified
    }

    /// Creates a certificate for `digest` if there is a quorum of valid votes. Invalid ones are removed.
    pub(crate) fn certify(&mut self, digest: Digest, quorum: usize, keyring: &Keyring) -> Verified {
        let mut verified = Verified::default();
        let mut signers = VoterSet::default();
        let count = |votes: &Votes| votes.held.values().filter(|v| v.digest == digest).count();
        if count(self) < quorum {
            return verified;
        }
        // Verified votes come first, so that no more than necessary are verified.
        let mut slots: Vec<_> =
            self.held.iter().filter(|(_, held)| held.digest == digest).collect();
        slots.sort_by_key(|(slot, held)| (!held.is_verified, **slot));
        let slots: Vec<usize> = slots.into_iter().map(|(slot, _)| *slot).collect();
        for slot in slots {
            if signers.len() == quorum {
                break;
            }
            let held = self.held[&slot];
            if !held.is_verified {
                verified.checked += 1;
                let statement = self.statement(keyring, slot, digest);
                if keyring.verify(slot, &statement, &held.signature).is_err() {
                    verified.bad.insert(slot);
                    self.held.remove(&slot);
                    continue;
                }
                self.held.insert(slot, Held { is_verified: true, ..held });
            }
            signers.insert(slot);
        }
        if signers.len() == quorum {
            verified.certificate = Some(self.certificate(digest, signers));
        }
        verified
    }

    fn certificate(&self, digest: Digest, signers: VoterSet) -> QuorumCertificate {
        QuorumCertificate {
            phase: self.phase,
            view: self.view,
            sequence: self.sequence,
            digest,
            signers,
            signatures: signers.iter().map(|slot| self.held[&slot].signature).collect(),
        }
    }

    /// The digests with votes, one of which may have a quorum.
    pub(crate) fn digests(&self) -> Vec<Digest> {
        let mut digests: Vec<_> = self.held.values().map(|held| held.digest).collect();
        digests.sort_unstable();
        digests.dedup();
        digests
    }
}

#[cfg(test)]
mod tests;
