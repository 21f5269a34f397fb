//! Follows the labels of clients, and finds the request for which a program makes a call.

use base::Instant;
use sched::{Epoch, Name};
use telemetry::Label;
use trace::OpenSpan;
use wasi::StreamId;

use super::{Key, ProgramEnds, Stage};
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
                self.spans.open(&run.assignment, &parent, program_end.end.traffic(), now);
            program_end.request.iter_mut().for_each(|request| request.overlaps = overlaps);
        }
    }

    /// Ends the request of a client, if it has one.
    pub(super) fn end_request(&mut self, key: Key, reason: CloseReason) {
        let Some(program_end) = self.program_ends.get_mut(&key) else { return };
        let Some(mut request) = program_end.request.take() else { return };
        let (epoch, traffic) = (program_end.epoch, program_end.end.traffic());
        for stream in self.spans.release_streams(epoch, &request) {
            let key = self.by_stream.get(&(epoch, stream)).copied();
            // What the service does with a stream that was closed still belongs to this request.
            if let Some(used) =
                key.and_then(|key| self.touch(key)).filter(|it| !it.end.has_output_ended())
            {
                used.label.set(&Label::Answered);
            }
        }
        self.spans.end(&mut request, traffic, reason);
    }

    fn request_of(
        &mut self,
        epoch: Epoch,
        client: Option<StreamId>,
    ) -> (Option<&mut RequestSpan>, &mut Spans) {
        let key = client.and_then(|client| self.by_stream.get(&(epoch, client)));
        let request = key.and_then(|key| self.program_ends.get_mut(key)?.request.as_deref_mut());
        (request.filter(|request| !request.overlaps), &mut self.spans)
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

    /// It opens a stream to a service …
    pub(crate) fn trace_opening(
        &mut self,
        id: (Epoch, StreamId),
        service: &Name,
        client: Option<StreamId>,
        now: Instant,
    ) {
        let (request, spans) = self.request_of(id.0, client);
        spans.open_stream(id, service.clone(), request, now);
    }

    /// … or has written to one.
    pub(super) fn trace_output(
        &mut self,
        key: Key,
        id: (Epoch, StreamId),
        client: Option<StreamId>,
        now: Instant,
    ) {
        let (request, spans) = self.request_of(id.0, client);
        if let Some(label) = spans.note_output(id, request, now)
            && let Some(program_end) = self.program_ends.get_mut(&key)
        {
            program_end.label.set(&label);
        }
    }
}
