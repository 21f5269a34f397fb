//! A cluster with its instances, its clients and its operators.

use std::net::SocketAddr;

use base::Instant;
use mesh::HealthStatus;
use mesh::balancer::BreakerState;
use mesh::federation::RegionState;
use mesh::registry::Command;
use proxy::testing::Listener;

use super::bridge::{self, ENTRANCE_PORT, RELAY_PORT, TUNNEL_PORT};
use super::client::Client;
use super::cluster::Cluster;
use super::context::{Context, Count, Scenario};
use super::instance::Condition;
use super::node::Node;
use super::operator::{Operator, Stage};
use super::settings::{self, ORDERS, OTHER_REGION, RELAY, SERVICES, SHADOW, TUNNEL, name};
use super::socket::Socket;

const FAULTS: [(Condition, Count); 6] = [
    (Condition::Crashed, Count::InstanceCrash),
    (Condition::Hung, Count::InstanceHang),
    (Condition::CutOff, Count::InstanceCutOff),
    (Condition::Slow, Count::InstanceSlowdown),
    (Condition::Failing, Count::InstanceErrors),
    (Condition::Flaky, Count::InstanceFlakiness),
];

/// The first instance of each of the two HTTP services is spared when instances only crash.
const SURVIVORS: usize = 2;

pub struct Region {
    pub cluster: Cluster,
    pub clients: Vec<Client>,
    /// Whether it is cut off from the other region.
    pub is_isolated: bool,
    operators: Vec<Operator>,
    index: usize,
    /// The addresses of the other region, if there is one.
    entrances: Vec<SocketAddr>,
}

/// Makes the nodes of the region with this index the instances of [`RELAY`] or [`TUNNEL`].
fn register_nodes(region: usize, service: &str, cluster: &mut Cluster, context: &Context) {
    let port = if service == RELAY { RELAY_PORT } else { TUNNEL_PORT };
    for node in 0..cluster.nodes.len() {
        let instance = settings::plain_instance(bridge::address(region, node, port));
        let (service, id) = (name(service), name(&format!("{service}-{}", node + 1)));
        cluster.commit(&Command::PutInstance { service, id, instance }, context);
    }
}

/// Draws a policy for each service, and routes for those that speak HTTP.
fn configure_services(cluster: &mut Cluster, context: &mut Context) {
    for service in SERVICES {
        cluster.commit(&settings::policy(service, context), context);
    }
    for service in [ORDERS, SHADOW, RELAY] {
        cluster.commit(&settings::route(service, context), context);
    }
}

impl Region {
    pub fn new(index: usize, context: &mut Context) -> Region {
        let mut cluster = Cluster::new(context);
        configure_services(&mut cluster, context);
        register_nodes(index, RELAY, &mut cluster, context);
        register_nodes(index, TUNNEL, &mut cluster, context);
        let services = &[ORDERS, SHADOW, ORDERS, ORDERS, SHADOW, ORDERS][..3 + context.index(4)];
        let operators =
            services.iter().map(|it| Operator::new(it, &mut cluster, context)).collect();

        let clients = (1..=context.prng.between(4, 12)).map(|it| Client::new(it as u8, context));
        Region {
            cluster,
            clients: clients.collect(),
            is_isolated: false,
            operators,
            index,
            entrances: Vec::new(),
        }
    }

    /// Registers another region, with up to three of its nodes.
    pub fn federate(&mut self, other: &Region, context: &Context) {
        let nodes = 0..other.cluster.nodes.len().min(3);
        self.entrances =
            nodes.map(|node| bridge::address(other.index, node, ENTRANCE_PORT)).collect();
        self.cluster.commit(&settings::region(&self.entrances), context);
    }

    /// Whether a node of this region can reach a node of any region.
    pub fn can_reach(&self, from: usize, (region, to): (usize, usize)) -> bool {
        if region == self.index { self.cluster.can_reach(from, to) } else { !self.is_isolated }
    }

