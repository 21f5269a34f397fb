//! Hellos: this start asks the others for admission, and checks theirs.

use base::{Duration, Instant, NodeId};
use net::links::Life;

use super::{Admission, AdmissionState, Hello, Message, Output, Record, Stage, Verdict};

/// Interval of hellos to nodes that have not answered. Once admission is decided, it doubles each time.
pub(super) const HELLO_INTERVAL: Duration = Duration::from_millis(100);
/// The longest interval of hellos.
const HELLO_INTERVAL_MAX: Duration = Duration::from_secs(2);

/// The advice for a node that is rejected with a disk that was just formatted.
const REPLACE: &str = "a new disk cannot take the number of an earlier node. To replace that node, give this \
    machine a new disk and the settings that 'coterie --context NAME export' writes for a new number, \
    and run 'coterie remove' for the old one";

impl Admission {
    /// Sends a round of hellos to all contacts that have not answered. `has_heard` tells whether any frame of
    /// another node has arrived in this start.
    pub(super) fn send_hellos(&mut self, has_heard: bool, now: Instant) {
        let hello = self.hello(None);
        let pace = self.pace();
        self.hello_at = None;
        for (id, _) in self.contacts.iter().filter(|(_, contact)| !contact.has_answered) {
            self.outputs.push_back(Output::Send { to: *id, message: hello.clone() });
            self.hello_at = Some(now + self.hello_interval.times(pace));
        }
        if self.awaits_founding() {
            self.hello_at = Some(now + self.hello_interval.times(pace));
            self.pursue_founding(now);
        }
        if self.state != AdmissionState::Pending {
            self.hello_interval = self.hello_interval.times(2).min(HELLO_INTERVAL_MAX);
        }
        // A node that is alone cannot achieve anything, and would not give the others a chance when they
        // come.
        let first = (has_heard || self.admission_timeout == 0).then_some(self.admission_timeout);
        self.rounds_left = self.rounds_left.map(|left| left.saturating_sub(pace)).or(first);
        self.decide(now);
    }

    /// Makes sure that the next round is soon.
    pub(super) fn schedule_hellos(&mut self, now: Instant) {
        if self.stage == Stage::Known {
            self.hello_interval = HELLO_INTERVAL;
            self.hello_at = Instant::earliest([self.hello_at, Some(now + HELLO_INTERVAL)]);
        }
    }

    /// A start of this peer that has not greeted this node is sending to it. It may not know this member yet.
    pub(crate) fn handle_unexpected(&mut self, peer: NodeId, now: Instant) {
        if let Some(contact) = self.contacts.get_mut(&peer) {
            contact.has_answered = false;
            self.schedule_hellos(now);
        }
    }

    fn hello(&self, answers: Option<Life>) -> Message {
        let lacks = match self.notes.verdict {
            Some(Verdict::Lost { record, .. }) => Some(record),
            Some(Verdict::Diverged(_)) | None => None,
        };
        Message::Hello(Hello { history: self.notes.history.clone(), answers, lacks })
    }

    /// Admits this start if nobody is left to wait for.
    pub(super) fn decide(&mut self, now: Instant) {
        let is_over = self.silent().next().is_none() || self.rounds_left == Some(0);
        if self.state == AdmissionState::Pending && is_over && !self.awaits_founding() {
            self.state = AdmissionState::Granted;
            self.outputs.push_back(Output::AdmissionState(AdmissionState::Granted));
            self.note_progress(now);
        }
    }

    /// Compares a peer's history with this node's record of the peer, and answers or rejects the peer.
    pub(super) fn take_hello(&mut self, from: NodeId, hello: &Hello, now: Instant) {
        let Some(start) = hello.history.latest() else { return };
        let refutes = |record: &Record| !hello.history.contains(*record);
        let known = self.notes.records.get(&from).copied();
        let objection = known.filter(refutes);
        match (objection, hello.lacks.filter(refutes)) {
            (Some(record), None) => {
                let message = Message::Rejection { to: start.life, record };
                self.outputs.push_back(Output::Send { to: from, message });
            }
            (Some(_), Some(_)) => self.note_rejected(from, start),
            (None, Some(evidence)) => {
                self.set_record(from, evidence, now);
                self.note_rejected(from, start);
            }
            (None, None) => {
                let record = Record::of_start(start);
                self.set_record(from, known.map_or(record, |known| record.join(known)), now);
            }
        }
        let is_settled = objection.is_none() || hello.lacks.is_some();
        match hello.answers {
            Some(life) if life == self.own.life => self.note_answer(from, now),
            None if is_settled => self.answer(from, start),
            Some(_) | None => {}
        }
    }

    fn answer(&mut self, to: NodeId, start: Record) {
        self.outputs.push_back(Output::Send { to, message: self.hello(Some(start.life)) });
        // The peer has just come, so there is no need to wait for the next round. This is done once
        // for each start, or two nodes would take turns without a pause.
        if let Some(contact) = self.contacts.get_mut(&to).filter(|contact| !contact.has_answered)
            && contact.greeted_back.replace(start.life) != Some(start.life)
        {
            self.outputs.push_back(Output::Send { to, message: self.hello(None) });
        }
    }

    fn note_answer(&mut self, from: NodeId, now: Instant) {
        let Some(contact) = self.contacts.get_mut(&from) else { return };
        if !core::mem::replace(&mut contact.has_answered, true) {
            // Machines that were started together come one after the other.
            self.rounds_left = Some(self.admission_timeout);
            self.decide(now);
        }
    }

    /// A peer confirms that it is rejected. An objection alone proves nothing: the hello may have been a
    /// late one of an earlier start.
    fn note_rejected(&mut self, peer: NodeId, start: Record) {
        let Some(contact) = self.contacts.get_mut(&peer) else { return };
        if contact.rejected.replace(start.life) != Some(start.life) {
            self.rejections += 1;
            self.outputs.push_back(Output::Error(alloc::format!(
                "start {} of node {peer} is rejected: its disk is an old copy, or it is a second machine \
                 with that number",
                start.life.epoch
            )));
        }
    }

    /// A peer objects to this start. The objection counts only if the disk really lacks `record`.
    pub(super) fn take_rejection(&mut self, from: NodeId, record: Record, now: Instant) {
        if !self.notes.history.contains(record) {
            let is_first = self.state != AdmissionState::Denied;
            self.condemn(Verdict::Lost { witness: from, record }, now);
            let is_new_disk = self.own.life.epoch == 1;
            if is_first && is_new_disk {
                self.outputs.push_back(Output::Error(REPLACE.into()));
            }
        }
    }
}
