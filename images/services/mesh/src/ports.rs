//! The ports on which the mesh listens beside its own: those of TCP services, and of the front door.

use alloc::format;
use alloc::vec::Vec;

use log::Level;
use mesh::FrontDoor;
use net::addresses::HTTP_PORT;
use security::Additions;
use service::{Effect, NetworkEffect};

use super::{DEFINITION, MeshService};

impl MeshService {
    /// Follows the ports of the TCP services.
    pub(super) fn follow_ports(&mut self) {
        let services = self.mesh().registry().services();
        let ports: Vec<u16> = services.filter_map(|(_, service)| service.policy.port).collect();
        if ports != self.ports {
            self.ports = ports;
            self.listen();
        }
    }

    /// Follows the settings of the front door.
    #[cold]
    pub(super) fn follow_front_door(&mut self, Additions { front_door, acme, .. }: &Additions) {
        let door = front_door.map(|door| FrontDoor {
            http_port: door.http_port,
            https_port: door.https_port,
            redirect_port: door.redirect_port,
            certified: acme
                .hosts
                .iter()
                .filter(|_| acme.account.is_some())
                .map(|it| it.name.clone())
                .collect(),
            thumbprint: acme.account.as_ref().map(|it| it.thumbprint.clone()).unwrap_or_default(),
        });
        if door.as_ref() != self.mesh().front_door() {
            self.mesh_mut().set_front_door(door);
            self.listen();
        }
    }

    fn listen(&mut self) {
        let mut ports = self.ports.clone();
        for port in
            self.director.mesh.front_door().into_iter().flat_map(|it| [it.http_port, it.https_port])
        {
            if ports.contains(&port) {
                let text = format!(
                    "a TCP service has port {port}, so the front door lacks it; move one of them"
                );
                self.effects.push_back(Effect::Log(Level::Warn, text));
            }
            ports.push(port);
        }
        // The node has the port of management, and hands over the visitors who come there.
        ports.retain(|port| !DEFINITION.ports.contains(port) && *port != HTTP_PORT);
        self.effects.push_back(Effect::Network(NetworkEffect::Listen(ports)));
    }
}
