//! The mesh of one node: the registry, and everything that follows from it.
//!
//! ```text
//! log ─► registry ─► hosts (router, balancer) ◄─ requests of the proxy
//!           │              ▲ verdicts
//!           ├────────► detector ─► probes
//!           ├────────► federation ─► polls of other regions
//!           └────────► leases, removals, canaries ─► messages, commands
//! ```

mod directing;
mod explain;
mod front_door;
mod hosts;
mod identity;
mod messages;
mod name_index;
mod output;
mod probes;
mod resolutions;
mod shards;
mod synchronizing;
#[cfg(test)]
mod tests;

use alloc::boxed::Box;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;

use base::codec::DecodeError;
use base::{Duration, Instant, NodeId, Prng};
use proxy::{Failure, Tenant};

use crate::balancer::Locality;
use crate::canary::Canaries;
use crate::config::Name;
use crate::detector::Detector;
use crate::federation::Federation;
use crate::registry::{
    Applied, Drain, LeaseId, Leases, Refusal, Registry, Removals, TooManyRemovals,
};
pub use directing::{Attempt, Decisions, Request};
pub use explain::Explained;
pub use front_door::FrontDoor;
pub use hosts::Host;
use hosts::Hosts;
pub use identity::{REPLICA_CHECK_NETWORK, REPLICA_NETWORK, callee_for, callee_of};
pub use output::{Event, Output};
pub use resolutions::Resolution;
use resolutions::Resolutions;
use shards::{Follower, Journal};
pub use shards::{Report, Update};
use synchronizing::Synchronizer;

/// The TCP port on which every node accepts requests for all services.
pub const MESH_PORT: u16 = 8080;

/// What has happened on a node since its start.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counters {
    /// Requests of clients that have ended. A TCP connection is one.
    pub requests: u64,
    /// The requests of clients that have failed, in the order of [`Failure::ALL`].
    pub failures: [u64; Failure::ALL.len()],
    /// Copies of requests that have ended.
    pub mirrored: u64,
}

/// The mesh of one node. It is the [`proxy::Director`] of that node's proxy.
///
/// After each call, and after the proxy has worked, take all outputs with [`ServiceMesh::poll_output`].
pub struct ServiceMesh {
    registry: Registry,
    synchronizer: Synchronizer,
    hosts: Hosts,
    resolutions: Resolutions,
    /// See [`ServiceMesh::poll_full`].
    full: Vec<Tenant>,
    detector: Detector,
    leases: Leases,
    removals: Removals,
    canaries: Canaries,
    federation: Federation,
    front_door: Option<Box<FrontDoor>>,
    /// The names whose routers report their demand for a cluster's rate limit.
    reporting: Vec<Name>,
    locality: Locality,
    peers: Vec<NodeId>,
    is_stale: bool,
    prng: Prng,
    counters: Counters,
    outputs: VecDeque<Output>,
    /// The copies of this mesh in the node's shards.
    followers: Vec<Follower>,
    /// Set if this is such a copy.
    journal: Option<Journal>,
}

impl ServiceMesh {
    /// Replaces the `entropy` of [`ServiceMesh::new`].
    pub fn reseed(&mut self, entropy: u128) {
        self.federation.entropy = entropy;
    }

    /// An empty mesh. `seed` must differ between nodes and between starts. Secrets come from `entropy`, which
    /// must be unpredictable, and never be revealed.
    pub fn new(locality: Locality, seed: u64, entropy: u128, now: Instant) -> ServiceMesh {
        let mut prng = Prng::new(seed);
        let node = locality.node;
        ServiceMesh {
            registry: Registry::new(),
            synchronizer: Synchronizer::default(),
            hosts: Hosts::default(),
            resolutions: Resolutions::default(),
            full: Vec::new(),
            detector: Detector::new(node, prng.next_u64(), now),
            leases: Leases::new(node, prng.next_u64()),
            removals: Removals::new(node, prng.next_u64()),
            canaries: Canaries::new(node),
            federation: Federation::new(prng.next_u64(), entropy),
            front_door: None,
            reporting: Vec::new(),
            locality,
            is_stale: false,
            peers: Vec::new(),
            prng,
            counters: Counters::default(),
            outputs: VecDeque::new(),
            followers: Vec::new(),
            journal: None,
        }
    }

