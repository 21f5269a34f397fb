//! Moves an established connection to a new socket, because smoltcp cannot resize the buffers of a socket.
//!
//! This is possible while both buffers are empty. The new socket connects to the peer, but its SYN never
//! leaves the stack: it is answered here, with the options and the current sequence number of the peer. The
//! socket has chosen a sequence number of its own, so the numbers of all later segments are translated, as by
//! a SYN proxy. All that the peer sees is an acknowledgement with the new window.

use pool::Frame;
use smoltcp::iface::SocketSet;
use smoltcp::phy::ChecksumCapabilities;
use smoltcp::socket::tcp::{Socket, State};
use smoltcp::wire::{IpAddress, TcpControl, TcpOption, TcpPacket, TcpRepr, TcpSeqNumber};

use super::buffers::Buffers;
use super::connection::{Connection, Phase};
use super::{ConnectionId, HostStack, smol_instant};
use crate::packet::{self, Segment};

/// What a new socket needs to continue a connection.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Position {
    /// The sequence number of the next byte that the connection's user reads.
    pub(super) read: TcpSeqNumber,
    /// The sequence number of the next byte that the connection's user writes, as the peer counts.
    pub(super) written: TcpSeqNumber,
    /// The sequence number behind the last data that was sent.
    sent: TcpSeqNumber,
    /// What is added to the socket's own sequence numbers.
    shift: i32,
    /// The peer's latest window in bytes, as far as a SYN can express it.
    pub(super) window: u16,
    /// The options of the peer's SYN.
    segment_size: Option<u16>,
    window_scale: Option<u8>,
    has_sack: bool,
}

impl Connection {
    /// Records what a received segment says about the peer, and translates it for the socket. Its checksum
    /// has been verified, and is not needed any more. Returns whether it has data that lies behind a gap.
    pub(super) fn translate_incoming(&mut self, frame: &mut [u8], segment: &Segment) -> bool {
        let socket = self.socket();
        let state = socket.state();
        let room = socket.recv_capacity() - socket.recv_queue();
        let next = self.position.read + socket.recv_queue();
        if segment.is_opening && self.phase == Phase::Open {
            self.challenge(frame, segment, next);
            return false;
        }
        let position = &mut self.position;
        let was_paused = position.window == 0;
        if matches!(state, State::Listen | State::SynSent) {
            position.note_syn(frame, segment);
        } else if TcpPacket::new_unchecked(&frame[segment.offset..]).seq_number() >= next {
            // The socket ignores older segments, such as the peer's probes.
            let window = u32::from(segment.window) << position.window_scale.unwrap_or(0);
            position.window = u16::try_from(window).unwrap_or(u16::MAX);
        }
        // Only a segment with the right number ends these states.
        if matches!(state, State::SynSent | State::SynReceived) {
            position.written = segment.ack;
            position.sent = segment.ack;
        }
        let mut tcp = TcpPacket::new_unchecked(&mut frame[segment.offset..]);
        tcp.set_ack_number(TcpSeqNumber(segment.ack.0.wrapping_sub(position.shift)));
        if position.shift != 0 {
            translate_blocks(tcp.options_mut(), position.shift);
        }
        // The peer's window has shrunk while more than a probe was in flight. smoltcp 0.14 would stop its
        // retransmission timer for good.
        if segment.window == 0 && segment.ack + 1 < position.sent {
            tcp.set_window_len(1);
        }
        // The peer may not know yet that the window has shrunk. smoltcp would cut the data short, but still
        // accept the end of the stream behind it.
        if tcp.fin() && tcp.seq_number() + segment.data_bytes > next + room {
            tcp.set_fin(false);
        }
        if was_paused != (position.window == 0) && self.phase == Phase::Open {
            self.watch_peer();
        }
        segment.data_bytes > 0 && tcp.seq_number() > next && state == State::Established
    }

    /// Turns a SYN into a keep-alive probe, because smoltcp would ignore it. A peer that has forgotten the
    /// connection resets it when it gets the answer, and can then open a new one (RFC 5961, section 4).
    #[cold]
    fn challenge(&self, frame: &mut [u8], segment: &Segment, next: TcpSeqNumber) {
        let end = self.position.written + usize::from(self.socket().state() == State::FinWait2);
        let mut tcp = TcpPacket::new_unchecked(&mut frame[segment.offset..]);
        tcp.clear_flags();
        tcp.set_ack(true);
        tcp.set_ack_number(TcpSeqNumber(end.0.wrapping_sub(self.position.shift)));
        tcp.set_seq_number(next - (segment.data_bytes + 1));
    }

    /// Translates a segment of the socket for the peer.
    pub(super) fn translate_outgoing(&mut self, frame: &mut [u8], segment: &Segment) {
        let mut tcp = TcpPacket::new_unchecked(&mut frame[segment.offset..]);
        let before = tcp.seq_number().0;
        let after = before.wrapping_add(self.position.shift);
        if segment.data_bytes > 0 {
            self.position.sent = self.position.sent.max(TcpSeqNumber(after) + segment.data_bytes);
        }
        if after == before {
            return;
        }
        tcp.set_seq_number(TcpSeqNumber(after));
        tcp.set_checksum(updated(tcp.checksum(), before.cast_unsigned(), after.cast_unsigned()));
    }

    /// Sends at most `bytes` of data per segment, also with later sockets, if the segment with this sequence
    /// number is in flight. Who is not on the path has to guess that number (RFC 5927, section 4.1).
    pub(super) fn shorten_segments(&mut self, sequence: TcpSeqNumber, bytes: u16) {
        let sequence = TcpSeqNumber(sequence.0.wrapping_sub(self.position.shift));
        if self.socket_mut().handle_too_big(sequence, bytes.into()) {
            self.position.segment_size = Some(bytes);
        }
    }

