//! Numbered byte streams between a process and its owner.

mod causes;
mod fairness;
mod parking;
mod saving;

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::fmt;

use base::limits::{WASI_BACKLOG_MAX, WASI_LISTENERS_MAX};

use crate::config::Limits;
use crate::errno::{Errno, require};
use crate::heap::{self, OutOfMemory};
use crate::process::Output;
use causes::Turn;

/// Identifies a stream within one process, on any machine. IDs are never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct StreamId(pub u64);

/// Why a listener takes no stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The process has no such listener, has closed it, or has ended.
    NotListening,
    /// Its backlog is full, the process has its maximum of streams, or the allocator has no room.
    Full,
}

/// The owner's side of the streams of a process. A buffer exists only while it holds bytes.
///
/// A stream lasts until [`Output::Closed`]; after that, calls with its ID do nothing. Any call may make the
/// process runnable.
pub struct Streams {
    /// Sorted by ID.
    streams: Vec<Stream>,
    next_id: u64,
    streams_max: usize,
    buffer_bytes: usize,
    /// For each listener that is open, how many streams wait there.
    backlogs: [Option<u8>; WASI_LISTENERS_MAX],
    /// A bit for each listener on which the program has ever waited.
    pub(crate) awaited: u16,
    /// Whether the program has ever polled a listener or a stream for input.
    has_polled: bool,
    /// Whether the owner has done something that a blocked call may be waiting for.
    pub(crate) has_changed: bool,
    /// No stream before this position has anything to report.
    first_notice: usize,
    /// The listener that a pool serves. Its streams are [parked](Holder::Parked) instead of in its backlog.
    pooled: Option<u8>,
    /// In a pool, the client for which the program is working. It is not saved.
    pub(crate) serving: Option<StreamId>,
}

#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum Holder {
    /// It waits at this listener.
    Backlog(u8),
    /// It waits at the listener of the pool, which offers it when it has input.
    Parked,
    #[default]
    Descriptor,
    /// The program has closed it.
    Nobody,
}

/// Input and output are named as the program sees them.
#[derive(Default)]
struct Stream {
    id: u64,
    holder: Holder,
    is_outbound: bool,
    /// The name of the service, unless the stream is or was connected.
    service: Vec<u8>,
    input: VecDeque<u8>,
    output: VecDeque<u8>,
    has_input_ended: bool,
    has_output_ended: bool,
    /// The program reads no more, so input is dropped.
    is_deaf: bool,
    is_reset: bool,
    /// The owner has been told that it is closed.
    is_released: bool,
    /// Non-blocking reads since it was polled.
    reads: u8,
    /// The monotonic time at which it was parked last, once that is known.
    parked_at: Option<u64>,
    /// Whether the owner has done something to it since the pool has looked.
    has_changed: bool,
    notices: Notices,
    turn: Turn,
}

/// What the owner has yet to be told. This is not saved: the owner of a restored process is told everything.
#[derive(Clone, Copy, Default)]
struct Notices {
    open: bool,
    readable: bool,
    writable: bool,
    /// The owner waits for credit, so the program's next read is reported.
    awaits_credit: bool,
}

const _: () = assert!(WASI_LISTENERS_MAX <= u16::BITS as usize);

impl Streams {
    /// Whether the program has ever waited on a listener: by accepting, also without blocking, or by polling
    /// it for reading. It may have closed it since.
    pub fn has_waited_on(&self, listener: usize) -> bool {
        listener < WASI_LISTENERS_MAX && self.awaited & 1 << listener != 0
    }

    /// Whether streams wait at a listener to be accepted.
    pub fn has_backlog(&self, listener: usize) -> bool {
        matches!(self.backlogs.get(listener), Some(Some(1..)))
    }

    /// Whether a stream has yet to be accepted, by a program without a pool.
    pub fn is_in_backlog(&self, id: StreamId) -> bool {
        self.get(id).is_some_and(|stream| matches!(stream.holder, Holder::Backlog(_)))
    }

