//! Gets the address of the NIC from a DHCP server, and keeps it.

mod options;

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::net::Ipv4Addr;

use base::host::is_unicast;
use base::{Duration, Instant};
use smoltcp::iface::{self, SocketHandle};
use smoltcp::socket::dhcpv4::{Config, Event, Socket};
use smoltcp::wire::{DHCP_CLIENT_PORT, DhcpOption, Ipv4Cidr};

use super::emitting::own_instant;
use super::{ConnectionId, HostStack, smol_instant};
use crate::addresses::{Attachment, Route};
use crate::packet;
use options::{CLASSLESS_ROUTES, MTU, Options, ROUTERS};
pub use options::{Flaw, ROUTES_MAX};

/// Stands for the client among the timers of connections.
pub(super) const TIMER: ConnectionId = ConnectionId(u64::MAX - 1);

const MASK: u8 = 1;
const DNS_SERVERS: u8 = 6;
const HOST_NAME: u8 = 12;
/// RFC 3442 wants the routes before the routers.
const REQUESTED: [u8; 5] = [MASK, CLASSLESS_ROUTES, ROUTERS, DNS_SERVERS, MTU];
/// A bridge drops the first frames of a new port, and smoltcp would wait for ten seconds.
const RETRY_AFTER: smoltcp::time::Duration = smoltcp::time::Duration::from_secs(1);
/// The pause if there was no buffer for a request.
const PAUSE: Duration = Duration::from_millis(10);

/// What a DHCP server has granted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Lease {
    /// The address.
    pub attachment: Attachment,
    /// At most [`ROUTES_MAX`] routes, apart from the one through the gateway.
    pub routes: Vec<Route>,
    /// The DNS servers.
    pub resolvers: Vec<Ipv4Addr>,
    /// The MTU of the network, if the server says.
    pub mtu: Option<u16>,
    /// What the server should not have said.
    pub flaws: Vec<Flaw>,
}

pub(super) struct Client {
    socket: SocketHandle,
    due: Instant,
    lease: Option<Lease>,
    /// The MTU of the NIC.
    mtu: usize,
}

impl HostStack {
    /// Begins to ask for an address, under this name, which the server may put into its DNS. Call it at most
    /// once: its buffers are never freed.
    pub fn start_dhcp(&mut self, name: &str) {
        let mut socket = Socket::new();
        let mut retries = socket.get_retry_config();
        retries.discover_timeout = RETRY_AFTER;
        retries.initial_request_timeout = RETRY_AFTER;
        socket.set_retry_config(retries);
        socket.set_parameter_request_list(&REQUESTED);
        let name = DhcpOption { kind: HOST_NAME, data: Box::leak(name.as_bytes().into()) };
        socket.set_outgoing_options(Box::leak(Box::new([name])));
        // With a buffer, smoltcp reports every renewal. This one takes nothing, because any later message
        // would overwrite it, also one that smoltcp rejects.
        socket.set_receive_packet_buffer(&mut []);
        let socket = self.no_sockets.add(socket);
        let mtu = self.device.mtu;
        self.dhcp = Some(Box::new(Client { socket, due: self.now, lease: None, mtu }));
        self.schedule_dhcp(self.now);
    }

    /// The current lease, if there is one.
    pub fn lease(&self) -> Option<&Lease> {
        self.dhcp.as_ref()?.lease.as_ref()
    }

    pub(super) fn schedule_dhcp(&mut self, due: Instant) {
        if let Some(client) = &mut self.dhcp {
            self.timers.remove(&(core::mem::replace(&mut client.due, due), TIMER));
            self.timers.insert((due, TIMER));
        }
    }

    /// Sends what is due, and gives up a lease that has ended.
    #[cold]
    pub(super) fn run_dhcp(&mut self, now: Instant) {
        self.device.give_room(1);
        self.interface.poll_egress(smol_instant(now), &mut self.device, &mut self.no_sockets);
        self.follow_dhcp(&[], now);
        let due = self.interface.poll_at(smol_instant(now), &self.no_sockets).map(own_instant);
        self.schedule_dhcp(due.unwrap_or(now).max(now + PAUSE));
    }

    /// A copy of the DHCP message in the oldest received frame, if that has one and there is a client.
    pub(super) fn peek_dhcp(&self) -> Option<Vec<u8>> {
        let frame = self.dhcp.as_ref().and(self.device.received.front())?;
        packet::udp_data(frame, DHCP_CLIENT_PORT).map(Vec::from)
    }

    /// Applies a change of the lease. smoltcp has just processed `message`, so a new lease comes from that.
    #[cold]
    pub(super) fn follow_dhcp(&mut self, message: &[u8], now: Instant) {
        let Some(client) = &mut self.dhcp else { return };
        let lease = match self.no_sockets.get_mut::<Socket<'_>>(client.socket).poll() {
            Some(Event::Configured(config)) => lease_of(&config, message),
            Some(Event::Deconfigured) => None,
            None => return,
        };
        if client.lease == lease {
            return;
        }
        let mtu = lease.as_ref().and_then(|it| it.mtu);
        self.device.mtu = mtu.map_or(client.mtu, |mtu| client.mtu.min(mtu.into()));
        let attachment = lease.as_ref().map(|it| it.attachment);
        let routes = lease.iter().flat_map(|it| &it.routes).map(smol_route).collect();
        client.lease = lease;
        self.attach(attachment, now);
        self.interface.routes_mut().more = routes;
    }
}

fn lease_of(config: &Config<'_>, message: &[u8]) -> Option<Lease> {
    let (address, prefix) = (config.address.address(), config.address.prefix_len());
    let Options { gateway, routes, mtu, flaws } = Options::read(message, address);
    let (attachment, resolvers) =
        (Attachment { address, prefix, gateway }, config.dns_servers.to_vec());
    is_unicast(address).then_some(Lease { attachment, routes, resolvers, mtu, flaws })
}

pub(super) fn smol_route(route: &Route) -> iface::Route {
    iface::Route {
        cidr: Ipv4Cidr::new(route.network, route.prefix).into(),
        ..iface::Route::new_ipv4_gateway(route.router.unwrap_or(Ipv4Addr::UNSPECIFIED))
    }
}
