//! The ports on which nodes serve public route tables to visitors.

use base::codec::record;

use crate::Refused;

/// The port that the front door shares with management, if it has it.
const MANAGEMENT_PORT: u16 = 80;
/// The ports of DNS, etcd, Redis and the mesh.
const TAKEN_PORTS: [u16; 4] = [53, 2_379, 6_379, 8_080];
/// From here on, ports are those of outgoing connections.
const FIRST_EPHEMERAL_PORT: u16 = 49_152;

pub(crate) const NEEDS_LOCK: Refused = Refused::Conflict(
    "the front door shares port 80 with management only in a locked cluster; lock the cluster and keep it \
     locked, or give the front door another HTTP port",
);

/// An open front door.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FrontDoor {
    /// The port of every node for visitors without TLS.
    pub http_port: u16,
    /// The port of every node for visitors with TLS.
    pub https_port: u16,
    /// The port in redirects to HTTPS. It differs from `https_port` if something forwards ports.
    pub redirect_port: u16,
}

record!(FrontDoor { http_port, https_port, redirect_port });

impl FrontDoor {
    /// The usual ports.
    pub const USUAL: FrontDoor = FrontDoor { http_port: 80, https_port: 443, redirect_port: 443 };

    /// Whether visitors come to the port of management.
    pub fn shares_port(&self) -> bool {
        self.http_port == MANAGEMENT_PORT
    }

    pub(crate) fn check(&self) -> Result<(), Refused> {
        let is_free =
            |port| (1..FIRST_EPHEMERAL_PORT).contains(&port) && !TAKEN_PORTS.contains(&port);
        let FrontDoor { http_port, https_port, redirect_port } = *self;
        if !is_free(http_port) || !is_free(https_port) || redirect_port == 0 {
            Err(Refused::Invalid(
                "a port must be from 1 to 49151, and not 53, 2379, 6379 or 8080, which nodes use",
            ))
        } else if [http_port, MANAGEMENT_PORT].contains(&https_port) {
            Err(Refused::Invalid("the HTTPS port must be neither 80 nor the HTTP port"))
        } else {
            Ok(())
        }
    }
}
