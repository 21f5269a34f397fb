//! The ends of tunnels at the owner of a replica. Each is joined to a stream of the program, and moves with
//! it.

mod crashes;
mod crowding;
mod end;
mod moving;
mod tracing;

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use base::limits::{CONTAINER_STREAM_BUFFER_BYTES, SCHED_PORTS_MAX, TUNNELS_MAX};
use base::{Instant, NodeId};
use sched::Epoch;
use tunnel::{End, Fate, Flags, Segment};
use wasi::Refusal;

use super::SCAN_GAP;
use super::batcher::{Buffered, Envelope, Letter, SegmentBatcher};
use super::shares::Shares;
use crate::ids::ProgramStream;
use crate::runs::{RunningReplica, RunningReplicas};
use crate::spans::{CloseReason, Spans};
use end::{ProgramEnd, SILENT_FOR, Stage, traffic_of};
pub(crate) use moving::MovedEnds;

/// Identifies a tunnel. The tunnels of one node are neighbours in the order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    /// The node of the client end.
    pub(super) node: NodeId,
    /// The number that the client end has chosen.
    pub(super) number: u64,
}

/// A connection that waits for room at a listener.
#[derive(Clone, Copy)]
struct Waiting {
    epoch: Epoch,
    listener: u8,
    key: Key,
}

pub(crate) struct ProgramEnds {
    program_ends: BTreeMap<Key, Box<ProgramEnd>>,
    /// Invariant: exactly the ends that are [`Stage::Joined`].
    by_stream: BTreeMap<ProgramStream, Key>,
    /// The ends that are [`Stage::Queued`], in the order of their arrival.
    queue: Vec<Waiting>,
    /// The programs that keep a connection waiting.
    crowded: Vec<Epoch>,
    ready: Vec<Key>,
    /// The ends that are ready, but whose processes are lent.
    parked: Vec<(Epoch, Key)>,
    buffered: Buffered,
    due: Option<Instant>,
    pub(super) shares: Shares,
    pub(crate) spans: Spans,
}

/// What the rest of the service tells about programs.
impl ProgramEnds {
    /// The number of connections to the programs of this node.
    pub(crate) fn len(&self) -> usize {
        self.program_ends.len()
    }

    /// Whether a program has output that its tunnels have yet to take.
    pub(crate) fn has_output_of(&self, epoch: Epoch) -> bool {
        let stream = |number| ProgramStream { epoch, stream: wasi::StreamId(number) };
        let mut keys = self.by_stream.range(stream(0)..=stream(u64::MAX));
        keys.any(|(_, key)| !self.program_ends[key].end.has_output_ended())
    }

    /// A stream of a program has output, or room for input.
    pub(crate) fn handle_stream(&mut self, epoch: Epoch, stream: wasi::StreamId) {
        if let Some(&key) = self.by_stream.get(&ProgramStream { epoch, stream }) {
            self.touch(key);
        }
    }

    /// A stream of a program is gone, after all of its output was taken.
    pub(crate) fn handle_closed(&mut self, epoch: Epoch, stream: wasi::StreamId, is_reset: bool) {
        self.spans.close_stream(ProgramStream { epoch, stream }, is_reset);
        if let Some(&key) = self.by_stream.get(&ProgramStream { epoch, stream }) {
            self.detach(key, if is_reset { CloseReason::Aborted } else { CloseReason::Closed });
        }
    }

    /// A program has executed, so its listeners may have room.
    pub(crate) fn handle_slice(&mut self, epoch: Epoch) {
        let mut tried = [false; SCHED_PORTS_MAX];
        for index in 0..self.queue.len() {
            let Waiting { epoch: of, listener, key } = self.queue[index];
            if of == epoch && !core::mem::replace(&mut tried[usize::from(listener)], true) {
                self.touch(key);
            }
        }
    }

    /// Ends the connections of a program that is gone. Those that it has closed keep their output.
    pub(crate) fn end_all(&mut self, epoch: Epoch) {
        // Each of them would search the queue.
        self.queue.retain(|waiting| waiting.epoch != epoch);
        for key in self.keys_of(epoch) {
            let is_closed = self.program_ends[&key].end.has_output_ended();
            if self.program_ends[&key].stage != Stage::Lingering {
                self.detach(
                    key,
                    if is_closed { CloseReason::Closed } else { CloseReason::Stopped },
                );
            }
        }
    }

