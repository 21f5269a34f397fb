//! The service mesh: its registry on the replicated log, its proxy on the node's TCP stack, and its API.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod arguments;
mod budget;
mod callees;
mod calls;
mod changes;
mod definition;
mod detours;
mod documents;
mod explain;
mod freshness;
mod letters;
mod metrics;
mod network;
mod operation;
mod outside;
mod ports;
mod queries;
mod receipt;
mod regions;
mod resolving;
mod shard;
mod sharding;
mod shortages;
mod spans;
mod traffic;
mod views;
mod zone;

use alloc::collections::{BTreeSet, VecDeque};
use alloc::format;
use alloc::vec::Vec;

use base::codec::DecodeError;
use base::{Duration, Instant, LiteMap};
use bytes::Bytes;
use log::Level;
use mesh::balancer::Locality;
use mesh::registry::{encode_result, extension_of, faces_outside, has_identity};
use mesh::{Output, ServiceMesh};
use proxy::Proxy;
use service::{
    Delivery, Effect, Event, MemoryEffect, NetworkEffect, Outcome, Position, Request, RequestId,
    Response, SecretsEvent, Service, ServiceError, Start, StateMachine, StreamId, Ticket,
};
use telemetry::Page;

use budget::Budget;
pub use calls::{Call, InstanceName};
use changes::Change;
pub use definition::{DEFINITION, REGISTRY, VERSION};
use freshness::Freshness;
use operation::Operation;
use queries::Queries;
use shortages::Shortage;
use spans::Traced;
use zone::Zone;

/// The tickets of requests have this bit. Those without it are the numbers of connections.
const OF_REQUEST: u64 = 1 << 63;
/// The ticket of commands for which nobody waits.
const UNAWAITED: Ticket = Ticket(u64::MAX);
/// The ticket of the read by which the registry catches up.
const CATCHING_UP: Ticket = Ticket(u64::MAX - 1);

/// A line on the serial port takes milliseconds, and thousands of instances can fail at once.
const LOG_LINES_PER_SECOND: u32 = 10;
const SECOND: Duration = Duration::from_secs(1);

fn ticket_of(id: RequestId) -> Ticket {
    Ticket(OF_REQUEST | id.0)
}

/// The largest head that any service allows.
fn head_max_bytes(mesh: &ServiceMesh) -> usize {
    mesh.registry().services().map(|(_, it)| it.policy.head_max_bytes as usize).max().unwrap_or(0)
}

/// The running service. Only tests know it by its type.
pub struct MeshService {
    director: Traced,
    proxy: Proxy<Traced>,
    /// The settings of the proxy, for those of the shards.
    settings: letters::Settings,
    /// The shards on workers, from processor 1 on.
    shards: Vec<sharding::Member>,
    budget: Budget,
    callees: callees::Callees,
    resolver: dns::Resolver,
    zone: Zone,
    /// The oldest first.
    shortages: Vec<Shortage>,
    freshness: Freshness,
    /// The version of the data plane when it was last synchronized with the registry.
    synchronized_version: u64,
    /// Since when the data plane has `synchronized_version`.
    synchronized_at: Instant,
    /// The requests that change the registry.
    changes: LiteMap<RequestId, Change>,
    /// The requests in `changes` that are calls of other services.
    calls: BTreeSet<RequestId>,
    queries: Queries,
    /// The ports of TCP services.
    ports: Vec<u16>,
    /// Whether anything has happened since all effects were taken. An unused mesh costs only this check.
    is_dirty: bool,
    /// Whether the proxy has had its share of this iteration of the event loop.
    has_relayed: bool,
    /// Whether a deadline of the proxy has passed since its last turn.
    is_relay_due: bool,
    /// The result of [`Service::poll_timeout`].
    due: Option<Instant>,
    /// When to count the memory and allow log lines again.
    second_ends: Instant,
    /// The lines that were logged in the current second.
    log_lines: u32,
    events_not_logged: u64,
    invalid_messages: u64,
    effects: VecDeque<Effect>,
}

