//! Joins the streams of programs to TCP connections: from the proxy of any node, and to that of this one.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec::Vec;
use core::net::SocketAddr;

use base::{Duration, Instant};
use sched::Name;
use wasi::Refusal;

use super::runs::{Run, RunId, Runs};
use super::spans::{Ending, Opening, Spans, Traffic};
use crate::service::{StreamId, Streams};

/// A connection without data reaches the program after this time. The mesh's checks are gone by then.
const SILENT_FOR: Duration = Duration::from_millis(100);
/// The longest answer of the proxy to `CONNECT` that is read.
const ANSWER_MAX_BYTES: usize = 1_024;

enum Stage {
    /// It waits for data, or for room at this listener.
    Accepted {
        listener: usize,
        since: Instant,
    },
    /// It is being opened, for this service.
    Connecting(wasi::StreamId, Name),
    /// The proxy was asked for the service, and has answered this so far.
    Asking(wasi::StreamId, Vec<u8>),
    Open {
        stream: wasi::StreamId,
        is_closed: bool,
    },
}

struct Pipe {
    run: RunId,
    stage: Stage,
    /// Set once it was offered to the program, unless that has opened it.
    span: Option<Opening>,
    traffic: Traffic,
}

impl Pipe {
    fn new(run: RunId, stage: Stage) -> Pipe {
        Pipe { run, stage, span: None, traffic: Traffic::default() }
    }

    /// How it ends if it is cut off now.
    fn ending_or(&self, ending: Ending) -> Ending {
        if matches!(self.stage, Stage::Open { is_closed: true, .. }) {
            Ending::Closed
        } else {
            ending
        }
    }
}

pub(super) struct Pipes {
    proxy: SocketAddr,
    pipes: BTreeMap<StreamId, Pipe>,
    by_stream: BTreeMap<(RunId, wasi::StreamId), StreamId>,
    /// Those that have no stream yet, because they have been silent or their listener is full.
    silent: BTreeSet<(Instant, StreamId)>,
    refused: BTreeSet<(RunId, StreamId)>,
    /// What [`Pipes::work`] has to do: move bytes, open connections, and end them, by a reset or not.
    ready: BTreeSet<StreamId>,
    wanted: Vec<(RunId, wasi::StreamId, Name)>,
    ended: Vec<(StreamId, bool)>,
    spans: Spans,
}