    /// Executes a committed command of the registry.
    ///
    /// # Errors
    /// Why it was refused.
    pub fn apply(&mut self, command: &[u8]) -> Result<Applied, Refusal> {
        self.synchronizer.is_behind = true;
        self.registry.apply(command)
    }

    /// Replaces the registry with a saved one.
    ///
    /// # Errors
    /// If the bytes are not the result of [`Registry::save`].
    pub fn restore(&mut self, state: &[u8]) -> Result<(), DecodeError> {
        self.synchronizer.is_behind = true;
        self.registry.restore(state)
    }

    /// Sets whether the registry may lack committed services. Then unknown names get 503 instead of 404.
    pub fn set_stale(&mut self, is_stale: bool) {
        self.is_stale = is_stale;
        self.outdate_shards();
    }

    /// See [`ServiceMesh::set_stale`].
    pub fn is_stale(&self) -> bool {
        self.is_stale
    }

    /// Sets the other members of the cluster.
    pub fn set_peers(&mut self, peers: &BTreeSet<NodeId>, now: Instant) {
        self.peers = peers.iter().copied().filter(|peer| *peer != self.locality.node).collect();
        self.detector.set_peers(peers, now);
    }

    /// Learns who leads.
    pub fn handle_leader(&mut self, leader: Option<NodeId>, now: Instant) {
        self.leases.handle_leader(now, leader, &self.registry);
        self.canaries.handle_leader(leader, now);
        self.federation.set_leading(leader == Some(self.locality.node));
    }

    /// Learns that this much of the last time does not count. Leases detect pauses themselves.
    pub fn handle_pause(&mut self, span: base::Duration) {
        self.canaries.handle_pause(span);
    }

    /// Sets the round trip to the farthest node, which is zero on a LAN.
    pub fn set_round_trip(&mut self, round_trip: base::Duration) {
        self.detector.set_round_trip(round_trip);
        self.leases.set_round_trip(round_trip);
    }

    /// Takes a hint that a node is gone.
    pub fn handle_peer_unreachable(&mut self, peer: NodeId, now: Instant) {
        self.detector.handle_peer_unreachable(peer, now);
    }

    /// Renews a lease. [`Output::Renewed`] follows.
    pub fn renew(&mut self, lease: LeaseId, token: u64, now: Instant) {
        self.leases.renew(now, lease, token);
    }

    /// Asks all members whether they are done with deleted instances. [`Output::Drained`] follows.
    ///
    /// # Errors
    /// If too many removals are waiting.
    pub fn drain(
        &mut self,
        drain: Drain,
        timeout: Duration,
        token: u64,
        now: Instant,
    ) -> Result<(), TooManyRemovals> {
        self.removals.start(now, token, drain, &self.peers, timeout)
    }

    /// Nobody waits for this removal any more.
    pub fn cancel_drain(&mut self, token: u64) {
        self.removals.cancel(token);
    }

