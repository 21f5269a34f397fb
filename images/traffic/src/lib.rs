//! Frame queues between the services and the network interfaces: priorities, queue limits and statistics.
//!
//! Outgoing frames are queued in eight classes per NIC until the NIC has room. They are only fetched from
//! the links and the network stacks while the queues have room, so none are dropped because a queue is full.
//!
//! Incoming frames are counted, and passed on unless they are addressed to another machine.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

pub mod distributions;
mod flow;
mod plan;
mod scrapes;
#[cfg(test)]
mod tests;
pub mod views;

use base::{Duration, Instant, NodeId};
use net::addresses::{cluster_mac, node_of_mac, outside_mac};
use net::links::Urgency;
use net::routes::Routes;
use netio::{Class, Classes, FlowKey, FlowTable, NetStatistics, NetworkPacket, NicOffloads};
use pool::Frame;
use service::Nic;

pub use self::flow::{Flow, note_flow};
pub use self::plan::Origin;
pub use self::scrapes::{EtcdTraffic, PeerSamples};
pub use netio::Latencies;

/// Minimum interval over which rates are measured.
const RATE_OVER: Duration = Duration::from_millis(500);

/// This bit of its first byte marks a MAC address as one for multicast or broadcast.
const GROUP_BIT: u8 = 1;

/// The latest report of a NIC.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct NicReport {
    /// The counters of the NIC.
    pub statistics: NetStatistics,
    /// The offloads of the NIC.
    pub offloads: NicOffloads,
}

/// Recent traffic of a NIC per second.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Rates {
    received_frames: u64,
    received_bits: u64,
    sent_frames: u64,
    sent_bits: u64,
}

/// The queues and statistics of a NIC.
#[derive(Debug)]
struct Gate {
    mac: [u8; 6],
    classes: Classes,
    /// Number of frames that the NIC accepts now.
    room: usize,
    /// Number of frames that were addressed to another machine.
    filtered: u64,
    /// Number of frames that arrived before the node was ready.
    early: u64,
    /// Time that packets have spent in the queues.
    waits: Latencies,
    /// The latest report of the NIC.
    nic: Option<NicReport>,
    rates: Rates,
    /// The start of the current measurement of rates.
    rated_at: Instant,
    /// The counters of the NIC at `rated_at`.
    rated_statistics: NetStatistics,
}

/// A frame of the log's class that had to wait in its queue.
#[derive(Clone, Copy, Debug)]
pub struct Delay {
    /// The recipient.
    pub peer: NodeId,
    /// When the frame was queued.
    pub since: Instant,
}

/// The traffic of both NICs.
#[derive(Debug)]
pub struct Traffic {
    cluster: Gate,
    outside: Gate,
    flows: FlowTable,
    /// Processing time per frame.
    costs: Latencies,
    /// Durations of the iterations of the event loop.
    turns: Latencies,
    /// The total of all iterations, including those without frames.
    pub busy: Duration,
    /// The counters of the queue pair that the first processor has of the cluster's NIC.
    first_queue: Option<NetStatistics>,
    /// The delay of the last frame, until it is taken.
    delay: Option<Delay>,
}

impl Traffic {
    /// Starts with empty queues and unlimited room on the NICs. `hash_key` must be random for every start.
    pub fn new(id: NodeId, hash_key: [u64; 2], now: Instant) -> Traffic {
        Traffic {
            cluster: Gate::new(cluster_mac(id).0, now),
            outside: Gate::new(outside_mac(id).0, now),
            flows: FlowTable::new(hash_key, netio::limits::FLOW_IDLE_NS),
            costs: Latencies::new(),
            turns: Latencies::new(),
            busy: Duration::ZERO,
            first_queue: None,
            delay: None,
        }
    }

    /// The only NIC, on a routed network, has this MAC address.
    pub fn set_mac(&mut self, mac: [u8; 6]) {
        self.cluster.mac = mac;
    }

    /// Handles a received frame. Returns `None` if it is addressed to another machine: the switch floods
    /// frames whose destination it has not learned yet.
    pub fn receive(&mut self, nic: Nic, frame: Frame, now: Instant) -> Option<Frame> {
        let gate = self.gate_mut(nic);
        let is_for_group = frame.first().is_some_and(|first| first & GROUP_BIT != 0);
        if !is_for_group && !frame.starts_with(&gate.mac) {
            gate.filtered += 1;
            return None;
        }
        let flow = FlowKey::of_frame(&frame);
        note_flow(&mut self.flows, flow.as_ref(), frame.len(), now);
        Some(frame)
    }