    /// Returns the streams that its nodes have opened to other nodes, with their addresses.
    pub fn step(&mut self, context: &mut Context) -> Vec<(Socket, SocketAddr)> {
        if context.injects_faults {
            self.inject_instance_fault(context);
            self.replace_instance(context);
            self.change_settings(context);
        }
        if context.is_chaotic() && context.once_in(6_000) {
            self.recreate_service(context);
        }
        self.listen();
        self.cluster.step(context);
        let to_nodes = self.accept(context);
        for answer in std::mem::take(&mut self.cluster.answers) {
            for operator in &mut self.operators {
                operator.handle_answer(&answer, &mut self.cluster, context);
            }
        }
        for operator in &mut self.operators {
            operator.step(&mut self.cluster, context);
            operator.instance.step(&mut self.cluster.nodes, context);
        }
        let nodes = &mut self.cluster.nodes;

        self.clients.iter_mut().for_each(|client| client.step(nodes, context));
        to_nodes
    }

    /// Lets the clients send requests.
    pub fn begin_requests(&mut self, context: &mut Context) {
        self.clients.iter_mut().for_each(|client| client.begin(&mut self.cluster.nodes, context));
    }

    /// An instance that may get a fault or be replaced.
    fn victim(&self, context: &mut Context) -> Option<usize> {
        let first = if context.scenario == Scenario::Crashes { SURVIVORS } else { 0 };
        let is_registered = |index: &usize| self.operators[*index].stage == Stage::Registered;
        let candidates: Vec<_> = (first..self.operators.len()).filter(is_registered).collect();
        (!candidates.is_empty()).then(|| context.pick(&candidates))
    }

    fn inject_instance_fault(&mut self, context: &mut Context) {
        let scenario = context.scenario;
        let (condition, count) = match scenario {
            Scenario::Chaos if context.once_in(1_000) => context.pick(&FAULTS),
            Scenario::Crashes if context.once_in(700) => FAULTS[0],
            _ => return,
        };
        if let Some(index) = self.victim(context) {
            context.count(count);
            self.operators[index].instance.begin_fault(condition, context);
        }
    }

    fn replace_instance(&mut self, context: &mut Context) {
        let every_ms = if context.scenario == Scenario::RollingRestarts { 400 } else { 2_000 };
        if context.once_in(every_ms)
            && let Some(index) = self.victim(context)
        {
            let service = self.operators[index].instance.service;
            self.operators.push(Operator::new(service, &mut self.cluster, context));
            self.operators[index].retire(&mut self.cluster, context);
        }
    }

    fn change_settings(&mut self, context: &mut Context) {
        if !context.once_in(1_000) {
            return;
        }
        let (command, count) = match context.prng.below(5) {
            0 if context.is_chaotic() => (settings::canary(), Count::CanaryStart),
            0..3 => (settings::policy(context.pick(&SERVICES), context), Count::PolicyChange),
            _ => (settings::route(context.pick(&[ORDERS, RELAY]), context), Count::RouteChange),
        };
        context.count(count);
        self.cluster.commit(&command, context);
    }

    /// Deletes a service while it has requests in progress, and creates it again.
    fn recreate_service(&mut self, context: &mut Context) {
        let service = context.pick(&[RELAY, TUNNEL]);
        context.count(Count::ServiceDeletion);
        self.cluster.commit(&Command::DeleteService { name: name(service) }, context);
        if service == RELAY {
            self.cluster.commit(&Command::DeleteRoute { name: name(service) }, context);
            self.cluster.commit(&settings::route(service, context), context);
        }
        self.cluster.commit(&settings::policy(service, context), context);
        register_nodes(self.index, service, &mut self.cluster, context);
    }

    /// Tells the networks what becomes of new connections.
    fn listen(&mut self) {
        let size = self.cluster.nodes.len();
        let own = (0..size).flat_map(|node| {
            [RELAY_PORT, TUNNEL_PORT].map(|port| bridge::address(self.index, node, port))
        });
        let addresses: Vec<_> = own.chain(self.entrances.iter().copied()).collect();
        for from in 0..size {
            for &address in &addresses {
                let is_reached =
                    bridge::node_at(address).is_some_and(|to| self.can_reach(from, to));
                let listener = if is_reached { Listener::Accepts } else { Listener::Silent };
                self.cluster.nodes[from].network.listen(address, listener);
            }
            for Operator { instance, .. } in
                self.operators.iter().filter(|it| !it.instance.may_stop)
            {
                self.cluster.nodes[from].network.listen(instance.address, instance.listener());
            }
        }
    }

