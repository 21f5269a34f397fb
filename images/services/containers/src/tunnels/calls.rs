//! Opens the connections of programs to services and outside hosts, by asking this node's proxy.

use alloc::string::String;
use alloc::vec::Vec;
use core::net::SocketAddr;

use sched::Epoch;
use service::{Stream, StreamId, Streams};
use telemetry::{Probe, ProgramCall};
use trace::SpanContext;

use super::shares::{Permit, Shares};
use crate::addresses;
use crate::callees::Callee;
use crate::ids::ProgramStream;
use crate::runs::{RunningReplica, RunningReplicas};

const ACCEPTED: &[u8] = b"HTTP/1.1 200";
const HEAD_END: &[u8] = b"\r\n\r\n";

/// Whether the proxy has accepted a call, or else its reason if it has given one.
type Answer = Result<(), Option<String>>;

/// A connection of a program that is being opened.
struct Call {
    epoch: Epoch,
    /// `None` once the program has given up.
    stream: Option<wasi::StreamId>,
    callee: Callee,
    parent: Option<SpanContext>,
    /// The program's port as a client of the proxy, by which the mesh finds the parent.
    port: u16,
    from: Option<SocketAddr>,
    permit: Option<Permit>,
    connection: Option<StreamId>,
    is_closed: bool,
    /// Whether something has happened that [`Calls::poll_answered`] has not seen.
    is_ready: bool,
}

/// The connections that are being opened. The limits of the programs bound their number.
pub(crate) struct Calls {
    calls: Vec<Call>,
    last_port: u16,
    pub(super) shares: Shares,
    /// Why calls have failed, for the logs of their replicas. They are taken in the same iteration.
    pub(crate) refusals: Vec<(Epoch, String)>,
    probe: Probe,
}

/// A connection that the proxy has accepted.
pub(super) struct Established {
    pub(super) connection: StreamId,
    /// The proxy's connection to the instance, if that is a container.
    pub(super) onward: Option<StreamId>,
    _permit: Option<Permit>,
}

impl Calls {
    pub(super) fn new(probe: Probe) -> Calls {
        Calls {
            calls: Vec::new(),
            last_port: 0,
            shares: Shares::default(),
            refusals: Vec::new(),
            probe,
        }
    }

    /// A program wants a stream to a service.
    pub(crate) fn open(
        &mut self,
        ProgramStream { epoch, stream }: ProgramStream,
        callee: Callee,
        parent: Option<SpanContext>,
    ) {
        self.last_port = self.last_port.wrapping_add(1);
        while self.calls.iter().any(|call| call.epoch == epoch && call.port == self.last_port) {
            self.last_port = self.last_port.wrapping_add(1);
        }
        let stream = Some(stream);
        let port = self.last_port;
        self.calls.push(Call {
            epoch,
            stream,
            callee,
            parent,
            port,
            from: None,
            permit: None,
            connection: None,
            is_closed: false,
            is_ready: true,
        });
    }

    /// A stream of a program is gone, or with `None` all of them.
    pub(crate) fn cancel(&mut self, epoch: Epoch, stream: Option<wasi::StreamId>) {
        let is_meant = |call: &&mut Call| {
            call.epoch == epoch && stream.is_none_or(|it| call.stream == Some(it))
        };
        for call in self.calls.iter_mut().filter(is_meant) {
            call.stream = None;
            call.is_ready = true;
        }
    }

    /// The process of this epoch is no longer lent, so its calls go on.
    pub(super) fn handle_return(&mut self, epoch: Epoch) {
        for call in &mut self.calls {
            call.is_ready |= call.epoch == epoch;
        }
    }

    pub(super) fn has_work(&self) -> bool {
        self.calls.iter().any(|call| call.is_ready)
    }

    pub(super) fn handle_ready(&mut self, id: StreamId) {
        for call in &mut self.calls {
            call.is_ready |= call.connection == Some(id);
        }
    }

    pub(super) fn handle_closed(&mut self, id: StreamId) {
        for call in self.calls.iter_mut().filter(|call| call.connection == Some(id)) {
            call.is_closed = true;
            call.is_ready = true;
        }
    }

