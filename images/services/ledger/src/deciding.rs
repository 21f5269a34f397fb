//! Handles the outputs of consensus: messages, disk writes, decisions and checkpoints.

use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use base::{Instant, limits};
use bft::{
    Batch, Event, Message, Output, Persist, ProposeError, QuorumCertificate, Record, Sequence,
};
use bytes::Bytes;
use crypto::Digest;
use ledger::{Archived, Author, Decision, Exchange, Ledger, PruneRequest};
use log::Level;
use service::{Delivery, Effect, ErrorCode, Response};
use telemetry::Step;

use super::appending::{Writer, WriterKind};
use super::calls::{Append, Appended};
use super::disk_log::{PLAIN, VERIFIED};
use super::query::Query;
use super::responses::{FULL, receipt};
use super::signing::encode;
use super::storage::{PendingCheckpoint, PendingPersist};
use super::{Damage, LedgerService, Participant};

/// Reply for in-flight entries when this replica's state was replaced by that of another one.
pub(super) const UNKNOWN_OUTCOME: Response = Response::error(
    ErrorCode::Unknown,
    "this node fell behind: the entry may or may not have been appended",
);

/// Maximum size of a decision on the disk, not counting its requests: their lengths, and the certificate.
const DECISION_MORE_BYTES: usize =
    4 * limits::BFT_BATCH_MAX_REQUESTS + 64 * limits::BFT_REPLICAS_MAX + 1024;

impl LedgerService {
    pub(super) fn take_from_bft(&mut self, output: Output, now: Instant) {
        self.observation.output(&output);
        match output {
            #[cfg(feature = "adversary")]
            Output::Send { to, message } if self.byzantine.is_on() => {
                self.behaviour(to, &message, now)
            }
            Output::Send { to, message } => {
                let content = self.encode(message);
                self.outputs.push_back(Effect::Send(to, Delivery::Prompt, content));
            }
            Output::Persist(persist) => self.persist(persist, now),
            Output::Apply { sequence, batch, certificate } => {
                self.execute(Decision { batch, certificate }, now);
                self.observation.step(Step::Executed, sequence);
            }
            Output::TakeCheckpoint { sequence } => self.take_checkpoint(sequence),
            Output::Stable { certificate } => {
                let Some(replica) = &mut self.replica else { return };
                replica.copies = replica.copies.split_off(&certificate.sequence);
                self.archive(&Archived::Checkpoint(certificate));
            }
            Output::OfferStored { peer } => {
                let Some(replica) = &self.replica else { return };
                let block = replica.ledger.applied().0;
                self.send(peer, &Exchange::Progress { block });
            }
            Output::ReadState { peer, sequence, offset, max_bytes } => {
                let Some(replica) = &mut self.replica else { return };
                let Some(copy) = replica.copies.get(&sequence) else { return };
                let total = copy.len();
                let from = usize::try_from(offset).unwrap_or(usize::MAX).min(total);
                let part = copy.slice(from..total.min(from + max_bytes));
                if let Some(bft) = replica.bft.as_mut().filter(|_| !part.is_empty()) {
                    bft.handle_state_part(peer, sequence, offset, total as u64, part);
                }
            }
            Output::StoreState { certificate, offset, bytes, is_last } => {
                self.store_state(certificate, offset, &bytes, is_last, now);
            }
            Output::Event(event) => self.note_event(event),
        }
    }

    fn take_checkpoint(&mut self, sequence: Sequence) {
        let Some(Participant { bft: Some(bft), ledger, copies, checkpoints, .. }) =
            &mut self.replica
        else {
            return;
        };
        let copy = ledger.snapshot();
        let digest = Digest::of(&copy);
        // A replica that catches up passes checkpoints that nobody needs.
        copies.retain(|at, _| *at >= bft.log().low() && at.0 + limits::BFT_WINDOW >= sequence.0);
        copies.insert(sequence, copy);
        let issued = self.entries.issued();
        if self.entries.durable() >= issued {
            bft.handle_checkpoint(sequence, digest);
        } else {
            checkpoints.push_back(PendingCheckpoint { write: issued, sequence, digest });
        }
    }

    /// Encodes a message. One that is sent to several peers in succession is encoded once.
    fn encode(&mut self, message: Message) -> Bytes {
        if let Some((last, bytes)) = &self.encoded
            && *last == message
        {
            return bytes.clone();
        }
        let mut bytes = Vec::new();
        message.encode(&mut bytes);
        let bytes =
            Exchange::Consensus { epoch: self.keyring.epoch(), message: bytes.into() }.encode();
        self.encoded = Some((message, bytes.clone()));
        bytes
    }

