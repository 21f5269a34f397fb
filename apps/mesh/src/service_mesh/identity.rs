//! Where TLS ends, whom instances and regions must prove to be, and who may call a service.

use alloc::format;
use core::num::NonZeroU32;

use proxy::{Callee, Client, Failure, LocalResponse, Termination};
use xxhash_rust::xxh64::xxh64;

use super::hosts::Slot;
use super::{MESH_PORT, ServiceMesh};
use crate::config::{Address, Name, TrafficPolicy};
use crate::federation::SUMMARY_HOST;
use crate::routing;

/// The first byte of the addresses of containers, which are reached through the links between nodes.
pub const REPLICA_NETWORK: u8 = 240;
/// The first byte of a container's address in a health check that only connects. The program is not told of
/// such a connection.
pub const REPLICA_CHECK_NETWORK: u8 = 241;

/// The number by which the proxy knows the expected peer: a hash of a service's name, or of the authority of
/// a region.
pub fn callee_of(text: &str) -> Callee {
    Callee(NonZeroU32::new(xxh64(text.as_bytes(), 0) as u32).unwrap_or(NonZeroU32::MIN))
}

/// Who the instances of a service must be, if they are reached with TLS.
pub fn callee_for(service: &Name, policy: &TrafficPolicy) -> Option<Callee> {
    match &policy.tls_server_name {
        // No service has this character in its name.
        Some(name) => Some(callee_of(&format!("@{name}"))),
        None => policy.instance_tls.then(|| callee_of(service.as_str())),
    }
}

/// Who the instance at this address must be, if its service uses TLS. Containers need no TLS.
#[inline]
pub(super) fn callee_at(callee: Option<Callee>, address: Address) -> Option<Callee> {
    callee.filter(|_| address.socket().ip().octets()[0] != REPLICA_NETWORK)
}

impl ServiceMesh {
    /// The host for the server name of a handshake, or of a `CONNECT`.
    pub(super) fn find_server(&self, name: &str) -> Option<Slot> {
        self.find_host(routing::host_name(name).as_deref(), name).or_else(|| {
            // Certificates have whole domain names.
            self.hosts.find(&routing::host_name(name.split('.').next()?)?)
        })
    }

    /// The host of the TCP service on a port.
    pub(super) fn find_on_port(&self, port: u16) -> Option<Slot> {
        self.hosts.find(self.registry.service_on_port(port)?.0.as_str())
    }

    /// Whether the proxy ends the TLS of a client that asks for the server `name` on `port`, and as which
    /// host. With `None`, the proxy does not decrypt the connection.
    pub(super) fn find_termination(&self, port: u16, name: Option<&str>) -> Option<Termination> {
        let named = name.and_then(|name| self.find_server(name));
        let slot = match port {
            MESH_PORT if name == Some(SUMMARY_HOST) => {
                return Some(Termination {
                    host: SUMMARY_HOST.into(),
                    is_http: true,
                    is_public: false,
                });
            }
            MESH_PORT => named?,
            _ if self.use_by_visitors(port).is_some() => return self.public_termination(name),
            _ => self.find_on_port(port)?,
        };
        let host = &self.hosts[slot];
        if !host.terminates_tls {
            return None;
        }
        // The client's name is used only if it belongs to this service.
        let name = name.filter(|_| named == Some(slot)).unwrap_or(host.name.as_str());
        Some(Termination {
            host: name.to_ascii_lowercase(),
            is_http: port == MESH_PORT && host.takes_requests(),
            is_public: false,
        })
    }

    /// The response to a client that may not call a service.
    #[inline]
    pub(super) fn refusal(&self, service: Option<Slot>, client: &Client) -> Option<LocalResponse> {
        let host = &self.hosts[service?];
        let caller = client.caller.as_ref().map(Name::as_str);
        if host.callers.as_ref()?.admit(caller).is_allowed {
            return None;
        }
        let who = match caller {
            Some(name) => format!("The service '{name}'"),
            None => "A client without an identity".into(),
        };
        let text = format!("{who} may not call '{}'; 'mesh explain' names the rule.", host.name);
        Some(LocalResponse { text, ..Failure::Forbidden.into() })
    }
}
