//! Containers: the scheduler on the replicated log, images on the disk, and programs on this node.

mod arguments;
mod checks;
mod definition;
mod instances;
mod keys;
mod lifecycle;
mod logs;
mod outbox;
mod pipes;
mod programs;
mod requests;
mod runs;
#[cfg(test)]
mod tests;
mod uploads;
mod views;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;

use base::codec::DecodeError;
use base::{Instant, NodeId};
use blobs::{Blobs, Store};
use block::BlockCompletion;
use bytes::Bytes;
use crypto::Digest;
use net::addresses::cluster_ip;
use sched::state::{Capacities, encode_outcome};
use sched::{ResourceRequirement, Scheduler};

use crate::journal::Level;
use crate::metrics::Page;
use crate::node::View;
use crate::service::{
    Effect, Outcome, Position, Request, RequestId, Response, Service, ServiceError, Start,
    StateMachine, Stream, StreamId, Streams, Ticket,
};
pub(crate) use definition::DEFINITION;
use instances::Instances;
use logs::{Excerpt, Logs};
use outbox::{Awaited, Outbox, Topic};
use pipes::Pipes;
use programs::Programs;
use requests::Pending;
use runs::{Order, Runs};
use uploads::Uploads;

/// The tag of its requests to the disk. The ledger's have the highest bit, and the log's are small.
const DISK_TAG: u64 = 1 << 61;
/// Of the memory for containers, one part in so many is for programs, and as much for an upload …
const PROGRAMS_PART: usize = 6;
/// … and this one for logs. Replicas get the rest.
const LOGS_PART: usize = 24;
/// What a node offers beside its memory: its one processor, and about a gigabit per second.
const CPU_MILLIS: u64 = 1_000;
const BANDWIDTH_BYTES_PER_SECOND: u64 = 128 << 20;

struct Containers {
    id: NodeId,
    /// Whether the node has anything set aside for containers. If not, it only follows the log.
    is_enabled: bool,
    /// The leader, which the scheduler is not told before the images on the disk are known.
    leader: Option<NodeId>,
    is_disk_read: bool,
    scheduler: Scheduler,
    is_state_changed: bool,
    blobs: Blobs,
    uploads: Uploads,
    programs: Programs,
    /// Replicas that wait for their programs.
    orders: VecDeque<Order>,
    runs: Runs,
    pipes: Pipes,
    instances: Instances,
    logs: Logs,
    pending: BTreeMap<RequestId, Pending>,
    /// The next program's random bytes are derived from it.
    secret: Digest,
    /// The calendar time at which the node's clock began.
    origin_unix_nanos: u64,
    invalid_messages: u64,
    outbox: Outbox,
}

impl Containers {
    fn new(Start { settings, hardware, seed, .. }: &Start<'_>) -> Containers {
        let (id, share) = (settings.id, hardware.containers.as_ref());
        let memory_bytes = share.map_or(0, |share| share.memory_bytes);
        let (program_bytes, log_bytes) = (memory_bytes / PROGRAMS_PART, memory_bytes / LOGS_PART);
        let replica_bytes = (memory_bytes - 2 * program_bytes - log_bytes) as u64;
        let resources =
            ResourceRequirement::new(CPU_MILLIS, replica_bytes, BANDWIDTH_BYTES_PER_SECOND);
        let config =
            sched::Config { id: id.into(), boot: *seed, resources, capacities: Capacities::NODE };
        let (first, sectors) =
            share.and_then(|share| share.images).map_or((0, 0), |it| (it.first, it.sectors));
        let blocks = share.map_or(&hardware.blocks, |share| &share.blocks).clone();
        Containers {
            id,
            is_enabled: share.is_some(),
            leader: None,
            is_disk_read: false,
            scheduler: Scheduler::new(config, *seed),
            is_state_changed: false,
            blobs: Blobs::new(Store::new(first, sectors, blocks, DISK_TAG)),
            uploads: Uploads::new(program_bytes),
            programs: Programs::new(program_bytes),
            orders: VecDeque::new(),
            runs: Runs::new(*seed),
            pipes: Pipes::new((cluster_ip(id), mesh::MESH_PORT).into()),
            instances: Instances::new(id),
            logs: Logs::new(log_bytes),
            pending: BTreeMap::new(),
            secret: Digest::of(&[&b"containers"[..], &hardware.entropy.to_le_bytes()].concat()),
            origin_unix_nanos: settings.wall_ms.saturating_mul(1_000_000),
            invalid_messages: 0,
            outbox: Outbox::default(),
        }
    }

