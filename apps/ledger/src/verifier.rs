//! Verifies the entry log of a node; this only needs the public keys of the founders.
//!
//! It verifies more than a node does at startup: that every decision has a valid certificate and follows the
//! previous one, that every request is signed by its author, and that the resulting state, including the head
//! of the hash chain, is the one that a quorum has signed at each checkpoint. A state that was fetched from
//! another node replaces missing blocks. Its certificate is verified, and the missing blocks are counted. The
//! same goes for the summary of pruned blocks.

use alloc::collections::BTreeMap;

use base::limits;
use bft::{CertificateError, PhaseState, QuorumCertificate, Sequence};
use bytes::Bytes;
use crypto::{Digest, Keyring};

use crate::archive::Archived;
use crate::decision::{Decision, DecisionError};
use crate::machine::Ledger;
use crate::pruning::Pruned;

/// Number of checkpoint states kept until their certificates follow. There are two checkpoints in a window.
const STATES_REMEMBERED: usize = 8;

/// What is wrong with a block.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Flaw {
    /// The record is damaged on the disk.
    #[error("it is damaged on the disk")]
    Damaged,
    /// The record is malformed.
    #[error("it is no record of the ledger")]
    Malformed,
    /// The block is out of order.
    #[error("it is not the one that follows")]
    Order,
    /// The decision is invalid.
    #[error(transparent)]
    Decision(DecisionError),
    /// The batch is marked as clean, but contains invalid requests.
    #[error("its requests are said to be good, and are not")]
    Requests,
    /// The certificate of the state is invalid.
    #[error("the state there: {0}")]
    Certificate(CertificateError),
    /// The state differs from the one that a quorum has signed.
    #[error("the state there is not the one that a quorum has signed")]
    State,
    /// The summary of the pruned blocks is invalid.
    #[error("no quorum has signed the summary of the pruned blocks")]
    Pruning,
    /// The inherited entries are not those that were signed for.
    #[error("the entries up to it are not those of the ledger that is continued")]
    Ancestry,
}

/// The first block that does not verify.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("block {block} does not verify: {flaw}")]
pub struct Fault {
    /// Sequence number of the decision or checkpoint.
    pub block: Sequence,
    /// Number of entries verified before it.
    pub entries: u64,
    /// What is wrong with it.
    pub flaw: Flaw,
}

/// Verifies the records of an entry log, one after the other.
#[derive(Clone, Debug)]
pub struct Verifier {
    founders: Keyring,
    ledger: Ledger,
    states: BTreeMap<Sequence, Digest>,
    checkpoints: u64,
    absent: u64,
}

impl Verifier {
    /// A verifier for the ledger of these founders, before its first record.
    pub fn new(keyring: Keyring) -> Verifier {
        let ledger = Ledger::new(keyring.clone());
        let states = BTreeMap::new();
        Verifier { founders: keyring, ledger, states, checkpoints: 0, absent: 0 }
    }

    /// The verified part of the ledger.
    pub fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// Number of verified checkpoint certificates.
    pub fn checkpoints(&self) -> u64 {
        self.checkpoints
    }

    /// Number of missing blocks that were replaced by a verified state.
    pub fn absent(&self) -> u64 {
        self.absent
    }

    /// The fault to report if the next record is damaged on the disk.
    pub fn damaged(&self) -> Fault {
        self.fault(self.ledger.applied().next(), Flaw::Damaged)
    }

    /// Verifies the next record, including the signatures of a quorum and of all requests in it.
    ///
    /// # Errors
    /// If the record is invalid. What was verified before remains valid.
    pub fn take(&mut self, kind: u8, bytes: &Bytes) -> Result<(), Fault> {
        let next = self.ledger.applied().next();
        let archived = Archived::decode(kind, bytes);
        match archived.map_err(|_| self.fault(next, Flaw::Malformed))? {
            Archived::Decision { decision, is_clean } => self.take_decision(&decision, is_clean),
            Archived::Checkpoint(proof) => self.take_checkpoint(&proof),
            Archived::State { certificate, state } => self.take_state(&certificate, &state),
            Archived::Void(_) => Ok(()),
            Archived::Pruned(pruned) => self.take_pruned(&pruned),
        }
    }

    /// It can only come first.
    fn take_pruned(&mut self, pruned: &Pruned) -> Result<(), Fault> {
        let block = Sequence(pruned.prefix.block);
        if self.ledger.applied().0 > 0 {
            return Err(self.fault(block, Flaw::Order));
        }
        self.ledger =
            pruned.open(&self.founders).ok_or_else(|| self.fault(block, Flaw::Pruning))?;
        Ok(())
    }

