//! One end of a detour: copies between a connection and the segments of the other end.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::mem::take;

use base::limits::{LOCAL_STREAMS_MAX_BYTES, TUNNEL_WINDOW_BYTES};
use service::{Stream, StreamId};
use telemetry::Label;

use super::{Channel, Segment};

/// What an end may have in flight once all ends together have their limit.
const SMALL_WINDOW_BYTES: usize = 512;
/// Less credit than this is not worth a letter, and waits for data in the same direction.
const CREDIT_MIN_BYTES: usize = SMALL_WINDOW_BYTES / 2;

/// How far one direction is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Flow {
    Open,
    /// Its end has been received, but not passed on.
    Ending,
    Ended,
}

pub(super) struct End {
    number: u64,
    pub(super) id: StreamId,
    /// What the other end has sent, and the connection has not taken yet.
    backlog: VecDeque<u8>,
    pub(super) in_flight_bytes: usize,
    /// The credit that the other end has not been given yet.
    owed_bytes: usize,
    /// From the other end to the connection.
    inbound: Flow,
    /// From the connection to the other end.
    outbound: Flow,
    is_other_gone: bool,
    /// Whether the connection has yet to be told that the other end's is open.
    must_accept: bool,
    /// In a shard the label that was sent last, and on the first processor one that is to be passed on.
    label: Option<Label>,
}

impl End {
    pub(super) fn new(number: u64, id: StreamId) -> End {
        End {
            number,
            id,
            backlog: VecDeque::new(),
            in_flight_bytes: 0,
            owed_bytes: 0,
            inbound: Flow::Open,
            outbound: Flow::Open,
            is_other_gone: false,
            must_accept: false,
            label: None,
        }
    }

    pub(super) fn handle_segment(&mut self, segment: Segment, channel: &mut Channel) {
        match segment {
            Segment::Open(_) => {}
            Segment::Opened => {
                self.must_accept = true;
                // Until now, the other end could not take a label.
                self.label = None;
            }
            Segment::Label(bytes) => self.label = Label::decode(&bytes).ok(),
            Segment::Data(bytes) if self.backlog.is_empty() => self.backlog = bytes.into(),
            Segment::Data(bytes) => self.backlog.extend(bytes),
            Segment::Credit(bytes) => {
                self.in_flight_bytes -= bytes;
                channel.in_flight_bytes -= bytes;
            }
            Segment::Finished => self.inbound = Flow::Ending,
            Segment::Closed => self.is_other_gone = true,
        }
    }

    /// Its own connection is gone.
    pub(super) fn close(self, channel: &mut Channel) {
        channel.in_flight_bytes -= self.in_flight_bytes;
        if !self.is_other_gone {
            channel.outgoing.push((self.number, Segment::Closed));
        }
    }

    pub(super) fn work(
        &mut self,
        mut stream: Stream<'_>,
        is_in_shard: bool,
        channel: &mut Channel,
    ) {
        if take(&mut self.must_accept) {
            stream.accept();
        }
        if !is_in_shard && let Some(label) = self.label.take() {
            stream.replace_label(label);
        } else if is_in_shard && stream.label() != self.label.as_ref() {
            self.label = stream.label().cloned();
            channel
                .outgoing
                .extend(self.label.as_ref().map(|it| (self.number, Segment::Label(it.encode()))));
        }
        self.write(&mut stream);
        if !self.is_other_gone {
            return self.read(&mut stream, channel);
        }
        // The proxy gets what an instance has sent before its reset, as with a connection of its own.
        let is_reset = self.inbound == Flow::Open || self.outbound == Flow::Open;
        if is_reset && (self.backlog.is_empty() || !is_in_shard) {
            stream.abort();
        }
    }

    fn write(&mut self, stream: &mut Stream<'_>) {
        if !self.backlog.is_empty() {
            let count = stream.send(self.backlog.make_contiguous());
            self.backlog.drain(..count);
            self.owed_bytes += count;
        }
        if self.backlog.is_empty() {
            self.backlog = VecDeque::new();
            if self.inbound == Flow::Ending {
                self.inbound = Flow::Ended;
                stream.half_close();
            }
        }
    }

    fn read(&mut self, stream: &mut Stream<'_>, channel: &mut Channel) {
        let is_plenty = channel.in_flight_bytes < LOCAL_STREAMS_MAX_BYTES;
        let window = if is_plenty { TUNNEL_WINDOW_BYTES } else { SMALL_WINDOW_BYTES };
        let room = window.saturating_sub(self.in_flight_bytes);
        // Its last bytes may end a local connection, after which that looks as if it was reset.
        let is_last =
            stream.id().is_local() && stream.destination().is_some() && stream.has_peer_closed();
        let mut data = Vec::new();
        while data.len() < room && stream.readable() > 0 {
            stream.receive(|bytes| {
                let count = bytes.len().min(room - data.len());
                data.extend_from_slice(&bytes[..count]);
                count
            });
        }
        if self.owed_bytes >= CREDIT_MIN_BYTES || self.owed_bytes > 0 && !data.is_empty() {
            channel.outgoing.push((self.number, Segment::Credit(take(&mut self.owed_bytes))));
        }
        if !data.is_empty() {
            self.in_flight_bytes += data.len();
            channel.in_flight_bytes += data.len();
            channel.outgoing.push((self.number, Segment::Data(data)));
        }
        let is_finished = is_last && stream.readable() == 0
            || stream.is_finished() && stream.addresses().is_some();
        if is_finished && self.outbound == Flow::Open {
            self.outbound = Flow::Ended;
            channel.outgoing.push((self.number, Segment::Finished));
        }
    }
}
