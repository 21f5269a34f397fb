//! Shortens the segments of a connection when a router reports that they are too big (RFC 1191).

use base::limits::IPV4_MTU_MIN;
use smoltcp::wire::{
    Icmpv4DstUnreachable, Icmpv4Message, Icmpv4Packet, IpEndpoint, IpProtocol, Ipv4Packet,
    TcpPacket, TcpSeqNumber,
};

use super::HostStack;
use super::connection::Key;

/// The headers of IPv4 and TCP, without options.
const HEADERS_BYTES: u16 = 40;

impl HostStack {
    /// Acts on the oldest received frame if it is such a report. The frame stays in the queue.
    #[inline(never)]
    pub(super) fn note_too_big(&mut self) {
        let report = self.device.received.front().and_then(|frame| parse(frame));
        let Some((key, sequence, mtu)) = report else { return };
        let Some(&id) = self.addresses.get(&key.into()) else { return };
        if let Some(connection) = self.connections.get_mut(&id) {
            // A forged report could otherwise make the connection crawl.
            connection.shorten_segments(sequence, mtu.max(IPV4_MTU_MIN) - HEADERS_BYTES);
            self.activate(id);
        }
    }
}

/// Whether a frame is such a report.
pub(super) fn is_report(frame: &[u8]) -> bool {
    parse(frame).is_some()
}

/// The connection and the sequence number of the segment that was too big, and the MTU of the next hop.
fn parse(frame: &[u8]) -> Option<(Key, TcpSeqNumber, u16)> {
    let message = crate::packet::icmp_message(frame)?;
    let icmp = Icmpv4Packet::new_checked(message).ok()?;
    let is_report = icmp.msg_type() == Icmpv4Message::DstUnreachable
        && Icmpv4DstUnreachable::from(icmp.msg_code()) == Icmpv4DstUnreachable::FragRequired
        && icmp.verify_checksum();
    // The quoted packet is cut short, so its own lengths are wrong.
    let quoted = message.get(8..).filter(|quoted| is_report && quoted.len() >= 20)?;
    let ip = Ipv4Packet::new_unchecked(quoted);
    let tcp = TcpPacket::new_unchecked(quoted.get(usize::from(ip.header_len())..)?.get(..8)?);
    let key = (tcp.src_port(), IpEndpoint::new(ip.dst_addr().into(), tcp.dst_port()));
    let mtu = u16::from_be_bytes([message[6], message[7]]);
    (ip.next_header() == IpProtocol::Tcp).then(|| (key, tcp.seq_number(), mtu))
}
