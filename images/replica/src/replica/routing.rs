//! Routes the messages of the links, and the outputs of Raft.

use alloc::vec::Vec;

use base::{Instant, NodeId};
use log::Level;
use net::links;
use telemetry::{Activity, Step};
use wire::{Lane, ServiceId};

use super::tracing::Tracing;
use super::{LogOutput, Member, ReplicatedLog};
use crate::admission::AdmissionState;

/// A follower's answer to entries overtakes a bulk lane in which more than this waits.
const ANSWER_WAITS_FOR_MAX_BYTES: usize = 16 * 1024;

/// The answer to entries usually shares a frame with the link's own acknowledgement of them. But behind the
/// writes that the follower forwards it would be so late that the leader stops sending entries.
fn lane_of(message: &raft::Message, to: NodeId, links: &links::Links) -> Lane {
    let is_urgent = match message {
        raft::Message::AppendAccepted { .. } => {
            links.backlog(to).is_some_and(|backlog| backlog.bytes > ANSWER_WAITS_FOR_MAX_BYTES)
        }
        _ => message.is_urgent(),
    };
    if is_urgent { Lane::Urgent } else { Lane::Bulk }
}

impl ReplicatedLog {
    #[inline(never)]
    pub(super) fn take_message(&mut self, message: links::Message, now: Instant) {
        let links::Message { from, life, service, trace, mut content } = message;
        let span = self.config.probe.get().open_envelope(from, trace, &mut content);
        let is_denied = |member: &Member| member.admission.state() == AdmissionState::Denied;
        match service {
            ServiceId::ADMISSION => self.handle_admission_message(from, &content, now),
            _ if self.member.as_ref().is_some_and(is_denied) => {}
            ServiceId::MEMBERS => self.handle_members_message(from, &content, now),
            _ if self.is_revoked(from) => self.refuse_revoked(from),
            ServiceId::KV => {
                if let Some(member) = &mut self.member {
                    member.raft.note_waiting(from, now);
                }
                if let Some(span) = span {
                    self.config.probe.get().forwarded(from, span, &content);
                }
                self.outputs.push_back(LogOutput::Message { from, content });
            }
            ServiceId::RAFT => match (raft::Message::decode(&content), &mut self.member) {
                (Ok(message), Some(member)) => {
                    if let Tracing::On(transitions) = &mut self.tracing {
                        transitions.received(from, &message, now);
                    }
                    self.config.probe.get().receiving(from, &message, span, &member.raft);
                    if let Some(promise) = member.raft.promise_in(&message) {
                        member.admission.observe(from, life, promise, now);
                    }
                    member.raft.handle_message(from, message, now);
                    self.compare_assumed(now);
                }
                (Ok(_), None) => {}
                (Err(_), _) => self.messages_refused += 1,
            },
            to => self.outputs.push_back(LogOutput::ServiceMessage { to, from, content }),
        }
    }

    #[inline(never)]
    pub(super) fn take_from_raft(&mut self, output: raft::Output, now: Instant) {
        // New members need a link before messages can be sent to them.
        self.follow_configuration(now);
        match output {
            raft::Output::Send { to, message } => self.send(to, &message, now),
            raft::Output::Persist(persist) => self.persist(persist),
            raft::Output::Apply(entries) => {
                // They have come instead of the snapshot that was being received.
                self.end_live_restore();
                self.outputs.push_back(LogOutput::Apply(entries));
            }
            raft::Output::Fetch(request) => {
                let from = request.from;
                let to = request.to;
                let asked = self.store.read(request.id.0, from, to, request.max_bytes);
                if let (Err(_), Some(member)) = (asked, &mut self.member) {
                    member.raft.handle_fetched(request.id, Vec::new());
                }
            }
            raft::Output::Repair(entry) => self.repair(entry, now),
            raft::Output::FetchSnapshot { id, peer: _, offset, max_bytes } => {
                self.fetch_snapshot(id, offset, max_bytes);
            }
            raft::Output::StoreSnapshot { meta, total_bytes, offset, bytes } => {
                self.take_part(*meta, total_bytes, offset, bytes, now);
            }
            // Ignored: a snapshot is reported as installed only when the services have restored it.
            raft::Output::RestoreState { .. } => {}
            raft::Output::ReadReady { context, index } => {
                self.config.probe.get().read_step(Step::ReadAnswered, self.config.raft.id, context);
                self.outputs.push_back(LogOutput::ReadReady { context, index });
            }
            raft::Output::ReadFailed { context } => {
                self.outputs.push_back(LogOutput::ReadFailed { context });
            }
            raft::Output::Event(raft::Event::Diverged { index }) => {
                self.note_divergence(index, now)
            }
            raft::Output::Event(event) => {
                if let (raft::Event::Standing { .. }, Some(Member { leader: None, .. })) =
                    (event, &self.member)
                {
                    self.config.probe.get().begin(Activity::Election);
                }
                let text = alloc::format!("{event}");
                self.outputs.push_back(LogOutput::Log(Level::Info, "raft", text));
            }
        }
        self.watch_leader();
    }

    pub(super) fn watch_leader(&mut self) {
        if let Some(member) = &mut self.member
            && member.leader != member.raft.leader()
        {
            member.leader = member.raft.leader();
            if let Some(leader) = member.leader {
                self.config.probe.get().leader_elected(leader, member.raft.term());
            }
            self.outputs.push_back(LogOutput::LeaderChanged);
        }
    }

    fn send(&mut self, to: NodeId, message: &raft::Message, now: Instant) {
        let Some(member) = &mut self.member else { return };
        if let Tracing::On(transitions) = &mut self.tracing {
            transitions.sent(to, message, now);
        }
        let trace = self.config.probe.get().sending(to, message);
        let bytes = member.encoder.encode(message);
        // Raft tolerates lost messages.
        let _ = match message {
            // A lost heartbeat or probe is replaced by the next one, which contains the same information.
            raft::Message::Heartbeat { .. }
            | raft::Message::HeartbeatReply { .. }
            | raft::Message::ReadIndex { context: raft::PROBE, .. }
            | raft::Message::ReadIndexReply { context: raft::PROBE, .. } => {
                member.links.send_datagram(to, ServiceId::RAFT, trace, bytes)
            }
            message => {
                let lane = lane_of(message, to, &member.links);
                member.links.send(to, ServiceId::RAFT, lane, trace, bytes, now)
            }
        };
    }
}
