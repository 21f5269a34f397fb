//! Containers: the scheduler on the replicated log, images on the disk, and programs on this node.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod addresses;
mod arguments;
mod assignment;
mod callees;
mod checks;
mod compiling;
mod custody;
mod definition;
mod execution;
mod fencing;
mod following;
mod health;
mod identities;
mod ids;
mod instances;
mod keys;
mod lifecycle;
mod limits;
mod logs;
mod memory;
mod migration;
mod operation;
mod outbox;
mod partition;
mod programs;
mod replicated;
mod request;
mod requests;
mod runs;
mod slices;
#[cfg(feature = "slicing")]
pub mod slicing;
mod snapshots;
mod spans;
mod translation;
mod tunnels;
mod turns;
mod uploads;
mod views;
mod watchdog;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::format;
use alloc::vec::Vec;

use base::codec::DecodeError;
use base::{Duration, Instant, NodeId};
use blobs::{Blobs, Store};
use bytes::Bytes;
use crypto::Digest;
use log::Level;
use sched::state::Capacities;
use sched::{Profile, ResourceRequirement, Scheduler};
use service::{
    Effect, Event, MemoryEvent, NetworkEffect, NetworkEvent, Offer, Outcome, Request, RequestId,
    Response, SecretsEvent, Service, ServiceError, Start, StateMachine, Ticket,
};
use telemetry::Page;

pub use addresses::REPLICA_NETWORK;
use assignment::Assignment;
use compiling::Compiler;
pub use definition::{DEFINITION, POOLS_VERSION, SCHEDULE, VERSION};
use fencing::Fences;
use instances::Instances;
use logs::Logs;
use memory::Memory;
use migration::Migrations;
use outbox::{Awaited, Outbox, Topic};
pub use partition::find_partitions;
use programs::Programs;
pub use programs::bytes_to_borrow;
use requests::{DryRuns, Inquiry, Pending};
use runs::RunningReplicas;
use snapshots::Snapshots;
use tunnels::Tunnels;
use uploads::Uploads;

/// The tag of the service's requests to the disk.
const DISK_TAG: u64 = 1;

/// The service.
pub struct Containers {
    id: NodeId,
    /// Whether the disk has a partition for images.
    has_partition: bool,
    memory: Memory,
    /// The other nodes of the cluster.
    peers: Vec<NodeId>,
    /// The leader of the replicated log.
    leader: Option<NodeId>,
    /// The leader as the scheduler knows it: see [`Containers::tell_leader`].
    told_leader: Option<NodeId>,
    /// Whether the scheduler knows which images are on the disk.
    is_disk_read: bool,
    scheduler: Scheduler,
    /// Whether [`Containers::follow_state`] is due.
    is_state_changed: bool,
    /// When the proxy was told that the node is being drained.
    draining_since: Option<Instant>,
    endings: views::cluster::MigrationCounts,
    blobs: Blobs,
    uploads: Uploads,
    programs: Programs,
    compiler: Compiler,
    /// Replicas that wait for their programs.
    assignments: VecDeque<Assignment>,
    runs: RunningReplicas,
    /// Whether the service has asked for a slice, and has not got it yet.
    awaits_slice: bool,
    /// Whether the latest slice went to images and starts rather than to a program.
    is_preparing: bool,
    /// The time that each processor has spent on programs and images.
    busy: Vec<Duration>,
    tunnels: Tunnels,
    migrations: Migrations,
    fences: Fences,
    identities: identities::Identities,
    instances: Instances,
    logs: Logs,
    snapshots: Snapshots,
    /// The requests of clients that wait.
    pending: BTreeMap<RequestId, Pending>,
    dry_runs: DryRuns,
    /// The source of the next program's random bytes.
    secret: Digest,
    /// The calendar time at which the node's clock began.
    origin_unix_nanos: u64,
    /// Whether running programs have yet to learn of a change to `origin_unix_nanos`.
    is_date_changed: bool,
    invalid_messages: u64,
    outbox: Outbox,
    #[cfg(feature = "slicing")]
    slicer: slicing::Slicer,
}