    fn conclude(&mut self, id: RequestId, result: Result<(), ServiceError>) {
        if let Err(error) = result {
            self.outbox.respond(id, Response::Error(error));
        }
    }

    fn take_from_blobs(&mut self, output: blobs::Output, now: Instant) {
        match output {
            blobs::Output::Disk(request) => self.outbox.effects.push_back(Effect::Disk(request)),
            blobs::Output::Send(to, message) => self.outbox.send(to, Topic::Blobs, &message),
            blobs::Output::Fetched(digest, result) => {
                self.scheduler.handle_image(digest, result.is_ok(), now);
                let text = result
                    .err()
                    .map(|error| format!("cannot fetch image sha256:{digest}: {error}"));
                self.outbox.effects.extend(text.map(|text| Effect::Log(Level::Warn, text)));
            }
            blobs::Output::Store(blobs::Event::Opened) => {
                self.blobs
                    .store
                    .digests()
                    .for_each(|digest| self.scheduler.handle_image(digest, true, now));
                self.is_disk_read = true;
                self.handle_leader(self.leader, now);
            }
            blobs::Output::Store(blobs::Event::Read(id, result)) => {
                self.programs.handle_read(id, result)
            }
            blobs::Output::Store(blobs::Event::Writable(_)) => self.uploads.handle_writable(),
            blobs::Output::Store(blobs::Event::Written(id, result)) => {
                let stored = self.uploads.handle_written(
                    id,
                    result,
                    &mut self.blobs.store,
                    &mut self.outbox,
                );
                if let (Some(stored), Ok(digest)) = (stored, result) {
                    self.scheduler.handle_image(digest, true, now);
                    self.name_image(stored, digest);
                }
            }
        }
    }

    fn take_message(
        &mut self,
        from: NodeId,
        content: &Bytes,
        now: Instant,
    ) -> Result<(), DecodeError> {
        let topic = content.first().copied().and_then(Topic::of).ok_or(DecodeError)?;
        let message = content.slice(1..);
        match topic {
            Topic::Scheduler => self.scheduler.handle_message(from.into(), &message, now),
            Topic::Blobs => self.blobs.handle_message(from, &message, now)?,
            Topic::Logs => self.handle_excerpt(from, Excerpt::decode(&message)?),
        }
        Ok(())
    }
}

impl Service for Containers {
    fn handle_request(&mut self, id: RequestId, request: Request, now: Instant) {
        let result = self.begin_request(id, request, now);
        self.conclude(id, result);
    }

    fn handle_cancel(&mut self, id: RequestId) {
        self.pending.remove(&id);
        self.uploads.cancel(id, &mut self.blobs.store);
    }

    fn handle_message(&mut self, from: NodeId, content: Bytes, now: Instant) {
        self.invalid_messages += u64::from(self.take_message(from, &content, now).is_err());
    }

    fn handle_peers(&mut self, peers: &BTreeSet<NodeId>, _: Instant) {
        self.scheduler
            .handle_members(peers.iter().chain([&self.id]).map(|id| (*id).into()).collect());
    }

    fn handle_leader(&mut self, leader: Option<NodeId>, _: Instant) {
        self.leader = leader;
        if self.is_enabled && self.is_disk_read {
            self.scheduler.handle_leader(leader.map(Into::into));
        }
    }