impl MeshService {
    fn new(start: &Start<'_>) -> MeshService {
        let Start { id, region, zone, entropy, probe, memory, seed, .. } = *start;
        let locality = Locality { node: id, region: region.cloned(), zone: zone.cloned() };
        let budget = Budget::new(memory.extra_bytes, memory.ceded_client_bytes);
        let mut proxy = Proxy::new(proxy::Config {
            memory_bytes: budget.limit_bytes,
            via: format!("coterie-{id}"),
        });
        let origin_unix_nanos = start.wall_ms.saturating_mul(1_000_000);
        proxy.set_date(origin_unix_nanos);
        let mut mesh = ServiceMesh::new(locality, seed, entropy, Instant::ORIGIN);
        mesh.add_shards(start.shards);
        MeshService {
            director: Traced::new(
                mesh,
                outside::Outside::new(start.resolvers, entropy),
                probe.clone(),
            ),
            proxy,
            settings: letters::Settings { origin_unix_nanos, ..Default::default() },
            shards: (0..start.shards).map(|_| sharding::Member::default()).collect(),
            budget,
            callees: callees::Callees::default(),
            resolver: dns::Resolver::new(start.resolvers, entropy),
            zone: Zone::new(start),
            shortages: Vec::new(),
            freshness: Freshness::Unknown,
            synchronized_version: 0,
            synchronized_at: Instant::ORIGIN,
            changes: LiteMap::new(),
            calls: BTreeSet::new(),
            queries: Queries::default(),
            ports: Vec::new(),
            is_dirty: start.shards > 0,
            has_relayed: false,
            is_relay_due: false,
            due: None,
            second_ends: Instant::ORIGIN,
            log_lines: 0,
            events_not_logged: 0,
            invalid_messages: 0,
            effects: VecDeque::new(),
        }
    }

    /// See [`ServiceMesh::ignore_shards_in_removals`].
    #[cfg(feature = "mutants")]
    pub fn ignore_shards_in_removals(&mut self) {
        self.director.mesh.ignore_shards_in_removals();
    }

    fn mesh(&self) -> &ServiceMesh {
        &self.director.mesh
    }

    fn mesh_mut(&mut self) -> &mut ServiceMesh {
        self.is_dirty = true;
        &mut self.director.mesh
    }

    fn proxy_mut(&mut self) -> &mut Proxy<Traced> {
        self.is_dirty = true;
        self.has_relayed = false;
        &mut self.proxy
    }

    /// Responds to a request, unless its result is that it has to wait.
    fn conclude(&mut self, id: RequestId, result: Result<Option<Response>, ServiceError>) {
        if let Some(response) = result.transpose() {
            self.effects.push_back(Effect::Respond(id, response.unwrap_or_else(Response::Error)));
        }
    }

    fn take_output(&mut self, output: Output, now: Instant) {
        match output {
            Output::Send { to, message } => {
                self.effects.push_back(Effect::Send(to, Delivery::Prompt, message.into()))
            }
            Output::Propose(command) => {
                self.effects.push_back(Effect::Propose(UNAWAITED, command.into()));
            }
            Output::Probe { mut request, head, plan } => {
                let body = request.take_body();
                self.proxy_mut().start_local_with_body(Traced::untraced(*request), head, body, plan)
            }
            Output::Disconnect(address) => self.proxy_mut().close_idle(address.socket()),
            Output::Synchronized => self.handle_synchronized(),
            Output::Renewed { token, renewal } => self.handle_renewed(RequestId(token), renewal),
            Output::Drained { token, verdict } => self.handle_drained(RequestId(token), verdict),
            Output::Event(name, event) => {
                let level = if event.is_warning() { Level::Warn } else { Level::Info };
                self.log(level, format_args!("{name}: {event}"), now)
            }
            Output::NamesChanged => self.handle_names_changed(now),
            Output::ResolveAgain(named) => self.resolver.hurry(&named.name, now),
        }
    }

    fn handle_synchronized(&mut self) {
        if self.synchronized_version != self.mesh().version() {
            self.synchronized_version = self.mesh().version();
            self.synchronized_at = self.director.probe.get().now();
        }
        self.follow_ports();
        self.proxy.set_head_max_bytes(head_max_bytes(self.mesh()));
        self.finish_resolved();
        self.borrow_memory();
        self.queries.wake_watches(self.director.mesh.registry());
    }

    fn borrow_memory(&mut self) {
        let is_used = self.mesh().registry().services().next().is_some()
            || !self.mesh().federation().is_empty()
            || self.proxy.status().client_connections > 0;
        let table_bytes = self.mesh().memory_bytes();
        let proxy_bytes = self.budget.adjust(table_bytes, self.proxy.status().used_bytes);
        self.proxy.set_memory_bytes(self.budget.limit_bytes);
        let bytes = table_bytes + if is_used { proxy_bytes } else { 0 };
        self.effects.push_back(Effect::Memory(MemoryEffect::BorrowFromClients(bytes)));
    }

