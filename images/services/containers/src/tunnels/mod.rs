//! Carries the connections of programs, so that they survive a migration.
//!
//! A connection is *anchored* at one node for good: where its client has reached the proxy, or where the
//! program has opened it. A tunnel leads from there to an *outlet* at the replica's owner, which moves with
//! the program.

mod anchors;
mod calls;
mod outlets;
mod post;

use alloc::collections::VecDeque;

use base::codec::{DecodeError, Reader};
use base::{Duration, Instant, NodeId};
use bytes::Bytes;
use sched::{Epoch, Scheduler};
use service::{StreamId, Streams};

use super::outbox::Outbox;
use super::runs::Runs;
use super::spans::Spans;
use anchors::Anchors;
use calls::Calls;
pub(super) use outlets::{Luggage, Outlets};
use post::{Letter, Post};

/// A timeout visits all anchors or outlets, so those that are due within this time are handled together.
const SCAN_GAP: Duration = Duration::from_millis(20);

pub(super) struct Tunnels {
    anchors: Anchors,
    pub(super) outlets: Outlets,
    pub(super) calls: Calls,
    post: Post,
    /// Messages wait until the connections are at hand, later in the same turn.
    inbox: VecDeque<(NodeId, Bytes)>,
    /// The number of messages that were malformed.
    pub(super) malformed: u64,
    #[cfg(feature = "slicing")]
    pub(super) ignores_epochs: bool,
}

impl Tunnels {
    /// `seed` must differ for each start of the node, so that the numbers of its tunnels do.
    pub(super) fn new(id: NodeId, spans: Spans, seed: u64) -> Tunnels {
        Tunnels {
            anchors: Anchors::new(seed),
            outlets: Outlets::new(spans),
            calls: Calls::default(),
            post: Post::new(id),
            inbox: VecDeque::new(),
            malformed: 0,
            #[cfg(feature = "slicing")]
            ignores_epochs: false,
        }
    }

    /// The number of connections that this node has relayed since this time or longer, to its own replicas or
    /// to those of others.
    pub(super) fn anchors(&self, opened_by: Instant) -> usize {
        self.anchors.count(opened_by)
    }

    /// Resets those.
    pub(super) fn reset_anchors(&mut self, opened_by: Instant) {
        self.anchors.reset(opened_by);
    }

    pub(super) fn has_work(&self) -> bool {
        let has_mail = !self.inbox.is_empty() || !self.post.is_empty();
        has_mail || self.anchors.has_work() || self.outlets.has_work() || self.calls.has_work()
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let now = self.has_work().then_some(Instant::ORIGIN);
        Instant::earliest([now, self.anchors.poll_timeout(), self.outlets.poll_timeout()])
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        self.anchors.handle_timeout(now);
        self.outlets.handle_timeout(now);
    }

    pub(super) fn handle_message(&mut self, from: NodeId, message: Bytes) {
        self.inbox.push_back((from, message));
    }

    /// The proxy wants to reach the replica with this first epoch.
    pub(super) fn handle_accepted(
        &mut self,
        id: StreamId,
        target: Option<(Epoch, u8)>,
        scheduler: &Scheduler,
        now: Instant,
    ) {
        self.anchors.open(id, target, scheduler.state(), now);
    }

    pub(super) fn handle_ready(&mut self, id: StreamId) {
        self.anchors.handle_ready(id);
        self.calls.handle_ready(id);
    }

    pub(super) fn handle_closed(&mut self, id: StreamId) {
        self.anchors.handle_closed(id);
        self.calls.handle_closed(id);
    }

    pub(super) fn handle_state(&mut self, scheduler: &Scheduler, now: Instant) {
        self.anchors.follow(scheduler.state(), now);
    }

    /// A node says that it runs a replica from now on, or again. The log here may not know that yet.
    pub(super) fn handle_owner(
        &mut self,
        origin: Epoch,
        owner: NodeId,
        epoch: Epoch,
        now: Instant,
    ) {
        self.anchors.redirect(origin, (owner, epoch), now);
    }

    pub(super) fn handle_unreachable(&mut self, peer: NodeId, now: Instant) {
        self.anchors.suspect(peer, now);
        self.outlets.suspect(peer, now);
    }

    /// Moves all bytes that can be moved now.
    pub(super) fn work(
        &mut self,
        streams: &mut dyn Streams,
        runs: &mut Runs,
        scheduler: &Scheduler,
        outbox: &mut Outbox,
        now: Instant,
    ) {
        while let Some((id, run, stream)) = self.calls.poll_answered(streams, runs) {
            let route = (self.post.id, run.order.epoch);
            let number = self.anchors.add(id, run.order.origin, route, scheduler.state(), now);
            self.outlets.add((self.post.id, number), run.order.epoch, stream, now);
        }
        while let Some((from, message)) = self.inbox.pop_front() {
            let result = self.deliver(from, &message, streams, runs, scheduler, now);
            self.malformed += u64::from(result.is_err());
        }
        self.anchors.work(streams, &mut self.post, now);
        self.outlets.work(runs, &mut self.post, now);
        self.post.flush(&mut self.inbox, outbox);
    }

    fn deliver(
        &mut self,
        from: NodeId,
        message: &[u8],
        streams: &mut dyn Streams,
        runs: &mut Runs,
        scheduler: &Scheduler,
        now: Instant,
    ) -> Result<(), DecodeError> {
        let mut reader = Reader::new(message);
        while reader.remaining() > 0 {
            let letter = Letter::read(&mut reader)?;
            let is_unknown = match letter.listener {
                None => !self.anchors.handle_letter(from, &letter, streams, now),
                Some(_) => {
                    let is_known = self.outlets.handle_letter(from, &letter, runs, now);
                    // Unless this node has the replica for sure, the tunnel may exist at another one.
                    let is_sure =
                        runs.is_awake(letter.epoch) || scheduler.is_sole_owner(letter.epoch);
                    #[cfg(feature = "slicing")]
                    let is_sure = is_sure || self.ignores_epochs;
                    !is_known && is_sure
                }
            };
            if is_unknown {
                self.post.refuse(from, &letter);
            }
        }
        Ok(())
    }
}