    /// Drops a frame that arrived before the disk was read, when no service is available yet. Senders
    /// retransmit.
    pub fn drop_early(&mut self, nic: Nic) {
        self.gate_mut(nic).early += 1;
    }

    /// Fetches outgoing frames from the links while there is room. `next` returns the next one; its argument
    /// is false if there is no room for bulk frames.
    pub fn fetch_from_links(
        &mut self,
        mut next: impl FnMut(bool) -> Option<(Urgency, Frame)>,
        mut routes: Option<&mut Routes>,
        now: Instant,
    ) {
        while self.room(Nic::Cluster, Origin::Urgent) > 0 {
            let has_room_for_bulk = self.room(Nic::Cluster, Origin::Bulk) > 0;
            let Some((urgency, frame)) = next(has_room_for_bulk) else { break };
            let mut send = |frame: Frame| {
                let flow = FlowKey::of_frame(&frame);
                self.send(Nic::Cluster, plan::class_of_link(urgency), flow, frame, now);
            };
            match &mut routes {
                Some(routes) => routes.route(frame, now, &mut send),
                None => send(frame),
            }
        }
    }

    /// Queues a frame from a network stack. If there is no room for it (see [`Traffic::room`]), it is counted
    /// and dropped.
    pub fn send_of_stack(&mut self, nic: Nic, frame: Frame, now: Instant) {
        let flow = FlowKey::of_frame(&frame);
        self.send(nic, plan::class_of_client(flow.as_ref()), flow, frame, now);
    }

    /// Queues a frame of a shard, which counts its flows itself. There must be room for [`Origin::Other`].
    pub fn send_of_shard(&mut self, frame: Frame, now: Instant) {
        self.send(Nic::Cluster, plan::OTHER, None, frame, now);
    }

    /// Whether the class of the mesh's frames has a rate limit.
    pub fn shapes_mesh(&self) -> bool {
        self.cluster.classes.shape(plan::OTHER).is_some()
    }

    fn send(&mut self, nic: Nic, class: Class, flow: Option<FlowKey>, frame: Frame, now: Instant) {
        let packet = NetworkPacket { frame, class, flow, since_ns: now.as_nanos() };
        // Rejected frames are counted there.
        let _ = self.gate_mut(nic).classes.enqueue(packet);
    }

    /// Number of further packets from this origin that can be queued for a NIC.
    pub fn room(&self, nic: Nic, origin: Origin) -> usize {
        let gate = self.gate(nic);
        let is_from_there =
            |class: &Class| plan::CLASS[usize::from(class.number())].origin == origin;
        let waiting = Class::all().filter(is_from_there).map(|class| gate.classes.waiting(class));
        origin.frames_max().saturating_sub(waiting.sum())
    }

    /// Sets how many frames the NIC accepts now.
    pub fn set_room(&mut self, nic: Nic, frames: usize) {
        self.gate_mut(nic).room = frames;
    }

    /// Whether packets are queued until the NIC accepts more.
    pub fn is_congested(&self, nic: Nic) -> bool {
        let gate = self.gate(nic);
        gate.room == 0 && !gate.classes.is_empty()
    }

    /// The next frame for a NIC that has room.
    pub fn poll_transmit(&mut self, now: Instant) -> Option<(Nic, Frame)> {
        for nic in [Nic::Cluster, Nic::Outside] {
            if let Some(packet) = self.gate_mut(nic).take(now) {
                note_flow(&mut self.flows, packet.flow.as_ref(), packet.frame.len(), now);
                if packet.since_ns < now.as_nanos()
                    && packet.class == plan::class_of_link(Urgency::Bulk)
                {
                    let peer = packet.frame.first_chunk().copied().and_then(node_of_mac);
                    let since = Instant::from_nanos(packet.since_ns);
                    self.delay = peer.map(|peer| Delay { peer, since });
                }
                return Some((nic, packet.frame));
            }
        }
        None
    }

    /// The delay of the last frame, if that was one of the log and had to wait.
    pub fn take_delay(&mut self) -> Option<Delay> {
        self.delay.take()
    }