    /// Offers a new stream to a listener. It can be written to at once.
    ///
    /// # Errors
    /// If the listener does not take it.
    pub fn connect(&mut self, listener: usize) -> Result<StreamId, Refusal> {
        let waiting =
            self.backlogs.get(listener).copied().flatten().ok_or(Refusal::NotListening)?;
        if self.pooled == Some(listener as u8) {
            self.has_changed = true;
            let stream = Stream { holder: Holder::Parked, ..Stream::default() };
            return self.add(stream).map_err(|_| Refusal::Full);
        }
        if usize::from(waiting) >= WASI_BACKLOG_MAX {
            return Err(Refusal::Full);
        }
        let stream = Stream { holder: Holder::Backlog(listener as u8), ..Stream::default() };
        let id = self.add(stream).map_err(|_| Refusal::Full)?;
        self.backlogs[listener] = Some(waiting + 1);
        self.has_changed = true;
        Ok(id)
    }

    /// Answers [`Output::Open`] with success. To refuse it, [abort](Self::abort) the stream.
    pub fn handle_connected(&mut self, id: StreamId) {
        if let Some(stream) = self.for_owner(id).filter(|stream| !stream.is_reset) {
            stream.service = Vec::new();
        }
    }

    /// How many bytes [`Streams::send`] would take. After 0, [`Output::Writable`] follows only if a `send`
    /// was tried, or after [`Streams::await_credit`].
    pub fn credit(&self, id: StreamId) -> usize {
        let stream = self.get(id).filter(|stream| !stream.is_reset && !stream.has_input_ended);
        stream.map_or(0, |stream| self.buffer_bytes - stream.input.len())
    }

    /// Asks for [`Output::Writable`] after the program's next read. That changes nothing for the program.
    pub fn await_credit(&mut self, id: StreamId) {
        if let Some(stream) = self.get_mut(id) {
            stream.notices.awaits_credit = true;
        }
    }

    /// Queues as much of `bytes` as fits, and returns the number of bytes.
    ///
    /// If the program has closed the stream, they are dropped; once its output has been received, they reset
    /// the stream. So does a lack of memory.
    pub fn send(&mut self, id: StreamId, bytes: &[u8]) -> usize {
        let count = bytes.len().min(self.credit(id));
        let limit = self.buffer_bytes;
        let Some(stream) = self.for_owner(id) else { return 0 };
        stream.notices.awaits_credit |= count < bytes.len();
        if stream.is_deaf {
            stream.is_reset |=
                count > 0 && stream.holder == Holder::Nobody && stream.output.is_empty();
            return if count > 0 { bytes.len() } else { 0 };
        }
        if let Err(OutOfMemory) = heap::append(&mut stream.input, &bytes[..count], limit) {
            self.abort(id);
            return 0;
        }
        count
    }

    /// Passes all output, if there is any, to `take`, which returns how many bytes it has consumed.
    pub fn receive(&mut self, id: StreamId, take: &mut dyn FnMut(&[u8]) -> usize) {
        let Some(position) = self.position(id) else { return };
        // Where the ring wraps is not part of the state, so the owner must not see it.
        let output = self.streams[position].output.make_contiguous();
        let count = if output.is_empty() { 0 } else { take(output).min(output.len()) };
        if count > 0
            && let Some(stream) = self.for_owner(id)
        {
            consume(&mut stream.output, count);
        }
    }

    /// Whether the program has closed its side, and all of its output was received.
    pub fn is_finished(&self, id: StreamId) -> bool {
        self.get(id).is_some_and(|it| it.has_output_ended && it.output.is_empty() && !it.is_reset)
    }

    /// Closes the owner's side after all queued bytes. The program may go on sending.
    pub fn close(&mut self, id: StreamId) {
        if let Some(stream) = self.for_owner(id) {
            stream.has_input_ended = true;
        }
    }

    /// Resets the stream, and drops the bytes in both directions.
    pub fn abort(&mut self, id: StreamId) {
        let Some(stream) = self.for_owner(id) else { return };
        stream.input = VecDeque::new();
        stream.output = VecDeque::new();
        stream.is_reset = true;
        match stream.holder {
            Holder::Backlog(listener) => {
                stream.holder = Holder::Nobody;
                self.leave_backlog(listener);
            }
            Holder::Parked => stream.holder = Holder::Nobody,
            Holder::Descriptor | Holder::Nobody => {}
        }
    }
}