    /// The next connection that the proxy has established, with its program and stream.
    pub(super) fn poll_answered<'a>(
        &mut self,
        streams: &mut dyn Streams,
        runs: &'a mut RunningReplicas,
    ) -> Option<(Established, &'a RunningReplica, wasi::StreamId)> {
        while let Some(index) = self.calls.iter().position(|call| call.is_ready) {
            let call = &mut self.calls[index];
            call.is_ready = false;
            if runs.recall(call.epoch).is_some() {
                continue;
            }
            let run = runs.touch_epoch(call.epoch).filter(|_| call.stream.is_some());
            let Some(answer) = run.map_or(Some(Err(None)), |run| {
                call.advance(run, streams, &mut self.shares, &self.probe)
            }) else {
                continue;
            };
            let Call { epoch, stream, callee, connection, from, permit, .. } =
                self.calls.remove(index);
            let is_accepted = answer.is_ok();
            if let Err(Some(reason)) = answer {
                self.refusals.push((epoch, callee.explain(&reason)));
            }
            let known = &mut self.probe.get().calls;
            let index = known.iter().position(|call| Some(call.from) == from);
            let onward =
                index.and_then(|index| known.swap_remove(index).onward).map(StreamId::from_number);
            if let (true, Some(id), Some(stream)) = (is_accepted, connection, stream) {
                let run = runs.touch_epoch(epoch)?;
                run.process.streams_mut().handle_connected(stream);
                return Some((
                    Established { connection: id, onward, _permit: permit },
                    run,
                    stream,
                ));
            }
            if let Some(id) = connection {
                streams.get(id).abort();
            }
            if let Some((run, stream)) = runs.touch_epoch(epoch).zip(stream) {
                run.process.streams_mut().abort(stream);
            }
        }
        None
    }
}

impl Call {
    /// Connects to the proxy, or reads its answer. Returns that, once it is known.
    fn advance(
        &mut self,
        run: &RunningReplica,
        streams: &mut dyn Streams,
        shares: &mut Shares,
        probe: &Probe,
    ) -> Option<Answer> {
        if let Some(id) = self.connection {
            return if self.is_closed { Some(Err(None)) } else { read_answer(streams.get(id)) };
        }
        let ip = *addresses::of(run.assignment.origin, 0).ip();
        let from = SocketAddr::from((ip, self.port));
        let room = streams.room();
        // A call takes two of the node's connections: to the proxy, and from there to the instance.
        let free = room.outgoing / 2;
        self.permit = shares.take(&run.assignment.replica.container, free);
        self.connection =
            self.permit.as_ref().and_then(|_| streams.connect_locally(from, mesh::MESH_PORT));
        let Some(id) = self.connection else { return Some(Err(None)) };
        self.from = Some(from);
        probe.get().calls.push(ProgramCall { from, parent: self.parent, onward: None });
        // The request fits the smallest buffer, and so does the head of its answer.
        streams.get(id).send(self.callee.request(&run.assignment.replica.container).as_bytes());
        None
    }
}

/// Reads the answer of the proxy, but nothing behind that.
fn read_answer(mut stream: Stream<'_>) -> Option<Answer> {
    let mut answer = stream.is_finished().then_some(Err(None));
    stream.receive(|bytes| {
        let is_refused = !bytes.starts_with(&ACCEPTED[..bytes.len().min(ACCEPTED.len())]);
        let end = bytes.windows(HEAD_END.len()).position(|it| it == HEAD_END);
        answer = if is_refused { Some(Err(reason_in(bytes))) } else { end.map(|_| Ok(())) };
        end.map_or(0, |end| end + HEAD_END.len())
    });
    answer
}

fn reason_in(head: &[u8]) -> Option<String> {
    let head = String::from_utf8_lossy(head);
    let mut fields =
        head.lines().take_while(|it| !it.is_empty()).filter_map(|it| it.split_once(": "));
    fields
        .find(|(name, _)| name.eq_ignore_ascii_case(proxy::ERROR_FIELD))
        .map(|(_, text)| text.into())
}
