//! Connects the admission service to the links, the store and Raft.

use base::{Instant, NodeId};
use log::Level;
use wire::{Lane, ServiceId, TraceContext};

use super::{LogOutput, Member, ReplicatedLog};
use crate::Signed;
use crate::admission::{AdmissionState, Message, Output, Unfounded};

impl ReplicatedLog {
    /// Reports how many durable records the node has of what it has signed; `None` if it cannot sign. A start
    /// asks for admission only after the first call.
    pub fn handle_signed(&mut self, signed: Option<u64>, now: Instant) {
        match &mut self.member {
            Some(member) => member.admission.handle_signed(signed, now),
            None if self.config.signed == Signed::Unknown => {
                self.config.signed = Signed::Known(signed)
            }
            None => {}
        }
    }

    /// Founds the cluster at the operator's command. Returns `None` if the node is still reading its disk.
    ///
    /// # Errors
    /// If other founders are missing.
    pub fn found(&mut self, now: Instant) -> Option<Result<(), Unfounded>> {
        Some(self.member.as_mut()?.admission.found(now))
    }

    #[inline(never)]
    pub(super) fn handle_admission_message(&mut self, from: NodeId, content: &[u8], now: Instant) {
        let is_revoked = self.is_revoked(from);
        match (Message::decode(content), &mut self.member) {
            // A removed node has to be admitted before it can learn of its removal.
            (Ok(message), Some(member)) if is_revoked && !matches!(message, Message::Hello(_)) => {
                member.raft.note_stranger();
            }
            (Ok(Message::Assumed(entry)), _) => self.compare_for(from, entry, now),
            (Ok(Message::Differs(entry)), _) => self.take_difference(entry, now),
            (Ok(message), Some(member)) => member.admission.handle_message(from, message, now),
            (Ok(_), None) => {}
            (Err(_), _) => self.messages_refused += 1,
        }
    }

    /// Carries out an output of the admission service.
    #[inline(never)]
    pub(super) fn take_from_admission(&mut self, output: Output, now: Instant) {
        let Some(member) = &mut self.member else { return };
        match output {
            Output::Send { to, message } => member.send_about_admission(to, &message, now),
            Output::Keep { notes, deadline } => {
                self.store.keep_notes(notes, deadline);
                self.store.handle_timeout(now);
            }
            Output::Expect { peer, life } => member.links.expect(peer, life),
            Output::AdmissionState(state) => {
                member.links.set_muted(state != AdmissionState::Granted);
                member.raft.set_suspended(state != AdmissionState::Granted, now);
                member.members.set_rejected(state == AdmissionState::Denied);
                self.outputs.push_back(LogOutput::AdmissionState(state));
                self.watch_leader();
            }
            Output::Error(text) => {
                self.outputs.push_back(LogOutput::Log(Level::Error, "members", text));
            }
            Output::Stop(verdict) => self.fail(alloc::format!("{verdict}")),
        }
    }
}

impl Member {
    pub(super) fn send_about_admission(&mut self, to: NodeId, message: &Message, now: Instant) {
        let service = ServiceId::ADMISSION;
        let trace = TraceContext::default();
        let content = message.encode().into();
        // Hellos are repeated, and the next progress includes this one.
        let _ = match message.is_datagram() {
            true => self.links.send_datagram(to, service, trace, content),
            false => self.links.send(to, service, Lane::Urgent, trace, content, now),
        };
    }
}
