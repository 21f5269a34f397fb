//! Opens the connections of programs to services, by asking this node's proxy.

use alloc::format;
use alloc::vec::Vec;

use sched::{Epoch, Name};
use service::{Stream, StreamId, Streams};

use crate::addresses;
use crate::runs::{RunningReplica, RunningReplicas};

const ACCEPTED: &[u8] = b"HTTP/1.1 200";
const HEAD_END: &[u8] = b"\r\n\r\n";

struct Call {
    epoch: Epoch,
    /// `None` once the program has given up.
    stream: Option<wasi::StreamId>,
    service: Name,
    connection: Option<StreamId>,
    is_closed: bool,
    is_ready: bool,
}

/// The connections that are being opened. The limits of the programs bound their number.
#[derive(Default)]
pub(crate) struct Calls(Vec<Call>);

impl Calls {
    /// A program wants a stream to a service.
    pub(crate) fn open(&mut self, epoch: Epoch, stream: wasi::StreamId, service: Name) {
        let (stream, connection) = (Some(stream), None);
        self.0.push(Call { epoch, stream, service, connection, is_closed: false, is_ready: true });
    }

    /// A stream of a program is gone, or with `None` all of them.
    pub(crate) fn cancel(&mut self, epoch: Epoch, stream: Option<wasi::StreamId>) {
        let is_meant = |call: &&mut Call| {
            call.epoch == epoch && stream.is_none_or(|it| call.stream == Some(it))
        };
        self.0.iter_mut().filter(is_meant).for_each(|it| (it.stream, it.is_ready) = (None, true));
    }

    pub(super) fn has_work(&self) -> bool {
        self.0.iter().any(|call| call.is_ready)
    }

    pub(super) fn handle_ready(&mut self, id: StreamId) {
        self.0.iter_mut().for_each(|call| call.is_ready |= call.connection == Some(id));
    }

    pub(super) fn handle_closed(&mut self, id: StreamId) {
        let calls = self.0.iter_mut().filter(|call| call.connection == Some(id));
        calls.for_each(|call| (call.is_closed, call.is_ready) = (true, true));
    }

    /// The next connection that the proxy has established, with its program and stream.
    pub(super) fn poll_answered<'a>(
        &mut self,
        streams: &mut dyn Streams,
        runs: &'a mut RunningReplicas,
    ) -> Option<(StreamId, &'a RunningReplica, wasi::StreamId)> {
        while let Some(index) = self.0.iter().position(|call| call.is_ready) {
            let call = &mut self.0[index];
            call.is_ready = false;
            let run = runs.touch_epoch(call.epoch).filter(|_| call.stream.is_some());
            let Some(is_accepted) = run.map_or(Some(false), |run| call.advance(run, streams))
            else {
                continue;
            };
            let Call { epoch, stream, connection, .. } = self.0.remove(index);
            if let (true, Some(id), Some(stream)) = (is_accepted, connection, stream) {
                let run = runs.touch_epoch(epoch)?;
                run.process.streams_mut().handle_connected(stream);
                return Some((id, run, stream));
            }
            connection.into_iter().for_each(|id| streams.get(id).abort());
            if let Some((run, stream)) = runs.touch_epoch(epoch).zip(stream) {
                run.process.streams_mut().abort(stream);
            }
        }
        None
    }
}

impl Call {
    /// Returns whether the proxy has accepted it, once that is known.
    fn advance(&mut self, run: &RunningReplica, streams: &mut dyn Streams) -> Option<bool> {
        if let Some(id) = self.connection {
            return if self.is_closed { Some(false) } else { read_answer(streams.get(id)) };
        }
        let (from, service) = (addresses::of(run.assignment.origin, 0), &self.service);
        self.connection = streams.connect_locally(from.into(), mesh::MESH_PORT);
        let Some(id) = self.connection else { return Some(false) };
        // It fits the smallest buffer, and so does the head of an answer that accepts it.
        streams
            .get(id)
            .send(format!("CONNECT {service}:1 HTTP/1.1\r\nHost: {service}\r\n\r\n").as_bytes());
        None
    }
}

/// Reads the answer of the proxy, but nothing behind that.
fn read_answer(mut stream: Stream<'_>) -> Option<bool> {
    let mut is_accepted = stream.is_finished().then_some(false);
    stream.receive(|bytes| {
        let is_refused = !bytes.starts_with(&ACCEPTED[..bytes.len().min(ACCEPTED.len())]);
        let end = bytes.windows(HEAD_END.len()).position(|it| it == HEAD_END);
        is_accepted = if is_refused { Some(false) } else { end.map(|_| true) };
        end.map_or(0, |end| end + HEAD_END.len())
    });
    is_accepted
}
