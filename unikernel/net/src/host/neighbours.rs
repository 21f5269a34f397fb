//! Neighbours with known addresses, for which no address resolution is needed.
//!
//! smoltcp sends one request per second, so the first contact with 31 neighbours would take as many seconds.
//! It accepts unsolicited replies (RFC 826, RFC 4861), and its cache entries expire after a minute. So it
//! periodically receives such replies, for IPv4 and IPv6.

use alloc::vec;
use alloc::vec::Vec;

use base::{Duration, Instant, limits};
use smoltcp::phy::ChecksumCapabilities;
use smoltcp::wire::{
    ArpOperation, ArpPacket, ArpRepr, EthernetAddress, EthernetFrame, EthernetProtocol,
    EthernetRepr, Icmpv6Packet, Icmpv6Repr, IpProtocol, Ipv4Address, Ipv6Address, Ipv6Cidr,
    Ipv6Packet, Ipv6Repr, NdiscNeighborFlags, NdiscRepr,
};

use super::{HostStack, smol_instant};

/// smoltcp's cache entries expire after a minute.
const TELL_EVERY: Duration = Duration::from_secs(20);

const ETHERNET_BYTES: usize = 14;
const ARP_BYTES: usize = 28;
const IPV6_BYTES: usize = 40;

/// A frame with the address of a neighbour.
pub(super) type Answer = Vec<u8>;

/// The known neighbours, and when the interface needs the next replies.
#[derive(Debug)]
pub(super) struct Neighbours {
    pub(super) mac: EthernetAddress,
    address: Ipv4Address,
    /// Invariant: at most [`limits::CLUSTER_NODES_MAX`], and the interface itself.
    pub(super) known: Vec<(Ipv4Address, EthernetAddress)>,
    due: Instant,
}

impl Neighbours {
    /// No neighbours yet, for an interface with these addresses.
    pub(super) fn new(mac: EthernetAddress, address: Ipv4Address) -> Neighbours {
        Neighbours { mac, address, known: Vec::new(), due: Instant::ORIGIN }
    }

    pub(super) fn set(&mut self, neighbours: impl Iterator<Item = (Ipv4Address, EthernetAddress)>) {
        let own = (self.address, self.mac);
        let others = neighbours.filter(|(address, _)| *address != own.0);
        self.known = others.take(limits::CLUSTER_NODES_MAX).chain([own]).collect();
        self.due = Instant::ORIGIN;
    }

    /// Whether the next replies are due.
    pub(super) fn are_due(&self, now: Instant) -> bool {
        self.due <= now && !self.known.is_empty()
    }

    /// The replies of all neighbours, for IPv4 and IPv6, to be passed to the interface.
    #[inline(never)]
    pub(super) fn tell(&mut self, now: Instant) -> Vec<Answer> {
        self.due = now + TELL_EVERY;
        let both = |(address, mac): &(Ipv4Address, EthernetAddress)| {
            [self.answer_of(*address, *mac), self.advertisement_of(*mac)]
        };
        self.known.iter().flat_map(both).collect()
    }

    /// An ARP reply.
    fn answer_of(&self, address: Ipv4Address, mac: EthernetAddress) -> Answer {
        let mut answer = self.frame_of(mac, EthernetProtocol::Arp, ARP_BYTES);
        let arp = ArpRepr::EthernetIpv4 {
            operation: ArpOperation::Reply,
            source_hardware_addr: mac,
            source_protocol_addr: address,
            target_hardware_addr: self.mac,
            target_protocol_addr: self.address,
        };
        arp.emit(&mut ArpPacket::new_unchecked(&mut answer[ETHERNET_BYTES..]));
        answer
    }

    /// A neighbour advertisement for the link-local address.
    fn advertisement_of(&self, mac: EthernetAddress) -> Answer {
        let (from, to) = (link_local(mac).address(), link_local(self.mac).address());
        let advertisement = Icmpv6Repr::Ndisc(NdiscRepr::NeighborAdvert {
            flags: NdiscNeighborFlags::SOLICITED | NdiscNeighborFlags::OVERRIDE,
            target_addr: from,
            lladdr: Some(mac.into()),
        });
        let bytes = advertisement.buffer_len();
        let ip = Ipv6Repr {
            src_addr: from,
            dst_addr: to,
            next_header: IpProtocol::Icmpv6,
            payload_len: bytes,
            hop_limit: 255, // RFC 4861, 7.1.2: it has passed no router.
        };
        let mut answer = self.frame_of(mac, EthernetProtocol::Ipv6, IPV6_BYTES + bytes);
        let (header, rest) = answer[ETHERNET_BYTES..].split_at_mut(IPV6_BYTES);
        ip.emit(&mut Ipv6Packet::new_unchecked(header));
        let checksums = ChecksumCapabilities::default();
        advertisement.emit(&from, &to, &mut Icmpv6Packet::new_unchecked(rest), &checksums);
        answer
    }

    /// A frame from this neighbour to the interface, without its payload.
    fn frame_of(&self, from: EthernetAddress, protocol: EthernetProtocol, bytes: usize) -> Answer {
        let mut frame = vec![0; ETHERNET_BYTES + bytes];
        let ethernet = EthernetRepr { src_addr: from, dst_addr: self.mac, ethertype: protocol };
        ethernet.emit(&mut EthernetFrame::new_unchecked(&mut frame));
        frame
    }
}

impl HostStack {
    /// Refreshes the interface's neighbour cache before the entries expire.
    pub(super) fn tell_neighbours(&mut self, now: Instant) {
        if !self.neighbours.are_due(now) {
            return;
        }
        // These frames are processed at once, and cause no replies.
        self.device.set_room(usize::MAX);
        for answer in self.neighbours.tell(now) {
            // If there are no buffers, this is repeated later; until then the interface resolves addresses
            // itself.
            let has_buffers = self.device.pool().free() > 1;
            let frame = has_buffers.then(|| self.device.pool().allocate_frame()).flatten();
            let Some(mut frame) = frame else { break };
            frame.append(answer.len()).copy_from_slice(&answer);
            self.device.received.push_front(frame);
            let at = smol_instant(now);
            self.interface.poll_ingress_single(at, &mut self.device, &mut self.no_sockets);
        }
    }
}

/// The link-local address that is derived from a MAC address (RFC 4291, 2.5.6 and appendix A).
pub(super) fn link_local(mac: EthernetAddress) -> Ipv6Cidr {
    let [a, b, c, d, e, f] = mac.0;
    let pair = |high, low| u16::from_be_bytes([high, low]);
    let address =
        Ipv6Address::new(0xfe80, 0, 0, 0, pair(a ^ 2, b), pair(c, 0xff), pair(0xfe, d), pair(e, f));
    Ipv6Cidr::new(address, 64)
}
