//! Follows the labels of clients, and finds the request for which a program makes a call.

use base::Instant;
use sched::{Epoch, Name};
use telemetry::Label;
use trace::{OpenSpan, SpanContext};
use wasi::StreamId;

use super::{Key, ProgramEnds, Stage, traffic_of};
use crate::ids::ProgramStream;
use crate::runs::RunningReplica;
use crate::spans::{CloseReason, RequestSpan, Spans};

impl ProgramEnds {
    /// The next bytes of a client belong to another request, unless the label is a repetition.
    pub(super) fn handle_label(
        &mut self,
        key: Key,
        note: &[u8],
        run: &mut RunningReplica,
        now: Instant,
    ) {
        let (Ok(label), Some(program_end)) = (Label::decode(note), self.program_ends.get(&key))
        else {
            return;
        };
        let reason = match &label {
            _ if program_end.stage == Stage::Lingering => return,
            Label::Span(parent) if program_end.parent == Some(parent.span_id) => return,
            _ if program_end.end.has_output_ended() => CloseReason::Closed,
            Label::Span(_) | Label::Answered => CloseReason::Answered,
            Label::Abandoned => CloseReason::Reset,
            Label::Shared => CloseReason::Shared,
        };
        let is_busy = match program_end.stage {
            Stage::Joined(stream) => !run.process.streams_mut().end_request(stream),
            _ => false,
        };
        self.end_request(key, reason);
        if let (Label::Span(parent), Some(program_end)) = (label, self.program_ends.get_mut(&key)) {
            let overlaps = program_end.parent.replace(parent.span_id).is_some() && is_busy;
            program_end.request =
                self.spans.open(&run.assignment, &parent, traffic_of(&program_end.end), now);
            if let Some(request) = &mut program_end.request {
                request.overlaps = overlaps;
            }
        }
    }

    /// Ends the request of a client, if it has one.
    pub(super) fn end_request(&mut self, key: Key, reason: CloseReason) {
        let Some(program_end) = self.program_ends.get_mut(&key) else { return };
        let Some(mut request) = program_end.request.take() else { return };
        let epoch = program_end.epoch;
        let traffic = traffic_of(&program_end.end);
        for stream in self.spans.release_streams(epoch, &request) {
            let key = self.by_stream.get(&ProgramStream { epoch, stream }).copied();
            // What the service does with a stream that was closed still belongs to this request.
            if let Some(used) =
                key.and_then(|key| self.touch(key)).filter(|it| !it.end.has_output_ended())
            {
                used.label.set(&Label::Answered);
            }
        }
        self.spans.end(&mut request, traffic, reason);
    }

    /// The request that a program serves on the stream `client`, unless it overlaps with another one.
    fn request_of(
        &mut self,
        epoch: Epoch,
        client: Option<StreamId>,
    ) -> (Option<&mut RequestSpan>, &mut Spans) {
        let key = client.and_then(|stream| self.by_stream.get(&ProgramStream { epoch, stream }));
        let request = key.and_then(|key| self.program_ends.get_mut(key)?.request.as_deref_mut());
        (request.filter(|request| !request.overlaps), &mut self.spans)
    }

    /// The span of the request that a program serves on the stream `client`.
    pub(crate) fn request_context(&self, epoch: Epoch, client: StreamId) -> Option<SpanContext> {
        let key = self.by_stream.get(&ProgramStream { epoch, stream: client })?;
        self.program_ends
            .get(key)?
            .request
            .as_ref()
            .filter(|it| !it.overlaps)
            .map(|it| it.context())
    }

    /// A program calls the store for a client.
    pub(crate) fn trace_store_call(
        &mut self,
        epoch: Epoch,
        client: Option<StreamId>,
        now: Instant,
    ) -> Option<OpenSpan> {
        let (request, spans) = self.request_of(epoch, client);
        spans.start_store_call(request?, now)
    }

    /// A program opens a stream to a service, for a client.
    pub(crate) fn trace_opening(
        &mut self,
        id: ProgramStream,
        service: &Name,
        client: Option<StreamId>,
        now: Instant,
    ) {
        let (request, spans) = self.request_of(id.epoch, client);
        spans.open_stream(id, service.clone(), request, now);
    }

    /// A program has written to a stream to a service, for a client.
    pub(super) fn trace_output(
        &mut self,
        key: Key,
        id: ProgramStream,
        client: Option<StreamId>,
        now: Instant,
    ) {
        let (request, spans) = self.request_of(id.epoch, client);
        if let Some(label) = spans.note_output(id, request, now)
            && let Some(program_end) = self.program_ends.get_mut(&key)
        {
            program_end.label.set(&label);
        }
    }
}