    /// Writes records to the signature log. `Committed` records are skipped: the decision itself is written
    /// to the entry log when it is executed.
    fn persist(&mut self, persist: Persist, now: Instant) {
        let Some(replica) = &mut self.replica else { return };
        let is_needed = |record: &Record| !matches!(record, Record::Committed(_));
        let mut encoded = Vec::new();
        for record in persist.records.into_iter().filter(is_needed) {
            let (kind, bytes) = encode(&record);
            replica.signing.log(record, bytes.len());
            encoded.push((kind, bytes));
        }
        if !encoded.is_empty() && self.signed.append(encoded).is_err() {
            return self.fill_up("the signature log is full");
        }
        let issued = self.signed.issued();
        if self.signed.durable() >= issued {
            if let Some(bft) = &mut replica.bft {
                bft.handle_persisted(persist.ticket, now);
            }
        } else {
            replica.tickets.push_back(PendingPersist { write: issued, ticket: persist.ticket });
        }
    }

    /// Appends to the entry log; returns false if it is full.
    pub(super) fn archive(&mut self, archived: &Archived) -> bool {
        let Some(replica) = &mut self.replica else { return false };
        let is_doubtful =
            |it: &Decision| replica.history.skipped(it) > it.batch.time_ms().iter().len();
        let term = match archived {
            Archived::Decision { decision, .. } if is_doubtful(decision) => PLAIN,
            _ => VERIFIED,
        };
        let Ok(record) = self.entries.append_as(term, Vec::from([archived.encode()])) else {
            self.fill_up("the ledger partition is full");
            return false;
        };
        replica.history.catalog.add(record.0, archived);
        if let Archived::Decision { decision, .. } = archived {
            replica.history.recent.insert(record.0, decision.clone());
        }
        self.warn_of_space();
        self.warn_of_keys();
        true
    }

    pub(super) fn has_room_for(&self, batch: &Batch) -> bool {
        self.entries.room() >= (batch.length() + DECISION_MORE_BYTES) as u64
    }

    /// Appends a block to the entry log, unless it is there.
    pub(super) fn keep_block(&mut self, decision: Decision, now: Instant) {
        let Some(replica) = &mut self.replica else { return };
        if let Some(request) = PruneRequest::find(&decision.batch) {
            replica.pruner.note_decided(request, now);
        }
        replica.reads.has_news = true;
        if replica.history.catalog.find(decision.number()).is_none() {
            let is_clean = replica.history.skipped(&decision) == 0;
            self.archive(&Archived::Decision { decision, is_clean });
        } else {
            self.have_logs_changed = true;
        }
    }

    /// Stops taking part because the disk is full; existing entries are still served.
    pub(super) fn fill_up(&mut self, reason: &'static str) {
        let Some(replica) = &mut self.replica else { return };
        replica.full = Some(reason);
        let lost = replica.gateway.forget_all();
        let told = lost.map(|writer| Effect::Respond(writer.id, UNKNOWN_OUTCOME));
        self.outputs.extend(told);
        self.log(Level::Error, format!("{reason}: this node only serves existing entries"));
    }

    pub(super) fn execute(&mut self, decision: Decision, now: Instant) {
        let sequence = decision.certificate.sequence;
        let has_room = self.has_room_for(&decision.batch);
        let Some(replica) = &mut self.replica else { return };
        if !has_room && replica.history.catalog.find(sequence.0).is_none() {
            return self.fill_up("the ledger partition is full");
        }
        let is_verified =
            |request: &Digest| replica.bft.as_ref().is_some_and(|bft| bft.was_submitted(request));
        replica.pace.note(replica.ledger.length(), now);
        let executed = replica.ledger.apply_trusting(sequence, &decision.batch, &is_verified);
        replica.history.positions.add(sequence.0, &decision.batch, &executed);
        replica.history.lineage.note(&replica.ledger);
        if let Some(bft) = &mut replica.bft {
            bft.handle_applied(sequence);
        }
        replica.prover.note_entries(now);
        let ends_epoch = replica.ledger.base() == sequence;
        let mut signers = Vec::new();
        for it in executed.iter().flat_map(|request| replica.gateway.handle_executed(request)) {
            let response = match it.client.kind {
                WriterKind::Signer(_) => {
                    signers.push(it.client);
                    continue;
                }
                WriterKind::Client => receipt(it.position, it.head, &decision),
                WriterKind::Service => {
                    Response::returning::<Append>(Appended { position: it.position })
                }
            };
            self.outputs.push_back(Effect::Respond(it.client.id, response));
        }
        if let Some(own) = executed.iter().rfind(|it| it.author == Author::Gateway(self.id))
            && let (queued, 0) = replica.gateway.depth()
        {
            self.gathering.note_answered(
                (own.heads.len() + queued).min(limits::LEDGER_REQUEST_MAX_ENTRIES),
                now,
            );
        }
        signers.extend(replica.gateway.handle_refused(&decision.batch));
        self.keep_block(decision, now);
        for Writer { id, kind } in signers {
            if let WriterKind::Signer(claim) = kind {
                self.read(id, Query::Receipt(claim), now);
            }
        }
        if ends_epoch {
            self.end_epoch(now);
        }
        self.end_polls(now);
    }