impl Containers {
    /// Lets tests disturb the programs.
    #[cfg(feature = "slicing")]
    pub fn slicer(&mut self) -> &mut slicing::Slicer {
        &mut self.slicer
    }

    /// Where containers are.
    pub fn scheduler(&self) -> &Scheduler {
        &self.scheduler
    }

    fn new(start: &Start<'_>) -> Containers {
        let Start { id, probe, seed, .. } = *start;
        let images = start.volume(partition::VOLUME.kind);
        let memory = Memory::new(start.memory);
        let Memory { program_bytes, log_bytes, .. } = memory;
        let memory_bytes = images.map_or(0, |_| memory.shared_bytes);
        let all = start.volumes.iter().map(|it| it.partition);
        let own = all.filter(|it| it.kind == partition::VOLUME.kind).map(|it| it.first..it.end());
        let blocks = images.map_or(start.blocks, |images| &images.blocks).clone();
        let store = Store::on(&Vec::from_iter(own), blocks, DISK_TAG);
        let profile =
            profile(start.offer, start.processors, memory_bytes, store.capacity_bytes()).into();
        let config =
            sched::Config { id: id.into(), boot: seed, profile, capacities: Capacities::NODE };

        Containers {
            id,
            has_partition: images.is_some(),
            memory,
            peers: Vec::new(),
            leader: None,
            told_leader: None,
            is_disk_read: false,
            scheduler: Scheduler::new(config, seed),
            is_state_changed: false,
            draining_since: None,
            endings: Default::default(),
            blobs: Blobs::new(store),
            uploads: Uploads::new(program_bytes),
            programs: Programs::new(program_bytes),
            compiler: Compiler::new(start),
            assignments: VecDeque::new(),
            runs: RunningReplicas::default(),
            awaits_slice: false,
            is_preparing: false,
            busy: alloc::vec![Duration::ZERO; start.processors],
            tunnels: Tunnels::new(id, probe, seed),
            migrations: Migrations::default(),
            fences: Fences::default(),
            identities: identities::Identities {
                key: start.sealing.cloned(),
                ..Default::default()
            },
            instances: Instances::default(),
            logs: Logs::new(log_bytes, id, probe.clone()),
            snapshots: Snapshots::new(probe.clone(), seed),
            pending: BTreeMap::new(),
            dry_runs: DryRuns::default(),
            secret: secret_of(start.entropy),
            origin_unix_nanos: start.wall_ms.saturating_mul(1_000_000),
            is_date_changed: false,
            invalid_messages: 0,
            outbox: Outbox::default(),
            #[cfg(feature = "slicing")]
            slicer: slicing::Slicer::default(),
        }
    }

    fn can_begin_upload(&self) -> bool {
        self.uploads.has_next() && self.snapshots.is_idle() && self.has_memory()
    }

    /// Responds to a request if it has failed.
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
                if let Err(error) = result {
                    let text = format!("cannot fetch image sha256:{digest}: {error}");
                    self.outbox.effects.push_back(Effect::Log(Level::Warn, text));
                }
            }
            blobs::Output::Damaged(digest) => _ = self.handle_damaged(digest, now),
            blobs::Output::Store(blobs::Event::Opened) => {
                for digest in self.blobs.store.digests() {
                    self.scheduler.handle_image(digest, true, now);
                }
                self.is_disk_read = true;
                self.tell_leader();
            }
            blobs::Output::Store(blobs::Event::Read(id, result)) => self.handle_block(id, result),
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
            Topic::Inquiries => self.handle_inquiry(from, Inquiry::decode(&message)?),
            Topic::Tunnels => self.tunnels.handle_message(from, message),
            Topic::Migration => self.handle_migration_message(from, &message, now)?,
        }
        Ok(())
    }

    fn handle_network(&mut self, event: NetworkEvent<'_>, now: Instant) {
        match event {
            NetworkEvent::Accepted(it) => {
                self.tunnels.handle_accepted(it.id(), it.destination(), &self.scheduler, now);
            }
            NetworkEvent::Ready(stream) => self.tunnels.handle_ready(stream.id()),
            NetworkEvent::Closed(id) => self.tunnels.handle_closed(id),
            NetworkEvent::Relay(streams) => {
                self.tunnels.work(streams, &mut self.runs, &self.scheduler, &mut self.outbox, now);
                self.log_refusals();
            }
            NetworkEvent::Datagram(_) | NetworkEvent::Configured { .. } => {}
        }
    }
}

