//! The smoltcp interface towards one node. Every frame that it sends is counted by the pacer.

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

pub(crate) struct Stack {
    pub(crate) own: Station,
    pub(crate) node: Station,
    pub(crate) pacer: Pacer,
    interface: Interface,
    refresh_at: Duration,
}

impl Stack {
    pub(crate) fn new(own: Station, node: Station, seed: u64) -> Stack {
        let mut config = Config::new(EthernetAddress(own.mac).into());
        config.random_seed = seed;
        let mut pacer = Pacer::default();
        let mut device = Device { frame: None, outbox: &mut Outbox::default(), pacer: &mut pacer };
        let mut interface = Interface::new(config, &mut device, Instant::ZERO);
        interface.update_ip_addrs(|addresses| {
            // It only ever talks to one neighbour, so every address may count as local.
            addresses.push(IpCidr::new(own.ip.into(), 0)).expect("there is room for one address");
        });
        Stack { own, node, pacer, interface, refresh_at: Duration::ZERO }
    }

    pub(crate) fn context(&mut self) -> &mut Context {
        self.interface.context()
    }

    /// Processes a frame for these sockets. An immediate reply does not wait for the pacer: it comes no
    /// faster than the node sends.
    pub(crate) fn receive(
        &mut self,
        frame: &[u8],
        sockets: &mut SocketSet<'_>,
        outbox: &mut Outbox,
        now: Duration,
    ) {
        self.refresh_neighbour(outbox, now);
        let mut device = Device { frame: Some(frame), outbox, pacer: &mut self.pacer };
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
        let mut device = Device { frame: None, outbox, pacer: &mut self.pacer };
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
    outbox: &'a mut Outbox,
    pacer: &'a mut Pacer,
}

struct RxToken<'a>(&'a [u8]);
struct TxToken<'a>(&'a mut Outbox, &'a mut Pacer);

impl phy::Device for Device<'_> {
    type RxToken<'a>
        = RxToken<'a>
    where
        Self: 'a;
    type TxToken<'a>
        = TxToken<'a>
    where
        Self: 'a;

    fn receive(&mut self, _: Instant) -> Option<(RxToken<'_>, TxToken<'_>)> {
        Some((RxToken(self.frame.take()?), TxToken(self.outbox, self.pacer)))
    }

    fn transmit(&mut self, _: Instant) -> Option<TxToken<'_>> {
        Some(TxToken(self.outbox, self.pacer))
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

impl phy::TxToken for TxToken<'_> {
    fn consume<R, F: FnOnce(&mut [u8]) -> R>(self, length: usize, fill: F) -> R {
        let TxToken(outbox, pacer) = self;
        pacer.note_frame();
        outbox.push_with(length, fill)
    }
}
