//! A network in memory, in which a test plays the clients and the instances.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::net::SocketAddr;

use base::Instant;

use crate::{Director, Network, Proxy, Room, StreamId};

/// What [`Network::portion`] promises beyond what fits.
const PORTION_EXCESS_BYTES: usize = 256;

/// What happens when the proxy connects to an address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Listener {
    /// The stream opens, and [`MemoryNetwork::accept`] returns it.
    Accepts,
    /// The stream is reported as closed. This is how all addresses start.
    Refuses,
    /// Nothing happens until the proxy gives up, or the test calls [`MemoryNetwork::reset`].
    Silent,
}

/// What the peer of the proxy sees of a stream, after the bytes that it has read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PeerState {
    /// More may follow.
    Open,
    /// The proxy has closed its side.
    Finished,
    /// One side has reset it.
    Reset,
}

#[derive(Clone, Copy)]
enum Report {
    Accepted(u16, SocketAddr),
    Connected,
    Ready,
    Closed,
}

/// One direction of a stream.
#[derive(Default)]
struct Pipe {
    bytes: VecDeque<u8>,
    is_closed: bool,
}

impl Pipe {
    fn push(&mut self, bytes: &[u8], capacity: usize) -> usize {
        let count = if self.is_closed { 0 } else { bytes.len().min(capacity - self.bytes.len()) };
        self.bytes.extend(&bytes[..count]);
        count
    }

    fn is_finished(&self) -> bool {
        self.is_closed && self.bytes.is_empty()
    }
}

#[derive(Default)]
struct Stream {
    to_proxy: Pipe,
    from_proxy: Pipe,
    is_incoming: bool,
    wants_room: bool,
    is_reset: bool,
    /// Whether it was reported as closed.
    is_gone: bool,
}

/// Streams between a proxy and the peers that a test plays. It keeps the contract of [`Network`] and no more:
/// buffers are rings, and readiness is reported only when something changes.
///
/// The proxy's ID of a stream also names the peer's end. An ID that is not known behaves like a reset stream.
pub struct MemoryNetwork {
    /// The proxy cannot connect while it has this many streams.
    pub streams_max: usize,
    /// The room while there are no streams.
    pub capacity: Room,
    incoming_streams: usize,
    buffer_bytes: usize,
    streams: BTreeMap<StreamId, Stream>,
    open_streams: usize,
    /// Streams that the proxy has reset keep their room until the next step, when the reset is sent.
    aborted_streams: usize,
    last_id: u64,
    listeners: BTreeMap<SocketAddr, Listener>,
    backlog: VecDeque<(StreamId, SocketAddr)>,
    reports: VecDeque<(StreamId, Report)>,
}

impl MemoryNetwork {
    /// A network whose streams buffer this many bytes in each direction.
    pub fn new(buffer_bytes: usize) -> MemoryNetwork {
        MemoryNetwork {
            streams_max: usize::MAX,
            capacity: Room { incoming: usize::MAX, outgoing: usize::MAX },
            incoming_streams: 0,
            buffer_bytes,
            streams: BTreeMap::new(),
            open_streams: 0,
            aborted_streams: 0,
            last_id: 0,
            listeners: BTreeMap::new(),
            backlog: VecDeque::new(),
            reports: VecDeque::new(),
        }
    }

    /// Passes all reports to the proxy, and lets it work once. Returns whether there is more to do at once.
    pub fn step<D: Director>(
        &mut self,
        proxy: &mut Proxy<D>,
        director: &mut D,
        now: Instant,
    ) -> bool {
        self.aborted_streams = 0;
        while let Some((id, report)) = self.reports.pop_front() {
            match report {
                Report::Accepted(port, client) => proxy.handle_accepted(id, port, client, now),
                Report::Connected => proxy.handle_connected(id),
                Report::Ready => proxy.handle_ready(id),
                Report::Closed => proxy.handle_closed(id),
            }
        }
        proxy.work(self, director, now);
        proxy.has_work()
            || !self.reports.is_empty()
            || proxy.poll_timeout().is_some_and(|due| due <= now)
    }

    /// Steps until the proxy waits for its peers or for a later time.
    pub fn run<D: Director>(&mut self, proxy: &mut Proxy<D>, director: &mut D, now: Instant) {
        while self.step(proxy, director, now) {}
    }

    /// Decides what happens to further connections to an address.
    pub fn listen(&mut self, address: SocketAddr, listener: Listener) {
        self.listeners.insert(address, listener);
    }

    /// The next stream that the proxy has opened, and the address that it has connected to.
    pub fn accept(&mut self) -> Option<(StreamId, SocketAddr)> {
        self.backlog.pop_front()
    }

    /// Opens a stream from a client to a port of the proxy.
    pub fn dial(&mut self, port: u16, client: SocketAddr) -> StreamId {
        let id = self.add_stream(true);
        self.reports.push_back((id, Report::Accepted(port, client)));
        id
    }

    /// Sends as much to the proxy as fits, and returns the number of bytes.
    pub fn write(&mut self, id: StreamId, bytes: &[u8]) -> usize {
        let capacity = self.buffer_bytes;
        let count = self.live(id).map_or(0, |stream| stream.to_proxy.push(bytes, capacity));
        if count > 0 {
            self.reports.push_back((id, Report::Ready));
        }
        count
    }