/// What the node tells the scheduler, if it has so many processors, and so much memory and disk space for
/// containers.
pub fn profile(offer: &Offer, processors: usize, memory_bytes: u64, storage_bytes: u64) -> Profile {
    let cpu_millis = offer.cpu_millis.unwrap_or(1_000 * processors as u64);
    let basics =
        ResourceRequirement::new(cpu_millis, memory_bytes, offer.bandwidth_bytes_per_second);
    let capacity = ResourceRequirement { storage_bytes, gpus: offer.gpus, ..basics };
    Profile { capacity, gpu_model: offer.gpu_model.clone(), labels: offer.labels.clone() }
}

fn secret_of(entropy: u128) -> Digest {
    Digest::of(&[&b"containers"[..], &entropy.to_le_bytes()].concat())
}

impl Service for Containers {
    fn handle_request(&mut self, id: RequestId, request: Request, now: Instant) {
        let result = self.begin_request(id, request, now);
        self.conclude(id, result);
    }

    fn handle_event(&mut self, event: Event<'_>, now: Instant) {
        match event {
            Event::Cancelled(id) => {
                self.pending.remove(&id);
                self.dry_runs.cancel(id);
                self.uploads.cancel(id, &mut self.blobs.store);
            }
            Event::Message(from, content) => {
                self.invalid_messages += u64::from(self.take_message(from, &content, now).is_err())
            }
            Event::Disk(completion) => self.blobs.store.handle_completion(completion),
            Event::Peers(peers) => {
                self.peers = peers.iter().copied().collect();
                let members = peers.iter().chain([&self.id]);
                self.scheduler.handle_members(members.map(|id| (*id).into()).collect());
            }
            Event::Membership(membership) => self.handle_version(membership.version),
            Event::Leader(leader) => {
                self.leader = leader;
                self.tell_leader();
            }
            Event::Unreachable(peer) => {
                self.tunnels.handle_unreachable(peer, now);
                self.give_up_migrations_to(peer, now);
            }
            Event::Memory(MemoryEvent::StoreBlocked(is_blocked)) => {
                self.memory.is_recalled = is_blocked;
                self.is_state_changed = true;
                self.scheduler.handle_store_blocked(is_blocked);
            }
            Event::Secrets(SecretsEvent::State(state)) => self.identities.state = state.clone(),
            Event::Secrets(SecretsEvent::Key(key)) => self.identities.key = Some(key.clone()),
            Event::Entropy(entropy) => self.secret = secret_of(entropy),
            Event::RoundTrip(round_trip) => {
                self.blobs.set_round_trip(round_trip);
                self.migrations.round_trip = round_trip;
            }
            Event::Paused(since) => self.scheduler.handle_pause(since, now),
            Event::Date(origin) => self.handle_date(origin),
            Event::Slice(slice) => self.handle_slice(slice, now),
            Event::Workers(finished) => self.handle_job(finished, now),
            Event::Network(event) => self.handle_network(event, now),
            _ => {}
        }
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.scheduler.handle_timeout(now);
        self.blobs.handle_timeout(now);
        self.answer_migrations(now);
        self.advance_dry_run();
        self.tunnels.handle_timeout(now);
        self.instances.handle_timeout(&mut self.outbox, now);
        if self.can_begin_upload() {
            self.uploads.begin(&mut self.blobs.store, &mut self.outbox);
        }
        self.uploads.handle_timeout(&mut self.blobs.store, now);
        self.snapshots.handle_timeout(&mut self.runs, now);
        self.advance_migrations(now);
        self.runs.handle_timeout(now);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let has_work =
            self.can_begin_upload() || self.dry_runs.has_work() || !self.outbox.effects.is_empty();
        Instant::earliest([
            has_work.then_some(Instant::ORIGIN),
            self.scheduler.poll_timeout(),
            self.blobs.poll_timeout(),
            self.answers_due(),
            self.uploads.poll_timeout(),
            self.snapshots.poll_timeout(),
            self.runs.poll_timeout(),
            self.tunnels.poll_timeout(),
            self.migrations.poll_timeout(),
            self.instances.poll_timeout(),
        ])
    }

