//! Dispatches the inputs of a replica.

use alloc::sync::Arc;

use base::{Instant, NodeId, limits};
use bytes::Bytes;
use crypto::{Digest, SigningKey};

use crate::batch::HashedRequest;
use crate::certificate::QuorumCertificate;
use crate::config::{Config, ConfigError, Mutant};
use crate::departures::Departure;
use crate::message::Message;
use crate::numbers::{PhaseState, Sequence};
use crate::output::{Output, Ticket};
use crate::persist::Recipient;
use crate::requests::Rejection;
use crate::state::BftNode;

/// Why a request is rejected. Nothing has changed in that case.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ProposeError {
    /// It exceeds the maximum size.
    #[error("the request is too large")]
    TooLarge,
    /// Too many requests are pending: retry later.
    #[error("too many requests are pending; retry later")]
    Busy,
    /// It is pending already, or was executed recently.
    #[error("duplicate request: it was submitted before")]
    Known,
}

impl BftNode {
    /// Creates a replica that has never signed anything. Use [`BftNode::restore`] for any other.
    ///
    /// # Errors
    /// If the configuration is invalid.
    pub fn new(
        config: Config,
        key: SigningKey,
        seed: u64,
        now: Instant,
    ) -> Result<BftNode, ConfigError> {
        config.validate()?;
        Ok(BftNode::blank(config, key, seed, now))
    }

    /// Submits a request of this node's clients. It is executed when [`Output::Apply`] returns it; until then
    /// this replica makes sure that it is not forgotten.
    ///
    /// # Errors
    /// If the request is rejected; then nothing has changed.
    pub fn propose(&mut self, request: Bytes, now: Instant) -> Result<Digest, ProposeError> {
        if request.len() > limits::BFT_REQUEST_MAX_BYTES {
            return Err(ProposeError::TooLarge);
        }
        let hashed = HashedRequest::new(request.clone());
        let digest =
            self.requests.add(hashed, self.slot, self.slot, now).map_err(
                |refusal| match refusal {
                    Rejection::Known => ProposeError::Known,
                    Rejection::Full => ProposeError::Busy,
                },
            )?;
        self.note_time(now);
        // Also during a view change: the next primary has the request when the view starts.
        self.send(self.primary(), Message::Request(request));
        self.ask_primary();
        self.hasten_if_muted();
        Ok(digest)
    }

    /// Handles a message. Whatever it contains, the replica stays in a valid state.
    pub fn handle_message(&mut self, from: NodeId, message: Message, now: Instant) {
        if let Some(slot) = self.listen_to(from, now) {
            self.take_in_hand(slot, message);
        }
    }

    /// Handles a request if the caller knows which replica's clients it is from, no matter who passed it on.
    /// It counts towards the limits of that replica.
    pub fn handle_request_of(
        &mut self,
        asker: NodeId,
        from: NodeId,
        request: HashedRequest,
        now: Instant,
    ) {
        if let Some(slot) = self.listen_to(from, now) {
            let asker = self.config.keyring.slot(asker).unwrap_or(slot);
            self.handle_request(slot, asker, request);
        }
    }

    /// Whether another request of this replica's clients is accepted. If not, the caller does not have to
    /// examine it.
    pub fn has_room_for(&self, asker: NodeId) -> bool {
        let slot = self.config.keyring.slot(asker);
        slot.is_none_or(|slot| self.requests.has_room(slot, self.slot))
    }

    /// Whether the caller may answer a request of this peer: it counts towards the same limit as the answers
    /// of this replica.
    pub fn may_answer(&mut self, peer: NodeId, now: Instant) -> bool {
        self.guard.note_time(now);
        self.config.keyring.slot(peer).is_some_and(|slot| self.guard.may_answer(slot))
    }

    /// The slot of a peer, if it is a member and not muted.
    fn listen_to(&mut self, from: NodeId, now: Instant) -> Option<usize> {
        let Some(slot) = self.config.keyring.slot(from).filter(|slot| *slot != self.slot) else {
            self.counters.strangers += 1;
            return None;
        };
        self.note_time(now);
        self.counters.received += 1;
        self.ask_primary();
        if self.guard.is_muted(slot) {
            self.counters.muted += 1;
            return None;
        }
        self.recipients.note_heard(slot);
        Some(slot)
    }