    fn keys_of(&self, epoch: Epoch) -> Vec<Key> {
        self.program_ends.iter().filter(|(_, it)| it.epoch == epoch).map(|(key, _)| *key).collect()
    }
}

/// The side of the tunnels.
impl ProgramEnds {
    pub(super) fn new(spans: Spans) -> ProgramEnds {
        ProgramEnds {
            program_ends: BTreeMap::new(),
            by_stream: BTreeMap::new(),
            queue: Vec::new(),
            crowded: Vec::new(),
            ready: Vec::new(),
            parked: Vec::new(),
            buffered: Buffered::default(),
            due: None,
            shares: Shares::default(),
            spans,
        }
    }

    pub(super) fn has_work(&self) -> bool {
        !self.ready.is_empty()
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.due.filter(|_| !self.program_ends.is_empty())
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        if self.due.take_if(|due| *due <= now).is_none() {
            return;
        }
        for (key, program_end) in self.program_ends.iter_mut() {
            let at = program_end.poll_timeout();
            if at > now {
                self.due = Instant::earliest([self.due, Some(at.max(now + SCAN_GAP))]);
            } else if !core::mem::replace(&mut program_end.is_ready, true) {
                self.ready.push(*key);
            }
        }
    }

    pub(super) fn suspect(&mut self, peer: NodeId, now: Instant) {
        let key = |number| Key { node: peer, number };
        for (_, program_end) in self.program_ends.range_mut(key(0)..=key(u64::MAX)) {
            program_end.end.suspect(now);
        }
        self.due = Some(now);
    }

    /// Adds the program end of a stream that a program has opened.
    pub(super) fn add(&mut self, key: Key, epoch: Epoch, stream: wasi::StreamId, now: Instant) {
        self.insert(key, ProgramEnd::new(epoch, Stage::Joined(stream), End::new(now), now));
    }

    fn insert(&mut self, key: Key, program_end: ProgramEnd) {
        match program_end.stage {
            Stage::Joined(stream) => {
                _ = self.by_stream.insert(ProgramStream { epoch: program_end.epoch, stream }, key)
            }
            Stage::Queued(listener) => {
                self.queue.push(Waiting { epoch: program_end.epoch, listener, key })
            }
            Stage::Silent(_) | Stage::Lingering => {}
        }
        self.program_ends.insert(key, Box::new(program_end));
        self.touch(key);
    }

    fn touch(&mut self, key: Key) -> Option<&mut ProgramEnd> {
        let program_end = self.program_ends.get_mut(&key)?;
        if !core::mem::replace(&mut program_end.is_ready, true) {
            self.ready.push(key);
        }
        Some(program_end)
    }

    /// The process of this epoch has had a job, and is no longer lent.
    pub(super) fn handle_return(&mut self, epoch: Epoch) {
        self.ready.extend(self.parked.extract_if(.., |it| it.0 == epoch).map(|(_, key)| key));
        self.handle_slice(epoch);
    }

    /// The epoch of the program that a letter from a client end is for.
    pub(super) fn addressee(&self, from: NodeId, letter: &Letter<'_>) -> Epoch {
        let key = Key { node: from, number: letter.number };
        self.program_ends.get(&key).map_or(letter.epoch, |program_end| program_end.epoch)
    }