    fn poll_effect(&mut self, now: Instant) -> Option<Effect> {
        while self.outbox.effects.is_empty() {
            if self.is_date_changed {
                let unix_nanos = self.origin_unix_nanos.saturating_add(now.as_nanos());
                self.is_date_changed = !self.runs.set_calendars(unix_nanos, now);
            }
            if let Some(output) = self.scheduler.poll_output(now) {
                self.obey(output, now);
            } else if let Some(output) = self.blobs.poll_output(now) {
                self.take_from_blobs(output, now);
            } else if core::mem::take(&mut self.is_state_changed) {
                self.follow_state(now);
            } else if !self.settle_next(now) && !self.borrow(now) {
                let relay =
                    self.tunnels.has_work().then_some(Effect::Network(NetworkEffect::Relay));
                return relay.or_else(|| self.ask_for_slice());
            }
        }
        self.outbox.effects.pop_front()
    }

    fn handle_outcome(&mut self, ticket: Ticket, outcome: Outcome, now: Instant) {
        match (self.outbox.take(ticket), outcome) {
            // A connection to the proxy is established at once, or a later loan has replaced this one.
            (None, _) => {}
            (Some(Awaited::Scheduler(ticket)), outcome) => {
                self.scheduler.handle_outcome(ticket, !matches!(outcome, Outcome::Failed(_)), now);
            }
            (Some(Awaited::Request(id)), outcome) => {
                let result = self.continue_request(id, outcome, now);
                self.conclude(id, result);
            }
            (Some(Awaited::Read(access)), outcome) => self.answer_access(access, outcome, now),
            (Some(Awaited::Write { access, bytes }), outcome) => {
                self.fences.handle_written(bytes, &mut self.outbox);
                self.answer_access(access, outcome, now);
            }
            (Some(Awaited::Open { run, stream }), outcome) => {
                self.finish_opening(run, stream, outcome)
            }
            (Some(Awaited::Loan), _) => self.memory.handle_lent(),
            (Some(Awaited::Registration(listener)), outcome) => {
                self.handle_registered(listener, outcome, now)
            }
            (Some(Awaited::Drain(id)), Outcome::Returned(_)) => self.handle_drained(id, now),
            // A replica that does not drain is stopped when its time is up.
            (Some(Awaited::Drain(_) | Awaited::Nothing), _) => {}
        }
    }

    fn state_machine(&mut self) -> Option<&mut dyn StateMachine> {
        Some(self)
    }

    fn write_metrics(&self, page: &mut Page, now: Instant) {
        views::write_metrics(self, page, now);
    }

    fn memory_bytes(&self) -> usize {
        let replicas = self.runs.all().map(|run| run.memory_bytes() as usize);
        self.programs.memory_bytes() + self.compiler.budget.used_bytes() + replicas.sum::<usize>()
    }

    fn check_invariants(&self) {
        if !service::CHECKS_INVARIANTS {
            return;
        }
        self.blobs.store.check_invariants();
        // The simulator checks each state once, which takes much less time.
        #[cfg(feature = "slicing")]
        if self.slicer.is_enabled() {
            return;
        }
        self.scheduler.check_invariants();
    }
}
