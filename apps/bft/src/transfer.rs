//! State transfer: a replica catches up with decisions, or with a complete state if these are no longer
//! available (TOCS, section 2.3.6).
//!
//! All data is self-certifying, so it is requested from one peer at a time: a decision has a certificate, a
//! batch its digest, and a state the digest in the certificate of its checkpoint. If a peer does not answer,
//! or sends an invalid state, the next one is asked.

use alloc::sync::Arc;
use alloc::vec::Vec;

use base::{Duration, Instant, limits};
use bytes::Bytes;
use crypto::Digest;

use crate::batch::Batch;
use crate::certificate::QuorumCertificate;
use crate::config::Config;
use crate::message::Message;
use crate::numbers::{Sequence, ViewNumber};
use crate::output::{Event, Output};
use crate::state::{BftNode, Mode};

/// The current transfer.
#[derive(Clone, Debug, Default)]
pub(crate) enum Transfer {
    /// Nothing.
    #[default]
    Idle,
    /// Fetching decisions after the last executed one. The peer `offers_state` if it has sent the certificate
    /// of a later checkpoint meanwhile.
    Decisions { peer: usize, first: Sequence, deadline: Instant, offers_state: bool },
    /// Fetching the state at a stable checkpoint.
    State { certificate: Arc<QuorumCertificate>, peer: usize, next: u64, deadline: Instant },
    /// The caller has received the complete state, and installs it.
    Installing { certificate: Arc<QuorumCertificate>, peer: usize },
}

impl BftNode {
    fn fetch_deadline(&self) -> Instant {
        self.now + Duration::from_millis(limits::BFT_FETCH_WITHIN_MS) + self.allowance()
    }

    /// Whether this peer was asked for decisions and has not sent all of them yet.
    pub(crate) fn is_asked(&self, slot: usize) -> bool {
        matches!(self.transfer, Transfer::Decisions { peer, .. } if peer == slot)
    }

    /// Whether a state is being installed: nothing is executed meanwhile.
    pub(crate) fn is_installing(&self) -> bool {
        matches!(self.transfer, Transfer::Installing { .. })
    }

    /// Whether there are known decisions that this replica cannot execute.
    pub(crate) fn is_behind(&self) -> bool {
        self.executed < self.log.low()
            || self.log.open().any(|(at, entry)| at > self.executed && entry.committed.is_some())
    }

    pub(crate) fn fetch_if_behind(&mut self) {
        if self.is_behind() {
            self.begin_fetch(self.next_peer(self.slot));
        }
    }

    /// The sequence number that [`BftNode::handle_proven`] would take now.
    pub fn next_to_execute(&self) -> Option<Sequence> {
        Some(self.executed.next()).filter(|_| !self.is_installing())
    }

    /// Executes a decision that the caller has verified, or read from its own disk, if it is the next one.
    /// Returns whether it is. It may be beyond the window: a group that has ended sends no checkpoints.
    pub fn handle_proven(
        &mut self,
        batch: &Batch,
        proof: &Arc<QuorumCertificate>,
        now: Instant,
    ) -> bool {
        if self.next_to_execute() != Some(proof.sequence) {
            return false;
        }
        self.note_time(now);
        self.supplied = proof.sequence;
        if !self.log.contains(proof.sequence) {
            self.execute(batch.clone(), proof.clone());
            self.execute_decided();
        } else {
            self.decide(proof.clone(), Some(batch.clone()));
        }
        if let Transfer::State { certificate, .. } = &self.transfer
            && (proof.sequence..=self.executed).contains(&certificate.sequence)
        {
            self.transfer = Transfer::Idle;
        }
        true
    }

    /// The highest sequence number that may have been decided with this replica's vote; `None` if it has
    /// lost its signing record. A view begins with everything that earlier ones may have decided.
    pub fn frontier(&self) -> Option<Sequence> {
        let open = self.log.open().filter(|(_, entry)| {
            entry.committed.is_some()
                || entry.accepted_in(self.view).is_some()
                || !self.is_active() && entry.voted.is_some()
        });
        let last = open.last().map_or(self.log.low(), |(sequence, _)| sequence);
        self.abstention.is_none().then_some(last.max(self.executed))
    }

