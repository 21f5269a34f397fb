//! The frames that the gateway reads and writes beside its TCP stack, with smoltcp's wire formats.

use std::net::Ipv4Addr;

use smoltcp::phy::ChecksumCapabilities;
use smoltcp::wire::{
    ArpOperation, ArpPacket, ArpRepr, ETHERNET_HEADER_LEN, EthernetAddress, EthernetFrame,
    EthernetProtocol, EthernetRepr, Icmpv4Packet, Icmpv4Repr, IpProtocol, Ipv4Packet, Ipv4Repr,
    TcpPacket, TcpSeqNumber, UDP_HEADER_LEN, UdpPacket, UdpRepr,
};

use crate::Station;

/// The minimum length of an Ethernet frame without its checksum. ARP and an empty ping fit into it.
pub(crate) const PADDED_BYTES: usize = 60;

/// The ports that identify a connection with a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Ports {
    pub(crate) gateway: u16,
    pub(crate) node: u16,
}

/// What a frame contains.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Content<'a> {
    Arp,
    EchoRequest,
    /// With its sequence number.
    EchoReply(u16),
    Datagram(Ports, &'a [u8]),
    /// Its checksum is not verified yet.
    Segment {
        /// The gateway, or a machine behind it.
        to: Ipv4Addr,
        ports: Ports,
        /// Its sequence number, if it is intact and opens a connection.
        syn: Option<TcpSeqNumber>,
        payload_bytes: usize,
    },
}

/// The source address of a frame.
pub(crate) fn source(frame: &[u8]) -> Option<[u8; 6]> {
    Some(EthernetFrame::new_checked(frame).ok()?.src_addr().0)
}

pub(crate) fn is_arp(frame: &[u8]) -> bool {
    EthernetFrame::new_checked(frame).is_ok_and(|frame| frame.ethertype() == EthernetProtocol::Arp)
}

/// Whether a node has sent a packet for a container: those have less than the usual hop limit.
pub(crate) fn is_forwarded(frame: &[u8]) -> bool {
    let ip = EthernetFrame::new_checked(frame).and_then(|it| Ipv4Packet::new_checked(it.payload()));
    ip.is_ok_and(|it| it.hop_limit() < 64)
}

/// The content of a frame between these stations; `None` for all other frames.
pub(crate) fn classify(frame: &[u8], from: Station, to: Station) -> Option<Content<'_>> {
    let frame = EthernetFrame::new_checked(frame).ok()?;
    match frame.ethertype() {
        EthernetProtocol::Arp => {
            let arp = ArpPacket::new_checked(frame.payload()).ok()?;
            let is_between = arp.source_hardware_addr() == from.mac
                && arp.source_protocol_addr() == from.ip.octets()
                && arp.target_protocol_addr() == to.ip.octets();
            is_between.then_some(Content::Arp)
        }
        EthernetProtocol::Ipv4 => {
            let ip = Ipv4Packet::new_checked(frame.payload()).ok()?;
            let is_routed = frame.dst_addr().0 == to.mac && ip.next_header() == IpProtocol::Tcp;
            let is_between = ip.src_addr() == from.ip && (ip.dst_addr() == to.ip || is_routed);
            is_between.then(|| classify_payload(&ip))?
        }
        _ => None,
    }
}

fn classify_payload<'a>(ip: &Ipv4Packet<&'a [u8]>) -> Option<Content<'a>> {
    let payload = ip.payload();
    let from = ip.src_addr().into();
    let to = ip.dst_addr().into();
    match ip.next_header() {
        IpProtocol::Udp => {
            let udp =
                UdpPacket::new_checked(payload).ok().filter(|it| it.verify_checksum(&from, &to))?;
            Some(Content::Datagram(
                Ports { gateway: udp.dst_port(), node: udp.src_port() },
                udp.payload(),
            ))
        }
        IpProtocol::Tcp => {
            let tcp = TcpPacket::new_checked(payload).ok()?;
            Some(Content::Segment {
                to: ip.dst_addr(),
                ports: Ports { gateway: tcp.dst_port(), node: tcp.src_port() },
                syn: (tcp.syn() && !tcp.ack() && tcp.verify_checksum(&from, &to))
                    .then(|| tcp.seq_number()),
                payload_bytes: tcp.payload().len(),
            })
        }
        IpProtocol::Icmp => {
            let icmp = Icmpv4Packet::new_checked(payload).ok()?;
            match Icmpv4Repr::parse(&icmp, &ChecksumCapabilities::default()).ok()? {
                Icmpv4Repr::EchoRequest { .. } => Some(Content::EchoRequest),
                Icmpv4Repr::EchoReply { seq_no, .. } => Some(Content::EchoReply(seq_no)),
                _ => None,
            }
        }
        _ => None,
    }
}

