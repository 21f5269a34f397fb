//! Routes the outputs of the replicated log and of the store.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use base::{Instant, NodeId};
use kv::command::ServiceCommand;
use kv::service::Output as StoreOutput;
use replica::LogOutput;
use replica::admission::AdmissionState;
use service::{Event, Request, SigningEvent, Stop};
use sessions::ClockMessage;

use super::executing::EVICTED;
use super::{Node, Requester, time};
use crate::output::Output;
use crate::services::{self, Admitted};
use crate::state::Serving;

impl Node {
    /// Carries out an output of the key-value service.
    #[inline(never)]
    pub(super) fn take_from_store(&mut self, output: StoreOutput, now: Instant) {
        self.has_moved = true;
        match output {
            StoreOutput::Broadcast { bytes } => self.publish(bytes, now),
            StoreOutput::Send { to, bytes } => {
                // If the link is full, the other node gives up on the answer.
                self.replica.send_kv(to, wire::TraceContext::default(), bytes, now);
            }
            StoreOutput::Call { question, command, caller } => {
                if let Some((service, operation)) = services::of_redis(command.spec) {
                    let ServiceCommand { spec, arguments } = command;
                    let request = Request::new(operation, arguments, caller);
                    let token =
                        self.state.store_mut().map(|kv| kv.token_of(question)).unwrap_or_default();
                    let admitted = Admitted { service, request, is_change: spec.is_write() };
                    let span = trace::SpanHandle(token.0);
                    self.request(admitted, Requester::Client(question), span, now);
                } else {
                    self.answer_as_sentinel(question, &command, now);
                }
            }
            StoreOutput::Reply { client, reply } => self.finish_executing(client, reply, now),
            StoreOutput::Ready { client } => self.clients.ready(client),
            StoreOutput::Close { client } => self.clients.close(client),
            StoreOutput::Abort { client } => {
                self.clients.abort(client);
                self.finish_executing(client, EVICTED, now);
            }
        }
    }

    /// Carries out an output of the replicated log.
    pub(super) fn take_from_replica(&mut self, output: LogOutput, now: Instant) {
        // These two are frequent, and concern no client.
        self.has_moved |= !matches!(
            output,
            LogOutput::Disk(_) | LogOutput::ServiceMessage { to: time::MESSAGES, .. }
        );
        match output {
            LogOutput::Disk(request) => self.outputs.push_back(Output::Disk(request)),
            LogOutput::Ready { epoch } => self.begin_service(epoch, now),
            LogOutput::Restore(restoring) => self.restore(restoring),
            LogOutput::SnapshotAbandoned => {
                if let Some(kv) = self.state.store_mut() {
                    kv.machine_mut().abandon_snapshot();
                }
            }
            LogOutput::Apply(entries) => self.take_committed(entries, now),
            LogOutput::ReadReady { context, index } => {
                self.state.tell_coordinator(now, |it| it.handle_read_ready(context, index))
            }
            LogOutput::ReadFailed { context } => {
                self.state.tell_coordinator(now, |it| it.handle_read_failed(context, now))
            }
            LogOutput::AdmissionState(admission) => self.follow_admission(admission, now),
            LogOutput::LeaderChanged => self.follow_leader(now),
            LogOutput::Contacts(nodes) => self.follow_contacts(nodes, now),
            LogOutput::Message { from, content } => self.state.handle_message(from, &content, now),
            LogOutput::ServiceMessage { to: time::MESSAGES, from, content } => {
                if let Ok(message) = ClockMessage::decode(&content) {
                    self.advance_time(Some((from, message)), now);
                }
            }
            LogOutput::ServiceMessage { to, from, content } => {
                self.services.notify(to, Event::Message(from, content), now);
            }
            LogOutput::RoundTrip(round_trip) => {
                self.tell_coordinator_round_trip(now);
                self.services.broadcast(&|| Event::RoundTrip(round_trip), now);
            }
            LogOutput::Unreachable(peer) => {
                self.services.broadcast(&|| Event::Unreachable(peer), now)
            }
            LogOutput::Log(level, service, text) => {
                log::log!(logger: self.log.at(now), target: service, level, "{text}");
            }
            LogOutput::Key(key) => self.follow_key(&key, now),
            LogOutput::Trace(line) => self.console.print_log(&line),
            LogOutput::RemovalEnded(node, result) => self.answer_removal(node, result, now),
            LogOutput::Failed(reason) => {
                self.fail("disk", &reason, Stop::Disk(reason.clone()), now)
            }
            LogOutput::Refused(reason) => {
                self.fail("members", &reason, Stop::Settings(reason.clone()), now)
            }
            LogOutput::Restart(reason) => {
                self.fail("disk", &(reason + ": starting anew"), Stop::Restart, now)
            }
        }
    }

    /// Tells the service that signs whether the members have admitted this start of the node.
    fn follow_admission(&mut self, admission: AdmissionState, now: Instant) {
        let event = match admission {
            AdmissionState::Denied => SigningEvent::Rejected,
            _ => SigningEvent::Admitted(admission == AdmissionState::Granted),
        };
        self.services.broadcast(&|| Event::Signing(event), now)
    }

    /// Tells all parts of a new leader or a new term.
    fn follow_leader(&mut self, now: Instant) {
        self.clients.watchers().hurry(now);
        self.keep_time(now);
        let Some(Serving { kv, coordinator }) = self.state.serving_mut() else { return };
        let Some(member) = self.replica.member() else { return };
        let leader = member.raft.leader();
        coordinator.handle_leader(leader, member.raft.term(), now);
        kv.handle_leader(coordinator, now);
        self.services.broadcast(&|| Event::Leader(leader), now);
    }

    /// Tells all parts which nodes this node exchanges messages with.
    fn follow_contacts(&mut self, nodes: BTreeSet<NodeId>, now: Instant) {
        self.probe.get().set_peers(&nodes);
        self.services.broadcast(&|| Event::Peers(&nodes), now);
        if let Some(kv) = self.state.store_mut() {
            kv.set_peers(nodes.iter().copied());
        }
        self.clients.set_peers(&Vec::from_iter(nodes));
        self.tell_membership();
        if let Some(routed) = &mut self.routed {
            routed.hurry(now);
        }
    }

    /// Logs the reason, and stops the node.
    #[cold]
    fn fail(&mut self, component: &str, reason: &str, stop: Stop, now: Instant) {
        log::error!(logger: self.log.at(now), target: component, "{reason}");
        self.is_stopped = true;
        self.outputs.push_back(Output::Stop(stop));
    }
}