    /// Handles a letter from a client end, which may open a tunnel. Returns whether the tunnel exists. The
    /// process of its addressee must not be lent.
    pub(super) fn handle_letter(
        &mut self,
        from: NodeId,
        letter: &Letter<'_>,
        runs: &mut RunningReplicas,
        now: Instant,
    ) -> bool {
        let key = Key { node: from, number: letter.number };
        if let Some(listener) = letter.listener.filter(|_| letter.segment.flags.has(Flags::OPEN))
            && !self.program_ends.contains_key(&key)
            && runs.is_awake(letter.epoch)
            && let Some(run) = runs.touch_epoch(letter.epoch)
            && let free = TUNNELS_MAX.saturating_sub(self.program_ends.len())
            && let permit @ Some(_) = self.shares.take(&run.assignment.replica.container, free)
        {
            let program_end =
                ProgramEnd::new(letter.epoch, Stage::Silent(listener), End::new(now), now);
            self.insert(key, ProgramEnd { permit, ..program_end });
        }
        let Some(epoch) = self.touch(key).map(|program_end| program_end.epoch) else {
            return false;
        };
        let run = runs.touch_epoch(epoch);
        if run.as_ref().is_some_and(|run| run.is_frozen) {
            return true;
        }
        if !letter.segment.is_note() {
            self.handle_segment(key, &letter.segment, run, now);
        } else if let Some(run) = run {
            self.handle_label(key, letter.segment.data, run, now);
        }
        true
    }

    fn handle_segment(
        &mut self,
        key: Key,
        segment: &Segment<'_>,
        mut run: Option<&mut RunningReplica>,
        now: Instant,
    ) {
        if let Some(run) = run.as_deref_mut().filter(|_| !segment.data.is_empty()) {
            self.offer(key, run);
        }
        let Some(program_end) = self.program_ends.get_mut(&key) else { return };
        let stage = program_end.stage;
        let epoch = program_end.epoch;
        let mut is_unwanted = false;
        let mut take = |bytes: &[u8]| match (stage, &mut run) {
            (Stage::Joined(stream), Some(run)) => {
                if run.process.streams().is_outbound(stream) {
                    self.spans.note_input(ProgramStream { epoch, stream }, now);
                } else if !program_end.awaits_response {
                    program_end.awaits_response = crashes::begins_request(bytes);
                }
                run.process.streams_mut().send(stream, bytes)
            }
            (Stage::Lingering, _) => {
                is_unwanted = true;
                bytes.len()
            }
            _ => 0,
        };
        program_end.end.handle_segment(segment, &mut take, now);
        program_end.label.handle_segment(segment);
        // As in TCP, a peer that goes on sending learns that nobody reads it.
        if is_unwanted {
            program_end.end.abort_after_output();
        }
    }

    pub(super) fn work(
        &mut self,
        runs: &mut RunningReplicas,
        batcher: &mut SegmentBatcher,
        now: Instant,
    ) {
        for key in core::mem::take(&mut self.ready) {
            let Some(epoch) = self.program_ends.get(&key).map(|program_end| program_end.epoch)
            else {
                continue;
            };
            if runs.recall(epoch).is_some() {
                self.parked.push((epoch, key));
                continue;
            }
            let mut run = runs.touch_epoch(epoch);
            if !run.as_ref().is_some_and(|run| run.is_frozen) {
                if let Some(run) = &mut run {
                    self.pump(key, run, now);
                    self.note_waiting(key, run, now);
                }
                self.send(key, run, batcher, now);
            }
            self.program_ends.entry(key).and_modify(|program_end| program_end.is_ready = false);
        }
        self.ask_for_room(runs, batcher, now);
    }

    /// Offers a connection to its listener, unless that has happened.
    fn offer(&mut self, key: Key, run: &mut RunningReplica) {
        let Some(program_end) = self.program_ends.get_mut(&key) else { return };
        let (Stage::Silent(listener) | Stage::Queued(listener)) = program_end.stage else { return };
        let epoch = program_end.epoch;
        let was_queued = program_end.stage == Stage::Queued(listener);
        match run.process.streams_mut().connect(listener.into()) {
            Ok(stream) => {
                program_end.stage = Stage::Joined(stream);
                self.by_stream.insert(ProgramStream { epoch, stream }, key);
                if was_queued {
                    self.queue.retain(|waiting| waiting.key != key);
                    self.handle_slice(epoch);
                }
            }
            Err(Refusal::Full) if was_queued => {}
            Err(Refusal::Full) => {
                program_end.stage = Stage::Queued(listener);
                self.queue.push(Waiting { epoch, listener, key });
            }
            Err(Refusal::NotListening) => self.detach(key, CloseReason::Refused),
        }
    }

