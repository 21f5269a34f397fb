//! Connections between two services of this node. They behave like TCP, but are only two buffers.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};

use base::limits::{LOCAL_STREAMS_MAX_BYTES, TUNNEL_WINDOW_BYTES};
use net::host::ConnectionId;
use telemetry::Label;

use crate::{Definition, Nic, StreamId, StreamNews, Ticket};

/// Marks the ID of a local connection. Below this bit are the number of the connection and, in the lowest
/// bit, the side.
const LOCAL: u64 = 1 << 56;
/// The indices of the two sides of a connection.
const CALLER: usize = 0;
const CALLEE: usize = 1;
/// The buffer of each direction, while all buffers together hold less than their limit.
const LARGE_BYTES: usize = TUNNEL_WINDOW_BYTES;
/// The buffer of each direction, once all buffers together have reached their limit.
const SMALL_BYTES: usize = 512;
/// Connections are grouped by their addresses. Each group may always fill one large buffer, so that a replica
/// that reads nothing does not slow down the others.
const GROUPS: usize = 16;

/// One end of a connection.
#[derive(Debug)]
struct Side {
    service: &'static Definition,
    address: SocketAddr,
    input: VecDeque<u8>,
    has_input_ended: bool,
    /// Whether news for this side is waiting.
    is_noted: bool,
}

/// A connection.
#[derive(Debug)]
struct Pair {
    sides: [Side; 2],
    /// The caller's ticket, until the callee accepts.
    opening: Option<Ticket>,
    /// The callee has reset the connection. The caller learns that after its input.
    is_aborted: bool,
    group: u8,
    /// Which request the connection carries.
    label: Option<Label>,
    /// The number of requests in progress.
    requests: u32,
}

/// All connections between the services of a node.
#[derive(Debug, Default)]
pub struct LocalStreams {
    pairs: BTreeMap<u64, Box<Pair>>,
    last_number: u64,
    /// Invariant: the sum of the input of all sides.
    buffered_bytes: usize,
    /// Invariant: for each group, the sum of the input of its connections.
    group_bytes: [usize; GROUPS],
    news: Vec<(StreamId, &'static Definition, StreamNews)>,
}

impl StreamId {
    /// Whether the connection leads to another service of this node.
    pub fn is_local(self) -> bool {
        self.connection().0 & LOCAL != 0
    }

    /// The other end of a connection within the node.
    pub fn other_end(self) -> StreamId {
        let (number, side) = self.number_and_side();
        StreamId::local(number, 1 - side)
    }

    fn local(number: u64, side: usize) -> StreamId {
        StreamId(Nic::Cluster, ConnectionId(LOCAL | number << 1 | side as u64))
    }

    fn number_and_side(self) -> (u64, usize) {
        ((self.connection().0 & !LOCAL) >> 1, (self.connection().0 & 1) as usize)
    }
}

impl LocalStreams {
    /// The number of connections.
    pub fn count(&self) -> usize {
        self.pairs.len()
    }

    /// Whether [`Self::take_news`] has any.
    pub fn has_news(&self) -> bool {
        !self.news.is_empty()
    }

    /// What services have to be told about their connections.
    pub fn take_news(&mut self) -> Vec<(StreamId, &'static Definition, StreamNews)> {
        for (id, ..) in &self.news {
            let (number, side) = id.number_and_side();
            self.pairs.entry(number).and_modify(|pair| pair.sides[side].is_noted = false);
        }
        core::mem::take(&mut self.news)
    }

