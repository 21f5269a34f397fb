//! The smoltcp interface towards one node. Every frame that it sends is counted by the pacer.

use std::collections::VecDeque;
use std::time::Duration;

use smoltcp::iface::{Config, Context, Interface, PollResult, SocketSet};
use smoltcp::phy::{self, DeviceCapabilities, Medium};
use smoltcp::time::Instant;
use smoltcp::wire::{ArpOperation, ETHERNET_HEADER_LEN, EthernetAddress, IpCidr};

use crate::pacer::Pacer;
use crate::uplink::Outbox;
use crate::{Station, frames};

const MTU: usize = 1500;
/// smoltcp forgets a neighbour after a minute.
const REFRESH_NEIGHBOUR_AFTER: Duration = Duration::from_secs(20);
/// Further replies are dropped, as by a full ring.
const DEFERRED_MAX: usize = 16_384;

pub(crate) struct Stack {
    pub(crate) own: Station,
    pub(crate) node: Station,
    pub(crate) pacer: Pacer,
    /// Replies to segments that wait for the pacer. Invariant: it is empty while the pacer has room.
    deferred: VecDeque<Vec<u8>>,
    interface: Interface,
    refresh_at: Duration,
}

impl Stack {
    pub(crate) fn new(own: Station, node: Station, seed: u64) -> Stack {
        let mut config = Config::new(EthernetAddress(own.mac).into());
        config.random_seed = seed;
        let mut pacer = Pacer::default();
        let deferred = VecDeque::new();
        let mut device =
            Device { frame: None, sink: Sink::Wire(&mut Outbox::default(), &mut pacer) };
        let mut interface = Interface::new(config, &mut device, Instant::ZERO);
        interface.update_ip_addrs(|addresses| {
            // It only ever talks to one neighbour, so every address may count as local.
            addresses.push(IpCidr::new(own.ip.into(), 0)).expect("there is room for one address");
        });
        // It also answers in the name of the machines behind it.
        interface.set_any_ip(true);
        interface.routes_mut().add_default_ipv4_route(own.ip).expect("there is room for one route");
        Stack { own, node, pacer, deferred, interface, refresh_at: Duration::ZERO }
    }

    pub(crate) fn context(&mut self) -> &mut Context {
        self.interface.context()
    }

    /// Processes a frame for these sockets.
    pub(crate) fn receive(
        &mut self,
        frame: &[u8],
        sockets: &mut SocketSet<'_>,
        outbox: &mut Outbox,
        now: Duration,
    ) {
        self.refresh_neighbour(outbox, now);
        // ARP never waits, because the node may need it to answer the pacer's pings.
        let sink = match self.pacer.has_room() || frames::is_arp(frame) {
            true => Sink::Wire(outbox, &mut self.pacer),
            false => Sink::Deferred(&mut self.deferred),
        };
        let mut device = Device { frame: Some(frame), sink };
        self.interface.poll_ingress_single(instant(now), &mut device, sockets);
        self.ping_if_due(outbox);
    }

    /// Processes a frame that belongs to no connection. A segment is answered with a reset.
    pub(crate) fn receive_other(&mut self, frame: &[u8], outbox: &mut Outbox, now: Duration) {
        self.receive(frame, &mut SocketSet::new(Vec::new()), outbox, now);
    }

    /// Lets a socket send one segment. Returns false if it has none.
    pub(crate) fn transmit(
        &mut self,
        sockets: &mut SocketSet<'_>,
        outbox: &mut Outbox,
        now: Duration,
    ) -> bool {
        self.refresh_neighbour(outbox, now);
        let mut device = Device { frame: None, sink: Sink::Wire(outbox, &mut self.pacer) };
        let result = self.interface.poll_egress(instant(now), &mut device, sockets);
        self.ping_if_due(outbox);
        result == PollResult::SocketStateChanged
    }