    /// Moves output and the ends of both directions between a tunnel and its program.
    fn pump(&mut self, key: Key, run: &mut RunningReplica, now: Instant) {
        let ProgramEnd { stage, ref end, since, .. } = *self.program_ends[&key];
        match stage {
            _ if end.fate().is_some() => {}
            Stage::Silent(_) | Stage::Queued(_) if end.has_input_ended() => {
                self.detach(key, CloseReason::Closed);
            }
            Stage::Silent(_) if now < since + SILENT_FOR => {}
            _ => self.offer(key, run),
        }
        let Some(program_end) = self.program_ends.get_mut(&key) else { return };
        let end = &mut program_end.end;
        let streams = run.process.streams_mut();
        let sent = traffic_of(end).sent;
        let room = match program_end.stage {
            Stage::Joined(stream) => {
                streams.receive(stream, &mut |bytes| self.buffered.write(end, bytes));
                if streams.is_finished(stream) {
                    end.close();
                }
                // A client that never closes its side must not keep one of the program's few streams.
                if end.has_input_ended() || end.has_output_ended() && streams.is_abandoned(stream) {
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
        if traffic_of(end).sent > sent {
            program_end.awaits_response = false;
            if let Some(request) = &mut program_end.request {
                request.answered = Some(now);
            }
            if let Stage::Joined(stream) = program_end.stage
                && streams.is_outbound(stream)
            {
                self.trace_output(
                    key,
                    ProgramStream { epoch: run.assignment.epoch, stream },
                    streams.cause(stream),
                    now,
                );
            }
        }
    }

    /// Sends what a program end has to say, and removes it if that was its last word.
    fn send(
        &mut self,
        key: Key,
        run: Option<&mut RunningReplica>,
        batcher: &mut SegmentBatcher,
        now: Instant,
    ) {
        let Some(program_end) = self.program_ends.get_mut(&key) else { return };
        if program_end.stage == Stage::Lingering {
            program_end.end.set_room(CONTAINER_STREAM_BUFFER_BYTES);
        }
        program_end.end.handle_timeout(now);
        let envelope =
            Envelope { to: key.node, number: key.number, epoch: program_end.epoch, listener: None };
        batcher.drain(&mut program_end.end, &mut program_end.label, envelope, now);
        self.buffered.update(&mut program_end.counted_bytes, program_end.end.buffered_bytes());
        let Some(fate) = program_end.end.fate() else {
            self.due = Instant::earliest([self.due, Some(program_end.poll_timeout())]);
            return;
        };
        let is_closed = fate == Fate::Closed || program_end.end.has_output_ended();
        if let (Stage::Joined(stream), Some(run)) = (program_end.stage, run) {
            let streams = run.process.streams_mut();
            if fate == Fate::Closed { streams.close(stream) } else { streams.abort(stream) }
        }
        self.detach(key, if is_closed { CloseReason::Closed } else { CloseReason::Reset });
        self.remove(key);
    }

    /// Parts a tunnel from its program. It lingers until the client end has its output.
    fn detach(&mut self, key: Key, reason: CloseReason) {
        self.unlist(key);
        let Some(program_end) = self.touch(key) else { return };
        program_end.stage = Stage::Lingering;
        program_end.crowding.due = None;
        if reason == CloseReason::Closed {
            program_end.end.close()
        } else {
            program_end.end.abort_after_output()
        }
        let epoch = program_end.epoch;
        self.end_request(key, reason);
        // Another connection may take its place.
        self.handle_slice(epoch);
    }

    fn remove(&mut self, key: Key) {
        self.end_request(key, CloseReason::Moved);
        self.unlist(key);
        if let Some(mut program_end) = self.program_ends.remove(&key) {
            self.buffered.update(&mut program_end.counted_bytes, 0);
        }
    }

    /// Takes an end out of `by_stream` or `queue`, before its stage changes.
    fn unlist(&mut self, key: Key) {
        match self.program_ends.get(&key).map(|program_end| (program_end.epoch, program_end.stage))
        {
            Some((epoch, Stage::Joined(stream))) => {
                _ = self.by_stream.remove(&ProgramStream { epoch, stream })
            }
            Some((_, Stage::Queued(_))) => self.queue.retain(|waiting| waiting.key != key),
            _ => {}
        }
    }
}