    pub(crate) fn dispatch(&mut self, from: usize, message: Message) {
        match message {
            Message::Request(request) => {
                self.handle_request(from, from, HashedRequest::new(request))
            }
            Message::PrePrepare { view, sequence, batch, signature } => {
                self.handle_pre_prepare(from, view, sequence, batch, signature);
            }
            Message::Vote(vote) => self.handle_vote(from, &vote),
            Message::Certificate(proof) => self.handle_certificate(from, proof),
            Message::Leaving { view, content, signature } => {
                self.handle_leaving(from, Departure { view, content, signature });
            }
            Message::ViewChange { change, proofs } => {
                self.handle_view_change(from, *change, proofs);
            }
            Message::NewView(new_view) => self.handle_new_view(from, new_view),
            Message::Status { view, is_active, executed } => {
                self.handle_status(from, view, is_active, executed);
                self.watch_stall(from, executed);
            }
            Message::Fetch { from: first } => self.handle_fetch(from, first),
            Message::Committed { batch, certificate } => {
                self.handle_committed(from, certificate, Some(batch));
            }
            Message::FetchBatch { sequence, digest } => {
                self.handle_fetch_batch(from, sequence, digest);
            }
            Message::Batch { sequence, batch } => self.handle_batch(sequence, batch),
            Message::FetchState { sequence, offset } => {
                self.handle_fetch_state(from, sequence, offset);
            }
            Message::State { sequence, total_bytes, offset, bytes } => {
                self.handle_state(from, sequence, total_bytes, offset, bytes);
            }
            Message::AskPosition => self.handle_ask_position(from),
            Message::Position { view, certificate } => {
                self.handle_position(from, view, certificate);
            }
            Message::AskVouch { identities } => self.handle_ask_vouch(from, identities),
            Message::Vouch { identities, signature } => {
                self.handle_vouch(from, &identities, signature)
            }
            Message::Vouched { certificates, .. } => self.handle_vouched(from, certificates),
        }
        self.answer_vouch_requests();
    }

    pub(crate) fn handle_certificate(&mut self, from: usize, proof: Arc<QuorumCertificate>) {
        match proof.phase {
            _ if proof.is_decision(self.config.quorums) => self.handle_committed(from, proof, None),
            PhaseState::Prepare => self.handle_prepared(from, proof),
            PhaseState::Checkpoint => self.handle_stable(from, proof),
            PhaseState::PrePrepare | PhaseState::Commit => self.counters.malformed += 1,
        }
    }

    /// Handles a request of another replica's client. Every replica that has seen it waits for it, and makes
    /// sure that the primary has it (OSDI '99, section 4.4: a backup that waits starts a timer).
    fn handle_request(&mut self, from: usize, asker: usize, request: HashedRequest) {
        if self.requests.add(request.clone(), asker, self.slot, self.now).is_ok()
            && self.is_active()
            && self.primary() != from
        {
            self.send(self.primary(), Message::Request(request.bytes));
        }
    }

    /// Whether the request is pending here, or was executed recently. If so, the caller does not have to
    /// examine it, for instance its signature.
    pub fn knows_request(&self, request: &HashedRequest) -> bool {
        self.requests.knows(&request.digest)
    }

    /// Whether a request of the batch in the last [`Output::Apply`] was submitted here, so that the caller
    /// has examined it before.
    pub fn was_submitted(&self, request: &Digest) -> bool {
        self.requests.was_pending(request)
    }

    /// All writes up to and including this ticket are durable.
    pub fn handle_persisted(&mut self, ticket: Ticket, now: Instant) {
        self.note_time(now);
        self.persistence.confirm(ticket);
        self.note_written(ticket);
    }

    /// The caller has executed everything up to this sequence number.
    pub fn handle_applied(&mut self, sequence: Sequence) {
        self.applied = self.applied.max(sequence.min(self.executed));
    }

    /// The next output. After every other call, call this until it returns `None`.
    pub fn poll_output(&mut self) -> Option<Output> {
        while self.outputs.is_empty() {
            self.propose_batches();
            // The write comes first, so that the disk and the network work in parallel.
            if let Some(persist) = self.persistence.take_write() {
                self.timed_write.get_or_insert((persist.ticket, self.now));
                return Some(Output::Persist(persist));
            }
            let is_impatient = self.config.has_bug(Mutant::NoPersistBeforeVote);
            let (to, message) = self.persistence.release(is_impatient)?;
            self.deliver(to, message);
        }
        self.outputs.pop_front()
    }

    /// Sends a message that has waited for the disk. The replica's own votes count from here on.
    fn deliver(&mut self, to: Recipient, message: Message) {
        match to {
            Recipient::Those(slots) => slots.iter().for_each(|to| self.send(to, message.clone())),
            Recipient::One(slot) if slot != self.slot => self.send(slot, message),
            Recipient::One(_) => match message {
                Message::Vote(vote) => self.collect_own(&vote),
                Message::ViewChange { change, proofs } => self.collect_own_claims(*change, proofs),
                other => unreachable!("{other:?} is never sent to this replica itself"),
            },
        }
    }

    pub(crate) fn note_time(&mut self, now: Instant) {
        self.now = self.now.max(now);
        self.backoff.note_time(self.now);
        // The resend timer starts with the first unanswered message.
        if !self.has_unanswered() {
            self.resend_at = self.now + self.resend_interval();
        }
        self.guard.note_time(self.now);
    }

    /// The last sequence number that was returned for execution.
    pub fn executed(&self) -> Sequence {
        self.executed
    }
}
