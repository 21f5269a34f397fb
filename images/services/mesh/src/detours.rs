//! The connections that the first processor makes for a shard: to containers, to the node itself, and through
//! the NIC of the clients.
//!
//! ```text
//! shard: proxy ◄─ local connection ─► detour ◄─ segments in letters ─► detour ◄─► instance :first processor
//! ```
//!
//! Both ends work alike: each copies its connection to the other, as far as that has granted credit.

mod end;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::net::SocketAddr;

use base::{Duration, Instant};
use proxy::{Callee, Wire};
use service::{Stream, StreamId, Streams};

use crate::network::Tcp;
use end::End;

/// How long the first processor goes on with the last bytes of a connection that is closed in the shard.
const LINGER_MAX: Duration = Duration::from_secs(30);
/// When the first processor looks again for room to open a connection.
const RETRY_AFTER: Duration = Duration::from_millis(10);

/// Where a detour leads.
#[derive(Clone, Copy, Debug)]
pub(super) struct Destination {
    address: SocketAddr,
    /// Who must be there, if it is reached with TLS.
    callee: Option<(Callee, Wire)>,
}

/// What one end tells the other.
#[derive(Debug)]
pub(super) enum Segment {
    Open(Destination),
    Opened,
    /// An encoded label, which tells a container about the request.
    Label(Vec<u8>),
    Data(Vec<u8>),
    /// So many bytes have left the end's buffer.
    Credit(usize),
    /// No more data follows.
    Finished,
    /// The connection is gone. That is a reset, unless both ends have finished.
    Closed,
}

/// Segments in their order, each with the number of its detour.
pub(super) type Segments = Vec<(u64, Segment)>;

/// What all ends on one side share.
#[derive(Default)]
struct Channel {
    outgoing: Segments,
    /// The bytes that were sent, and for which no credit has come back.
    in_flight_bytes: usize,
}

/// One side of all detours of a shard.
#[derive(Default)]
pub(super) struct Detours {
    is_in_shard: bool,
    ends: BTreeMap<u64, End>,
    numbers: BTreeMap<StreamId, u64>,
    /// The ends that need a turn.
    touched: BTreeSet<u64>,
    channel: Channel,
    /// On the first processor, those whose connection has yet to be opened.
    unopened: BTreeMap<u64, Destination>,
    retry_at: Option<Instant>,
    /// When to give up the ends whose other end is gone, in that order.
    lingering: VecDeque<(Instant, u64)>,
    /// In a shard, the callees of the local connections that the proxy has just opened.
    pub(super) encrypted: Vec<(StreamId, Callee, Wire)>,
}

impl Detours {
    pub(super) fn in_shard() -> Detours {
        Detours { is_in_shard: true, ..Detours::default() }
    }

    /// In a shard, takes the far end of a local connection of the proxy.
    pub(super) fn begin(&mut self, stream: &Stream<'_>) {
        let (id, number) = (stream.id(), stream.id().to_number());
        let position = self.encrypted.iter().position(|(near, ..)| *near == id.other_end());
        let callee = position
            .map(|at| self.encrypted.swap_remove(at))
            .map(|(_, callee, wire)| (callee, wire));
        let Some(address) = stream.destination() else { return };
        self.add(number, id);
        self.channel.outgoing.push((number, Segment::Open(Destination { address, callee })));
    }

    fn add(&mut self, number: u64, id: StreamId) {
        self.ends.insert(number, End::new(number, id));
        self.numbers.insert(id, number);
    }

    /// Returns whether the connection is that of a detour, like the next two.
    pub(super) fn handle_ready(&mut self, id: StreamId) -> bool {
        self.numbers.get(&id).map(|number| self.touched.insert(*number)).is_some()
    }

    pub(super) fn handle_connected(&mut self, id: StreamId) -> bool {
        let Some(&number) = self.numbers.get(&id) else { return false };
        self.channel.outgoing.push((number, Segment::Opened));
        self.handle_ready(id)
    }

    pub(super) fn handle_closed(&mut self, id: StreamId) -> bool {
        let Some(end) = self.numbers.remove(&id).and_then(|number| self.ends.remove(&number))
        else {
            return false;
        };
        end.close(&mut self.channel);
        true
    }

    /// Takes what the other side has sent.
    pub(super) fn handle_segments(&mut self, segments: Segments, now: Instant) {
        for (number, segment) in segments {
            match (segment, self.ends.get_mut(&number)) {
                (Segment::Open(destination), _) => {
                    self.unopened.insert(number, destination);
                    self.retry_at = Some(now);
                }
                (Segment::Closed, None) => _ = self.unopened.remove(&number),
                (_, None) => {}
                (segment, Some(end)) => {
                    if matches!(segment, Segment::Closed) && !self.is_in_shard {
                        self.lingering.push_back((now + LINGER_MAX, number));
                    }
                    end.handle_segment(segment, &mut self.channel);
                    self.touched.insert(number);
                }
            }
        }
    }

    /// When [`Detours::work`] is due.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let at_once = (!self.touched.is_empty()).then_some(Instant::ORIGIN);
        Instant::earliest([at_once, self.retry_at, self.lingering.front().map(|(at, _)| *at)])
    }

    /// On the first processor, opens the connections for which there is room.
    pub(super) fn open(&mut self, network: &mut Tcp<'_>, now: Instant) {
        use proxy::Network;
        if self.retry_at.take_if(|at| *at <= now).is_none() {
            return;
        }
        while network.room().outgoing > 0
            && let Some((number, Destination { address, callee })) = self.unopened.pop_first()
        {
            let opened = match callee {
                Some((callee, wire)) => network.connect_encrypted(address, callee, wire),
                None => network.connect(address),
            };
            match opened {
                Some(id) => self.add(number, StreamId::from_number(id.0)),
                None => self.channel.outgoing.push((number, Segment::Closed)),
            }
        }
        self.retry_at = (!self.unopened.is_empty()).then_some(now + RETRY_AFTER);
    }

    /// Moves the bytes of the ends that have news.
    pub(super) fn work(&mut self, streams: &mut dyn Streams, now: Instant) {
        while let Some(number) = self.touched.pop_first() {
            if let Some(end) = self.ends.get_mut(&number) {
                end.work(streams.get(end.id), self.is_in_shard, &mut self.channel);
            }
        }
        while let Some(&(at, number)) = self.lingering.front() {
            match self.ends.get(&number) {
                Some(_) if now < at => break,
                Some(end) => streams.get(end.id).abort(),
                None => {}
            }
            self.lingering.pop_front();
        }
    }

    pub(super) fn has_segments(&self) -> bool {
        !self.channel.outgoing.is_empty()
    }

    pub(super) fn take_segments(&mut self) -> Segments {
        core::mem::take(&mut self.channel.outgoing)
    }

    pub(super) fn check_invariants(&self) {
        assert_eq!(self.ends.len(), self.numbers.len());
        assert_eq!(
            self.ends.values().map(|it| it.in_flight_bytes).sum::<usize>(),
            self.channel.in_flight_bytes
        );
    }
}
