//! The ends of tunnels at the owner of a replica. Each is joined to a stream of the program, and moves with
//! it.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use base::codec::{DecodeError, Reader, Writer};
use base::limits::{CONTAINER_STREAM_BUFFER_BYTES, SCHED_PORTS_MAX, TUNNELS_MAX};
use base::{Duration, Instant, NodeId};
use sched::Epoch;
use tunnel::{End, Fate, Flags};
use wasi::Refusal;

use super::SCAN_GAP;
use super::post::{Buffered, Letter, Post};
use crate::runs::{Run, Runs};
use crate::spans::{Ending, Opening, Spans};

/// A connection without data reaches the program after this time. The mesh's checks are gone by then.
const SILENT_FOR: Duration = Duration::from_millis(100);

/// The node of a tunnel's anchor, and its number there.
type Key = (NodeId, u64);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// It waits for data before it is offered to this listener …
    Silent(u8),
    /// … or for room there.
    Queued(u8),
    Joined(wasi::StreamId),
    /// The program is done with it, but the anchor is not.
    Lingering,
}

struct Outlet {
    epoch: Epoch,
    stage: Stage,
    end: End,
    since: Instant,
    /// Set once it was offered to the program, unless that has opened it.
    span: Option<Opening>,
    counted_bytes: usize,
    is_ready: bool,
}

/// The outlets of a program that is migrating to this node, each with whether it has had a span.
pub(crate) struct Luggage(Vec<(Key, Outlet, bool)>);

pub(crate) struct Outlets {
    outlets: BTreeMap<Key, Box<Outlet>>,
    by_stream: BTreeMap<(Epoch, wasi::StreamId), Key>,
    /// Those that wait for room at a listener, in the order of their arrival.
    queue: Vec<(Epoch, u8, Key)>,
    ready: Vec<Key>,
    buffered: Buffered,
    due: Option<Instant>,
    spans: Spans,
}

/// What the rest of the service tells about programs.
impl Outlets {
    /// The number of connections to the programs of this node.
    pub(crate) fn len(&self) -> usize {
        self.outlets.len()
    }

    /// Whether a program has output that its tunnels have yet to take.
    pub(crate) fn has_output_of(&self, epoch: Epoch) -> bool {
        let mut keys =
            self.by_stream.range((epoch, wasi::StreamId(0))..=(epoch, wasi::StreamId(u64::MAX)));
        keys.any(|(_, key)| !self.outlets[key].end.has_output_ended())
    }

    /// A stream of a program has output, or room for input.
    pub(crate) fn handle_stream(&mut self, epoch: Epoch, stream: wasi::StreamId) {
        if let Some(&key) = self.by_stream.get(&(epoch, stream)) {
            self.touch(key);
        }
    }

    /// A stream of a program is gone, after all of its output was taken.
    pub(crate) fn handle_closed(&mut self, epoch: Epoch, stream: wasi::StreamId, is_reset: bool) {
        if let Some(&key) = self.by_stream.get(&(epoch, stream)) {
            self.detach(key, if is_reset { Ending::Aborted } else { Ending::Closed });
        }
    }

    /// A program has executed, so its listeners may have room.
    pub(crate) fn handle_slice(&mut self, epoch: Epoch) {
        let mut tried = [false; SCHED_PORTS_MAX];
        for place in 0..self.queue.len() {
            let (of, listener, key) = self.queue[place];
            if of == epoch && !core::mem::replace(&mut tried[usize::from(listener)], true) {
                self.touch(key);
            }
        }
    }

    /// Ends the connections of a program that is gone. Those that it has closed keep their output.
    pub(crate) fn end_all(&mut self, epoch: Epoch) {
        for key in self.keys_of(epoch) {
            let is_closed = self.outlets[&key].end.has_output_ended();
            if self.outlets[&key].stage != Stage::Lingering {
                self.detach(key, if is_closed { Ending::Closed } else { Ending::Stopped });
            }
        }
    }

    /// Drops the outlets of a frozen program without a word, because they may live on at another node.
    pub(crate) fn forget(&mut self, epoch: Epoch) {
        self.keys_of(epoch).into_iter().for_each(|key| self.remove(key));
    }

