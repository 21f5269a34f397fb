//! Where TLS ends, whom instances and regions must prove to be, and who may call a service.

use alloc::format;
use core::num::NonZeroU32;

use proxy::{Callee, Client, Failure, LocalResponse, Termination};
use xxhash_rust::xxh64::xxh64;

use super::hosts::Slot;
use super::{MESH_PORT, ServiceMesh};
use crate::config::{Address, Name};
use crate::federation::SUMMARY_HOST;
use crate::routing;

/// The first byte of the addresses of containers, which are reached through the links between nodes.
pub const REPLICA_NETWORK: u8 = 240;
/// Replaces that byte for a check that only connects, so that the program is not told of the connection.
pub const REPLICA_CHECK_NETWORK: u8 = 241;

/// The number for a service's name, or for the authority of a region.
pub fn callee_of(text: &str) -> Callee {
    Callee(NonZeroU32::new(xxh64(text.as_bytes(), 0) as u32).unwrap_or(NonZeroU32::MIN))
}

/// Who the instance at this address must be, if its service has `instance_tls`.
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

    pub(super) fn find_termination(&self, port: u16, name: Option<&str>) -> Option<Termination> {
        let named = name.and_then(|name| self.find_server(name));
        let slot = match port {
            MESH_PORT if name == Some(SUMMARY_HOST) => {
                return Some(Termination { host: SUMMARY_HOST.into(), is_http: true });
            }
            MESH_PORT => named?,
            _ => self.find_on_port(port)?,
        };
        let host = Some(&self.hosts[slot]).filter(|it| it.terminates_tls)?;
        let name = name.filter(|_| named == Some(slot)).unwrap_or(host.name.as_str());
        Some(Termination {
            host: name.to_ascii_lowercase(),
            is_http: port == MESH_PORT && host.takes_requests(),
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
        let who = caller
            .map_or("A client without an identity".into(), |name| format!("The service '{name}'"));
        let text = format!("{who} may not call '{}'; 'mesh explain' names the rule.", host.name);
        Some(LocalResponse { text, ..Failure::Forbidden.into() })
    }
}