impl Pipes {
    /// Programs reach services through the proxy at this address.
    pub(super) fn new(proxy: SocketAddr, spans: Spans) -> Pipes {
        Pipes {
            proxy,
            pipes: BTreeMap::new(),
            by_stream: BTreeMap::new(),
            silent: BTreeSet::new(),
            refused: BTreeSet::new(),
            ready: BTreeSet::new(),
            wanted: Vec::new(),
            ended: Vec::new(),
            spans,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.pipes.len()
    }

    /// Whether a run still has output on its way to a connection.
    pub(super) fn has_output_of(&self, run: RunId) -> bool {
        let all = self.by_stream.range((run, wasi::StreamId(0))..=(run, wasi::StreamId(u64::MAX)));
        all.into_iter()
            .any(|(_, id)| matches!(self.pipes[id].stage, Stage::Open { is_closed: false, .. }))
    }

    pub(super) fn has_work(&self) -> bool {
        !(self.ready.is_empty() && self.wanted.is_empty() && self.ended.is_empty())
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        if self.has_work() {
            Some(Instant::ORIGIN)
        } else {
            self.silent.first().map(|(until, _)| *until)
        }
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        while let Some(&(_, id)) = self.silent.first().filter(|(until, _)| *until <= now) {
            self.silent.pop_first();
            self.handle_ready(id);
        }
    }

    /// A connection has arrived for this listener of a run, or for none.
    pub(super) fn handle_accepted(
        &mut self,
        id: StreamId,
        target: Option<(RunId, usize)>,
        now: Instant,
    ) {
        let Some((run, listener)) = target else { return self.ended.push((id, true)) };
        self.pipes.insert(id, Pipe::new(run, Stage::Accepted { listener, since: now }));
        self.silent.insert((now + SILENT_FOR, id));
    }

    pub(super) fn handle_ready(&mut self, id: StreamId) {
        if self.pipes.contains_key(&id) {
            self.ready.insert(id);
        }
    }

    /// A connection is gone, or could not be opened.
    pub(super) fn handle_closed(&mut self, id: StreamId, runs: &mut Runs) {
        let Some(ending) = self.pipes.get(&id).map(|pipe| pipe.ending_or(Ending::Reset)) else {
            return;
        };
        let Some((run, stage)) = self.remove(id, ending) else { return };
        let Some(streams) = runs.touch(run).map(|run| run.process.streams_mut()) else { return };
        match stage {
            // The peer's end and the end of the connection come at once. Unread input must stay.
            Stage::Open { stream, is_closed: true } => streams.close(stream),
            stage => stage.stream().into_iter().for_each(|stream| streams.abort(stream)),
        }
    }

    /// A program wants a stream to a service.
    pub(super) fn open(&mut self, run: RunId, stream: wasi::StreamId, service: Name) {
        self.wanted.push((run, stream, service));
    }

    /// A stream of a program has output, or room for input.
    pub(super) fn handle_stream(&mut self, run: RunId, stream: wasi::StreamId) {
        self.ready.extend(self.by_stream.get(&(run, stream)));
    }

    /// A stream of a program is gone.
    pub(super) fn handle_stream_closed(
        &mut self,
        run: RunId,
        stream: wasi::StreamId,
        is_reset: bool,
    ) {
        self.wanted.retain(|it| (it.0, it.1) != (run, stream));
        if let Some(&id) = self.by_stream.get(&(run, stream)) {
            self.end(id, if is_reset { Ending::Aborted } else { Ending::Closed });
        }
    }

    /// A program has executed, so its listeners may have room.
    pub(super) fn handle_slice(&mut self, run: RunId) {
        let next = self.refused.range((run, StreamId::from_number(0))..).next();
        self.ready.extend(next.filter(|(of, _)| *of == run).map(|(_, id)| *id));
    }

    /// Ends the connections of a run. Those that it has closed keep their output.
    pub(super) fn end_all(&mut self, run: RunId) {
        self.wanted.retain(|it| it.0 != run);
        let all = self.pipes.iter().filter(|(_, pipe)| pipe.run == run);
        for (id, ending) in
            all.map(|(id, pipe)| (*id, pipe.ending_or(Ending::Stopped))).collect::<Vec<_>>()
        {
            self.end(id, ending);
        }
    }

    /// Moves all bytes that can be moved now.
    pub(super) fn work(&mut self, tcp: &mut dyn Streams, runs: &mut Runs, now: Instant) {
        for (run, stream, service) in core::mem::take(&mut self.wanted) {
            if let Some(id) = tcp.connect(self.proxy) {
                self.pipes.insert(id, Pipe::new(run, Stage::Connecting(stream, service)));
                self.by_stream.insert((run, stream), id);
            } else if let Some(run) = runs.touch(run) {
                run.process.streams_mut().abort(stream);
            }
        }
        for id in core::mem::take(&mut self.ready) {
            let Some(run) = self.pipes.get(&id).map(|pipe| pipe.run) else { continue };
            let Some(run) = runs.touch(run) else { continue };
            self.attach(id, tcp, run, now);
            if let Some(pipe) = self.pipes.get_mut(&id) {
                pipe.stage.ask(id, tcp, run.process.streams_mut());
                pipe.stage.pump(id, tcp, run.process.streams_mut(), &mut pipe.traffic);
            }
        }
        for (id, is_reset) in core::mem::take(&mut self.ended) {
            if is_reset { tcp.get(id).abort() } else { tcp.get(id).close() }
        }
    }

    /// Offers an accepted connection to its listener.
    fn attach(&mut self, id: StreamId, tcp: &mut dyn Streams, run: &mut Run, now: Instant) {
        let Some(pipe) = self.pipes.get_mut(&id) else { return };
        let Stage::Accepted { listener, since } = pipe.stage else { return };
        let until = since + SILENT_FOR;
        if tcp.is_finished(id) {
            return self.end(id, Ending::Closed);
        }
        if tcp.get(id).readable() == 0 && now < until {
            return;
        }
        self.silent.remove(&(until, id));
        if pipe.span.is_none() {
            pipe.span = self.spans.open(&run.order.replica, run.ports[listener], since);
        }
        match run.process.streams_mut().connect(listener) {
            Ok(stream) => {
                let run = pipe.run;
                pipe.stage = Stage::Open { stream, is_closed: false };
                self.by_stream.insert((run, stream), id);
                if self.refused.remove(&(run, id)) {
                    self.handle_slice(run);
                }
            }
            Err(Refusal::Full) => _ = self.refused.insert((pipe.run, id)),
            Err(Refusal::NotListening) => self.end(id, Ending::Refused),
        }
    }

    fn end(&mut self, id: StreamId, ending: Ending) {
        self.remove(id, ending);
        self.ended.push((id, ending != Ending::Closed));
    }

    fn remove(&mut self, id: StreamId, ending: Ending) -> Option<(RunId, Stage)> {
        let pipe = self.pipes.remove(&id)?;
        if let Some(opening) = pipe.span {
            self.spans.end(opening, pipe.traffic, ending);
        }
        if let Some(stream) = pipe.stage.stream() {
            self.by_stream.remove(&(pipe.run, stream));
        }
        if let Stage::Accepted { since, .. } = pipe.stage {
            self.silent.remove(&(since + SILENT_FOR, id));
            self.refused.remove(&(pipe.run, id));
        }
        // Another connection may take its place.
        self.handle_slice(pipe.run);
        Some((pipe.run, pipe.stage))
    }
}

impl Stage {
    fn stream(&self) -> Option<wasi::StreamId> {
        match self {
            Stage::Accepted { .. } => None,
            Stage::Connecting(stream, _)
            | Stage::Asking(stream, _)
            | Stage::Open { stream, .. } => Some(*stream),
        }
    }