    /// Proposes the next request of the gateway; returns false if there is none, or if it was not accepted.
    pub(super) fn propose(&mut self, now: Instant) -> bool {
        let (queued, _) = self.depth();
        if self.gathering.is_waiting(queued, now) || queued == 0 {
            return false;
        } else if self.lacks_room() {
            return self.refuse_waiting();
        }
        let Some(replica) = self.replica.as_mut().filter(|_| !self.is_held) else { return false };
        let Some(bft) = &mut replica.bft else { return false };
        let Some(request) = replica.gateway.poll_request(&self.key, &self.keyring) else {
            return false;
        };
        self.gathering.note_sent(now);
        // A client may have sent its signed request to another node as well; its execution answers this
        // client, too.
        let proposed = bft.propose(request.clone(), now);
        let is_taken = matches!(proposed, Ok(_) | Err(ProposeError::Known));
        if !is_taken {
            // Too many requests are pending here for other nodes. Try again when some have been executed.
            replica.gateway.give_back(&request);
        }
        is_taken
    }

    /// Refuses all queued entries because the disk is full; returns whether there were any.
    fn refuse_waiting(&mut self) -> bool {
        let Some(replica) = &mut self.replica else { return false };
        let refused = replica.gateway.forget_waiting();
        let told = refused.map(|writer| Effect::Respond(writer.id, FULL));
        let before = self.outputs.len();
        self.outputs.extend(told);
        self.outputs.len() > before
    }

    fn store_state(
        &mut self,
        certificate: Arc<QuorumCertificate>,
        offset: u64,
        bytes: &Bytes,
        is_last: bool,
        now: Instant,
    ) {
        let sequence = certificate.sequence;
        let Some(replica) = &mut self.replica else { return };
        let Some(bft) = &mut replica.bft else { return };
        if offset == 0 {
            replica.incoming.clear();
        }
        replica.incoming.extend_from_slice(bytes);
        if !is_last {
            return;
        }
        let state = Bytes::from(core::mem::take(&mut replica.incoming));
        let is_it = Digest::of(&state) == certificate.digest;
        let ledger = Ledger::restore(&state, self.keyring.clone());
        let Ok(ledger) = ledger
            .and_then(|ledger| if is_it { Ok(ledger) } else { Err(base::codec::DecodeError) })
        else {
            return bft.handle_state_refused(sequence, now);
        };
        replica.history.skip(&mut replica.ledger, ledger);
        replica.repair.wake(now);
        replica.reads.has_news = true;
        replica.copies.insert(sequence, state.clone());
        let lost: Vec<_> = replica.gateway.forget_in_flight().collect();
        bft.handle_state_installed(sequence, now);
        for Writer { id, .. } in lost {
            self.outputs.push_back(Effect::Respond(id, UNKNOWN_OUTCOME));
        }
        // Later decisions follow this state in the log.
        self.archive(&Archived::State { certificate, state });
        self.end_polls(now);
    }

    fn note_event(&mut self, event: Event) {
        let level = match event {
            // Not logged, only counted: a malicious node can send any number of invalid signatures.
            Event::BadSignature { .. } => return,
            Event::Equivocation { primary, sequence } => {
                let Some(replica) = &mut self.replica else { return };
                if replica.equivocated.replace((primary, sequence)) == Some((primary, sequence)) {
                    return;
                }
                Level::Warn
            }
            Event::FalseVote { .. } | Event::Untimely { .. } => Level::Warn,
            Event::Diverged { .. } | Event::Forked { .. } | Event::Abstaining => Level::Error,
            Event::StateRefused { .. } => Level::Warn,
            Event::SigningAgain { .. } => {
                if let Some(replica) = &mut self.replica {
                    replica.damage = Damage::Settled;
                    self.have_logs_changed = true;
                }
                Level::Info
            }
            Event::Leaving { .. } | Event::Entered { .. } | Event::StateInstalled { .. } => {
                Level::Info
            }
        };
        self.log(level, format!("{event}"));
    }
}