    /// A frozen program goes on, so its outlets make up for what they have missed.
    pub(crate) fn thaw(&mut self, epoch: Epoch, now: Instant) {
        for key in self.keys_of(epoch) {
            self.touch(key).into_iter().for_each(|outlet| outlet.end.resynchronize(now));
        }
    }

    /// Appends the outlets of a program, which is frozen from now on.
    pub(crate) fn save(&self, epoch: Epoch, writer: &mut Writer<'_>, now: Instant) {
        let keys = self.keys_of(epoch);
        writer.u32(keys.len() as u32);
        for key in keys {
            let outlet = &self.outlets[&key];
            writer.node_id(key.0).u64(key.1).u64(now.since(outlet.since).as_nanos());
            match outlet.stage {
                Stage::Silent(listener) => writer.u8(0).u64(listener.into()),
                Stage::Queued(listener) => writer.u8(1).u64(listener.into()),
                Stage::Joined(stream) => writer.u8(2).u64(stream.0),
                Stage::Lingering => writer.u8(3).u64(0),
            };
            outlet.end.save(writer.bool(outlet.span.is_some()));
        }
    }

    /// Adds the outlets of a program that has arrived.
    pub(crate) fn unpack(&mut self, run: &Run, Luggage(outlets): Luggage, now: Instant) {
        for (key, mut outlet, has_span) in outlets {
            self.remove(key);
            outlet.epoch = run.order.epoch;
            outlet.span = has_span.then(|| self.spans.open(&run.order, outlet.since)).flatten();
            outlet.end.resynchronize(now);
            self.insert(key, outlet);
        }
    }

    fn keys_of(&self, epoch: Epoch) -> Vec<Key> {
        self.outlets.iter().filter(|(_, it)| it.epoch == epoch).map(|(key, _)| *key).collect()
    }
}

/// The side of the tunnels.
impl Outlets {
    pub(super) fn new(spans: Spans) -> Outlets {
        let (outlets, by_stream, queue, ready, buffered, due) = Default::default();
        Outlets { outlets, by_stream, queue, ready, buffered, due, spans }
    }

    pub(super) fn has_work(&self) -> bool {
        !self.ready.is_empty()
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.due.filter(|_| !self.outlets.is_empty())
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        if self.due.take_if(|due| *due <= now).is_none() {
            return;
        }
        for (key, outlet) in self.outlets.iter_mut() {
            let at = outlet.poll_timeout();
            if at > now {
                self.due = Instant::earliest([self.due, Some(at.max(now + SCAN_GAP))]);
            } else if !core::mem::replace(&mut outlet.is_ready, true) {
                self.ready.push(*key);
            }
        }
    }

    pub(super) fn suspect(&mut self, peer: NodeId, now: Instant) {
        let outlets = self.outlets.range_mut((peer, 0)..=(peer, u64::MAX));
        outlets.for_each(|(_, outlet)| outlet.end.suspect(now));
        self.due = Some(now);
    }

    /// Adds the outlet of a stream that a program has opened.
    pub(super) fn add(&mut self, key: Key, epoch: Epoch, stream: wasi::StreamId, now: Instant) {
        self.insert(key, Outlet::new(epoch, Stage::Joined(stream), End::new(now), now));
    }

    fn insert(&mut self, key: Key, outlet: Outlet) {
        match outlet.stage {
            Stage::Joined(stream) => _ = self.by_stream.insert((outlet.epoch, stream), key),
            Stage::Queued(listener) => self.queue.push((outlet.epoch, listener, key)),
            Stage::Silent(_) | Stage::Lingering => {}
        }
        self.outlets.insert(key, Box::new(outlet));
        self.touch(key);
    }

    fn touch(&mut self, key: Key) -> Option<&mut Outlet> {
        let outlet = self.outlets.get_mut(&key)?;
        if !core::mem::replace(&mut outlet.is_ready, true) {
            self.ready.push(key);
        }
        Some(outlet)
    }