    /// Hands the streams that the proxies have opened to their instances, and returns those to nodes.
    fn accept(&mut self, context: &Context) -> Vec<(Socket, SocketAddr)> {
        let mut to_nodes = Vec::new();
        for node in &mut self.cluster.nodes {
            for address in node.observer.targets.drain(..) {
                let is_stopped =
                    |it: &Operator| it.instance.address == address && it.instance.may_stop;
                assert!(
                    !self.operators.iter().any(is_stopped),
                    "an attempt goes to {address}, which was told that it may stop"
                );
            }
            while let Some((id, address)) = node.network.accept() {
                let socket = Socket::new(node, id);
                match self.operators.iter_mut().find(|it| it.instance.address == address) {
                    Some(operator) => operator.instance.accept(socket, context.now),
                    None => to_nodes.push((socket, address)),
                }
            }
        }
        to_nodes
    }

    /// Chooses settings with which all instances get traffic from all nodes.
    pub fn end_faults(&mut self, context: &mut Context) {
        self.cluster.commit(&Command::DeleteCanary { name: name(ORDERS) }, context);
        configure_services(&mut self.cluster, context);
        self.operators.iter_mut().for_each(|operator| operator.level(&mut self.cluster, context));
    }

    /// What has not recovered from the faults yet.
    pub fn health_problem(&self, now: Instant) -> Option<String> {
        let is_unsettled = |it: &&Operator| match it.stage {
            Stage::Registered => {
                !it.is_in_registry(&self.cluster) || it.instance.condition != Condition::Well
            }
            Stage::Abandoned | Stage::Stopped => it.is_in_registry(&self.cluster),
            Stage::Deleted(_) | Stage::Draining(..) => true,
        };
        if let Some(operator) = self.operators.iter().find(is_unsettled) {
            return Some(format!("{} has not settled in {:?}", operator.id, operator.stage));
        }
        if !self.cluster.is_caught_up() {
            return Some("the log does not become idle".into());
        }
        self.cluster.nodes.iter().find_map(|node| {
            let endpoints = node.observer.endpoints(now).map(|(_, it)| it);
            let mut endpoints =
                endpoints.filter(|it| !self.is_overloaded(it.address.socket().into()));
            let ill = endpoints.find(|it| {
                it.health != HealthStatus::Healthy || it.breaker != BreakerState::Closed
            })?;
            Some(format!("node {} still sees {ill:?}", node.index + 1))
        })
    }

    /// A node that cannot use the other region.
    pub fn federation_problem(&self, now: Instant) -> Option<String> {
        let is_estranged = |node: &&Node| {
            let regions = node.observer.mesh.federation().regions();
            regions.iter().any(|region| region.state(now) != RegionState::Fresh)
        };
        let node = self.cluster.nodes.iter().find(is_estranged)?;
        Some(format!("node {} has no fresh summary", node.index + 1))
    }

    /// Whether this is the address of a node that gives others good reasons to open their breakers.
    fn is_overloaded(&self, address: SocketAddr) -> bool {
        bridge::node_at(address)
            .is_some_and(|(_, node)| self.cluster.nodes[node].is_short_of_memory)
    }

    /// Closes the connections of the clients, and deletes everything.
    pub fn shut_down(&mut self, context: &Context) {
        self.clients.iter_mut().for_each(|client| client.hang_up(&mut self.cluster.nodes));
        self.operators.iter_mut().for_each(|operator| operator.stage = Stage::Abandoned);
        self.cluster.commit(&Command::DeleteRegion { name: name(OTHER_REGION) }, context);
        for service in SERVICES {
            self.cluster.commit(&Command::DeleteService { name: name(service) }, context);
            self.cluster.commit(&Command::DeleteRoute { name: name(service) }, context);
        }
    }

    /// What is left after [`Region::shut_down`].
    pub fn leftovers(&self) -> Option<String> {
        self.cluster.nodes.iter().find_map(|node| {
            let host = SERVICES.into_iter().find(|it| node.observer.mesh.host(it).is_some());
            host.map(|it| format!("node {} still knows {it}", node.index + 1))
                .or_else(|| node.leftovers())
        })
    }
}
