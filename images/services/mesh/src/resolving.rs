//! Connects the DNS names of instances and of outside hosts to the node's resolvers.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::SocketAddrV4;

use base::Instant;
use dns::{Problem, Query};
use log::Level;
use mesh::Resolution;
use service::{Datagram, Effect, NetworkEffect};

use super::MeshService;

/// A report lists so many addresses of a name.
const LISTED_MAX: usize = 4;

impl MeshService {
    pub(super) fn handle_names_changed(&mut self, now: Instant) {
        let resolver = &mut self.resolver;
        let mesh = &mut self.director.mesh;
        resolver.set_names(&mut mesh.dns_names(), now);
        // A new instance may have the name of another.
        mesh.set_addresses(&|name| {
            (resolver.problem(name) != Some(Problem::Pending)).then(|| resolver.addresses(name))
        });
        self.resolve(now);
    }

    pub(super) fn handle_datagram(&mut self, datagram: Datagram, now: Instant) {
        self.is_dirty = true;
        if datagram.port == dns::PORT {
            self.count_second(now);
            return self.zone.handle_datagram(datagram);
        }
        self.resolver.handle_datagram(datagram.port, datagram.peer, &datagram.content, now);
        self.director.outside.names.resolver.handle_datagram(
            datagram.port,
            datagram.peer,
            &datagram.content,
            now,
        );
        self.resolve(now);
    }

    /// The node has other DNS servers.
    pub(super) fn set_resolvers(&mut self, servers: &[SocketAddrV4], now: Instant) {
        self.resolver.set_servers(servers, now);
        self.director.outside.names.resolver.set_servers(servers, now);
    }

    /// Sends the queries that are due, and tells the mesh what has changed.
    pub(super) fn resolve(&mut self, now: Instant) {
        let outside = &mut self.director.outside;
        while let Some(Query { port, to, content }) =
            self.resolver.poll_query(now).or_else(|| outside.names.resolver.poll_query(now))
        {
            self.effects.push_back(Effect::Network(NetworkEffect::Datagram(Datagram {
                port,
                peer: to,
                content,
            })));
        }
        while outside.names.resolver.poll_change().is_some() {
            outside.handle_resolved();
        }
        while let Some(changed) = self.resolver.poll_change() {
            let addresses = self.resolver.addresses(&changed);
            self.director.mesh.set_addresses(&|name| (name == changed).then_some(addresses));
            if let Some(problem) = self.resolver.problem(&changed) {
                self.log(Level::Warn, format_args!("{changed}: {problem}"), now);
            }
        }
    }

    /// The addresses of an instance's name, and why there are none or only old ones.
    pub(super) fn describe_resolution(&self, resolution: &Resolution) -> String {
        let describe = |(address, has_failed)| {
            format!("{address}{}", if has_failed { " (fails)" } else { "" })
        };
        let mut parts: Vec<_> = resolution.addresses().take(LISTED_MAX).map(describe).collect();
        let more = resolution.addresses().len() - parts.len();
        parts.extend((more > 0).then(|| format!("{more} more")));
        parts.extend(resolution.rejected.map(|(ip, why)| format!("not {ip}: {why}")));
        parts.extend(self.resolver.problem(&resolution.named.name).map(|it| it.to_string()));
        parts.join(", ")
    }
}