    /// Takes up to `limit` bytes that the proxy has sent. Those before a reset can still be read.
    pub fn read(&mut self, id: StreamId, limit: usize) -> Vec<u8> {
        let Some(stream) = self.streams.get_mut(&id) else { return Vec::new() };
        let count = limit.min(stream.from_proxy.bytes.len());
        let bytes = stream.from_proxy.bytes.drain(..count).collect();
        if count > 0 && core::mem::take(&mut stream.wants_room) && !stream.is_gone {
            self.reports.push_back((id, Report::Ready));
        }
        self.close_if_finished(id);
        bytes
    }

    /// Closes the peer's side.
    pub fn finish(&mut self, id: StreamId) {
        if self
            .live(id)
            .is_some_and(|stream| !core::mem::replace(&mut stream.to_proxy.is_closed, true))
        {
            self.reports.push_back((id, Report::Ready));
            self.close_if_finished(id);
        }
    }

    /// Resets a stream. What the proxy has not read is lost.
    pub fn reset(&mut self, id: StreamId) {
        if let Some(stream) = self.live(id) {
            stream.is_reset = true;
            self.report_closed(id);
        }
    }

    /// Resets a stream unless it is closed, and frees its record.
    pub fn forget(&mut self, id: StreamId) {
        self.reset(id);
        self.streams.remove(&id);
    }

    /// What the peer sees of a stream.
    pub fn state(&self, id: StreamId) -> PeerState {
        match self.streams.get(&id) {
            Some(stream) if !stream.from_proxy.bytes.is_empty() => PeerState::Open,
            Some(Stream { is_reset: true, .. }) | None => PeerState::Reset,
            Some(stream) if stream.from_proxy.is_closed => PeerState::Finished,
            Some(_) => PeerState::Open,
        }
    }

    /// How many streams have not been reported as closed.
    pub fn open_streams(&self) -> usize {
        self.open_streams
    }

    fn add_stream(&mut self, is_incoming: bool) -> StreamId {
        self.incoming_streams += usize::from(is_incoming);
        self.last_id += 1;
        self.open_streams += 1;
        self.streams.insert(StreamId(self.last_id), Stream { is_incoming, ..Stream::default() });
        StreamId(self.last_id)
    }

    fn live(&mut self, id: StreamId) -> Option<&mut Stream> {
        self.streams.get_mut(&id).filter(|stream| !stream.is_gone)
    }

    fn report_closed(&mut self, id: StreamId) {
        if let Some(stream) = self.live(id) {
            stream.is_gone = true;
            self.incoming_streams -= usize::from(stream.is_incoming);
            self.open_streams -= 1;
            self.reports.push_back((id, Report::Closed));
        }
    }

    fn close_if_finished(&mut self, id: StreamId) {
        if self
            .live(id)
            .is_some_and(|stream| stream.to_proxy.is_finished() && stream.from_proxy.is_finished())
        {
            self.report_closed(id);
        }
    }
}

impl Network for MemoryNetwork {
    /// It has no TLS.
    fn connect_encrypted(
        &mut self,
        _: SocketAddr,
        _: crate::Callee,
        _: crate::Wire,
    ) -> Option<StreamId> {
        None
    }

    fn accept_encrypted(&mut self, id: StreamId, _: &[u8], _: &crate::Termination) {
        self.abort(id);
    }

    fn origin(&self, _: StreamId) -> crate::Origin {
        crate::Origin::Clear
    }

    fn connect(&mut self, to: SocketAddr) -> Option<StreamId> {
        if self.open_streams + self.aborted_streams >= self.streams_max || self.room().outgoing == 0
        {
            return None;
        }
        let id = self.add_stream(false);
        match self.listeners.get(&to).copied().unwrap_or(Listener::Refuses) {
            Listener::Accepts => {
                self.backlog.push_back((id, to));
                self.reports.push_back((id, Report::Connected));
            }
            Listener::Refuses => self.forget(id),
            Listener::Silent => {}
        }
        Some(id)
    }

    fn receive(&mut self, id: StreamId, take: &mut dyn FnMut(&[u8]) -> usize) {
        let Some(stream) = self.live(id).filter(|stream| !stream.to_proxy.bytes.is_empty()) else {
            return;
        };
        let count = take(stream.to_proxy.bytes.as_slices().0);
        stream.to_proxy.bytes.drain(..count);
        self.close_if_finished(id);
    }

    fn is_finished(&self, id: StreamId) -> bool {
        self.streams.get(&id).is_some_and(|stream| !stream.is_gone && stream.to_proxy.is_finished())
    }

    fn has_peer_closed(&mut self, id: StreamId) -> bool {
        self.streams.get(&id).is_some_and(|stream| !stream.is_gone && stream.to_proxy.is_closed)
    }

    fn room(&self) -> Room {
        let Room { incoming, outgoing } = self.capacity;
        Room {
            incoming: incoming.saturating_sub(self.incoming_streams),
            outgoing: outgoing.saturating_sub(self.open_streams - self.incoming_streams),
        }
    }

    fn portion(&self, id: StreamId) -> usize {
        let queued = self.streams.get(&id).map_or(0, |stream| stream.from_proxy.bytes.len());
        self.buffer_bytes - queued + PORTION_EXCESS_BYTES
    }

    fn send(&mut self, id: StreamId, bytes: &[u8]) -> usize {
        let capacity = self.buffer_bytes;
        let Some(stream) = self.live(id) else { return 0 };
        let count = stream.from_proxy.push(bytes, capacity);
        stream.wants_room |= count < bytes.len();
        count
    }

    fn close(&mut self, id: StreamId) {
        if let Some(stream) = self.live(id) {
            stream.from_proxy.is_closed = true;
            self.close_if_finished(id);
        }
    }

    fn abort(&mut self, id: StreamId) {
        self.aborted_streams += usize::from(self.live(id).is_some());
        self.reset(id);
    }
}
