//! What other services of the node can ask of the mesh.

use core::net::SocketAddrV4;

use base::{Instant, Name};
use mesh::ServiceInstance;
use mesh::config::Address;
use mesh::registry::Command;
use service::{RequestId, Response, invalid};
use wire::ServiceId;

use crate::changes::{Change, DRAIN_DEFAULT};
use crate::{DEFINITION, MeshService};

/// A call to the mesh. An instance is named by its service and its ID.
#[derive(Debug)]
pub enum Call {
    /// Registers an instance at this address for so many seconds, or renews its lease.
    Register((Name, Name), SocketAddrV4, u32),
    /// Removes an instance, and succeeds when no node has requests to it any more.
    Drain((Name, Name)),
    /// Removes an instance without waiting for its requests.
    Remove((Name, Name)),
    /// Deletes a service, unless it has instances or settings.
    DeleteIfUnused(Name),
    /// Sets whether this node's proxy asks its clients to close their connections.
    SetProxyDraining(bool),
    /// Has this node's proxy close its current connections to an address between requests.
    StopReusing(SocketAddrV4),
}

impl service::Call for Call {
    fn callee(&self) -> ServiceId {
        DEFINITION.messages
    }
}

impl MeshService {
    pub(crate) fn handle_call(&mut self, request: RequestId, call: Call, now: Instant) {
        self.is_dirty = true;
        let mut change = Change::Command;
        let command = match call {
            Call::Register((service, id), address, ttl_seconds) => {
                let instance = match Address::new(address) {
                    Ok(address) => ServiceInstance {
                        ttl_seconds: Some(ttl_seconds),
                        ..ServiceInstance::at(address)
                    },
                    Err(problem) => return self.conclude(request, Err(invalid(problem))),
                };
                Command::PutInstance { service, id, instance }
            }
            Call::Drain((service, id)) => {
                change = Change::Deletion(service.clone(), Some(id.clone()), DRAIN_DEFAULT);
                Command::DeleteInstance { service, id }
            }
            Call::Remove((service, id)) => Command::DeleteInstance { service, id },
            Call::DeleteIfUnused(name) => Command::DeleteUnusedService { name },
            Call::StopReusing(address) => {
                self.proxy_mut().stop_reusing(address);
                return self.conclude(request, Ok(Some(Response::DONE)));
            }
            Call::SetProxyDraining(is_draining) => {
                self.proxy_mut().set_draining(is_draining);
                return self.conclude(request, Ok(Some(Response::DONE)));
            }
        };
        self.calls.insert(request);
        self.submit(request, &command, change, now);
    }
}
