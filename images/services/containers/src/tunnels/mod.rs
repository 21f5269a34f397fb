//! Carries the connections of programs, so that they survive a migration.
//!
//! The *client end* of a tunnel stays at one node: where the client has reached the proxy, or where the
//! program has opened the connection. The *program end* is at the replica's owner, and moves with it.

mod batcher;
mod calls;
mod client_ends;
mod held;
mod program_ends;
mod shares;

use alloc::collections::VecDeque;
use alloc::format;

use base::codec::{DecodeError, Reader};
use base::{Duration, Instant, NodeId};
use bytes::Bytes;
use sched::{Epoch, Scheduler};
use service::{Effect, StreamId, Streams};
use telemetry::Probe;

use super::callees::Callee;
use super::ids::ProgramStream;
use super::outbox::{Awaited, Outbox};
use super::runs::RunningReplicas;
use super::spans::Spans;
use batcher::{Incoming, Letter, SegmentBatcher};
use calls::Calls;
use client_ends::ClientEnds;
pub(super) use client_ends::Route;
use held::Held;
use program_ends::Key;
pub(super) use program_ends::{MovedEnds, ProgramEnds};
use shares::Shares;

/// A timeout visits all client ends or program ends, so those that are due within this time are handled
/// together.
const SCAN_GAP: Duration = Duration::from_millis(20);

/// The note by which a program end tells the node of a client that other clients are kept waiting.
const CROWDED: &[u8] = b"crowded";

pub(super) struct Tunnels {
    client_ends: ClientEnds,
    pub(super) program_ends: ProgramEnds,
    pub(super) calls: Calls,
    batcher: SegmentBatcher,
    /// Messages wait until the connections are at hand, later in the same iteration.
    inbox: VecDeque<Incoming>,
    held: Held,
    /// The number of messages that were malformed.
    pub(super) malformed: u64,
    #[cfg(feature = "slicing")]
    pub(super) ignores_epochs: bool,
}

impl Tunnels {
    /// `seed` must differ for each start of the node, so that the numbers of its tunnels do.
    pub(super) fn new(id: NodeId, probe: &Probe, seed: u64) -> Tunnels {
        Tunnels {
            client_ends: ClientEnds::new(seed),
            program_ends: ProgramEnds::new(Spans::new(probe.clone())),
            calls: Calls::new(probe.clone()),
            batcher: SegmentBatcher::new(id),
            inbox: VecDeque::new(),
            held: Held::default(),
            malformed: 0,
            #[cfg(feature = "slicing")]
            ignores_epochs: false,
        }
    }

    /// The number of connections that this node has relayed since this time or longer, to its own replicas or
    /// to those of others.
    pub(super) fn client_ends(&self, opened_by: Instant) -> usize {
        self.client_ends.count(opened_by)
    }

    /// Resets the connections that this node has relayed since this time or longer.
    pub(super) fn reset_client_ends(&mut self, opened_by: Instant) {
        self.client_ends.reset(opened_by);
    }

    pub(super) fn has_work(&self) -> bool {
        let has_mail = !self.inbox.is_empty() || !self.batcher.is_empty();
        has_mail
            || self.client_ends.has_work()
            || self.program_ends.has_work()
            || self.calls.has_work()
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let now = self.has_work().then_some(Instant::ORIGIN);
        Instant::earliest([now, self.client_ends.poll_timeout(), self.program_ends.poll_timeout()])
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        self.client_ends.handle_timeout(now);
        self.program_ends.handle_timeout(now);
    }

    pub(super) fn handle_message(&mut self, from: NodeId, message: Bytes) {
        self.inbox.push_back(Incoming { from, letters: message });
    }

    /// The process of this epoch is no longer lent, or nobody waits for it any more.
    pub(super) fn handle_return(&mut self, epoch: Epoch) {
        for letter in self.held.release(epoch).into_iter().rev() {
            self.inbox.push_front(letter);
        }
        self.program_ends.handle_return(epoch);
        self.calls.handle_return(epoch);
    }

    /// The proxy wants to reach the listener at this address.
    pub(super) fn handle_accepted(
        &mut self,
        id: StreamId,
        target: Option<core::net::SocketAddr>,
        scheduler: &Scheduler,
        now: Instant,
    ) {
        self.client_ends.open(id, target, scheduler.state(), now);
    }

    /// Connects a stream that a program has opened.
    pub(super) fn call(&mut self, stream: ProgramStream, callee: Callee) {
        self.calls.open(stream, callee, self.program_ends.spans.context_of(stream));
    }

