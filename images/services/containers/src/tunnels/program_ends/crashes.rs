//! Answers the HTTP requests that a program was working on when it crashed.
//!
//! After a reset, the mesh would repeat such a request at the other replicas, and crash those too.
//! Requests that the program has not read are still reset, and so repeated.

use sched::Epoch;
use wasi::Streams;

use super::ProgramEnds;
use crate::ids::ProgramStream;
use crate::spans::CloseReason;

/// It has no body, so that it suits any method.
const RESPONSE: &[u8] =
    b"HTTP/1.1 500 Internal Server Error\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";

/// Whether these bytes of a client begin with the first line of a request, as the mesh writes it.
pub(super) fn begins_request(bytes: &[u8]) -> bool {
    let has_method = bytes.first().is_some_and(u8::is_ascii_uppercase);
    has_method
        && bytes.split(|byte| *byte == b'\r').next().is_some_and(|it| it.ends_with(b" HTTP/1.1"))
}

impl ProgramEnds {
    /// Call this when a program has crashed, before its outputs are taken.
    pub(crate) fn answer_after_crash(&mut self, epoch: Epoch, streams: &Streams) {
        for stream in streams.unanswered() {
            if let Some(&key) = self.by_stream.get(&ProgramStream { epoch, stream })
                && let Some(program_end) = self.program_ends.get_mut(&key)
                && program_end.awaits_response
            {
                let is_sent = self.buffered.write(&mut program_end.end, RESPONSE) == RESPONSE.len();
                self.end_request(key, CloseReason::Aborted);
                self.detach(key, if is_sent { CloseReason::Closed } else { CloseReason::Aborted });
            }
        }
    }
}