    /// Asks the proxy for a service, and reads its answer, but nothing behind that.
    fn ask(&mut self, id: StreamId, tcp: &mut dyn Streams, streams: &mut wasi::Streams) {
        if let Stage::Connecting(stream, service) = self {
            // It fits the smallest buffer, which takes nothing before the connection is established.
            let request = format!("CONNECT {service}:1 HTTP/1.1\r\nHost: {service}\r\n\r\n");
            if tcp.get(id).send(request.as_bytes()) > 0 {
                *self = Stage::Asking(*stream, Vec::new());
            }
        }
        let Stage::Asking(stream, answer) = self else { return };
        let is_whole =
            |answer: &[u8]| answer.ends_with(b"\r\n\r\n") || answer.len() == ANSWER_MAX_BYTES;
        while !is_whole(answer) && tcp.get(id).readable() > 0 {
            tcp.get(id).receive(|bytes| {
                answer.push(bytes[0]);
                1
            });
        }
        if answer.ends_with(b"\r\n\r\n") && answer.starts_with(b"HTTP/1.1 200") {
            streams.handle_connected(*stream);
            *self = Stage::Open { stream: *stream, is_closed: false };
        } else if is_whole(answer) || tcp.is_finished(id) {
            streams.abort(*stream);
        }
    }

    /// Moves bytes and the end of the stream, in both directions.
    fn pump(
        &mut self,
        id: StreamId,
        tcp: &mut dyn Streams,
        streams: &mut wasi::Streams,
        traffic: &mut Traffic,
    ) {
        let Stage::Open { stream, is_closed } = self else { return };
        let mut moved = 1;
        while core::mem::take(&mut moved) > 0 {
            tcp.get(id).receive(|bytes| {
                let count = streams.send(*stream, bytes);
                (moved, traffic.received) = (moved + count, traffic.received + count);
                count
            });
            streams.receive(*stream, &mut |bytes| {
                let count = tcp.get(id).send(bytes);
                (moved, traffic.sent) = (moved + count, traffic.sent + count);
                count
            });
        }
        if tcp.is_finished(id) {
            streams.close(*stream);
        }
        if streams.is_finished(*stream) && !core::mem::replace(is_closed, true) {
            tcp.get(id).half_close();
        }
    }
}