/// For an intact segment that closes the window: only its acknowledgement, with a window of one byte.
pub(crate) fn ack_before_zero_window(frame: &[u8]) -> Option<Vec<u8>> {
    let ip = Ipv4Packet::new_checked(frame.get(ETHERNET_HEADER_LEN..)?).ok()?;
    let tcp = TcpPacket::new_checked(ip.payload()).ok()?;
    let (from, to) = (ip.src_addr().into(), ip.dst_addr().into());
    let closes = tcp.window_len() == 0 && !tcp.syn() && !tcp.rst();
    if !(closes && ip.verify_checksum() && tcp.verify_checksum(&from, &to)) {
        return None;
    }
    let headers_bytes = ip.header_len() + tcp.header_len();
    let mut ack = frame[..ETHERNET_HEADER_LEN + usize::from(headers_bytes)].to_vec();
    let mut ip = Ipv4Packet::new_unchecked(&mut ack[ETHERNET_HEADER_LEN..]);
    ip.set_total_len(headers_bytes.into());
    ip.fill_checksum();
    let mut tcp = TcpPacket::new_unchecked(ip.payload_mut());
    tcp.set_fin(false);
    tcp.set_window_len(1);
    tcp.fill_checksum(&from, &to);
    Some(ack)
}

/// A unicast ARP message.
pub(crate) fn arp(operation: ArpOperation, from: Station, to: Station) -> [u8; PADDED_BYTES] {
    let mut frame = empty(EthernetProtocol::Arp, from, to);
    let arp = ArpRepr::EthernetIpv4 {
        operation,
        source_hardware_addr: EthernetAddress(from.mac),
        source_protocol_addr: from.ip,
        target_hardware_addr: EthernetAddress(to.mac),
        target_protocol_addr: to.ip,
    };
    arp.emit(&mut ArpPacket::new_unchecked(&mut frame[ETHERNET_HEADER_LEN..]));
    frame
}

/// An ICMP echo request without data.
pub(crate) fn ping(sequence: u16, from: Station, to: Station) -> [u8; PADDED_BYTES] {
    let mut frame = empty(EthernetProtocol::Ipv4, from, to);
    let checksums = ChecksumCapabilities::default();
    let echo = Icmpv4Repr::EchoRequest { ident: 0, seq_no: sequence, data: &[] };
    let ip = Ipv4Repr {
        src_addr: from.ip,
        dst_addr: to.ip,
        next_header: IpProtocol::Icmp,
        payload_len: echo.buffer_len(),
        hop_limit: 64,
    };
    let mut packet = Ipv4Packet::new_unchecked(&mut frame[ETHERNET_HEADER_LEN..]);
    ip.emit(&mut packet, &checksums);
    echo.emit(&mut Icmpv4Packet::new_unchecked(packet.payload_mut()), &checksums);
    frame
}

/// A UDP datagram from the gateway.
pub(crate) fn datagram(ports: Ports, content: &[u8], from: Station, to: Station) -> Vec<u8> {
    let payload_len = UDP_HEADER_LEN + content.len();
    let checksums = ChecksumCapabilities::default();
    let (src_addr, dst_addr) = (from.ip, to.ip);
    let ip =
        Ipv4Repr { src_addr, dst_addr, next_header: IpProtocol::Udp, payload_len, hop_limit: 64 };
    let mut frame = empty(EthernetProtocol::Ipv4, from, to).to_vec();
    frame.resize(ETHERNET_HEADER_LEN + ip.buffer_len() + payload_len, 0);
    let mut packet = Ipv4Packet::new_unchecked(&mut frame[ETHERNET_HEADER_LEN..]);
    ip.emit(&mut packet, &checksums);
    let mut udp = UdpPacket::new_unchecked(packet.payload_mut());
    let fill = |room: &mut [u8]| room.copy_from_slice(content);
    let header = UdpRepr { src_port: ports.gateway, dst_port: ports.node };
    header.emit(&mut udp, &src_addr.into(), &dst_addr.into(), content.len(), fill, &checksums);
    frame
}

