//! Checks of packets before smoltcp processes them, because it does not report what it drops.

use core::net::SocketAddrV4;

use smoltcp::wire::{
    EthernetFrame, EthernetProtocol, IpAddress, IpEndpoint, IpProtocol, Ipv4Cidr, Ipv4Packet,
    Ipv6ExtHeader, Ipv6Packet, TcpPacket, TcpSeqNumber, UdpPacket,
};

/// The addresses and header fields of a TCP segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Segment {
    /// The destination port.
    pub(crate) port: u16,
    /// Where it comes from.
    pub(crate) remote: IpEndpoint,
    /// Whether it asks for a new connection.
    pub(crate) is_opening: bool,
    /// The acknowledgement number and the unscaled window.
    pub(crate) ack: TcpSeqNumber,
    pub(crate) window: u16,
    /// Where the TCP header begins in the frame.
    pub(crate) offset: usize,
    /// Length of the data.
    pub(crate) data_bytes: usize,
}

/// The addresses of a TCP segment, for IPv4 and IPv6.
pub(crate) fn tcp_segment(frame: &[u8]) -> Option<Segment> {
    let packet = Packet::of(frame)?;
    let tcp = packet.tcp()?;
    Some(Segment {
        port: tcp.dst_port(),
        remote: IpEndpoint::new(packet.source, tcp.src_port()),
        is_opening: tcp.syn() && !tcp.ack() && !tcp.rst(),
        ack: tcp.ack_number(),
        window: tcp.window_len(),
        offset: packet.payload.as_ptr().addr() - frame.as_ptr().addr(),
        data_bytes: tcp.payload().len(),
    })
}

/// The local port, sender and data of an intact UDP datagram from one machine to this address.
pub(crate) fn udp_datagram(frame: &[u8], own: Ipv4Cidr) -> Option<(u16, SocketAddrV4, &[u8])> {
    let packet = Packet::of(frame).filter(|packet| packet.protocol == IpProtocol::Udp)?;
    let ip = packet.ipv4.filter(|ip| !ip.more_frags() && ip.frag_offset() == 0)?;
    let udp = UdpPacket::new_checked(packet.payload).ok()?;
    let is_valid = ip.dst_addr() == own.address()
        && packet.source.is_unicast()
        && own.broadcast() != Some(ip.src_addr())
        && udp.verify_checksum(&packet.source, &packet.destination);
    is_valid
        .then(|| (udp.dst_port(), SocketAddrV4::new(ip.src_addr(), udp.src_port()), udp.payload()))
}

/// The data of a UDP datagram to this port, whose addresses and checksum are not verified.
pub(crate) fn udp_data(frame: &[u8], port: u16) -> Option<&[u8]> {
    let packet = Packet::of(frame).filter(|packet| packet.protocol == IpProtocol::Udp)?;
    let udp = UdpPacket::new_checked(packet.payload).ok()?;
    (udp.dst_port() == port).then(|| udp.payload())
}

pub(crate) fn icmp_message(frame: &[u8]) -> Option<&[u8]> {
    Some(Packet::of(frame).filter(|packet| packet.protocol == IpProtocol::Icmp)?.payload)
}

pub(crate) fn is_arp(frame: &[u8]) -> bool {
    EthernetFrame::new_checked(frame).is_ok_and(|frame| frame.ethertype() == EthernetProtocol::Arp)
}

/// Whether the IPv4 and TCP checksums are valid; true for frames that have none.
pub(crate) fn is_intact(frame: &[u8]) -> bool {
    Packet::of(frame).is_none_or(|packet| {
        let is_segment_intact =
            |tcp: TcpPacket<&[u8]>| tcp.verify_checksum(&packet.source, &packet.destination);
        packet.ipv4.as_ref().is_none_or(|ip| ip.verify_checksum())
            && packet.tcp().is_none_or(is_segment_intact)
    })
}

/// An IP packet.
struct Packet<'a> {
    source: IpAddress,
    destination: IpAddress,
    /// The IPv4 header, which has a checksum.
    ipv4: Option<Ipv4Packet<&'a [u8]>>,
    protocol: IpProtocol,
    payload: &'a [u8],
}

impl<'a> Packet<'a> {
    #[inline(always)]
    fn of(frame: &'a [u8]) -> Option<Packet<'a>> {
        let ethernet = EthernetFrame::new_checked(frame).ok()?;
        match ethernet.ethertype() {
            EthernetProtocol::Ipv4 => {
                let ip = Ipv4Packet::new_checked(ethernet.payload()).ok()?;
                Some(Packet {
                    source: ip.src_addr().into(),
                    destination: ip.dst_addr().into(),
                    protocol: ip.next_header(),
                    payload: ip.payload(),
                    ipv4: Some(ip),
                })
            }
            EthernetProtocol::Ipv6 => {
                let ip = Ipv6Packet::new_checked(ethernet.payload()).ok()?;
                let (protocol, payload) = behind_options(ip.next_header(), ip.payload())?;
                let (source, destination) = (ip.src_addr().into(), ip.dst_addr().into());
                Some(Packet { source, destination, ipv4: None, protocol, payload })
            }
            _ => None,
        }
    }

    fn tcp(&self) -> Option<TcpPacket<&'a [u8]>> {
        let is_tcp = self.protocol == IpProtocol::Tcp;
        is_tcp.then(|| TcpPacket::new_checked(self.payload).ok()).flatten()
    }
}

/// Skips a hop-by-hop options header, which is the only extension header that smoltcp supports.
fn behind_options(protocol: IpProtocol, payload: &[u8]) -> Option<(IpProtocol, &[u8])> {
    if protocol != IpProtocol::HopByHop {
        return Some((protocol, payload));
    }
    let options = Ipv6ExtHeader::new_checked(payload).ok()?;
    let bytes = 8 * (1 + usize::from(options.header_len())); // RFC 8200, 4.3.
    Some((options.next_header(), payload.get(bytes..)?))
}