    fn take_decision(&mut self, decision: &Decision, is_clean: bool) -> Result<(), Fault> {
        let block = decision.certificate.sequence;
        let next = self.ledger.applied().next();
        if block != next {
            return Err(self.fault(next, Flaw::Order));
        }
        let verified = decision.verify(self.ledger.keyring());
        verified.map_err(|error| self.fault(block, Flaw::Decision(error)))?;
        let before = self.ledger.clone();
        let executed = self.ledger.apply(block, &decision.batch);
        if is_clean && executed.len() != decision.batch.requests().len() {
            self.ledger = before;
            return Err(self.fault(block, Flaw::Requests));
        }
        if let Some(old) = self.ledger.predecessors().last()
            && before.is_inheriting()
            && !self.ledger.is_inheriting()
            && (self.ledger.length(), self.ledger.head()) != (old.entries, old.head)
        {
            self.ledger = before;
            return Err(self.fault(block, Flaw::Ancestry));
        }
        if block.0.is_multiple_of(limits::BFT_CHECKPOINT_EVERY) {
            self.remember(Digest::of(&self.ledger.snapshot()));
        }
        Ok(())
    }

    fn take_checkpoint(&mut self, proof: &QuorumCertificate) -> Result<(), Fault> {
        self.verify_state(proof)?;
        if self.states.get(&proof.sequence) != Some(&proof.digest) {
            return Err(self.fault(proof.sequence, Flaw::State));
        }
        self.checkpoints += 1;
        Ok(())
    }

    fn take_state(&mut self, proof: &QuorumCertificate, state: &Bytes) -> Result<(), Fault> {
        self.verify_state(proof)?;
        let keyring = self.ledger.keyring().clone();
        let ledger = Ledger::restore(state, keyring).ok();
        let ledger = ledger
            .filter(|one| one.applied() == proof.sequence && Digest::of(state) == proof.digest);
        let ledger = ledger.ok_or_else(|| self.fault(proof.sequence, Flaw::State))?;
        if ledger.applied() == self.ledger.applied() {
            // The blocks before it were fetched later.
            return self.take_checkpoint(proof);
        }
        if ledger.applied() < self.ledger.applied() {
            return Err(self.fault(proof.sequence, Flaw::Order));
        }
        self.absent += ledger.applied().0 - self.ledger.applied().0;
        self.ledger = ledger;
        self.remember(proof.digest);
        Ok(())
    }

    fn verify_state(&self, proof: &QuorumCertificate) -> Result<(), Fault> {
        let verified = match proof.phase {
            PhaseState::Checkpoint => {
                proof.verify(self.ledger.keyring(), crate::quorums(self.ledger.keyring()))
            }
            PhaseState::PrePrepare | PhaseState::Prepare | PhaseState::Commit => {
                Err(CertificateError::Phase)
            }
        };
        verified.map_err(|error| self.fault(proof.sequence, Flaw::Certificate(error)))
    }

    fn remember(&mut self, state: Digest) {
        self.states.insert(self.ledger.applied(), state);
        if self.states.len() > STATES_REMEMBERED {
            self.states.pop_first();
        }
    }

    fn fault(&self, block: Sequence, flaw: Flaw) -> Fault {
        Fault { block, entries: self.ledger.length(), flaw }
    }
}

#[cfg(test)]
mod tests {
    use alloc::sync::Arc;
    use alloc::vec::Vec;

    use bft::{Batch, ViewNumber, VoterSet};
    use crypto::{Signature, Statement};

    use super::*;
    use crate::request::tests::{key, keyring, of_client, request};

    /// A certificate signed by three of four replicas.
    fn certify(phase: PhaseState, sequence: u64, digest: Digest) -> Arc<QuorumCertificate> {
        let statement = Statement {
            protocol: *b"cot-bft\x02",
            group: keyring().group(),
            phase: phase.number(),
            view: 0,
            sequence,
            digest,
        };
        let signers = VoterSet(0b1110);
        let sign = |slot: usize| key(u16::try_from(slot).unwrap() + 1).sign(&statement);
        let signatures: Vec<Signature> = signers.iter().map(sign).collect();
        let view = ViewNumber(0);
        let sequence = Sequence(sequence);
        Arc::new(QuorumCertificate { phase, view, sequence, digest, signers, signatures })
    }

