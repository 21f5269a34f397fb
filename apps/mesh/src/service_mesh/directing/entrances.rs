//! Requests that do not come in by the port of the mesh.

use alloc::format;

use base::Instant;
use proxy::{Admission, Client, Entrance, Failure, LocalResponse, RequestHead, Routing};

use super::{Request, Slot, answered};
use crate::ServiceMesh;

impl ServiceMesh {
    /// What becomes of a program's call of a host with HTTP. The [`Admission`] has no context yet.
    pub fn admit_http_call(&mut self, name: &str) -> Admission {
        match self.find_called(name) {
            Ok(slot) if self.hosts[slot].is_registered && !self.hosts[slot].takes_requests() => {
                Admission::Tunnel
            }
            Ok(_) => Admission::Requests(Default::default()),
            Err(refusal) => Admission::Refused(refusal),
        }
    }

    /// The host that a program calls by this name, in this region or in another.
    fn find_called(&mut self, name: &str) -> Result<Slot, LocalResponse> {
        let registered = self.find_server(name).filter(|slot| self.hosts[*slot].is_registered);
        registered.or_else(|| self.remote_host(name)).ok_or_else(|| match self.is_stale {
            true => Failure::NoInstance.saying(super::not_known_yet(name)),
            false => Failure::NoRoute.saying(format!(
                "there is no service or route table '{name}'; 'coterie get' lists them"
            )),
        })
    }

    #[inline(never)]
    pub(super) fn route_entered(
        &mut self,
        head: &mut RequestHead,
        client: &Client,
        now: Instant,
    ) -> (Request, Routing<Request>) {
        let host = match &client.entrance {
            Entrance::Program(program) => self.find_called(&program.host),
            Entrance::FrontDoor | Entrance::Mesh => self.admit_visitor(head),
        };
        match host {
            Ok(host) => {
                let decision =
                    self.hosts[host].router.route(head, client.address, &mut self.prng, now);
                self.carry_out(host, decision, Some(head), client, now)
            }
            Err(response) => answered(response),
        }
    }
}