    /// Does what is due.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.detector.handle_timeout(now);
        self.leases.handle_timeout(now);
        self.removals.handle_timeout(now);
        self.canaries.handle_timeout(now);
        self.federation.handle_timeout(self.registry.token().is_some(), now);
        self.report_demand(now);
        self.end_wait_for_names(now);
    }

    /// When to call [`ServiceMesh::handle_timeout`]. An empty mesh has no timers.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let routers = self.reporting.iter().filter_map(|name| self.host(name.as_str()));
        Instant::earliest([
            self.synchronizer.poll_timeout(),
            self.resolutions.wait_until,
            self.detector.poll_timeout(),
            self.leases.poll_timeout(),
            self.removals.poll_timeout(),
            self.canaries.poll_timeout(),
            self.federation.poll_timeout(),
            routers.filter_map(|host| host.router.poll_timeout()).min(),
        ])
    }

    /// The next thing for the node to do.
    pub fn poll_output(&mut self, now: Instant) -> Option<Output> {
        if self.outputs.is_empty() {
            self.synchronize(now);
            self.collect_outputs(now);
        }
        let output = self.outputs.pop_front();
        if output.is_none() {
            self.outputs.shrink_to(16);
        }
        output
    }

    /// A service that has refused an attempt because of its `requests_max`, since the last call.
    #[inline]
    pub fn poll_full(&mut self) -> Option<Tenant> {
        self.full.pop()
    }

    /// Whether the proxy routes this name, here or to another region.
    pub fn knows(&self, name: &str) -> bool {
        self.host(name).is_some_and(|host| host.is_registered)
            || self.federation.name_of(name).is_some()
    }

    /// The registry. The data plane may be a few milliseconds behind it.
    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// The version of the registry by which requests are routed.
    pub fn version(&self) -> u64 {
        self.synchronizer.version
    }

    /// What this node keeps for a name.
    pub fn host(&self, name: &str) -> Option<&Host> {
        self.hosts.find(name).map(|slot| &self.hosts[slot])
    }

    /// The tenant whose share of the proxy the requests for a service use.
    pub fn tenant_of(&self, service: &str) -> Option<Tenant> {
        self.hosts.find(service).map(hosts::Slot::tenant)
    }

    /// The host whose requests use this tenant's share of the proxy.
    pub fn host_of(&self, tenant: Tenant) -> Option<&Host> {
        self.hosts.of_tenant(tenant)
    }

    /// The balancer of a service, for benchmarks.
    #[cfg(feature = "simulation")]
    #[inline]
    pub fn balancer_mut(&mut self, name: &str) -> Option<&mut crate::balancer::Balancer> {
        self.hosts.find(name).map(|slot| &mut self.hosts[slot].balancer)
    }

    /// The active health checks.
    pub fn detector(&self) -> &Detector {
        &self.detector
    }

    /// The running releases.
    pub fn canaries(&self) -> &Canaries {
        &self.canaries
    }

    /// The other regions.
    pub fn federation(&self) -> &Federation {
        &self.federation
    }

    /// Where this node is.
    pub fn locality(&self) -> &Locality {
        &self.locality
    }

    /// What has happened so far.
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// The number of references that requests in progress hold, and the number of their attempts.
    pub fn in_progress(&self) -> (u32, u32) {
        let add = |(users, attempts), host: &Host| {
            (users + host.users, attempts + host.balancer.in_progress())
        };
        self.hosts.iter().fold((0, 0), add)
    }

    /// An estimate of its memory. It visits all hosts.
    pub fn memory_bytes(&self) -> usize {
        self.registry.memory_bytes()
            + self.hosts.memory_bytes()
            + self.resolutions.memory_bytes()
            + self.detector.memory_bytes()
            + self.leases.memory_bytes()
            + self.removals.memory_bytes()
            + self.canaries.memory_bytes()
            + self.federation.memory_bytes()
    }

    /// Checks all of its parts.
    ///
    /// # Panics
    /// If an invariant is violated, which is a bug.
    pub fn check_invariants(&self) {
        if self.journal.is_none() {
            self.registry.check_invariants();
        }
        self.detector.check_invariants();
        self.leases.check_invariants();
        self.removals.check_invariants();
        self.canaries.check_invariants();
        self.federation.check_invariants();
        for host in self.hosts.iter() {
            host.router.check_invariants();
            host.balancer.check_invariants();
            assert!(host.is_needed(), "{} was not forgotten", host.name);
            assert!(host.users > 0 || host.balancer.in_progress() == 0, "an attempt has leaked");
        }
    }
}