    /// Returns whether the tunnel exists.
    pub(super) fn handle_letter(
        &mut self,
        from: NodeId,
        letter: &Letter<'_>,
        runs: &mut Runs,
        now: Instant,
    ) -> bool {
        let key = (from, letter.number);
        if let Some(listener) = letter.listener.filter(|_| letter.segment.flags.has(Flags::OPEN))
            && !self.outlets.contains_key(&key)
            && self.outlets.len() < TUNNELS_MAX
            && runs.is_awake(letter.epoch)
        {
            self.insert(
                key,
                Outlet::new(letter.epoch, Stage::Silent(listener), End::new(now), now),
            );
        }
        let Some(epoch) = self.touch(key).map(|outlet| outlet.epoch) else { return false };
        let mut run = runs.touch_epoch(epoch);
        if run.as_ref().is_some_and(|run| run.is_frozen) {
            return true;
        }
        if let Some(run) = run.as_deref_mut().filter(|_| !letter.segment.data.is_empty()) {
            self.offer(key, run);
        }
        let Some(outlet) = self.outlets.get_mut(&key) else { return true };
        let stage = outlet.stage;
        let mut take = |bytes: &[u8]| match (stage, &mut run) {
            (Stage::Joined(stream), Some(run)) => run.process.streams_mut().send(stream, bytes),
            (Stage::Lingering, _) => bytes.len(),
            _ => 0,
        };
        outlet.end.handle_segment(&letter.segment, &mut take, now);
        true
    }

    pub(super) fn work(&mut self, runs: &mut Runs, post: &mut Post, now: Instant) {
        for key in core::mem::take(&mut self.ready) {
            let Some(epoch) = self.outlets.get(&key).map(|outlet| outlet.epoch) else { continue };
            let mut run = runs.touch_epoch(epoch);
            if !run.as_ref().is_some_and(|run| run.is_frozen) {
                run.iter_mut().for_each(|run| self.pump(key, run, now));
                self.send(key, run, post, now);
            }
            self.outlets.entry(key).and_modify(|outlet| outlet.is_ready = false);
        }
    }

    /// Offers a connection to its listener, unless that has happened.
    fn offer(&mut self, key: Key, run: &mut Run) {
        let Some(outlet) = self.outlets.get_mut(&key) else { return };
        let (Stage::Silent(listener) | Stage::Queued(listener)) = outlet.stage else { return };
        let (epoch, was_queued) = (outlet.epoch, outlet.stage == Stage::Queued(listener));
        if !was_queued {
            outlet.span = self.spans.open(&run.order, outlet.since);
        }
        match run.process.streams_mut().connect(listener.into()) {
            Ok(stream) => {
                outlet.stage = Stage::Joined(stream);
                self.by_stream.insert((epoch, stream), key);
                if was_queued {
                    self.queue.retain(|(.., other)| *other != key);
                    self.handle_slice(epoch);
                }
            }
            Err(Refusal::Full) if was_queued => {}
            Err(Refusal::Full) => {
                outlet.stage = Stage::Queued(listener);
                self.queue.push((epoch, listener, key));
            }
            Err(Refusal::NotListening) => self.detach(key, Ending::Refused),
        }
    }

    /// Moves output and the ends of both directions between a tunnel and its program.
    fn pump(&mut self, key: Key, run: &mut Run, now: Instant) {
        let Outlet { stage, ref end, since, .. } = *self.outlets[&key];
        match stage {
            _ if end.fate().is_some() => {}
            Stage::Silent(_) | Stage::Queued(_) if end.has_input_ended() => {
                self.detach(key, Ending::Closed);
            }
            Stage::Silent(_) if now < since + SILENT_FOR => {}
            _ => self.offer(key, run),
        }
        let Some(outlet) = self.outlets.get_mut(&key) else { return };
        let (end, streams) = (&mut outlet.end, run.process.streams_mut());
        let room = match outlet.stage {
            Stage::Joined(stream) => {
                streams.receive(stream, &mut |bytes| self.buffered.write(end, bytes));
                if streams.is_finished(stream) {
                    end.close();
                }
                if end.has_input_ended() {
                    streams.close(stream);
                }
                if streams.credit(stream) < CONTAINER_STREAM_BUFFER_BYTES / 2 {
                    streams.await_credit(stream);
                }
                streams.credit(stream)
            }
            Stage::Queued(_) => 0,
            Stage::Silent(_) | Stage::Lingering => CONTAINER_STREAM_BUFFER_BYTES,
        };
        end.set_room(room);
    }