    pub(super) fn handle_ready(&mut self, id: StreamId) {
        self.client_ends.handle_ready(id);
        self.calls.handle_ready(id);
    }

    pub(super) fn handle_closed(&mut self, id: StreamId) {
        self.client_ends.handle_closed(id);
        self.calls.handle_closed(id);
    }

    pub(super) fn handle_state(
        &mut self,
        scheduler: &Scheduler,
        keeps_running_here: &dyn Fn(Route) -> bool,
        now: Instant,
    ) {
        self.client_ends.follow(scheduler.state(), keeps_running_here, now);
    }

    /// A node says that it runs a replica from now on, or again. The log here may not know that yet.
    pub(super) fn handle_owner(
        &mut self,
        origin: Epoch,
        owner: NodeId,
        epoch: Epoch,
        now: Instant,
    ) {
        self.client_ends.redirect(origin, Route { owner, epoch }, now);
    }

    pub(super) fn handle_unreachable(&mut self, peer: NodeId, now: Instant) {
        self.client_ends.suspect(peer, now);
        self.program_ends.suspect(peer, now);
    }

    /// Moves all bytes that can be moved now.
    pub(super) fn work(
        &mut self,
        streams: &mut dyn Streams,
        runs: &mut RunningReplicas,
        scheduler: &Scheduler,
        outbox: &mut Outbox,
        now: Instant,
    ) {
        while let Some((call, run, stream)) = self.calls.poll_answered(streams, runs) {
            let route = Route { owner: self.batcher.id, epoch: run.assignment.epoch };
            let number =
                self.client_ends.add(call, run.assignment.origin, route, scheduler.state(), now);
            let key = Key { node: self.batcher.id, number };
            self.program_ends.add(key, run.assignment.epoch, stream, now);
        }
        while let Some(Incoming { from, letters }) = self.inbox.pop_front() {
            let result = self.deliver(from, &letters, streams, runs, scheduler, now);
            self.malformed += u64::from(result.is_err());
        }
        for address in self.client_ends.crowded.drain(..) {
            outbox.call(Awaited::Nothing, mesh_service::Call::StopReusing(address));
        }
        self.client_ends.work(streams, &mut self.batcher, now);
        self.program_ends.work(runs, &mut self.batcher, now);
        self.batcher.flush(&mut self.inbox, outbox);
        self.report_refusals(outbox);
    }

    /// Warns about the containers that have asked for more than their share of connections.
    fn report_refusals(&mut self, outbox: &mut Outbox) {
        let mut report = |shares: &mut Shares, resource, advice: &str| {
            if let Some(name) = shares.refused.take() {
                let text = format!("container {name} has its full share of {advice}");
                outbox.effects.push_back(Effect::Exhausted(resource, text.into()));
            }
        };
        report(
            &mut self.program_ends.shares,
            "container_clients",
            "clients: run replicas on more nodes",
        );
        report(
            &mut self.calls.shares,
            "container_calls",
            "connections to services: close unused ones",
        );
    }

    /// Gives each letter of a message to its end.
    fn deliver(
        &mut self,
        from: NodeId,
        message: &[u8],
        streams: &mut dyn Streams,
        runs: &mut RunningReplicas,
        scheduler: &Scheduler,
        now: Instant,
    ) -> Result<(), DecodeError> {
        let mut reader = Reader::new(message);
        while reader.remaining() > 0 {
            let start = message.len() - reader.remaining();
            let letter = Letter::read(&mut reader)?;
            if letter.listener.is_some()
                && let Some(run) = runs.recall(self.program_ends.addressee(from, &letter))
            {
                self.held.hold(
                    &run.assignment,
                    from,
                    &message[start..message.len() - reader.remaining()],
                );
                continue;
            }
            let is_unknown = match letter.listener {
                None => !self.client_ends.handle_letter(from, &letter, streams, now),
                Some(_) => {
                    let is_known = self.program_ends.handle_letter(from, &letter, runs, now);
                    // Unless this node has the replica for sure, the tunnel may exist at another one.
                    let is_sure =
                        runs.is_awake(letter.epoch) || scheduler.is_sole_owner(letter.epoch);
                    #[cfg(feature = "slicing")]
                    let is_sure = is_sure || self.ignores_epochs;
                    !is_known && is_sure
                }
            };
            if is_unknown {
                self.batcher.refuse(from, &letter);
            }
        }
        Ok(())
    }
}