    fn next_peer(&self, slot: usize) -> usize {
        let next = (slot + 1) % self.config.keyring.size();
        if next == self.slot { (next + 1) % self.config.keyring.size() } else { next }
    }

    /// Requests decisions from a peer, unless a request is pending.
    pub(crate) fn begin_fetch(&mut self, peer: usize) {
        if !matches!(self.transfer, Transfer::Idle) || peer == self.slot {
            return;
        }
        let first = self.executed.next();
        let deadline = self.fetch_deadline();
        self.transfer = Transfer::Decisions { peer, first, deadline, offers_state: false };
        self.send(peer, Message::Fetch { from: first });
    }

    /// The peer that was asked for decisions has sent the certificate of a later checkpoint. Either it has
    /// discarded them, or that message has crossed the request. Peers usually keep the decisions that lead to
    /// their checkpoint, and a state leaves a gap in the ledger, so those are waited for.
    pub(crate) fn handle_checkpoint_as_answer(
        &mut self,
        peer: usize,
        proof: Arc<QuorumCertificate>,
    ) {
        if self.executed.plus(self.config.checkpoint_every) < proof.sequence {
            self.begin_state_transfer_from(peer, proof);
        } else if let Transfer::Decisions { offers_state, .. } = &mut self.transfer {
            *offers_state = true;
        }
    }

    /// The peer that was asked has sent its status, which ends its answer. If the answer was useful, the peer
    /// is asked for more. Otherwise the request times out, so that a Byzantine peer is not asked for ever.
    fn end_answer(&mut self, peer: usize, executed: Sequence) {
        let Transfer::Decisions { first, .. } = self.transfer else { return };
        let lacks_more = executed > self.executed || self.is_behind();
        if self.executed >= first || !lacks_more {
            self.transfer = Transfer::Idle;
        }
        if lacks_more {
            self.begin_fetch(peer);
        }
    }

    /// A peer requests decisions. It is sent a few of those that are available, followed by the status of
    /// this replica. If the first one is no longer available, it is sent the checkpoint that has replaced it.
    pub(crate) fn handle_fetch(&mut self, peer: usize, first: Sequence) {
        if !self.guard.may_answer(peer) {
            return;
        }
        if first <= self.log.kept() {
            return self.help_with_stable(peer);
        }
        self.help_over_checkpoint(peer, first);
        let mut room = limits::BFT_FETCH_MAX_BYTES;
        let mut answers = Vec::new();
        for sequence in (first.0..).take(limits::BFT_FETCH_BATCHES_MAX).map(Sequence) {
            let Some((batch, proof)) = self.log.get(sequence).and_then(|entry| entry.decided())
            else {
                break;
            };
            if batch.length() > room && !answers.is_empty() {
                break;
            }
            room = room.saturating_sub(batch.length());
            answers.push(Message::Committed { batch: batch.clone(), certificate: proof.clone() });
        }
        if answers.is_empty() && first <= self.executed {
            self.outputs.push_back(Output::OfferStored { peer: self.member(peer) });
        }
        self.guard.note_answers(peer, answers.len());
        for answer in answers {
            self.send(peer, answer);
        }
        self.send_status(peer);
    }

    /// A peer that has executed everything up to a checkpoint may have reached the end of its window. It
    /// cannot accept anything beyond before it knows the next stable checkpoint. Possibly nobody else sends
    /// it: the peer may have left the current view, and a Byzantine primary may leave it out.
    fn help_over_checkpoint(&mut self, peer: usize, first: Sequence) {
        let Config { base, window, checkpoint_every, .. } = self.config;
        if first.0.saturating_sub(1).is_multiple_of(checkpoint_every)
            || first == base.plus(window).next()
        {
            self.help_with_stable(peer);
        }
    }