    fn handle_completion(
        &mut self,
        completion: BlockCompletion,
        _: Instant,
    ) -> Result<(), BlockCompletion> {
        if completion.tag != DISK_TAG {
            return Err(completion);
        }
        self.blobs.store.handle_completion(completion);
        Ok(())
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.scheduler.handle_timeout(now);
        self.blobs.handle_timeout(now);
        self.pipes.handle_timeout(now);
        self.instances.handle_timeout(&mut self.outbox, now);
        self.uploads.handle_timeout(&mut self.blobs.store, &mut self.outbox, now);
        self.start_next(now);
        self.run_slice(now);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let has_work = self.can_start() || !self.outbox.effects.is_empty();
        Instant::earliest([
            has_work.then_some(Instant::ORIGIN),
            self.scheduler.poll_timeout(),
            self.blobs.poll_timeout(),
            self.uploads.poll_timeout(),
            self.runs.poll_timeout(),
            self.pipes.poll_timeout(),
            self.instances.poll_timeout(),
        ])
    }

    fn poll_effect(&mut self, now: Instant) -> Option<Effect> {
        while self.outbox.effects.is_empty() {
            if let Some(output) = self.scheduler.poll_output(now) {
                self.obey(output, now);
            } else if let Some(output) = self.blobs.poll_output(now) {
                self.take_from_blobs(output, now);
            } else if core::mem::take(&mut self.is_state_changed) {
                self.conclude_uploads();
                self.logs.prune(self.scheduler.state());
            } else if !self.settle_next(now) {
                return self.pipes.has_work().then_some(Effect::Relay);
            }
        }
        self.outbox.effects.pop_front()
    }

    fn handle_accepted(&mut self, stream: &Stream<'_>, now: Instant) {
        let target = stream.addresses().and_then(|(port, _)| self.runs.of_port(port));
        self.pipes.handle_accepted(stream.id(), target, now);
    }

    fn handle_stream(&mut self, stream: &mut Stream<'_>, _: Instant) {
        stream.dismiss_news();
        self.pipes.handle_ready(stream.id());
    }

    fn handle_stream_closed(&mut self, id: StreamId, _: Instant) {
        self.pipes.handle_closed(id, &mut self.runs);
    }

    fn handle_streams(&mut self, streams: &mut dyn Streams, now: Instant) {
        self.pipes.work(streams, &mut self.runs, now);
    }

    fn handle_outcome(&mut self, ticket: Ticket, outcome: Outcome, now: Instant) {
        let is_answered = matches!(outcome, Outcome::Answered(Response::Json(_)));
        match (self.outbox.take(ticket), outcome) {
            (None, Outcome::Connected(id)) => self.pipes.handle_ready(id),
            (None, _) => self.pipes.handle_closed(StreamId::from_number(ticket.0), &mut self.runs),
            (Some(Awaited::Scheduler(ticket)), outcome) => {
                self.scheduler.handle_outcome(ticket, !matches!(outcome, Outcome::Failed(_)), now);
            }
            (Some(Awaited::Request(id)), outcome) => {
                let result = self.continue_request(id, outcome);
                self.conclude(id, result);
            }
            (Some(Awaited::Store(id, ticket, operation)), outcome) => {
                if let Some(run) = self.runs.touch(id) {
                    keys::answer(&mut run.process, ticket, operation, &outcome, now);
                }
            }
            (Some(Awaited::Registration(port)), _) if !is_answered => {
                self.instances.handle_failure(port, now)
            }
            (Some(Awaited::Drain(id)), _) if is_answered => self.handle_drained(id, now),
            // A replica that does not drain is stopped when its time is up.
            (Some(Awaited::Registration(_) | Awaited::Drain(_) | Awaited::Nothing), _) => {}
        }
    }

    fn state_machine(&mut self) -> Option<&mut dyn StateMachine> {
        Some(self)
    }

    fn write_metrics(&self, page: &mut Page, view: &View<'_>) {
        if self.is_enabled {
            views::write_metrics(self, page, view.now);
        }
    }

    fn check_invariants(&self) {
        self.scheduler.check_invariants();
        self.blobs.store.check_invariants();
    }
}

impl StateMachine for Containers {
    fn apply(&mut self, command: &Bytes, at: Position) -> Bytes {
        self.is_state_changed = true;
        encode_outcome(&self.scheduler.apply(command, at.index, at.clock_ms)).into()
    }

    fn save(&self) -> Bytes {
        self.scheduler.state().save().into()
    }

    fn restore(&mut self, state: &[u8]) -> Result<(), DecodeError> {
        self.is_state_changed = true;
        self.scheduler.restore(state)
    }
}
