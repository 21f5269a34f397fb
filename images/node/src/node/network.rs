//! A node on a routed network: follows its own address, and finds the other nodes.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::{Ipv4Addr, SocketAddrV4};

use base::{Duration, Host, Instant, NodeId};
use dns::{Query, Resolver};
use net::addresses::Attachment;
use net::host::Lease;
use net::routes::Routes;
use pool::{Frame, Pool};
use service::{Datagram, Event, NetworkEvent, Nic};

use super::Node;
use crate::settings::{self, DNS_PORT, Settings};

/// Interval at which addresses are compared with those in the configuration.
const REVIEW_EVERY: Duration = Duration::from_secs(1);
/// The log says so if there is no address after this time.
const LEASE_EXPECTED_WITHIN: Duration = Duration::from_secs(5);

/// What a node knows about a routed network.
#[derive(Debug)]
pub(super) struct Routed {
    pub(super) routes: Routes,
    settings: settings::Network,
    /// Resolves the names of nodes.
    resolver: Resolver,
    /// The node's own address, from the settings or from DHCP.
    attachment: Option<Attachment>,
    /// What DHCP has granted.
    lease: Option<Lease>,
    /// The DNS servers, from the settings or from DHCP.
    resolvers: Vec<SocketAddrV4>,
    /// When to compare the addresses of the nodes with those in the configuration.
    review_at: Instant,
    /// When to warn if there is still no address.
    complain_at: Option<Instant>,
}

impl Routed {
    /// `None` if the node is on the cluster's own network.
    pub(super) fn new(
        settings: &Settings,
        mac: [u8; 6],
        pool: &Pool,
        entropy: u128,
        now: Instant,
    ) -> Option<Routed> {
        Some(Routed {
            settings: settings.network.clone()?,
            routes: Routes::new((settings.cluster, settings.id), mac, pool.clone()),
            resolver: Resolver::new(&[], entropy),
            attachment: None,
            lease: None,
            resolvers: Vec::new(),
            review_at: now,
            complain_at: Some(now + LEASE_EXPECTED_WITHIN),
        })
    }

    pub(super) fn poll_timeout(&self) -> Instant {
        self.resolver.poll_timeout().map_or(self.review_at, |due| due.min(self.review_at))
    }

    /// Takes a datagram, which may be the response of a DNS server.
    pub(super) fn handle_datagram(
        &mut self,
        Datagram { port, peer, content }: &Datagram,
        now: Instant,
    ) {
        self.resolver.handle_datagram(*port, *peer, content, now);
    }

    pub(super) fn reseed(&mut self, entropy: u128) {
        self.resolver.reseed(entropy);
    }

    /// Something has changed that the next [`Node::follow_network`] must look at.
    pub(super) fn hurry(&mut self, now: Instant) {
        self.review_at = now;
    }
}

impl Node {
    /// Passes a frame of a node to the links, and learns where its sender is. Returns any other frame.
    #[inline(never)]
    pub(super) fn take_routed(&mut self, frame: Frame, now: Instant) -> Option<Frame> {
        let sender = self.routed.as_mut()?.routes.inspect(&frame, now);
        let before = self.frames_from_peers();
        let foreign = self.replica.handle_frame(frame, now);
        let is_accepted = self.frames_from_peers() > before;
        if let Some((routed, sender)) = self.routed.as_mut().zip(sender) {
            routed.routes.note(sender, is_accepted, now);
        }
        foreign
    }

    /// Reacts to DHCP, DNS and the membership.
    #[inline(never)]
    pub(super) fn follow_network(&mut self, now: Instant) {
        self.follow_lease(now);
        let Some(routed) = &mut self.routed else { return };
        while let Some(name) = routed.resolver.poll_change() {
            routed.review_at = now;
            if let Some(problem) = routed.resolver.problem(&name) {
                log::warn!(logger: self.log.at(now), target: "net", "{name}: {problem}");
            }
        }
        if routed.review_at <= now {
            routed.review_at = now + REVIEW_EVERY;
            self.review_hosts(now);
        }
        while let Some(Query { port, to, content }) =
            self.routed.as_mut().and_then(|it| it.resolver.poll_query(now))
        {
            self.clients.send_datagram(Datagram { port, peer: to, content }, now);
        }
    }