    pub(crate) fn handle_fetch_batch(&mut self, peer: usize, sequence: Sequence, digest: Digest) {
        let batch = self.log.get(sequence).and_then(|entry| entry.batch(digest)).cloned();
        if let Some(batch) = batch
            && self.guard.may_answer(peer)
        {
            self.send(peer, Message::Batch { sequence, batch });
        }
    }

    /// Requests batches of which only the digest is known, from another peer each time.
    pub(crate) fn fetch_batches(&mut self) {
        let view = self.view;
        let lacking: Vec<_> = self
            .log
            .open()
            .filter_map(|(sequence, entry)| Some((sequence, entry.lacks(view)?)))
            .take(limits::BFT_FETCH_BATCHES_MAX)
            .collect();
        let peers = self.config.keyring.size() as u64;
        for (sequence, digest) in lacking {
            let peer = self.prng.below(peers) as usize;
            self.send(peer, Message::FetchBatch { sequence, digest });
        }
    }

    /// Fetches a state from any peer, starting with the one after this replica.
    pub(crate) fn begin_state_transfer(&mut self, certificate: Arc<QuorumCertificate>) {
        let peer = self.next_peer(self.slot);
        self.begin_state_transfer_from(peer, certificate);
    }

    pub(crate) fn begin_state_transfer_from(
        &mut self,
        peer: usize,
        certificate: Arc<QuorumCertificate>,
    ) {
        if peer == self.slot || matches!(self.transfer, Transfer::Installing { .. }) {
            return;
        }
        let sequence = certificate.sequence;
        let deadline = self.fetch_deadline();
        self.transfer = Transfer::State { certificate, peer, next: 0, deadline };
        self.send(peer, Message::FetchState { sequence, offset: 0 });
    }

    pub(crate) fn handle_fetch_state(&mut self, slot: usize, sequence: Sequence, offset: u64) {
        if self.stable.as_ref().is_none_or(|stable| stable.sequence != sequence)
            || self.executed < sequence
        {
            return self.help_with_stable(slot);
        }
        if self.guard.may_answer(slot) {
            let peer = self.member(slot);
            let max_bytes = limits::SNAPSHOT_PART_MAX_BYTES;
            self.outputs.push_back(Output::ReadState { peer, sequence, offset, max_bytes });
        }
    }

    /// Supplies the chunk of the state that [`Output::ReadState`] requested. It must not be empty.
    pub fn handle_state_part(
        &mut self,
        peer: base::NodeId,
        sequence: Sequence,
        offset: u64,
        total_bytes: u64,
        bytes: Bytes,
    ) {
        if let Some(slot) = self.config.keyring.slot(peer) {
            self.send(slot, Message::State { sequence, total_bytes, offset, bytes });
        }
    }

    pub(crate) fn handle_state(
        &mut self,
        from: usize,
        sequence: Sequence,
        total_bytes: u64,
        offset: u64,
        bytes: Bytes,
    ) {
        let late = self.fetch_deadline();
        let Transfer::State { certificate, peer, next, deadline } = &mut self.transfer else {
            return;
        };
        let is_it = *peer == from && certificate.sequence == sequence && *next == offset;
        if !is_it || total_bytes > limits::SNAPSHOT_MAX_BYTES as u64 {
            return;
        }
        *next += bytes.len() as u64;
        *deadline = late;
        let next = *next;
        let certificate = certificate.clone();
        let is_last = next >= total_bytes;
        if is_last {
            self.transfer = Transfer::Installing { certificate: certificate.clone(), peer: from };
        } else {
            self.send(from, Message::FetchState { sequence, offset: next });
        }
        self.outputs.push_back(Output::StoreState { certificate, offset, bytes, is_last });
    }

