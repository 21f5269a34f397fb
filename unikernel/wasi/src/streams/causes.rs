//! Works out for which client a program is working, from the order of its reads and writes.
//!
//! This is only an observation for traces: the program cannot see it, and snapshots leave it out.

use super::{Holder, Stream, StreamId, Streams};

/// What the program has last done with a stream.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Turn {
    #[default]
    Idle,
    /// It has read from a client, which now waits for an answer.
    Asked,
    /// It has written to a client, and more may follow.
    Answering,
    /// It has opened a stream to a service or written to it, for this client.
    Calling(Option<StreamId>),
}

impl Streams {
    /// The only client that waits for the start of an answer; if none does, the only one that waits for the
    /// rest. With several, any choice could be wrong. A pool knows the client for certain.
    pub fn served(&self) -> Option<StreamId> {
        if self.is_pooled() {
            return self.serving;
        }
        for turn in [Turn::Asked, Turn::Answering] {
            let mut found =
                self.streams.iter().filter(|it| it.turn == turn && !it.has_output_ended);
            if let Some(first) = found.next() {
                return found.next().is_none().then_some(StreamId(first.id));
            }
        }
        None
    }

    /// The clients from which the program has read since it has last written to them.
    pub fn unanswered(&self) -> impl Iterator<Item = StreamId> {
        self.streams.iter().filter(|it| it.turn == Turn::Asked).map(|it| StreamId(it.id))
    }

    /// Whether a client has sent something that the program has not read, or has left without an answer and
    /// without the program's noticing.
    pub fn has_neglected_client(&self) -> bool {
        let mut clients =
            self.streams.iter().filter(|it| !it.is_outbound && it.holder != Holder::Nobody);
        clients.any(|it| !it.input.is_empty() || it.turn == Turn::Asked && it.is_reset)
    }

    /// The client that was [served](Self::served) when the program opened this stream to a service, or wrote
    /// its latest output.
    pub fn cause(&self, id: StreamId) -> Option<StreamId> {
        if let Turn::Calling(cause) = self.get(id)?.turn { cause } else { None }
    }

    /// A client's request is over. Returns whether the program has read and answered all that it was sent.
    pub fn end_request(&mut self, id: StreamId) -> bool {
        let Some(stream) = self.get_mut(id) else { return true };
        if stream.turn == Turn::Answering {
            stream.turn = Turn::Idle;
        }
        stream.turn == Turn::Idle && stream.input.is_empty()
    }

    /// Whether the program has closed the descriptor of a client, and not only its side.
    pub fn is_abandoned(&self, id: StreamId) -> bool {
        self.get(id).is_some_and(|stream| stream.holder == Holder::Nobody && !stream.is_outbound)
    }

    /// Whether the program has opened it.
    pub fn is_outbound(&self, id: StreamId) -> bool {
        self.get(id).is_some_and(|stream| stream.is_outbound)
    }

    pub(super) fn turn_after_write(&self, stream: &Stream) -> Turn {
        if !stream.is_outbound {
            return Turn::Answering;
        }
        let turn = Turn::Calling(self.served());
        if stream.output.is_empty() || stream.turn == turn { turn } else { Turn::Calling(None) }
    }
}
