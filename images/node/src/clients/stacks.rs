//! The network stack of each NIC: its address, and the frames that go in and out.

use alloc::vec::Vec;
use core::net::Ipv4Addr;

use base::{Instant, NodeId};
use net::addresses::{Attachment, CLUSTER_PREFIX, cluster_ip, cluster_mac, outside_mac};
use net::host::{self, ConnectionId, HostStack};
use pool::Frame;
use service::Nic;
use traffic::Origin;

use super::Clients;
use super::protocol::Kind;
use crate::hardware::Hardware;
use crate::settings::{Outside, Settings};

impl Clients {
    /// Passes a received frame to the stack of its NIC.
    pub(crate) fn handle_frame(&mut self, nic: Nic, frame: Frame, now: Instant) {
        if let Some(stack) = stack_mut(&mut self.stacks, nic) {
            stack.handle_frame(frame, now);
        }
    }

    /// Sets the other nodes of the cluster, so that their MAC addresses need not be resolved.
    pub(crate) fn set_peers(&mut self, peers: &[NodeId]) {
        self.gate.set_peers(peers);
        if let Some(stack) = stack_mut(&mut self.stacks, Nic::Cluster).filter(|_| !self.is_routed) {
            stack.set_neighbours(peers.iter().map(|peer| (cluster_ip(*peer), cluster_mac(*peer))));
        }
    }

    /// Sets how many more frames of each origin may be produced for each NIC.
    pub(crate) fn set_room(&mut self, room: impl Fn(Nic, Origin) -> usize) {
        let share = self.protocols.etcd.queue_share();
        for (nic, stack) in &mut self.stacks {
            stack.set_room(|port| share(port, room(*nic, Origin::of_service(port))));
        }
    }

    /// Whether frames are held back until [`Clients::set_room`] allows more.
    pub(crate) fn are_short_of_room(&self) -> bool {
        self.stacks.iter().any(|(_, stack)| stack.is_short_of_room())
    }

    /// The next frame that a stack has produced.
    pub(crate) fn poll_transmit(&mut self) -> Option<(Nic, Frame)> {
        self.stacks.iter_mut().find_map(|(nic, stack)| Some((*nic, stack.poll_transmit()?)))
    }

    /// Lets the connections emit their frames.
    pub(crate) fn flush(&mut self, now: Instant) {
        for (_, stack) in &mut self.stacks {
            stack.flush(now);
        }
    }

    /// The network stack of a NIC, if the node has that NIC.
    pub(crate) fn stack(&self, nic: Nic) -> Option<&HostStack> {
        self.stacks.iter().find(|(other, _)| *other == nic).map(|(_, stack)| stack)
    }
}

/// Creates a network stack for each NIC, which listens on the ports of all protocols.
pub(super) fn create_stacks(
    settings: &Settings,
    hardware: &Hardware,
    seed: u64,
    now: Instant,
) -> Vec<(Nic, HostStack)> {
    let mut stacks = Vec::new();
    let stack = |mac, Attachment { address, prefix, gateway }, mtu: u16, seed| {
        let config = host::Config {
            mac,
            address,
            prefix,
            gateway,
            ports: Kind::PORTS.into(),
            mtu: mtu.into(),
        };
        HostStack::new(config, hardware.packets.clone(), seed, now)
    };
    let cluster = match &settings.network {
        Some(network) => {
            let nowhere = Attachment { address: Ipv4Addr::UNSPECIFIED, prefix: 32, gateway: None };
            let mac = net::addresses::Mac::from_bytes(&hardware.mac);
            let mut stack = stack(mac, network.attachment.unwrap_or(nowhere), settings.mtu, seed);
            match network.attachment {
                Some(_) => stack.set_neighbours(core::iter::empty()),
                None => stack.start_dhcp(&network.host_name(settings.id)),
            }
            stack
        }
        None => {
            let own = Attachment {
                address: cluster_ip(settings.id),
                prefix: CLUSTER_PREFIX,
                gateway: Some(net::addresses::GATEWAY_IP),
            };
            stack(cluster_mac(settings.id), own, settings.mtu, seed)
        }
    };
    stacks.push((Nic::Cluster, cluster));
    if let Some(Outside { address, prefix, gateway }) = settings.outside {
        let own = Attachment { address: address.into(), prefix, gateway: gateway.map(Into::into) };
        stacks.push((
            Nic::Outside,
            stack(outside_mac(settings.id), own, hardware.outside_mtu, !seed),
        ));
    }
    stacks
}

/// Drops everything that has arrived on a connection.
pub(super) fn discard_input(stack: &mut HostStack, id: ConnectionId) {
    while stack.readable(id) > 0 {
        stack.receive(id, <[u8]>::len);
    }
}

/// The stack of a NIC. This borrows only the list, so that the other fields of [`Clients`] stay usable.
pub(super) fn stack_mut(stacks: &mut [(Nic, HostStack)], nic: Nic) -> Option<&mut HostStack> {
    stacks.iter_mut().find(|(other, _)| *other == nic).map(|(_, stack)| stack)
}
