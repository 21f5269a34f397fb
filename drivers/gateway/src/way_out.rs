//! Decides where a connection of a node may lead.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};

/// The ports of the host that matter for the decision.
#[derive(Default)]
pub(crate) struct HostPorts {
    /// Those to which nodes may connect.
    pub(crate) allowed: BTreeSet<u16>,
    /// Those that lead to one node each.
    pub(crate) inward: BTreeSet<u16>,
    /// Those that lead to any node.
    pub(crate) exposed: BTreeSet<u16>,
}

impl HostPorts {
    /// Where the host connects to if a node wants this address; `None` if that is refused. `own` is the
    /// gateway's address, which stands for the host's loopback interface.
    ///
    /// Only connections for containers go on to other machines, and those never lead back to a node.
    pub(crate) fn target(
        &self,
        to: SocketAddrV4,
        own: Ipv4Addr,
        is_for_container: bool,
    ) -> Option<SocketAddrV4> {
        let (ip, port) = (*to.ip(), to.port());
        let leads_back = self.inward.contains(&port) || self.exposed.contains(&port);
        let is_open = self.allowed.contains(&port) && !(leads_back && is_for_container);
        if ip == own {
            return is_open.then_some(SocketAddrV4::new(Ipv4Addr::LOCALHOST, port));
        }
        let is_ordinary =
            matches!(ip.octets()[0], 1..=223) && !ip.is_loopback() && !ip.is_link_local();
        let is_on_cluster = ip.octets()[..3] == own.octets()[..3];
        (is_for_container && is_ordinary && !is_on_cluster && (is_open || !is_of_host(ip)))
            .then_some(to)
    }
}

/// Only an address of the host can be bound. In doubt, an address counts as one of those.
fn is_of_host(ip: Ipv4Addr) -> bool {
    !UdpSocket::bind((ip, 0))
        .is_err_and(|error| error.kind() == std::io::ErrorKind::AddrNotAvailable)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_containers_reach_other_machines_and_never_the_cluster() {
        let ports =
            HostPorts { allowed: [80, 8101].into(), inward: [8101].into(), ..HostPorts::default() };
        for (to, is_for_container, expected) in [
            ("10.77.0.0:80", false, Some("127.0.0.1:80")),
            ("10.77.0.0:80", true, Some("127.0.0.1:80")),
            ("10.77.0.0:81", true, None),
            ("10.77.0.0:8101", false, Some("127.0.0.1:8101")),
            ("10.77.0.0:8101", true, None),
            ("203.0.113.7:443", true, Some("203.0.113.7:443")),
            ("203.0.113.7:443", false, None),
            ("10.77.0.2:80", true, None),
            ("127.0.0.1:80", true, None),
            ("0.0.0.0:80", true, None),
            ("169.254.0.1:80", true, None),
            ("224.0.0.1:80", true, None),
            ("255.255.255.255:80", true, None),
        ] {
            let target =
                ports.target(to.parse().unwrap(), Ipv4Addr::new(10, 77, 0, 0), is_for_container);
            assert_eq!(target.map(|it| it.to_string()).as_deref(), expected, "{to}");
        }
    }
}