fn empty(ethertype: EthernetProtocol, from: Station, to: Station) -> [u8; PADDED_BYTES] {
    let mut frame = [0; PADDED_BYTES];
    let (src_addr, dst_addr) = (EthernetAddress(from.mac), EthernetAddress(to.mac));
    let header = EthernetRepr { src_addr, dst_addr, ethertype };
    header.emit(&mut EthernetFrame::new_unchecked(&mut frame[..]));
    frame
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;
    use std::time::Duration;

    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;
    use crate::stack::Stack;
    use crate::uplink::Outbox;

    const OWN: Station = Station { mac: [2, 0, 0, 0, 0, 0], ip: Ipv4Addr::new(10, 77, 0, 0) };
    const NODE: Station = Station { mac: [2, 0, 0, 0, 0, 1], ip: Ipv4Addr::new(10, 77, 0, 1) };

    /// A segment without options that fills the padding of a short frame with six bytes of data.
    fn segment() -> [u8; PADDED_BYTES] {
        let mut frame = ping(0, NODE, OWN);
        let mut ip = Ipv4Packet::new_unchecked(&mut frame[ETHERNET_HEADER_LEN..]);
        ip.set_next_header(IpProtocol::Tcp);
        ip.set_total_len(46);
        TcpPacket::new_unchecked(ip.payload_mut()).set_header_len(20);
        frame
    }

    fn samples() -> [[u8; PADDED_BYTES]; 4] {
        let udp = datagram(Ports { gateway: 1, node: 2 }, &[7; 18], NODE, OWN);
        [
            arp(ArpOperation::Request, NODE, OWN),
            ping(7, NODE, OWN),
            segment(),
            udp.try_into().unwrap(),
        ]
    }

    /// Corrects the checksums of a changed frame. Without that, nearly every change would be rejected before
    /// it is parsed.
    fn repair_checksums(frame: &mut [u8]) -> Option<()> {
        let mut ip = Ipv4Packet::new_checked(frame.get_mut(ETHERNET_HEADER_LEN..)?).ok()?;
        (ip.version() == 4).then(|| ip.fill_checksum())?;
        if ip.next_header() == IpProtocol::Icmp {
            Icmpv4Packet::new_checked(ip.payload_mut()).ok()?.fill_checksum();
        } else if ip.next_header() == IpProtocol::Udp {
            UdpPacket::new_checked(ip.payload_mut()).ok()?.set_checksum(0);
        } else {
            let mut tcp = TcpPacket::new_checked(ip.payload_mut()).ok()?;
            tcp.fill_checksum(&NODE.ip.into(), &OWN.ip.into());
        }
        Some(())
    }

    #[test]
    fn only_frames_between_the_two_stations_count() {
        assert!(matches!(
            samples().each_ref().map(|frame| classify(frame, NODE, OWN).unwrap()),
            [
                Content::Arp,
                Content::EchoRequest,
                Content::Segment { payload_bytes: 6, .. },
                Content::Datagram(_, [7, ..])
            ]
        ));
        for (from, to) in [(OWN, OWN), (NODE, NODE)] {
            assert!(samples().iter().all(|frame| classify(frame, from, to).is_none()));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: RngSeed::Fixed(1),
            ..ProptestConfig::with_cases(50_000)
        })]

        #[test]
        fn changed_frames_cause_no_panic(
            sample in 0..4_usize,
            changes in vec((12..PADDED_BYTES, prop_oneof![0..16_u8, any::<u8>()]), 0..5),
            length in 0..3 * PADDED_BYTES,
        ) {
            let mut frame = samples()[sample].to_vec();
            changes.into_iter().for_each(|(at, byte)| frame[at] = byte);
            frame.resize(length, 1);
            repair_checksums(&mut frame);
            ack_before_zero_window(&frame);
            if classify(&frame, NODE, OWN).is_some() {
                prop_assert_eq!(source(&frame), Some(NODE.mac));
                let mut stack = Stack::new(OWN, NODE, 1);
                stack.receive_other(&frame, &mut Outbox::default(), Duration::ZERO);
            }
        }
    }
}