    fn follow_lease(&mut self, now: Instant) {
        let Some(routed) = self.routed.as_mut().filter(|_| self.state.is_serving()) else { return };
        let lease = self.clients.stack(Nic::Cluster).and_then(|stack| stack.lease());
        let attachment = routed.settings.attachment.or(lease.map(|it| it.attachment));
        let mut resolvers = self.about.settings.resolvers.clone();
        if let Some(lease) = lease.filter(|_| resolvers.is_empty()) {
            resolvers.extend(lease.resolvers.iter().map(|ip| SocketAddrV4::new(*ip, DNS_PORT)));
        }
        if routed.complain_at.take_if(|at| *at <= now).is_some() && attachment.is_none() {
            let text = "no DHCP server answers; check the network, or set coterie.network";
            log::warn!(logger: self.log.at(now), target: "net", "{text}");
        }
        let known = (routed.attachment, routed.lease.as_ref(), &routed.resolvers);
        if known == (attachment, lease, &resolvers) {
            return;
        }
        match attachment {
            Some(it) => log::info!(logger: self.log.at(now), target: "net", "the address is {it}"),
            None if routed.attachment.is_none() => {}
            None => {
                log::warn!(logger: self.log.at(now), target: "net", "the lease of the address has ended")
            }
        }
        if let Some(lease) = lease {
            log_lease(lease, &self.log.at(now));
        }
        routed.lease = lease.cloned();
        routed.routes.attach(attachment, lease.map_or(&[], |it| &it.routes));
        routed.resolver.set_servers(&resolvers, now);
        let address = attachment.map(|it| it.address);
        self.services.broadcast(
            &|| Event::Network(NetworkEvent::Configured { address, resolvers: &resolvers }),
            now,
        );
        self.sharded.iter_mut().for_each(|it| it.hurry());
        routed.attachment = attachment;
        routed.resolvers = resolvers;
        routed.review_at = now;
    }

    /// Tells the routes where nodes are said to be, and the leader where they are.
    fn review_hosts(&mut self, now: Instant) {
        let Some((routed, member)) = self.routed.as_mut().zip(self.replica.member()) else {
            return;
        };
        let Routed { routes, resolver, settings, lease, .. } = &mut **routed;
        let (own, retired) = (self.about.settings.id, &member.raft.final_configuration().retired);
        let hosts = member.members.hosts(&member.raft).chain(&settings.hosts);
        let hosts: Vec<_> = hosts.filter(|(id, _)| *id != own && !retired.contains(id)).collect();
        if routes.address(own).is_some() {
            resolver.set_names(&mut hosts.iter().filter_map(|(_, host)| host.name()), now);
        }
        let mut known: Vec<(NodeId, Ipv4Addr)> = Vec::new();
        for (id, host) in hosts {
            match host {
                Host::Address(address) => known.push((*id, *address)),
                Host::Name(name) => {
                    known.extend(resolver.addresses(name).first().map(|it| (*id, *it)))
                }
            }
        }
        routes.set_known(&known);
        let heard = member.raft.configuration().members().filter_map(|id| routes.address(id));
        self.clients.set_node_addresses(known.iter().map(|(_, it)| *it).chain(heard).collect());
        let url = |id| Some((id, format!("http://{}", routes.address(id)?)));
        let urls: Vec<(NodeId, String)> =
            member.raft.configuration().members().filter_map(url).collect();
        self.clients
            .gate_mut()
            .set_urls(urls, &mut settings.hosts.iter().chain(&member.raft.configuration().hosts));
        let seen = |id| if id == own { routes.address(id) } else { routes.heard(id) };
        self.replica.keep_hosts(&settings.hosts, &seen);
        self.replica.limit_mtu(lease.as_ref().and_then(|it| it.mtu));
    }
}

/// Logs what a lease has besides the address.
fn log_lease(lease: &Lease, logger: &dyn log::Log) {
    for route in &lease.routes {
        log::info!(logger: logger, target: "net", "DHCP gives a route to {route}");
    }
    if let Some(mtu) = lease.mtu {
        log::info!(logger: logger, target: "net", "DHCP gives the MTU {mtu}");
    }
    for flaw in &lease.flaws {
        log::warn!(logger: logger, target: "net", "DHCP: {flaw}");
    }
}