    fn log(&mut self, level: Level, line: core::fmt::Arguments<'_>, now: Instant) {
        self.count_second(now);
        if self.log_lines == LOG_LINES_PER_SECOND {
            self.events_not_logged += 1;
            return;
        }
        self.log_lines += 1;
        self.effects.push_back(Effect::Log(level, format!("{line}")));
    }

    /// Does what is due once a second, while the mesh is active.
    fn count_second(&mut self, now: Instant) {
        if now >= self.second_ends {
            self.second_ends = now + SECOND;
            self.log_lines = 0;
            self.borrow_memory();
            if self.freshness.is_stale() && self.freshness.begin_read() {
                self.effects.push_back(Effect::Read(CATCHING_UP));
            }
        }
    }

    /// The effect that lets the proxy work, or prepares that.
    fn poll_relay(&mut self, now: Instant) -> Option<Effect> {
        if self.freshness == Freshness::Synchronizing
            && self.mesh().version() == self.mesh().registry().version()
        {
            self.freshness = Freshness::Fresh;
        }
        if self.has_relayed
            || !(self.proxy.has_work()
                || self.is_relay_due
                || self.is_outside_due(now)
                || self.are_detours_due(now))
        {
            return None;
        }
        if self.freshness.may_relay() {
            return Some(Effect::Network(NetworkEffect::Relay));
        }
        self.freshness.begin_read().then_some(Effect::Read(CATCHING_UP))
    }

    /// The effect that lets DNS answer, or prepares that: its answers must be as fresh as the proxy's routes.
    #[inline]
    fn poll_zone(&mut self, now: Instant) -> Option<Effect> {
        if self.zone.is_idle() {
            None
        } else if self.freshness.may_relay() {
            self.zone.poll_effect(&self.director.mesh, now)
        } else {
            self.freshness.begin_read().then_some(Effect::Read(CATCHING_UP))
        }
    }

    fn proxy_timeout(&self, now: Instant) -> Option<Instant> {
        let due = if self.proxy.has_work() { Some(now) } else { self.proxy.poll_timeout() };
        let outside = self.director.outside.poll_timeout();
        Instant::earliest([due, self.zone.poll_timeout(), outside, self.detours_timeout()])
            .filter(|_| self.freshness.may_relay())
    }

    #[inline(never)]
    fn next_effect(&mut self, now: Instant) -> Option<Effect> {
        while self.effects.is_empty()
            && let Some(output) = self.director.mesh.poll_output(now)
        {
            self.take_output(output, now);
        }
        if self.effects.is_empty() {
            self.answer_next_query(now);
        }
        let effect = self
            .effects
            .pop_front()
            .or_else(|| self.poll_relay(now))
            .or_else(|| self.poll_zone(now))
            .or_else(|| if self.shards.is_empty() { None } else { self.poll_orders() });
        if effect.is_none() {
            let timeouts = [
                self.mesh().poll_timeout(),
                self.queries.poll_timeout(),
                self.proxy_timeout(now),
                self.orders_timeout(now),
                self.resolver.poll_timeout(),
                self.director.outside.names.resolver.poll_timeout(),
            ];
            self.is_dirty = false;
            self.due = Instant::earliest(timeouts);
        }
        effect
    }

    fn handle_cancel(&mut self, id: RequestId) {
        self.queries.cancel(id);
        self.calls.remove(&id);
        if self.changes.remove(&id).is_some() {
            self.mesh_mut().cancel_drain(id.0);
        }
    }
}

impl Service for MeshService {
    fn handle_request(&mut self, id: RequestId, request: Request, now: Instant) {
        self.is_dirty = true;
        let request = request.into_typed::<Operation>();
        let result = match request.operation {
            Operation::Show(_) | Operation::Get(_) | Operation::GetManifest => {
                self.begin_query(id, request, now)
            }
            Operation::Put(item) => self.begin_put(id, item, &request, now),
            Operation::Delete(item) => self.begin_delete(id, item, &request, now),
            Operation::ApplyManifest => self.begin_manifest(id, request),
            Operation::AwaitRemovals => self.await_removals(id, &request),
        };
        self.conclude(id, result.map(|()| None));
    }

