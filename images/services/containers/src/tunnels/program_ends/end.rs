//! The program end of one tunnel.

use alloc::boxed::Box;

use base::{Duration, Instant};
use sched::Epoch;
use tunnel::End;

use super::crowding::Crowding;
use crate::spans::{RequestSpan, Traffic};
use crate::tunnels::batcher::OutgoingLabel;
use crate::tunnels::shares::Permit;

/// A connection without data reaches the program after this time. Checks by nodes of release 0.2.0
/// look like any other connection, but are usually gone by then.
pub(super) const SILENT_FOR: Duration = Duration::from_millis(100);

/// How a connection is related to its program.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// The connection waits for data before it is offered to this listener.
    Silent(u8),
    /// The connection waits for room at this listener.
    Queued(u8),
    /// The connection is this stream of the program.
    Joined(wasi::StreamId),
    /// The program is done with the connection, but the client end is not.
    Lingering,
}

pub(super) struct ProgramEnd {
    pub(super) epoch: Epoch,
    pub(super) stage: Stage,
    pub(super) end: End,
    /// When the connection was opened.
    pub(super) since: Instant,
    /// The span of a client's request in progress.
    pub(super) request: Option<Box<RequestSpan>>,
    /// Whether the client has sent an HTTP request, and nothing has been sent to the client since.
    pub(super) awaits_response: bool,
    /// The parent of a client's latest request.
    pub(super) parent: Option<trace::SpanId>,
    /// The label of a stream that the program has opened.
    pub(super) label: OutgoingLabel,
    /// A client's part of the container's share of connections.
    pub(super) permit: Option<Permit>,
    pub(super) crowding: Crowding,
    /// What `ProgramEnds::buffered` has counted for this end.
    pub(super) counted_bytes: usize,
    /// Whether the end is in `ProgramEnds::ready` or `ProgramEnds::parked`.
    pub(super) is_ready: bool,
}

impl ProgramEnd {
    pub(super) fn new(epoch: Epoch, stage: Stage, end: End, since: Instant) -> ProgramEnd {
        ProgramEnd {
            epoch,
            stage,
            end,
            since,
            request: None,
            awaits_response: false,
            parent: None,
            label: OutgoingLabel::default(),
            permit: None,
            crowding: Crowding::default(),
            counted_bytes: 0,
            is_ready: false,
        }
    }

    pub(super) fn poll_timeout(&self) -> Instant {
        let own = match self.stage {
            Stage::Silent(_) => Some(self.since + SILENT_FOR),
            _ => self.crowding.due,
        };
        let tunnel = self.end.poll_timeout();
        own.map_or(tunnel, |own| own.min(tunnel))
    }
}

/// What an end has carried to its program, and from it.
pub(super) fn traffic_of(end: &End) -> Traffic {
    let (received, sent) = end.traffic();
    Traffic { received, sent }
}