/// The program's side, and what both sides share. An ID that a descriptor holds is always known.
impl Streams {
    pub(crate) fn new(listeners: usize, limits: &Limits) -> Streams {
        Streams {
            streams: Vec::new(),
            next_id: 1,
            streams_max: limits.streams,
            buffer_bytes: limits.stream_buffer_bytes,
            backlogs: core::array::from_fn(|listener| (listener < listeners).then_some(0)),
            awaited: 0,
            has_polled: false,
            has_changed: false,
            first_notice: 0,
            pooled: None,
            serving: None,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.streams.len()
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let owned =
            |it: &Stream| it.service.capacity() + it.input.capacity() + it.output.capacity();
        self.streams.capacity() * size_of::<Stream>()
            + self.streams.iter().map(owned).sum::<usize>()
    }

    fn position(&self, id: StreamId) -> Option<usize> {
        self.streams.binary_search_by_key(&id.0, |stream| stream.id).ok()
    }

    fn get(&self, id: StreamId) -> Option<&Stream> {
        Some(&self.streams[self.position(id)?])
    }

    fn get_mut(&mut self, id: StreamId) -> Option<&mut Stream> {
        let position = self.position(id)?;
        self.first_notice = self.first_notice.min(position);
        Some(&mut self.streams[position])
    }

    fn for_owner(&mut self, id: StreamId) -> Option<&mut Stream> {
        self.get(id).filter(|stream| !stream.is_released)?;
        self.has_changed = true;
        let stream = self.get_mut(id)?;
        stream.has_changed = true;
        Some(stream)
    }

    /// The directions have separate limits, so that clients cannot keep a program from reaching a service.
    fn count(&self, is_outbound: bool) -> usize {
        self.streams.iter().filter(|stream| stream.is_outbound == is_outbound).count()
    }

    fn add(&mut self, stream: Stream) -> Result<StreamId, Errno> {
        require(self.count(stream.is_outbound) < self.streams_max, Errno::NoBufs)?;
        heap::push(&mut self.streams, Stream { id: self.next_id, ..stream })?;
        self.first_notice = self.first_notice.min(self.streams.len() - 1);
        self.next_id += 1;
        Ok(StreamId(self.next_id - 1))
    }

    fn remove_if_unused(&mut self, position: usize) {
        if self.streams[position].is_released && self.streams[position].holder == Holder::Nobody {
            self.streams.remove(position);
            if self.streams.is_empty() {
                self.streams = Vec::new();
            }
        }
    }

    fn leave_backlog(&mut self, listener: u8) {
        if let Some(waiting) = &mut self.backlogs[usize::from(listener)] {
            *waiting -= 1;
        }
    }

    pub(crate) fn open(&mut self, service: &[u8]) -> Result<StreamId, Errno> {
        let service = heap::copy(service)?;
        let notices = Notices { open: true, ..Notices::default() };
        let turn = Turn::Calling(self.served());
        self.add(Stream { is_outbound: true, turn, service, notices, ..Stream::default() })
    }

    pub(crate) fn note_waiting(&mut self, listener: u8) {
        self.awaited |= 1 << listener;
    }

    pub(crate) fn backlog(&self, listener: u8) -> usize {
        self.backlogs[usize::from(listener)].map_or(0, usize::from)
    }

    pub(crate) fn accept(&mut self, listener: u8) -> Option<StreamId> {
        if self.pooled == Some(listener) {
            return self.unpark();
        }
        let stream = self.streams.iter_mut().find(|it| it.holder == Holder::Backlog(listener))?;
        stream.holder = Holder::Descriptor;
        let id = StreamId(stream.id);
        self.leave_backlog(listener);
        Some(id)
    }

    pub(crate) fn close_listener(&mut self, listener: u8) {
        if self.pooled == Some(listener) {
            self.release_parked(true, &|_| true);
        }
        while let Some(id) = self.accept(listener) {
            self.release(id, true);
        }
        self.backlogs[usize::from(listener)] = None;
    }

    /// A stream that is connected; `EAGAIN` while it is being opened.
    fn connected(&self, id: StreamId) -> Result<&Stream, Errno> {
        let stream = self.get(id).ok_or(Errno::Badf)?;
        match (stream.is_reset, stream.service.is_empty()) {
            (true, true) => Err(Errno::ConnReset),
            (true, false) => Err(Errno::ConnRefused),
            (false, true) => Ok(stream),
            (false, false) => Err(Errno::Again),
        }
    }

    /// How many bytes can be read, and whether the input ends after them; `EAGAIN` if neither.
    pub(crate) fn readable(&self, id: StreamId) -> Result<(usize, bool), Errno> {
        let stream = self.connected(id)?;
        let has_ended = stream.has_input_ended || stream.is_deaf;
        require(has_ended || !stream.input.is_empty(), Errno::Again)?;
        Ok((stream.input.len(), has_ended))
    }

    /// How many bytes can be written; `EAGAIN` instead of 0.
    pub(crate) fn writable(&self, id: StreamId) -> Result<usize, Errno> {
        let stream = self.connected(id)?;
        require(!stream.has_output_ended, Errno::Pipe)?;
        require(stream.output.len() < self.buffer_bytes, Errno::Again)?;
        Ok(self.buffer_bytes - stream.output.len())
    }

    /// The first `count` bytes, which are [readable](Self::readable).
    pub(crate) fn read(
        &mut self,
        id: StreamId,
        count: usize,
        peeks: bool,
    ) -> Result<Vec<u8>, Errno> {
        let stream = self.get_mut(id).ok_or(Errno::Badf)?;
        let mut bytes = heap::buffer(count)?;
        let (front, back) = stream.input.as_slices();
        bytes.extend_from_slice(&front[..count.min(front.len())]);
        bytes.extend_from_slice(&back[..count - bytes.len()]);
        if !peeks && count > 0 {
            stream.drop_input(count);
            if !stream.is_outbound {
                stream.turn = Turn::Asked;
            }
        }
        Ok(bytes)
    }

    /// Queues bytes, which are [writable](Self::writable).
    pub(crate) fn write(&mut self, id: StreamId, bytes: &[u8]) -> Result<(), Errno> {
        let limit = self.buffer_bytes;
        let turn = self.turn_after_write(self.get(id).ok_or(Errno::Badf)?);
        let stream = self.get_mut(id).ok_or(Errno::Badf)?;
        heap::append(&mut stream.output, bytes, limit)?;
        stream.notices.readable = true;
        stream.turn = turn;
        Ok(())
    }

    pub(crate) fn shut_down(&mut self, id: StreamId, reading: bool, writing: bool) {
        let Some(stream) = self.get_mut(id) else { return };
        if reading {
            stream.is_deaf = true;
            stream.drop_input(stream.input.len());
        }
        stream.notices.readable |= writing && !stream.has_output_ended;
        stream.has_output_ended |= writing;
    }

    /// The program lets go of a stream. Its output is still delivered, even before a reset.
    pub(crate) fn release(&mut self, id: StreamId, resets: bool) {
        self.shut_down(id, true, true);
        let Some(position) = self.position(id) else { return };
        let stream = &mut self.streams[position];
        stream.holder = Holder::Nobody;
        stream.is_reset |= resets || !stream.service.is_empty();
        self.remove_if_unused(position);
    }

    pub(crate) fn poll_output(&mut self) -> Option<Output<'_>> {
        loop {
            let position = self.first_notice;
            let stream = self.streams.get_mut(position)?;
            let id = StreamId(stream.id);
            let is_reset = stream.is_reset;
            let notices = &mut stream.notices;
            let has_ended = is_reset || stream.has_input_ended && stream.has_output_ended;
            if stream.is_released {
                self.first_notice += 1;
            } else if core::mem::take(&mut notices.open) && !is_reset && !stream.service.is_empty()
            {
                let service = str::from_utf8(&self.streams[position].service).unwrap_or_default();
                return Some(Output::Open { stream: id, service });
            } else if core::mem::take(&mut notices.readable) {
                return Some(Output::Readable(id));
            } else if core::mem::take(&mut notices.writable) {
                return Some(Output::Writable(id));
            } else if has_ended && stream.output.is_empty() {
                stream.is_released = true;
                self.remove_if_unused(position);
                return Some(Output::Closed { stream: id, is_reset });
            } else {
                self.first_notice += 1;
            }
        }
    }

    pub(crate) fn may_have_notices(&self) -> bool {
        self.first_notice < self.streams.len()
    }
}

impl Stream {
    fn drop_input(&mut self, count: usize) {
        consume(&mut self.input, count);
        self.notices.writable |= core::mem::take(&mut self.notices.awaits_credit);
    }
}

fn consume(ring: &mut VecDeque<u8>, count: usize) {
    if count == ring.len() {
        *ring = VecDeque::new();
    } else {
        ring.drain(..count);
    }
}

impl fmt::Debug for Streams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Streams({})", self.streams.len())
    }
}