    fn handle_event(&mut self, event: Event<'_>, now: Instant) {
        match event {
            Event::Call(id, call) => self.handle_call(id, call.into_typed(), now),
            Event::Cancelled(id) => self.handle_cancel(id),
            Event::Message(from, content) => {
                let result = self.mesh_mut().handle_message(from, &content, now);
                self.invalid_messages += u64::from(result.is_err());
            }
            Event::Peers(peers) => self.mesh_mut().set_peers(peers, now),
            Event::Leader(leader) => self.mesh_mut().handle_leader(leader, now),
            Event::Entropy(entropy) => {
                self.resolver.reseed(entropy);
                self.director.outside.names.resolver.reseed(!entropy);
                self.mesh_mut().reseed(entropy);
            }
            Event::Date(origin) => {
                self.settings.origin_unix_nanos = origin;
                self.is_dirty |= !self.shards.is_empty();
                self.proxy.set_date(origin);
            }
            Event::Paused(since) => self.mesh_mut().handle_pause(now.since(since)),
            Event::RoundTrip(round_trip) => self.mesh_mut().set_round_trip(round_trip),
            Event::Unreachable(peer) => self.mesh_mut().handle_peer_unreachable(peer, now),
            Event::Secrets(SecretsEvent::State(state)) => self.follow_front_door(&state.additions),
            Event::Network(event) => self.handle_network(event, now),
            Event::Shards(processor, letter) => self.handle_letter(processor, letter, now),
            _ => {}
        }
    }

    fn handle_timeout(&mut self, now: Instant) {
        if self.due.is_some_and(|due| due <= now) {
            self.is_relay_due |= self.proxy_mut().poll_timeout().is_some_and(|due| due <= now);
            self.mesh_mut().handle_timeout(now);
            self.queries.expire_watches(now);
            self.resolve(now);
            self.count_second(now);
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        // The node may have stopped polling effects before the last input.
        if self.is_dirty { Some(Instant::ORIGIN) } else { self.due }
    }

    fn poll_effect(&mut self, now: Instant) -> Option<Effect> {
        if self.is_dirty { self.next_effect(now) } else { None }
    }

    fn handle_outcome(&mut self, ticket: Ticket, outcome: Outcome, now: Instant) {
        self.is_dirty = true;
        match (ticket, outcome) {
            (UNAWAITED, _) => {}
            (CATCHING_UP, outcome) => {
                let is_stale = outcome != Outcome::Readable;
                self.freshness = if is_stale { Freshness::Stale } else { Freshness::Synchronizing };
                self.mesh_mut().set_stale(is_stale);
            }
            (Ticket(number @ ..OF_REQUEST), outcome) => {
                self.handle_opened(StreamId::from_number(number), &outcome)
            }
            (Ticket(number), outcome) => {
                let id = RequestId(number - OF_REQUEST);
                if let Some(change) = self.changes.remove(&id) {
                    return self.continue_change(id, change, outcome, now);
                }
                let result = self
                    .queries
                    .handle_read(id, outcome, self.director.mesh.registry())
                    .map(|()| None);
                self.conclude(id, result);
            }
        }
    }

    fn state_machine(&mut self) -> Option<&mut dyn StateMachine> {
        Some(self)
    }

    fn write_metrics(&self, page: &mut Page, now: Instant) {
        metrics::write(self, page, now);
    }

    fn memory_bytes(&self) -> usize {
        self.mesh().memory_bytes()
            + self.proxy.memory_bytes()
            + self.director.outside.memory_bytes()
    }

    fn check_invariants(&self) {
        if !service::CHECKS_INVARIANTS {
            return;
        }
        self.mesh().check_invariants();
        self.proxy.check_invariants();
        self.shards.iter().for_each(|it| it.detours.check_invariants());
    }
}

impl StateMachine for MeshService {
    fn apply(&mut self, command: &Bytes, _: Position) -> Bytes {
        encode_result(&self.mesh_mut().apply(command)).into()
    }

    fn unsupported(&self, command: &[u8], version: u32) -> Option<&'static str> {
        let since = match command {
            _ if faces_outside(command) => security::CERTIFICATES_VERSION,
            _ if has_identity(command) => security::VERSION,
            _ => VERSION,
        };
        extension_of(command).filter(|_| version < since)
    }

    fn save(&self) -> Bytes {
        self.mesh().registry().save().into()
    }

    fn restore(&mut self, state: &[u8]) -> Result<(), DecodeError> {
        self.mesh_mut().restore(state)
    }
}