    /// When a socket has something to send.
    pub(crate) fn due(&mut self, sockets: &SocketSet<'_>, now: Duration) -> Option<Duration> {
        let due = self.interface.poll_at(instant(now), sockets)?;
        Some(Duration::from_micros(u64::try_from(due.total_micros()).unwrap_or(0)))
    }

    /// Asks for a sign of life. The ARP request also tells the node the gateway's address.
    pub(crate) fn probe(&mut self, outbox: &mut Outbox) {
        outbox.push(&frames::arp(ArpOperation::Request, self.own, self.node));
    }

    pub(crate) fn ping(&mut self, outbox: &mut Outbox) {
        outbox.push(&frames::ping(self.pacer.ping(), self.own, self.node));
    }

    /// The node has answered a ping.
    pub(crate) fn handle_echo_reply(&mut self, sequence: u16, outbox: &mut Outbox) {
        self.pacer.handle_reply(sequence);
        while let Some(frame) = self.deferred.pop_front_if(|_| self.pacer.has_room()) {
            self.send(&frame, outbox);
        }
    }

    /// Sends a frame, for which the pacer must have room.
    pub(crate) fn send(&mut self, frame: &[u8], outbox: &mut Outbox) {
        outbox.push(frame);
        self.pacer.note_frame();
        self.ping_if_due(outbox);
    }

    fn ping_if_due(&mut self, outbox: &mut Outbox) {
        if self.pacer.is_ping_due() {
            self.ping(outbox);
        }
    }

    /// smoltcp has no static neighbours, so it is given an ARP reply. Then no segment waits for resolution.
    fn refresh_neighbour(&mut self, outbox: &mut Outbox, now: Duration) {
        if self.refresh_at <= now {
            self.refresh_at = now + REFRESH_NEIGHBOUR_AFTER;
            self.receive_other(&frames::arp(ArpOperation::Reply, self.node, self.own), outbox, now);
        }
    }
}

fn instant(now: Duration) -> Instant {
    Instant::from_micros(i64::try_from(now.as_micros()).unwrap_or(i64::MAX))
}

/// smoltcp's device for one call: it has at most one received frame.
struct Device<'a> {
    frame: Option<&'a [u8]>,
    sink: Sink<'a>,
}

/// Where its frames go.
enum Sink<'a> {
    Wire(&'a mut Outbox, &'a mut Pacer),
    Deferred(&'a mut VecDeque<Vec<u8>>),
}

struct RxToken<'a>(&'a [u8]);

impl<'d> phy::Device for Device<'d> {
    type RxToken<'a>
        = RxToken<'a>
    where
        Self: 'a;
    type TxToken<'a>
        = &'a mut Sink<'d>
    where
        Self: 'a;

    fn receive(&mut self, _: Instant) -> Option<(RxToken<'_>, &mut Sink<'d>)> {
        Some((RxToken(self.frame.take()?), &mut self.sink))
    }

    fn transmit(&mut self, _: Instant) -> Option<&mut Sink<'d>> {
        Some(&mut self.sink)
    }

    fn capabilities(&self) -> DeviceCapabilities {
        let mut capabilities = DeviceCapabilities::default();
        capabilities.medium = Medium::Ethernet;
        capabilities.max_transmission_unit = ETHERNET_HEADER_LEN + MTU;
        capabilities
    }
}

impl phy::RxToken for RxToken<'_> {
    fn consume<R, F: FnOnce(&[u8]) -> R>(self, read: F) -> R {
        read(self.0)
    }
}

impl phy::TxToken for &mut Sink<'_> {
    fn consume<R, F: FnOnce(&mut [u8]) -> R>(self, length: usize, fill: F) -> R {
        match self {
            Sink::Wire(outbox, pacer) => {
                pacer.note_frame();
                outbox.push_with(length, fill)
            }
            Sink::Deferred(queue) => {
                let mut frame = vec![0; length];
                let result = fill(&mut frame);
                queue.push_back(frame);
                queue.truncate(DEFERRED_MAX);
                result
            }
        }
    }
}
