//! Several stacks on one NIC, each on its own processor. The first has the address, and answers ARP and ping.
//! The others follow it, and only get the frames of their own connections.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::net::Ipv4Addr;

use base::Instant;
use netio::FlowKey;
use smoltcp::wire::{ArpOperation, ArpPacket, EthernetAddress, IpEndpoint, IpProtocol};

use super::{HostStack, dhcp, too_big};
use crate::addresses::{Attachment, Route};
use crate::packet;

const ETHERNET_BYTES: usize = 14;

/// Says whether the frames of an incoming flow reach a stack.
pub type Ownership = Box<dyn Fn(&FlowKey) -> bool>;

/// What a stack needs to send as another one does.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Addressing {
    attachment: Option<Attachment>,
    routes: Vec<Route>,
    mtu: usize,
    neighbours: Vec<(Ipv4Addr, EthernetAddress)>,
}

/// Whether every stack of a NIC needs a copy of this frame, because any of them may have caused it: a reply
/// of ARP, or the report of a segment that was too big.
pub fn concerns_all_stacks(frame: &[u8]) -> bool {
    if !packet::is_arp(frame) {
        return too_big::is_report(frame);
    }
    let arp = frame.get(ETHERNET_BYTES..).and_then(|it| ArpPacket::new_checked(it).ok());
    arp.is_some_and(|it| it.operation() == ArpOperation::Reply)
}

impl HostStack {
    /// The MAC address of the NIC.
    pub fn mac(&self) -> EthernetAddress {
        self.neighbours.mac
    }

    /// The stack's current address, routes and neighbours.
    pub fn addressing(&self) -> Addressing {
        Addressing {
            attachment: self.attachment,
            routes: self.lease().map(|it| it.routes.clone()).unwrap_or_default(),
            mtu: self.device.mtu,
            neighbours: self.neighbours.known.clone(),
        }
    }

    /// Takes over the [`HostStack::addressing`] of another stack on the same NIC.
    pub fn follow(&mut self, addressing: &Addressing, now: Instant) {
        if (self.attachment, self.device.mtu) != (addressing.attachment, addressing.mtu) {
            self.device.mtu = addressing.mtu;
            self.attach(addressing.attachment, now);
        }
        self.interface.routes_mut().more = addressing.routes.iter().map(dhcp::smol_route).collect();
        if self.neighbours.known != addressing.neighbours {
            self.neighbours.set(addressing.neighbours.iter().copied());
        }
    }

    /// Lets outgoing connections use only local ports whose replies reach this stack.
    pub fn set_ownership(&mut self, ownership: Ownership) {
        self.ownership = Some(ownership);
    }

    /// Whether the replies to a connection with this local port would reach this stack.
    pub(super) fn owns(&self, port: u16, remote: IpEndpoint) -> bool {
        let Some((owns, own)) = self.ownership.as_ref().zip(self.address()) else { return true };
        owns(&FlowKey {
            source: remote.addr.into(),
            destination: own.into(),
            protocol: IpProtocol::Tcp.into(),
            ports: Some((remote.port, port)),
        })
    }
}
