//! Quorum certificates: proof that a quorum signed a statement, which anybody with the public keys can
//! verify.

use alloc::vec::Vec;

use base::codec::{Codec, DecodeError, Reader, Writer};
use crypto::{Digest, Hasher, Keyring, Signature, Signed, SigningKey, Statement};

use crate::numbers::{PhaseState, Sequence, ViewNumber, VoterSet};
use crate::quorum::Quorums;

/// Identifies the protocol and its version in all signatures.
pub(crate) const PROTOCOL: [u8; 8] = *b"cot-bft\x02";

/// Why a certificate is invalid.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CertificateError {
    /// Certificates only exist for [`PhaseState::Prepare`], `Commit` and `Checkpoint`; those for checkpoints
    /// have no view.
    #[error("there are no certificates of this phase")]
    Phase,
    /// The signers are fewer than a quorum, not all members of the group, or their number differs from that
    /// of the signatures.
    #[error("the signers do not form a quorum")]
    Signers,
    /// The signature of the replica with this slot is invalid.
    #[error("the signature of replica {0} does not verify")]
    Signature(usize),
}

/// The signatures of a quorum on one statement.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QuorumCertificate {
    /// The phase.
    pub phase: PhaseState,
    /// The view; 0 for a checkpoint.
    pub view: ViewNumber,
    /// The sequence number.
    pub sequence: Sequence,
    /// The digest of the batch, or of the state.
    pub digest: Digest,
    /// The signers.
    pub signers: VoterSet,
    /// The signatures, in the order of the signers' slots.
    pub signatures: Vec<Signature>,
}

impl QuorumCertificate {
    /// The certificate of a decision in view 0, for an owner who writes a ledger before any replica runs. The
    /// keys are given with their slots, in ascending order.
    pub fn commit(
        keyring: &Keyring,
        keys: &[(usize, &SigningKey)],
        sequence: Sequence,
        digest: Digest,
    ) -> QuorumCertificate {
        let (phase, view) = (PhaseState::Commit, ViewNumber(0));
        let signers = VoterSet(keys.iter().map(|(slot, _)| 1 << slot).sum());
        let sign = |(slot, key): &(usize, &SigningKey)| {
            key.sign(&vote(keyring, phase, view, sequence, digest, *slot))
        };
        QuorumCertificate {
            phase,
            view,
            sequence,
            digest,
            signers,
            signatures: keys.iter().map(sign).collect(),
        }
    }

    /// Whether it proves a decision: a quorum has committed, or a fast quorum has prepared.
    pub fn is_decision(&self, quorums: Quorums) -> bool {
        match self.phase {
            PhaseState::Commit => true,
            PhaseState::Prepare => self.signers.len() >= quorums.fast_quorum(),
            PhaseState::PrePrepare | PhaseState::Checkpoint => false,
        }
    }

    /// Verifies the certificate, which only needs the keyring and the quorum sizes. The time is proportional
    /// to the number of signatures.
    ///
    /// # Errors
    /// If the certificate is invalid.
    pub fn verify(&self, keyring: &Keyring, quorums: Quorums) -> Result<(), CertificateError> {
        self.verify_but(keyring, quorums, |_, _| false).1
    }

    /// Like [`QuorumCertificate::verify`], but skips signatures that are known to be valid: those verified
    /// earlier for the same statement, and the replica's own. Also returns the number of verified signatures.
    pub(crate) fn verify_but(
        &self,
        keyring: &Keyring,
        quorums: Quorums,
        is_known: impl Fn(usize, &Signature) -> bool,
    ) -> (u64, Result<(), CertificateError>) {
        let checks = match self.checks(keyring, quorums, is_known) {
            Ok(checks) => checks,
            Err(error) => return (0, Err(error)),
        };
        let mut checked = 0;
        for check in checks {
            checked += 1;
            if keyring.verify_all(&[check]).is_err() {
                return (checked, Err(CertificateError::Signature(check.slot)));
            }
        }
        (checked, Ok(()))
    }

    /// The signatures to verify, without those that are known to be valid.
    pub(crate) fn checks(
        &self,
        keyring: &Keyring,
        quorums: Quorums,
        is_known: impl Fn(usize, &Signature) -> bool,
    ) -> Result<Vec<Signed>, CertificateError> {
        self.check_form(keyring, quorums)?;
        let all = self.signers.iter().zip(&self.signatures);
        let unknown = all.filter(|(slot, signature)| !is_known(*slot, signature));
        let said = |slot| vote(keyring, self.phase, self.view, self.sequence, self.digest, slot);
        let check = |(slot, signature): (usize, &Signature)| Signed {
            slot,
            statement: said(slot),
            signature: *signature,
        };
        Ok(unknown.map(check).collect())
    }

    /// Checks phase and signers, but no signatures.
    fn check_form(&self, keyring: &Keyring, quorums: Quorums) -> Result<(), CertificateError> {
        let is_of_view = match self.phase {
            PhaseState::PrePrepare => return Err(CertificateError::Phase),
            PhaseState::Prepare | PhaseState::Commit => true,
            PhaseState::Checkpoint => false,
        };
        if !is_of_view && self.view != ViewNumber(0) {
            return Err(CertificateError::Phase);
        }
        if self.signers.len() < quorums.quorum() || self.signers.len() != self.signatures.len() {
            return Err(CertificateError::Signers);
        }
        if self.signers.iter().any(|slot| slot >= keyring.size()) {
            return Err(CertificateError::Signers);
        }
        Ok(())
    }

    /// Identifies exactly this certificate: other signers or signatures result in another identity.
    pub fn identity(&self) -> Digest {
        let mut hasher = Hasher::new();
        hasher.update(b"coterie certificate\x01").update(&[self.phase.number()]);
        hasher.update(&self.view.0.to_le_bytes()).update(&self.sequence.0.to_le_bytes());
        hasher.update(&self.digest.0).update(&self.signers.0.to_le_bytes());
        for signature in &self.signatures {
            hasher.update(&signature.0);
        }
        hasher.finish()
    }

    /// Encodes the certificate.
    pub fn encode(&self, writer: &mut Writer<'_>) {
        self.write(writer);
    }

    /// Decodes a certificate without verifying it.
    ///
    /// # Errors
    /// If it is malformed.
    pub fn decode(reader: &mut Reader<'_>) -> Result<QuorumCertificate, DecodeError> {
        QuorumCertificate::read(reader)
    }
}

/// The statement that the replica with this slot signs when it votes. The primary's proposal counts as its
/// vote in the following phase (TOCS, section 2.3.3: a replica counts the pre-prepare and the prepares of the
/// *other* replicas).
pub(crate) fn vote(
    keyring: &Keyring,
    phase: PhaseState,
    view: ViewNumber,
    sequence: Sequence,
    digest: Digest,
    slot: usize,
) -> Statement {
    let is_proposal = phase == PhaseState::Prepare && view.primary(keyring.size()) == slot;
    let phase = if is_proposal { PhaseState::PrePrepare } else { phase };
    Statement {
        protocol: PROTOCOL,
        group: keyring.group(),
        phase: phase.number(),
        view: view.0,
        sequence: sequence.0,
        digest,
    }
}