    /// When [`Traffic::poll_transmit`] will have a frame that is only delayed by rate limiting.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let open = [&self.cluster, &self.outside].into_iter().filter(|gate| gate.room > 0);
        open.filter_map(|gate| gate.classes.poll_timeout()).map(Instant::from_nanos).min()
    }

    /// Removes idle flows. This needs no timer of its own.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.flows.handle_timeout(now.as_nanos());
    }

    /// The counters of the queue pair that the first processor has of the cluster's NIC.
    pub fn first_queue(&self) -> Option<NetStatistics> {
        self.first_queue
    }

    /// Handles a report of a NIC, and the sum of the counters of its `further` queue pairs.
    pub fn handle_nic(
        &mut self,
        nic: Nic,
        mut report: NicReport,
        further: NetStatistics,
        now: Instant,
    ) {
        if nic == Nic::Cluster {
            self.first_queue = Some(report.statistics);
            report.statistics =
                report.statistics + NetStatistics { receive_ring: 0, transmit_ring: 0, ..further };
        }
        let gate = self.gate_mut(nic);
        let span = now.since(gate.rated_at);
        if span >= RATE_OVER {
            gate.rates = Rates::between(&gate.rated_statistics, &report.statistics, span);
            gate.rated_at = now;
            gate.rated_statistics = report.statistics;
        }
        gate.nic = Some(report);
    }

    /// Records how many frames an iteration of the event loop has processed, and how long it took.
    pub fn handle_iteration(&mut self, frames: u64, span: Duration) {
        self.busy = self.busy + span;
        if let Some(each) = span.as_nanos().checked_div(frames) {
            self.costs.record(each);
            self.turns.record(span.as_nanos());
        }
    }

    /// Limits the rate of a class on both NICs to this many Mbit/s; `None` removes the limit.
    ///
    /// # Errors
    /// If the class or the rate is invalid.
    pub fn shape(
        &mut self,
        class: u8,
        mbit: Option<u64>,
        now: Instant,
    ) -> Result<Class, &'static str> {
        let class = Class::new(class).ok_or("the class must be 0 to 7; see 'netio packets'")?;
        let shape = match mbit {
            None => None,
            Some(mbit) => Some(plan::shape_of(mbit).ok_or("the rate must be 1 to 100000 Mbit/s")?),
        };
        for gate in [&mut self.cluster, &mut self.outside] {
            // Every burst size is at least one frame, so no queued frame is too large for it.
            let is_shaped = gate.classes.set_shape(class, shape, now.as_nanos());
            assert!(is_shaped, "a burst holds a frame");
        }
        Ok(class)
    }

    fn gate(&self, nic: Nic) -> &Gate {
        match nic {
            Nic::Cluster => &self.cluster,
            Nic::Outside => &self.outside,
        }
    }

    fn gate_mut(&mut self, nic: Nic) -> &mut Gate {
        match nic {
            Nic::Cluster => &mut self.cluster,
            Nic::Outside => &mut self.outside,
        }
    }
}

impl Gate {
    fn new(mac: [u8; 6], now: Instant) -> Gate {
        Gate {
            mac,
            classes: Classes::new(plan::configs(), now.as_nanos()),
            room: usize::MAX,
            filtered: 0,
            early: 0,
            waits: Latencies::new(),
            nic: None,
            rates: Rates::default(),
            rated_at: now,
            rated_statistics: NetStatistics::default(),
        }
    }

    /// The next packet, if the NIC has room.
    fn take(&mut self, now: Instant) -> Option<NetworkPacket> {
        let left = self.room.checked_sub(1)?;
        let packet = self.classes.dequeue(now.as_nanos())?;
        self.room = left;
        self.waits.record(now.as_nanos().saturating_sub(packet.since_ns));
        Some(packet)
    }
}

impl Rates {
    fn between(before: &NetStatistics, after: &NetStatistics, span: Duration) -> Rates {
        let per_second = |before: u64, after: u64| {
            let count = u128::from(after.saturating_sub(before));
            (count * 1_000_000_000 / u128::from(span.as_nanos().max(1))) as u64
        };
        Rates {
            received_frames: per_second(before.received_frames, after.received_frames),
            received_bits: 8 * per_second(before.received_bytes, after.received_bytes),
            sent_frames: per_second(before.sent_frames, after.sent_frames),
            sent_bits: 8 * per_second(before.sent_bytes, after.sent_bytes),
        }
    }
}
