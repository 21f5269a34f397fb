//! Carries out the effects of services.

use alloc::format;

use base::{Instant, NodeId};
use bytes::Bytes;
use replica::ReplicatedLog;
use service::{
    Definition, Delivery, Effect, MachineEffect, MemoryEffect, NetworkEffect, Owner, SecretsEffect,
    SigningEffect,
};
use wire::Lane;

use super::Node;
use crate::output::Output;
use crate::services::Services;
use crate::workers::Lender;

impl Node {
    /// Carries out an effect of a service.
    ///
    /// # Panics
    /// In tests, if the service has not asked for the capability that the effect belongs to.
    #[inline(never)]
    pub(super) fn carry_out(&mut self, service: &'static Definition, effect: Effect, now: Instant) {
        debug_assert!(
            effect.capability().is_none_or(|capability| service.has(capability)),
            "the definition of {} lacks the capability for {effect:?}",
            service.name
        );
        match effect {
            Effect::Respond(id, response) => self.respond(id, response, now),
            Effect::Defer(id) => self.defer(id),
            Effect::Send(to, delivery, content) => {
                self.send_for(service, to, delivery, content, now)
            }
            Effect::Propose(ticket, command) => self.propose_for(service, ticket, command, now),
            Effect::Read(ticket) => self.read_for(service, ticket, now),
            Effect::Execute(Owner::Request(id), command) => self.execute_for(id, *command, now),
            Effect::Execute(Owner::Service(ticket, grant), command) => {
                self.execute_alone(service, ticket, grant, *command, now)
            }
            Effect::Call(ticket, call) => self.call(service, ticket, call, now),
            Effect::Exhausted(resource, text) => {
                self.shortages.report(service.name, resource, text, &mut self.log, now)
            }
            Effect::Warn(resource, text) => {
                self.shortages.begin(service.name, resource, text, &mut self.log, now)
            }
            Effect::Relieved(resource) => self.shortages.end(resource, now),
            Effect::Log(level, text) => {
                log::log!(logger: self.log.at(now), target: service.name, level, "{text}")
            }
            Effect::Disk(request) => {
                self.outputs.push_back(Output::Disk(Services::mark(service, request)))
            }
            Effect::Machine(MachineEffect::SeizeDisk(ticket)) => {
                self.seize_disk(service, ticket, now)
            }
            Effect::Machine(MachineEffect::EndTrial) => self.is_confirmed = true,
            Effect::Machine(MachineEffect::Restart) => {
                self.begin_to_leave(service::Stop::Restart, None, now)
            }
            Effect::Memory(effect) => self.lend_memory(service, effect, now),
            Effect::Network(effect) => self.use_network(service, effect, now),
            Effect::Secrets(SecretsEffect::ReplaceKey(id, key)) => self.replace_key(id, *key, now),
            Effect::Shards(processor, letter) => {
                self.sharded.as_mut().expect("the node has shards").shards.post(processor, letter)
            }
            Effect::Signing(effect) => self.follow_signer(effect, now),
            Effect::Slice => self.slices.push_back(service.messages.code()),
            Effect::Workers(job) => self.lend_job(Lender::Service(service.messages), job),
        }
    }

    #[inline]
    fn send_for(
        &mut self,
        service: &Definition,
        to: NodeId,
        delivery: Delivery,
        content: Bytes,
        now: Instant,
    ) {
        let lane = match delivery {
            Delivery::Prompt => ReplicatedLog::lane_for(&content),
            Delivery::Ordered => Lane::Bulk,
            Delivery::Unthrottled => {
                return self.replica.send_datagram(service.messages, to, content);
            }
        };
        if self.replica.send_for(service.messages, to, lane, content, now) {
            self.report_full_link(service, to, now);
        }
    }

    #[cold]
    fn report_full_link(&mut self, service: &Definition, to: NodeId, now: Instant) {
        let text = format!("the link to node {to} is full, so messages have to be sent again");
        self.shortages.report(service.name, "link", text.into(), &mut self.log, now);
    }

    fn lend_memory(&mut self, service: &'static Definition, effect: MemoryEffect, now: Instant) {
        match effect {
            MemoryEffect::BorrowFromClients(bytes) => self.state.lend_client_memory(bytes),
            MemoryEffect::BorrowFromStore(ticket, loan) => self.lend(service, ticket, loan, now),
            MemoryEffect::BorrowSpare(bytes) => self.lend_spare(service, bytes, now),
        }
    }

    #[inline]
    fn use_network(&mut self, service: &'static Definition, effect: NetworkEffect, now: Instant) {
        match effect {
            NetworkEffect::Listen(ports) => {
                self.clients.listen(service, &ports);
                self.sharded.iter_mut().for_each(|it| it.hurry());
            }
            NetworkEffect::Connect(ticket, to) => {
                self.connect_for(service, ticket, to, now);
                self.has_moved = true;
            }
            NetworkEffect::Serve(stream) => {
                self.clients.serve_stream(stream);
                self.has_moved = true;
            }
            NetworkEffect::Relay => self.relay(service, now),
            NetworkEffect::Datagram(datagram) => self.clients.send_datagram(datagram, now),
        }
    }

    fn follow_signer(&mut self, effect: SigningEffect, now: Instant) {
        match effect {
            SigningEffect::Signed(signed) => self.replica.handle_signed(signed, now),
            SigningEffect::Signers(nodes) => self.replica.set_ledger_group(nodes),
            SigningEffect::Throttle(peer) => self.replica.throttle(peer, now),
        }
    }
}