    /// The caller has replaced its state with the one at this checkpoint.
    pub fn handle_state_installed(&mut self, sequence: Sequence, now: Instant) {
        self.note_time(now);
        let Transfer::Installing { certificate, .. } = &self.transfer else { return };
        if certificate.sequence != sequence {
            return;
        }
        let certificate = certificate.clone();
        self.transfer = Transfer::Idle;
        self.executed = sequence;
        self.applied = sequence;
        self.progress = now;
        self.counters.states_installed += 1;
        self.note(Event::StateInstalled { sequence });
        self.outputs.push_back(Output::Stable { certificate });
        self.execute_decided();
        self.fetch_if_behind();
    }

    /// The received state does not match this checkpoint: it is fetched from another peer.
    pub fn handle_state_refused(&mut self, sequence: Sequence, now: Instant) {
        self.note_time(now);
        let Transfer::Installing { certificate, peer } = &self.transfer else { return };
        if certificate.sequence != sequence {
            return;
        }
        let certificate = certificate.clone();
        let peer = *peer;
        self.note(Event::StateRefused { from: self.member(peer) });
        self.transfer = Transfer::Idle;
        self.begin_state_transfer_from(self.next_peer(peer), certificate);
    }

    /// A request has timed out: the next peer is asked.
    pub(crate) fn retry_transfer(&mut self) {
        match &self.transfer {
            &Transfer::Decisions { peer, first, deadline, offers_state }
                if deadline <= self.now =>
            {
                self.transfer = Transfer::Idle;
                if offers_state
                    && self.executed < first
                    && let Some(stable) = self.stable.clone()
                {
                    self.begin_state_transfer_from(peer, stable);
                } else if self.is_behind() {
                    self.begin_fetch(self.next_peer(peer));
                }
            }
            Transfer::State { certificate, peer, deadline, .. } if *deadline <= self.now => {
                // Other replicas still have the state of the latest checkpoint.
                let certificate = self.stable.clone().unwrap_or_else(|| certificate.clone());
                let next = self.next_peer(*peer);
                self.transfer = Transfer::Idle;
                self.begin_state_transfer_from(next, certificate);
            }
            Transfer::Idle
            | Transfer::Decisions { .. }
            | Transfer::State { .. }
            | Transfer::Installing { .. } => {}
        }
    }

    pub(crate) fn transfer_deadline(&self) -> Option<Instant> {
        match &self.transfer {
            Transfer::Idle | Transfer::Installing { .. } => None,
            Transfer::Decisions { deadline, .. } | Transfer::State { deadline, .. } => {
                Some(*deadline)
            }
        }
    }

    pub(crate) fn send_status(&mut self, to: usize) {
        let view = self.view;
        let is_active = self.is_active();
        let executed = self.executed;
        self.send(to, Message::Status { view, is_active, executed });
    }

    /// Handles the status of a peer. Nothing in it is trusted: the peer is asked for decisions, or helped.
    pub(crate) fn handle_status(
        &mut self,
        from: usize,
        view: ViewNumber,
        is_active: bool,
        executed: Sequence,
    ) {
        if self.is_asked(from) {
            self.end_answer(from, executed);
        } else if executed > self.executed && !self.expects_decision() {
            self.begin_fetch(from);
        }
        let is_peer_behind = executed < self.executed;
        let wants_view = view > self.view || view == self.view && is_active && !self.is_active();
        if (is_peer_behind || wants_view) && self.guard.may_answer(from) {
            self.send_status(from);
        }
        if view < self.view || view == self.view && !is_active {
            self.help_with_view(from);
            self.repeat_leaving(from);
        }
    }

    /// A peer does not know that this replica has left its view.
    fn repeat_leaving(&mut self, to: usize) {
        if let Mode::Changing(changing) = &self.mode
            && let Some(own) = &changing.own
            && self.guard.may_answer(to)
        {
            let view = own.view;
            let content = own.content();
            let signature = own.signature;
            let leaving = Message::Leaving { view, content, signature };
            self.send_when_durable(crate::persist::Recipient::One(to), leaving);
        }
    }
}
