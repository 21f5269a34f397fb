//! Records: this node tells the others how far it has come, and writes down how far they have.
//!
//! Votes and acknowledgements are recorded by their receiver. Everything else is told to one peer at a time,
//! so that the cost does not grow with the cluster. No request waits for any of this.

use base::{Duration, Instant, LogIndex, NodeId, Term};
use net::links::Life;
use raft::{Configuration, Promise};

use super::notes::RECORDS_MAX;
use super::{Admission, AdmissionState, Message, Output, Record};

/// Interval at which the next peer is told, and changed records are passed to the store.
const RECORD_EVERY: Duration = Duration::from_millis(100);
/// Changed records wait this long for a write of the log, and then get a write of their own.
const WRITE_WITHIN: Duration = Duration::from_millis(100);

impl Admission {
    /// This node may have promised more, or has learned something about a peer.
    pub(crate) fn note_progress(&mut self, now: Instant) {
        self.record_at.get_or_insert(now + RECORD_EVERY.times(self.pace()));
    }

    /// Records a vote or an acknowledgement of this start of a peer.
    pub(crate) fn observe(&mut self, from: NodeId, life: Life, promise: Promise, now: Instant) {
        if let Some(record) = self.notes.records.get_mut(&from).filter(|it| it.life == life) {
            record.raft = record.raft.join(promise);
            self.are_records_changed = true;
            self.note_progress(now);
        }
    }

    pub(super) fn take_progress(&mut self, from: NodeId, news: Record, now: Instant) {
        match self.notes.records.get(&from) {
            Some(known) if known.life == news.life => self.set_record(from, known.join(news), now),
            Some(_) => {}
            // A new member's hello may have come before it was one. It does not repeat its progress.
            None => self.set_record(from, news, now),
        }
    }

    /// Replaces the record of a peer. The record of a new start is written at once.
    pub(super) fn set_record(&mut self, peer: NodeId, record: Record, now: Instant) {
        let before = self.notes.records.get(&peer).copied();
        let may_add = self.contacts.contains_key(&peer) && self.notes.records.len() < RECORDS_MAX;
        if before == Some(record) || (before.is_none() && !may_add) {
            return;
        }
        self.notes.records.insert(peer, record);
        self.are_records_changed = true;
        self.note_progress(now);
        if before.is_none_or(|before| before.life != record.life) {
            if let Some(contact) = self.contacts.get_mut(&peer) {
                contact.told = None;
            }
            if self.notes.is_strict {
                self.outputs.push_back(Output::Expect { peer, life: Some(record.life) });
            }
            self.keep_now(now);
        }
    }

    /// Whether the disk says, or soon will, that frames in clear are refused.
    pub(crate) fn is_encrypted(&self) -> bool {
        self.notes.is_encrypted
    }

    /// Notes on the disk that frames in clear are refused from now on.
    pub(crate) fn set_encrypted(&mut self, now: Instant) {
        self.notes.is_encrypted = true;
        self.are_records_changed = true;
        self.note_progress(now);
    }

    /// Replaces the wrapped link key in the notes, and writes them at once.
    pub(crate) fn set_key(&mut self, wrapped: alloc::vec::Vec<u8>, now: Instant) {
        self.notes.key = Some(wrapped);
        self.keep_now(now);
    }

    /// The index and the term of the last entry that has changed who may use the node.
    pub(crate) fn milestone(&self) -> Option<(LogIndex, Term)> {
        self.notes.milestone
    }

    /// Whether the token in the node's settings is retired as of the milestone.
    pub(crate) fn is_token_retired(&self) -> bool {
        self.notes.is_token_retired
    }

    /// Replaces the milestone if the new one is later, and writes the notes at once.
    pub(crate) fn set_milestone(
        &mut self,
        milestone: (LogIndex, Term),
        is_token_retired: bool,
        now: Instant,
    ) {
        if Some(milestone) > self.notes.milestone {
            self.notes.milestone = Some(milestone);
            self.notes.is_token_retired = is_token_retired;
            self.outputs.push_back(Output::Keep { notes: self.notes.encode(), deadline: now });
        }
    }

    /// Drops the records of removed members, so that these can be told that they are removed.
    pub(super) fn forget_removed(&mut self, members: &Configuration) {
        let is_crowded = self.notes.records.len() >= RECORDS_MAX;
        self.notes.records.retain(|id, _| {
            let is_gone = is_crowded || members.retired.contains(id);
            let is_kept = !is_gone || self.contacts.contains_key(id);
            if !is_kept {
                self.outputs.push_back(Output::Expect { peer: *id, life: None });
            }
            is_kept
        });
    }

    /// Tells the next peer that has not heard the latest, and has changed records written.
    pub(super) fn record(&mut self, now: Instant) {
        self.record_at = None;
        if core::mem::take(&mut self.are_records_changed) {
            let deadline = now + WRITE_WITHIN.times(self.pace());
            self.outputs.push_back(Output::Keep { notes: self.notes.encode(), deadline });
        }
        let Some(peer) = self.next_to_tell() else { return };
        self.contacts.entry(peer).or_default().told = Some(self.own);
        self.last_told = Some(peer);
        self.outputs.push_back(Output::Send { to: peer, message: Message::Progress(self.own) });
        self.note_progress(now);
    }

    fn next_to_tell(&self) -> Option<NodeId> {
        let is_behind = |id: &NodeId| {
            self.is_understood_by(*id)
                && self
                    .contacts
                    .get(id)
                    .is_some_and(|it| it.has_answered && it.told != Some(self.own))
        };
        let mut behind = self.contacts.keys().copied().filter(is_behind);
        let next = behind.clone().find(|id| Some(*id) > self.last_told).or_else(|| behind.next());
        next.filter(|_| self.state == AdmissionState::Granted)
    }
}
