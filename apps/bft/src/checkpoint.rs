//! Checkpoints: a quorum agrees on a state, and the log before it can be discarded (OSDI '99, section 4.3).

use alloc::sync::Arc;
use alloc::vec::Vec;

use crypto::Digest;

use crate::certificate::QuorumCertificate;
use crate::message::{Message, Vote};
use crate::numbers::{PhaseState, Sequence, ViewNumber};
use crate::output::{Event, Output};
use crate::persist::Recipient;
use crate::record::Record;
use crate::state::BftNode;
use crate::votes::Votes;

impl BftNode {
    /// Supplies the digest of the copy that [`Output::TakeCheckpoint`] requested, of the state after
    /// everything up to `sequence`. It must cover everything that answers to clients depend on.
    pub fn handle_checkpoint(&mut self, sequence: Sequence, digest: Digest) {
        self.handle_applied(sequence);
        if sequence <= self.log.low() || sequence > self.executed {
            return self.compare_with_stable(sequence, digest);
        }
        // After a restart a replica must repeat what it said before.
        if self.states.get(&sequence).is_some_and(|said| *said != digest) {
            return self.note(Event::Diverged { sequence });
        }
        if self.states.insert(sequence, digest).is_none() && self.log.contains(sequence) {
            self.record(Record::Checkpoint { sequence, digest });
        }
        // Beyond the window, the earlier ones are stable somewhere else.
        self.requests.forget_executed(Sequence(sequence.0.saturating_sub(2 * self.config.window)));
        self.states.retain(|at, _| at.plus(self.config.window) >= sequence);
        self.vote_checkpoint(sequence);
    }

    /// The checkpoint was stable before this replica reached it: compares its own state with that of the
    /// quorum.
    fn compare_with_stable(&mut self, sequence: Sequence, digest: Digest) {
        let Some(stable) = self.stable.clone() else { return };
        if stable.sequence == sequence && stable.digest != digest {
            self.note(Event::Diverged { sequence });
            self.begin_state_transfer(stable);
        }
    }

    fn vote_checkpoint(&mut self, sequence: Sequence) {
        let Some(digest) = self.states.get(&sequence).copied() else { return };
        if !self.may_sign() {
            return;
        }
        let phase = PhaseState::Checkpoint;
        let vote = self.signed_vote(phase, ViewNumber(0), sequence, digest);
        self.send_when_durable(Recipient::One(self.primary()), Message::Vote(vote));
    }

    /// Sends votes for checkpoints that are not stable to the primary again, because it is a new one, or
    /// because they may have been lost.
    pub(crate) fn resend_checkpoints(&mut self) {
        let sequences: Vec<Sequence> = self.states.keys().copied().collect();
        for sequence in sequences {
            self.vote_checkpoint(sequence);
        }
    }

    /// Creates the vote collection of a checkpoint in the window; returns false for other sequence numbers.
    fn open_checkpoint(&mut self, sequence: Sequence) -> bool {
        let is_one =
            sequence.0.is_multiple_of(self.config.checkpoint_every) && self.log.contains(sequence);
        if is_one {
            let new = || Votes::new(PhaseState::Checkpoint, ViewNumber(0), sequence);
            self.checkpoints.entry(sequence).or_insert_with(new);
        }
        is_one
    }

    pub(crate) fn handle_checkpoint_vote(&mut self, from: usize, vote: &Vote) {
        if vote.sequence <= self.log.low() {
            return self.help_with_stable(from);
        }
        if vote.view != ViewNumber(0) || !self.open_checkpoint(vote.sequence) {
            self.counters.malformed += 1;
            return;
        }
        let Some(votes) = self.checkpoints.get_mut(&vote.sequence) else { return };
        let verified = votes.add(from, vote, &self.config.keyring);
        self.account(&verified);
        self.try_stabilise(vote.sequence);
    }

    pub(crate) fn collect_own_checkpoint(&mut self, vote: &Vote) {
        let own = self.slot;
        if self.open_checkpoint(vote.sequence)
            && let Some(votes) = self.checkpoints.get_mut(&vote.sequence)
        {
            votes.add_own(own, vote);
            self.try_stabilise(vote.sequence);
        }
    }

    /// Creates a certificate when a quorum has voted for the same state.
    fn try_stabilise(&mut self, sequence: Sequence) {
        let quorum = self.quorum();
        let digests = self.checkpoints.get(&sequence).map_or_else(Vec::new, Votes::digests);
        for digest in digests {
            let Some(votes) = self.checkpoints.get_mut(&sequence) else { return };
            let verified = votes.certify(digest, quorum, &self.config.keyring);
            self.account(&verified);
            if let Some(certificate) = verified.certificate.map(Arc::new) {
                self.verified.insert(certificate.identity());
                // The next request may be on its way.
                let until = self.now + self.config.tell_after;
                let others = self.hold_back(&certificate, self.all_others(), until);
                self.tell(&certificate, others);
                return self.stabilise(certificate);
            }
        }
    }

    /// Whether the certificate of a checkpoint is useful.
    pub(crate) fn awaits_stable(&self, proof: &QuorumCertificate) -> bool {
        proof.sequence.0.is_multiple_of(self.config.checkpoint_every)
            && proof.sequence > self.log.low()
    }

    /// Handles the certificate of a stable checkpoint.
    pub(crate) fn handle_stable(&mut self, from: usize, proof: Arc<QuorumCertificate>) {
        if !proof.sequence.0.is_multiple_of(self.config.checkpoint_every) {
            self.counters.malformed += 1;
            return;
        }
        let is_answer = self.is_asked(from);
        let is_news = self.awaits_stable(&proof);
        if is_news && !self.is_proven(from, &proof) {
            return;
        }
        if is_news {
            self.stabilise(proof.clone());
        }
        let is_ours = self.stable.as_ref().is_some_and(|stable| **stable == *proof);
        if is_answer && is_ours && self.executed < proof.sequence {
            self.handle_checkpoint_as_answer(from, proof);
        }
    }

    /// Moves the window, whether or not this replica has executed that far (pitfall: a replica that has must
    /// not execute again, and one that has not fetches what it lacks).
    pub(crate) fn stabilise(&mut self, proof: Arc<QuorumCertificate>) {
        let sequence = proof.sequence;
        let before = self.log.low();
        if sequence <= before {
            return;
        }
        self.record(Record::Stable(proof.clone()));
        self.move_watermarks(&proof);
        self.requests.forget_executed(before);
        match self.states.get(&sequence) {
            Some(own) if *own != proof.digest => {
                self.note(Event::Diverged { sequence });
                self.begin_state_transfer(proof.clone());
            }
            Some(_) => self.outputs.push_back(Output::Stable { certificate: proof.clone() }),
            // The digest follows when it has executed that far, or fetched the state.
            None => {}
        }
        self.states = self.states.split_off(&sequence.next());
        self.execute_decided();
        self.consider_signing();
        self.fetch_if_behind();
    }

    pub(crate) fn move_watermarks(&mut self, proof: &Arc<QuorumCertificate>) {
        let sequence = proof.sequence;
        self.log.advance(sequence);
        self.stable = Some(proof.clone());
        self.checkpoints = self.checkpoints.split_off(&sequence.next());
        self.next_sequence = self.next_sequence.max(sequence.next());
    }

    /// A peer has sent messages about settled sequence numbers, so it does not know the stable checkpoint.
    pub(crate) fn help_with_stable(&mut self, to: usize) {
        if let Some(stable) = self.stable.clone()
            && !self.holds_back(&stable, to)
            && self.guard.may_answer(to)
        {
            self.send(to, Message::Certificate(stable));
        }
    }
}