    /// Whether the socket holds nothing that a new one would lack. Data behind a gap does not count: the peer
    /// sends it again.
    pub(super) fn is_drained(&self) -> bool {
        let socket = self.socket();
        socket.state() == State::Established && socket.recv_queue() + socket.send_queue() == 0
    }
}

impl Position {
    fn note_syn(&mut self, frame: &[u8], segment: &Segment) {
        let Some(syn) = parse(frame, segment) else { return };
        self.read = syn.seq_number + 1;
        self.window = syn.window_len;
        self.segment_size = syn.max_seg_size;
        self.window_scale = syn.window_scale;
        self.has_sack = syn.sack_permitted;
    }

    /// Turns the SYN of a new socket into the peer's answer. Returns the socket's first sequence number for
    /// data.
    fn answer(&self, frame: &mut [u8], segment: &Segment) -> Option<TcpSeqNumber> {
        let syn = parse(frame, segment)?;
        let first = syn.seq_number + 1;
        // The SYN has all three options, so there is room for those of the peer.
        let answer = TcpRepr {
            src_port: syn.dst_port,
            dst_port: syn.src_port,
            control: TcpControl::Syn,
            seq_number: self.read - 1,
            ack_number: Some(first),
            window_len: self.window,
            window_scale: self.window_scale,
            max_seg_size: self.segment_size,
            sack_permitted: self.has_sack,
            sack_ranges: [None; 3],
            timestamp: None,
            payload: &[],
        };
        let (headers, tcp) = frame.split_at_mut(segment.offset);
        let any = &segment.remote.addr;
        answer.emit(&mut TcpPacket::new_unchecked(tcp), any, any, &ChecksumCapabilities::ignored());
        // Two MAC addresses begin the headers, and two IP addresses end them.
        let address_bytes = if matches!(any, IpAddress::Ipv4(_)) { 4 } else { 16 };
        swap_halves(&mut headers[..12]);
        swap_halves(&mut headers[segment.offset - 2 * address_bytes..]);
        Some(first)
    }
}

impl HostStack {
    /// Gives a connection other buffers. Returns `None` if that is not possible now; then nothing has
    /// changed.
    pub(super) fn transplant(&mut self, id: ConnectionId, buffers: Buffers) -> Option<()> {
        let connection = self.connections.get(&id).filter(|it| it.is_drained())?;
        // The device needs a buffer for the SYN, and reserves one for a reply to the answer.
        if self.device.pool().free() < 2 {
            return None;
        }
        let local = connection.socket().local_endpoint()?;
        let remote = connection.key.1;
        let position = connection.position;
        let (mut sockets, handle) = buffers.socket();
        let socket = sockets.get_mut::<Socket<'_>>(handle);
        socket.connect(self.interface.context(), remote, local).ok()?;
        let (mut frame, segment) = self.intercept(&mut sockets)?;
        let first = position.answer(&mut frame, &segment)?;
        self.device.received.push_front(frame);
        self.interface.poll_ingress_single(smol_instant(self.now), &mut self.device, &mut sockets);
        if sockets.get::<Socket<'_>>(handle).state() != State::Established {
            return None;
        }
        let connection = self.connections.get_mut(&id)?;
        let before = core::mem::replace(&mut connection.buffers, buffers);
        connection.sockets = sockets;
        connection.handle = handle;
        connection.position.shift = position.written.0.wrapping_sub(first.0);
        connection.watch_peer();
        self.count_buffers(id, before, buffers);
        self.activate(id);
        Some(())
    }

    /// Takes the next segment of a socket instead of sending it. If the socket has to ask for the peer's MAC
    /// address first, that request is sent.
    fn intercept(&mut self, sockets: &mut SocketSet<'static>) -> Option<(Frame, Segment)> {
        let queued = self.device.give_room(usize::MAX);
        self.interface.poll_egress(smol_instant(self.now), &mut self.device, sockets);
        let segment = packet::tcp_segment(&self.device.outgoing.get(queued)?.frame)?;
        Some((self.device.outgoing.pop_back()?.frame, segment))
    }
}

fn parse<'a>(frame: &'a [u8], segment: &Segment) -> Option<TcpRepr<'a>> {
    // The addresses only matter for the checksum.
    let tcp = TcpPacket::new_unchecked(&frame[segment.offset..]);
    let any = &segment.remote.addr;
    TcpRepr::parse(&tcp, any, any, &ChecksumCapabilities::ignored()).ok()
}

/// Translates the edges of selective acknowledgements (RFC 2018).
fn translate_blocks(mut options: &mut [u8], shift: i32) {
    while let Ok((rest, option)) = TcpOption::parse(options) {
        let length = options.len() - rest.len();
        let is_sack = matches!(option, TcpOption::SackRange(_));
        let (bytes, rest) = options.split_at_mut(length);
        if is_sack {
            for edge in bytes[2..].as_chunks_mut().0 {
                *edge = i32::from_be_bytes(*edge).wrapping_sub(shift).to_be_bytes();
            }
        }
        options = rest;
    }
}

fn swap_halves(bytes: &mut [u8]) {
    let (first, second) = bytes.split_at_mut(bytes.len() / 2);
    first.swap_with_slice(second);
}

/// An Internet checksum after a field has changed (RFC 1624, equation 3).
fn updated(checksum: u16, before: u32, after: u32) -> u16 {
    let fold = |sum: u32| (sum >> 16) + (sum & 0xffff);
    !(fold(fold(u32::from(!checksum) + fold(!before) + fold(after))) as u16)
}