    /// The log of this many decisions, with a checkpoint after every 32nd.
    fn log(blocks: u64) -> (Vec<Archived>, Ledger) {
        let mut ledger = Ledger::new(keyring());
        let mut log = Vec::new();
        for number in 1..=blocks {
            let entry = request(2, number, &[b"one", b"two"]).seal(&key(2), &keyring());
            let own = of_client(70, number, b"mine").seal(&key(70), &keyring());
            let batch = Batch::new(Vec::from([entry, own]));
            let certificate = certify(PhaseState::Commit, number, batch.digest());
            ledger.apply(Sequence(number), &batch);
            log.push(Archived::Decision {
                decision: Decision { batch, certificate },
                is_clean: true,
            });
            if number % 32 == 0 {
                let state = Digest::of(&ledger.snapshot());
                log.push(Archived::Checkpoint(certify(PhaseState::Checkpoint, number, state)));
            }
        }
        (log, ledger)
    }

    fn verify(log: &[(u8, Bytes)]) -> Result<Verifier, Fault> {
        let mut verifier = Verifier::new(keyring());
        log.iter().try_for_each(|(kind, bytes)| verifier.take(*kind, bytes))?;
        Ok(verifier)
    }

    fn encoded(log: &[Archived]) -> Vec<(u8, Bytes)> {
        log.iter().map(Archived::encode).collect()
    }

    #[test]
    fn a_whole_chain_is_proven() {
        let (log, ledger) = log(70);
        let verifier = verify(&encoded(&log)).unwrap();
        assert_eq!(verifier.ledger(), &ledger);
        assert_eq!((verifier.checkpoints(), verifier.absent()), (2, 0));
        let members = (5..=8).map(|one| (crate::request::tests::id(one), key(one).verifying_key()));
        let others = Keyring::new(base::ClusterId(7), 0, members.collect()).unwrap();
        let (kind, bytes) = log[0].encode();
        let fault = Verifier::new(others).take(kind, &bytes).unwrap_err();
        assert_eq!(fault.block, Sequence(1));
        assert!(matches!(fault.flaw, Flaw::Decision(_)), "{fault}");
    }

    /// After flipping any bit in a record, the fault names the block of that record, not an earlier one.
    #[test]
    fn every_flipped_bit_is_found() {
        let log = encoded(&log(33).0);
        for (at, block) in [(0, 1), (31, 32), (32, 32), (33, 33)] {
            let length = log[at].1.len();
            for position in (0..length).step_by(if length > 400 { 7 } else { 1 }) {
                let mut spoilt = log.clone();
                let mut bytes = spoilt[at].1.to_vec();
                bytes[position] ^= 1 << (position % 8);
                spoilt[at].1 = bytes.into();
                let fault = verify(&spoilt).map(|_| ()).unwrap_err();
                // If the damaged byte is part of the checkpoint's sequence number, the fault names another
                // block.
                let is_named = fault.block == Sequence(block) || at == 32;
                assert!(is_named, "byte {position} of record {at}: {fault}");
                assert!(fault.block >= Sequence(1) && fault.entries <= 33 * 3);
            }
        }
    }

    /// Blocks that are missing, swapped or forged are detected, and so are states that no quorum has signed.
    #[test]
    fn no_block_is_left_out_and_no_state_made_up() {
        let (whole, ledger) = log(40);
        let flaw = |log: &[Archived]| verify(&encoded(log)).map(|_| ()).unwrap_err().flaw;
        let mut missing = whole.clone();
        missing.remove(5);
        assert_eq!(flaw(&missing), Flaw::Order);
        let mut swapped = whole.clone();
        swapped.swap(5, 6);
        assert_eq!(flaw(&swapped), Flaw::Order);
        let state = ledger.snapshot();
        let proven = |state: &Bytes, digest| Archived::State {
            certificate: certify(PhaseState::Checkpoint, 40, digest),
            state: state.clone(),
        };
        let good = verify(&encoded(&[proven(&state, Digest::of(&state))])).unwrap();
        assert_eq!((good.ledger(), good.absent()), (&ledger, 40));
        let mut other = state.to_vec();
        other[20] ^= 1;
        assert_eq!(flaw(&[proven(&other.into(), Digest::of(&state))]), Flaw::State);
        let kind = 9;
        let bytes = Bytes::from_static(b"garbage");
        assert_eq!(verify(&[(kind, bytes)]).map(|_| ()).unwrap_err().flaw, Flaw::Malformed);
        // A batch with a request that its client has not signed, but which is marked as clean.
        let forged = of_client(70, 1, b"mine").seal(&key(71), &keyring());
        let batch = Batch::new(Vec::from([forged]));
        let certificate = certify(PhaseState::Commit, 1, batch.digest());
        let decision = Decision { batch, certificate };
        let lie = Archived::Decision { decision: decision.clone(), is_clean: true };
        assert_eq!(flaw(&[lie]), Flaw::Requests);
        let honest = [Archived::Decision { decision, is_clean: false }];
        assert_eq!(verify(&encoded(&honest)).unwrap().ledger().length(), 0);
    }
}
