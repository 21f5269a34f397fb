//! Traffic through the mesh of whole nodes, over their real TCP stacks.
//!
//! An operator changes services, instances and a route table over HTTP, and [`registry`] checks that nothing
//! acknowledged is lost. Clients send [`requests`] to the mesh ports, which forward them to unreliable
//! backends. Operator, clients and backends share one machine.

mod backends;
pub mod registry;
pub mod requests;

use std::collections::BTreeMap;
use std::ops::Range;

use base::{Instant, NodeId, Prng};
use net::host::ConnectionId;
use simkit::{Counts, counters};

use crate::http::{Call, Host};
use backends::Connection;
use registry::{Operation, Registry};
use requests::Requests;

/// The names of the services.
pub const SERVICES: [&str; 2] = ["orders", "stock"];
/// The host name of the route table, which leads `/SERVICE` to that service.
const ROUTE: &str = "*.shop.test";
/// A host name that it matches.
const ROUTED_HOST: &str = "WWW.shop.test:8080";
/// The ports of the backends.
const PORTS: Range<u16> = 3_000..3_006;
/// The maximum number of requests in progress, apart from that of the operator.
const CLIENTS_MAX: usize = 6;
/// In one step of so many, a client begins a request. The same goes for the operator.
const REQUEST_EVERY: u64 = 8;

counters! {
    /// What is counted. The final checks add nothing to the counts of the operator and the clients.
    pub enum MeshEvent {
        /// Acknowledged changes, apart from removals.
        Changed,
        /// Instances that were allowed to stop.
        Removed,
        /// Reads of the registry.
        Read,
        /// Requests of the operator with an unknown outcome.
        Unknown,
        /// Complete responses from backends.
        Served,
        /// Requests that got none.
        Failed,
        /// Requests that reached a backend again.
        Retried,
        /// `POST` requests that a backend read, and then failed or delayed.
        PostDisturbed,
    }
}

/// The index of the service that a backend belongs to.
fn service_of(port: u16) -> usize {
    usize::from(port) % SERVICES.len()
}

/// The operator, the clients and the backends.
#[derive(Debug)]
pub struct Workload {
    /// Their machine.
    pub host: Host,
    /// What the nodes may have registered.
    pub registry: Registry,
    /// All requests of clients.
    pub requests: Requests,
    /// What has happened.
    pub counts: Counts<MeshEvent>,
    operation: Option<(Operation, Call)>,
    /// The requests in progress, with their numbers.
    calls: Vec<(usize, Call)>,
    /// The connections that the backends have accepted.
    accepted: BTreeMap<ConnectionId, Connection>,
    prng: Prng,
}

impl Workload {
    /// Backends that listen, and are not registered yet.
    pub fn new(mut prng: Prng) -> Workload {
        Workload {
            host: Host::new(prng.next_u64(), PORTS.collect()),
            registry: Registry::default(),
            requests: Requests::default(),
            counts: Counts::default(),
            operation: None,
            calls: Vec::new(),
            accepted: BTreeMap::new(),
            prng,
        }
    }

    /// Whether nobody waits for a response.
    pub fn is_idle(&self) -> bool {
        self.operation.is_none() && self.calls.is_empty()
    }

    /// Continues all requests, and may send new ones to this node.
    ///
    /// # Panics
    /// If a property is violated.
    pub fn advance(&mut self, id: Option<NodeId>, now: Instant) {
        // Backends come first, so that they see requests before the confirmation of a later removal.
        self.serve(now);
        self.finish_requests(now);
        let Some(id) = id else { return };
        if self.operation.is_none() && self.prng.chance(1, REQUEST_EVERY) {
            let operation =
                self.registry.next_setup().unwrap_or_else(|| Operation::draw(&mut self.prng));
            let request = self.registry.begin(operation);
            self.operation = Some((operation, self.host.call(id, &request, now)));
        }
        if self.calls.len() < CLIENTS_MAX && self.prng.chance(1, REQUEST_EVERY) {
            let method = if self.prng.chance(1, 2) { "POST" } else { "PUT" };
            let service = self.prng.below(SERVICES.len() as u64) as usize;
            let (number, request) = self.requests.begin(method, service, self.prng.chance(1, 2));
            self.calls.push((number, self.host.call(id, &request, now)));
        }
    }

    fn finish_requests(&mut self, now: Instant) {
        if let Some((operation, call)) = &mut self.operation
            && let Some(response) = self.host.advance(call, now)
        {
            self.counts.increment(match (self.registry.finish(*operation, &response), operation) {
                (false, _) => MeshEvent::Unknown,
                (true, Operation::Get(_)) => MeshEvent::Read,
                (true, Operation::Put(..)) => MeshEvent::Changed,
                (true, Operation::Delete(_)) => MeshEvent::Removed,
            });
            self.operation = None;
        }
        self.calls.retain_mut(|(number, call)| {
            let Some(response) = self.host.advance(call, now) else { return true };
            let is_served = self.requests.finish(*number, &response);
            self.counts.increment(if is_served { MeshEvent::Served } else { MeshEvent::Failed });
            false
        });
    }
}
