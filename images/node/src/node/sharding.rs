//! Connects the node to the shards on its workers.

use alloc::boxed::Box;
use alloc::vec::Vec;

use base::{Duration, Instant, Prng};
use service::{Capability, Definition, Event, Nic};
use shard::{Context, Delivery, Parcel, Plan, Sharding, Shards};
use traffic::Origin;

use super::{Node, Pending};
use crate::clients::Clients;
use crate::output::Output;
use crate::services::SERVICES;
use crate::settings::{DNS_PORT, ETCD_PORT, HTTP_PORT, RESP_PORT, Settings};
use crate::statistics::ClientCounts;

/// The node compares its setup with that of the shards at this interval, if it is awake anyway.
const REVIEW_EVERY: Duration = Duration::from_millis(100);

/// The shards of a node that has some.
#[derive(Debug)]
pub(super) struct Sharded {
    pub(super) shards: Shards,
    service: &'static Definition,
    review_at: Instant,
}

impl Sharded {
    pub(super) fn new(
        sharding: Sharding,
        settings: &Settings,
        clients: &mut Clients,
        prng: &mut Prng,
    ) -> Box<Sharded> {
        let service =
            *SERVICES.iter().find(|it| it.has(Capability::Shards)).expect("the mesh has shards");
        let of_others =
            SERVICES.iter().filter(|it| **it != service).flat_map(|it| it.ports).copied();
        let unsharded =
            [RESP_PORT, HTTP_PORT, ETCD_PORT, DNS_PORT].into_iter().chain(of_others).collect();
        let stack = clients.cluster_stack();
        let shards = Shards::new(sharding, stack.mac().0, unsharded, || Context {
            service,
            networks: SERVICES.iter().flat_map(|it| it.networks).copied().collect(),
            node: (settings.cluster, settings.id),
            region: settings.region.clone(),
            zone: settings.zone.clone(),
            is_routed: settings.network.is_some(),
            seed: prng.next_u64(),
        });
        stack.set_ownership(shards.ownership());
        Box::new(Sharded { shards, service, review_at: Instant::ORIGIN })
    }

    /// The setup may have changed in a way that the next request depends on.
    pub(super) fn hurry(&mut self) {
        self.review_at = Instant::ORIGIN;
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        if self.review_at == Instant::ORIGIN {
            Some(self.review_at)
        } else {
            self.shards.poll_timeout()
        }
    }
}

impl Node {
    /// What the shard of each worker is made of, from processor 1 on. Only the first call returns any.
    pub fn take_shards(&mut self) -> Vec<Plan> {
        self.sharded.as_mut().map(|it| it.shards.take_plans()).unwrap_or_default()
    }

    /// The next parcel for a shard, ahead of all other output.
    pub fn poll_parcel(&mut self) -> Option<(usize, Parcel)> {
        self.sharded.as_mut()?.shards.poll_parcel()
    }

    /// Takes a parcel from the shard on the processor with this number.
    ///
    /// # Panics
    /// If the node has no such shard.
    pub fn handle_parcel(&mut self, from: usize, parcel: Parcel, now: Instant) {
        self.note_time(now);
        let sharded = self.sharded.as_mut().expect("the node has shards");
        match sharded.shards.handle_parcel(from, parcel) {
            Some(Delivery::Frame(frame)) => return self.handle_frame(Nic::Cluster, frame, now),
            Some(Delivery::Letter(letter)) => {
                self.services.notify(sharded.service.messages, Event::Shards(from, letter), now)
            }
            Some(Delivery::Trouble { has_rejected, has_evicted, failures }) => {
                self.clients.note_trouble(has_rejected, has_evicted, failures, now);
                self.report_trouble(now);
            }
            None => return,
        }
        self.pending = Pending::Anything;
    }

    /// The statistics of the connections on all processors.
    pub(super) fn client_counts(&self) -> ClientCounts {
        let mut counts = self.clients.counts();
        for figures in self.sharded.iter().flat_map(|it| it.shards.all_figures()) {
            counts.connections += figures.clients;
            counts.outgoing += figures.outgoing;
            counts.rejected += figures.rejected;
            counts.tls.established += figures.handshakes;
            counts.tls.failed += figures.failed_handshakes;
        }
        counts
    }

    /// Tells the shards what has changed.
    #[inline(never)]
    pub(super) fn review_shards(&mut self, now: Instant) {
        let Some(sharded) = self.sharded.as_mut().filter(|_| self.state.is_serving()) else {
            return;
        };
        let (sampling, is_shaped) = (self.probe.get().sampling(), self.traffic.shapes_mesh());
        let is_known = sharded
            .shards
            .setup()
            .is_some_and(|it| (it.sampling, it.is_shaped) == (sampling, is_shaped));
        let setup = (!is_known || sharded.review_at <= now).then(|| {
            sharded.review_at = now + REVIEW_EVERY;
            self.clients.setup_of_shards(sharded.service, sampling, is_shaped)
        });
        sharded.shards.give_orders(setup, self.clients.issuer(), now);
    }

    /// Queues the frames that shards send through this processor, and returns the next parcel for a shard.
    #[inline(never)]
    pub(super) fn poll_shards(&mut self, now: Instant) -> Option<Output> {
        let shards = &mut self.sharded.as_mut()?.shards;
        while self.traffic.room(Nic::Cluster, Origin::Other) > 0
            && let Some(frame) = shards.poll_transmit()
        {
            if !self.replica.member().is_some_and(|member| member.links.blocks(&frame)) {
                self.traffic.send_of_shard(frame, now);
            }
        }
        shards.poll_parcel().map(|(processor, parcel)| Output::Parcel(processor, parcel))
    }
}