    /// Sends what an outlet has to say, and removes it if that was its last word.
    fn send(&mut self, key: Key, run: Option<&mut Run>, post: &mut Post, now: Instant) {
        let Some(outlet) = self.outlets.get_mut(&key) else { return };
        if outlet.stage == Stage::Lingering {
            outlet.end.set_room(CONTAINER_STREAM_BUFFER_BYTES);
        }
        outlet.end.handle_timeout(now);
        while let Some(segment) = outlet.end.poll_segment(now) {
            post.send(
                key.0,
                &Letter { number: key.1, epoch: outlet.epoch, listener: None, segment },
            );
        }
        self.buffered.update(&mut outlet.counted_bytes, outlet.end.buffered_bytes());
        let Some(fate) = outlet.end.fate() else {
            return self.due = Instant::earliest([self.due, Some(outlet.poll_timeout())]);
        };
        let is_closed = fate == Fate::Closed || outlet.end.has_output_ended();
        if let (Stage::Joined(stream), Some(run)) = (outlet.stage, run) {
            let streams = run.process.streams_mut();
            if fate == Fate::Closed { streams.close(stream) } else { streams.abort(stream) }
        }
        self.detach(key, if is_closed { Ending::Closed } else { Ending::Reset });
        self.remove(key);
    }

    /// Parts a tunnel from its program. It lingers until the anchor has its output.
    fn detach(&mut self, key: Key, ending: Ending) {
        self.unlist(key);
        let Some(outlet) = self.touch(key) else { return };
        outlet.stage = Stage::Lingering;
        if ending == Ending::Closed {
            outlet.end.close()
        } else {
            outlet.end.abort_after_output()
        }
        let (span, traffic, epoch) = (outlet.span.take(), outlet.end.traffic(), outlet.epoch);
        if let Some(opening) = span {
            self.spans.end(opening, traffic, ending);
        }
        // Another connection may take its place.
        self.handle_slice(epoch);
    }

    fn remove(&mut self, key: Key) {
        self.unlist(key);
        if let Some(mut outlet) = self.outlets.remove(&key) {
            self.buffered.update(&mut outlet.counted_bytes, 0);
        }
    }

    fn unlist(&mut self, key: Key) {
        match self.outlets.get(&key).map(|outlet| (outlet.epoch, outlet.stage)) {
            Some((epoch, Stage::Joined(stream))) => _ = self.by_stream.remove(&(epoch, stream)),
            Some((_, Stage::Queued(_))) => self.queue.retain(|(.., other)| *other != key),
            _ => {}
        }
    }
}

impl Outlet {
    fn new(epoch: Epoch, stage: Stage, end: End, since: Instant) -> Outlet {
        Outlet { epoch, stage, end, since, span: None, counted_bytes: 0, is_ready: false }
    }

    fn poll_timeout(&self) -> Instant {
        match self.stage {
            Stage::Silent(_) => self.end.poll_timeout().min(self.since + SILENT_FOR),
            _ => self.end.poll_timeout(),
        }
    }
}

impl Luggage {
    /// The inverse of [`Outlets::save`].
    pub(crate) fn read(reader: &mut Reader<'_>, now: Instant) -> Result<Luggage, DecodeError> {
        let mut outlets: Vec<(Key, Outlet, bool)> = Vec::new();
        for _ in 0..reader.u32()? {
            let (key, age_nanos) = ((reader.node_id()?, reader.u64()?), reader.u64()?);
            let stage = match (reader.u8()?, reader.u64()?) {
                (0, listener) if listener < SCHED_PORTS_MAX as u64 => Stage::Silent(listener as u8),
                (1, listener) if listener < SCHED_PORTS_MAX as u64 => Stage::Queued(listener as u8),
                (2, stream) => Stage::Joined(wasi::StreamId(stream)),
                (3, 0) => Stage::Lingering,
                _ => return Err(DecodeError),
            };
            let since = Instant::from_nanos(now.as_nanos().saturating_sub(age_nanos));
            let (has_span, end) = (reader.bool()?, End::load(reader, now)?);
            outlets.push((key, Outlet::new(Epoch(0), stage, end, since), has_span));
        }
        Ok(Luggage(outlets))
    }
}