    /// Offers a connection from the first service and address to the second ones.
    pub fn open(
        &mut self,
        parties: [(&'static Definition, SocketAddr); 2],
        ticket: impl FnOnce(StreamId) -> Ticket,
    ) -> StreamId {
        self.last_number += 1;
        let [id, other] = [CALLER, CALLEE].map(|side| StreamId::local(self.last_number, side));
        let sides = parties.map(|(service, address)| Side {
            service,
            address,
            input: VecDeque::new(),
            has_input_ended: false,
            is_noted: false,
        });
        self.news.push((other, sides[CALLEE].service, StreamNews::Accepted));
        let [from, to] = parties.map(|(_, address)| match address.ip() {
            IpAddr::V4(ip) => ip.octets()[3],
            IpAddr::V6(ip) => ip.octets()[15],
        });
        let opening = Some(ticket(id));
        let group = (from ^ to) % GROUPS as u8;
        let pair = Pair { sides, opening, is_aborted: false, group, label: None, requests: 0 };
        self.pairs.insert(self.last_number, Box::new(pair));
        id
    }

    /// Tells the caller that the connection is established.
    pub fn accept(&mut self, id: StreamId) {
        let (number, _) = id.number_and_side();
        if let Some(pair) = self.pairs.get_mut(&number)
            && let Some(ticket) = pair.opening.take()
        {
            let id = StreamId::local(number, CALLER);
            let service = pair.sides[CALLER].service;
            self.news.push((id, service, StreamNews::Connected(ticket, Ok(()))));
            self.note(id);
        }
    }

    /// Which request the connection carries.
    pub(crate) fn label(&self, id: StreamId) -> Option<&Label> {
        let (number, _) = id.number_and_side();
        self.pairs.get(&number)?.label.as_ref()
    }

    /// Tells the peer that the only request on the connection is another one.
    pub(crate) fn replace_label(&mut self, id: StreamId, label: Label) {
        let (number, side) = id.number_and_side();
        self.pairs.entry(number).and_modify(|pair| pair.label = Some(label));
        self.note(StreamId::local(number, 1 - side));
    }

    /// Tells the peer that a request begins, with [`Label::Span`], or else that one has ended.
    pub(crate) fn add_label(&mut self, id: StreamId, label: Label) {
        let (number, side) = id.number_and_side();
        let Some(pair) = self.pairs.get_mut(&number) else { return };
        let begins = matches!(label, Label::Span(_));
        let others = pair.requests.saturating_sub((!begins).into());
        let label = if others > 0 { Label::Shared } else { label };
        let is_urgent = label.is_urgent(pair.label.as_ref());
        pair.label = Some(label);
        pair.requests = others + u32::from(begins);
        if is_urgent {
            self.note(StreamId::local(number, 1 - side));
        }
    }

    /// The side with this ID, and the other side.
    fn sides(&self, id: StreamId) -> Option<[&Side; 2]> {
        let (number, side) = id.number_and_side();
        let sides = &self.pairs.get(&number)?.sides;
        Some([&sides[side], &sides[1 - side]])
    }

    /// The address of this side, and that of its peer.
    pub fn addresses(&self, id: StreamId) -> Option<[SocketAddr; 2]> {
        Some(self.sides(id)?.map(|side| side.address))
    }

    pub(crate) fn readable(&self, id: StreamId) -> usize {
        self.sides(id).map_or(0, |[own, _]| own.input.len())
    }

    /// Whether the peer has closed its side, and all of its data was received.
    pub fn is_finished(&self, id: StreamId) -> bool {
        self.sides(id).is_some_and(|[own, _]| own.has_input_ended && own.input.is_empty())
    }

    pub(crate) fn has_peer_closed(&self, id: StreamId) -> bool {
        self.sides(id).is_none_or(|[own, _]| own.has_input_ended)
    }

    /// How many bytes [`LocalStreams::send`] would take. If that is little, there is news when it grows.
    pub fn room(&self, id: StreamId) -> usize {
        let is_plenty = self.buffered_bytes < LOCAL_STREAMS_MAX_BYTES;
        let buffer_bytes = if is_plenty { LARGE_BYTES } else { SMALL_BYTES };
        let (number, side) = id.number_and_side();
        let pair = self.pairs.get(&number).filter(|it| it.opening.is_none() && !it.is_aborted);
        let Some(pair) = pair.filter(|pair| !pair.sides[1 - side].has_input_ended) else {
            return 0;
        };
        let reserved = LARGE_BYTES.saturating_sub(self.group_bytes[usize::from(pair.group)]);
        buffer_bytes.saturating_sub(pair.sides[1 - side].input.len()).max(reserved)
    }

    pub(crate) fn send(&mut self, id: StreamId, bytes: &[u8]) -> usize {
        let count = bytes.len().min(self.room(id));
        let (number, side) = id.number_and_side();
        if let Some(pair) = self.pairs.get_mut(&number).filter(|_| count > 0) {
            pair.sides[1 - side].input.extend(&bytes[..count]);
            self.buffered_bytes += count;
            self.group_bytes[usize::from(pair.group)] += count;
            self.note(StreamId::local(number, 1 - side));
        }
        count
    }

    /// Passes all received data to `take` at once, which returns how many bytes it has consumed.
    pub fn receive(&mut self, id: StreamId, take: impl FnOnce(&[u8]) -> usize) {
        let (number, side) = id.number_and_side();
        let Some(pair) = self.pairs.get_mut(&number) else { return };
        let input = &mut pair.sides[side].input;
        let length = input.len();
        let count = if length == 0 { 0 } else { take(input.make_contiguous()).min(length) };
        if count == length {
            *input = VecDeque::new();
        } else {
            input.drain(..count);
        }
        self.buffered_bytes -= count;
        self.group_bytes[usize::from(pair.group)] -= count;
        if count > 0 && length >= SMALL_BYTES / 2 {
            self.note(StreamId::local(number, 1 - side));
        }
        self.remove_if_over(number);
    }

    pub(crate) fn close(&mut self, id: StreamId) {
        let (number, side) = id.number_and_side();
        let Some(pair) = self.pairs.get_mut(&number) else { return };
        if !core::mem::replace(&mut pair.sides[1 - side].has_input_ended, true) {
            self.note(StreamId::local(number, 1 - side));
            self.remove_if_over(number);
        }
    }

    pub(crate) fn abort(&mut self, id: StreamId) {
        let (number, side) = id.number_and_side();
        if side == CALLER {
            return self.remove(number);
        }
        self.pairs.entry(number).and_modify(|pair| pair.is_aborted = true);
        self.remove_if_over(number);
    }

    /// Makes sure that the service on this side is called soon.
    pub fn note(&mut self, id: StreamId) {
        let (number, side) = id.number_and_side();
        let Some(side) = self.pairs.get_mut(&number).map(|pair| &mut pair.sides[side]) else {
            return;
        };
        if !core::mem::replace(&mut side.is_noted, true) {
            self.news.push((id, side.service, StreamNews::Ready));
        }
    }

    fn remove_if_over(&mut self, number: u64) {
        let Some(pair) = self.pairs.get(&number) else { return };
        let is_closed = pair.sides.iter().all(|it| it.has_input_ended && it.input.is_empty());
        if is_closed || (pair.is_aborted && pair.sides[CALLER].input.is_empty()) {
            self.remove(number);
        }
    }

    fn remove(&mut self, number: u64) {
        let Some(pair) = self.pairs.remove(&number) else { return };
        let news = [StreamNews::of_closed(pair.opening), StreamNews::Closed];
        for (index, side) in pair.sides.iter().enumerate() {
            self.buffered_bytes -= side.input.len();
            self.group_bytes[usize::from(pair.group)] -= side.input.len();
            self.news.push((StreamId::local(number, index), side.service, news[index]));
        }
    }
}
