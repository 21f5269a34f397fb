//! Carries the frames of links over an ordinary IP network.
//!
//! Links address their frames by node number, as on the cluster's own network. [`Routes`] gives each frame
//! the addresses that lead to its node: where that was last heard from, and while it is silent, also wherever
//! the settings or the membership say that it is. So a node may come back at any address.
//!
//! smoltcp's neighbour cache is not used: it drops entries after a minute, and with them a heartbeat.

use alloc::vec::Vec;
use core::net::Ipv4Addr;

use base::host::is_unicast;
use base::{ClusterId, Duration, Instant, LiteMap, NodeId, limits};
use pool::{Frame, Pool};
use smoltcp::wire::{
    ArpOperation, ArpPacket, ArpRepr, EthernetAddress, EthernetFrame, EthernetProtocol,
    EthernetRepr, Ipv4Packet,
};

use crate::addresses::{Attachment, Route, node_of_mac};
use crate::links::frame;

/// A node that was heard within this time is sent to only there.
const RECENT: Duration = Duration::from_millis(limits::ELECTION_TIMEOUT_MAX_MS);
/// The MAC address of a neighbour is asked for again after this time, and is used meanwhile.
const CONFIRM_AFTER: Duration = Duration::from_secs(5);
/// The MAC address of a neighbour is asked for no more often than this.
const ASK_EVERY: Duration = Duration::from_millis(100);
/// Each node may have several addresses. The table starts anew when it is full.
const NEIGHBOURS_MAX: usize = 4 * limits::CLUSTER_NODES_MAX;
const HOP_LIMIT: u8 = 64;
const ETHERNET_BYTES: usize = 14;

/// An address, and when a frame has last come from it.
type Sighting = Option<(Ipv4Addr, Instant)>;

#[derive(Debug, Default)]
struct Peer {
    /// Of a frame that the link has accepted.
    heard: Sighting,
    /// Of one that it has refused: a new start of the node, or another machine with its number. Either needs
    /// an answer.
    claimed: Sighting,
    known: Vec<Ipv4Addr>,
}

#[derive(Debug, Default)]
struct Neighbour {
    mac: Option<EthernetAddress>,
    ask_at: Instant,
}

/// The sender of a frame of a link.
#[derive(Clone, Copy, Debug)]
pub struct Sender(NodeId, Ipv4Addr);

/// The ways to the other nodes.
#[derive(Debug)]
pub struct Routes {
    own: (ClusterId, NodeId),
    mac: EthernetAddress,
    attachment: Option<Attachment>,
    routes: Vec<Route>,
    pool: Pool,
    peers: LiteMap<NodeId, Peer>,
    neighbours: LiteMap<Ipv4Addr, Neighbour>,
}

impl Routes {
    /// For this node, whose NIC has this MAC address. Nothing is sent before [`Routes::attach`].
    pub fn new(own: (ClusterId, NodeId), mac: [u8; 6], pool: Pool) -> Routes {
        let (attachment, routes, peers, neighbours) = Default::default();
        Routes { own, mac: EthernetAddress(mac), attachment, routes, pool, peers, neighbours }
    }

    /// Sets the node's own address, and its routes to other networks.
    pub fn attach(&mut self, attachment: Option<Attachment>, routes: &[Route]) {
        self.attachment = attachment;
        self.routes = routes.into();
        self.neighbours.clear();
    }

    /// Replaces the addresses at which nodes are said to be, the most likely first.
    pub fn set_known(&mut self, addresses: &[(NodeId, Ipv4Addr)]) {
        self.peers.iter_mut().for_each(|(_, peer)| peer.known.clear());
        for (node, address) in addresses {
            self.peers.entry(*node).or_default().known.push(*address);
        }
    }

    /// Where a node was last heard from.
    pub fn heard(&self, node: NodeId) -> Option<Ipv4Addr> {
        Some(self.peers.get(&node)?.heard?.0)
    }

    /// The most likely address of a node, which may be this one.
    pub fn address(&self, node: NodeId) -> Option<Ipv4Addr> {
        if node == self.own.1 {
            return self.attachment.map(|it| it.address);
        }
        self.heard(node).or_else(|| self.peers.get(&node)?.known.first().copied())
    }

    /// Learns from a received frame. If it is one of a link, [`Routes::note`] must follow.
    pub fn inspect(&mut self, frame: &Frame, now: Instant) -> Option<Sender> {
        let Some(content) = frame::content_of(frame) else {
            self.take_arp(frame, now);
            return None;
        };
        // The links find out whether that is true.
        let node = wire::source(content, self.own.0, self.own.1).ok()?;
        let address = Ipv4Packet::new_unchecked(&frame[ETHERNET_BYTES..]).src_addr();
        is_unicast(address).then_some(Sender(node, address))
    }

    /// The links have accepted or refused the frame of this sender.
    pub fn note(&mut self, Sender(node, address): Sender, is_accepted: bool, now: Instant) {
        let peer = self.peers.entry(node).or_default();
        *(if is_accepted { &mut peer.heard } else { &mut peer.claimed }) = Some((address, now));
    }

    fn take_arp(&mut self, frame: &[u8], now: Instant) -> Option<()> {
        let ethernet = EthernetFrame::new_checked(frame).ok();
        let payload = ethernet.filter(|it| it.ethertype() == EthernetProtocol::Arp)?.payload();
        let ArpRepr::EthernetIpv4 {
            source_hardware_addr: mac, source_protocol_addr: address, ..
        } = ArpRepr::parse(&ArpPacket::new_checked(payload).ok()?).ok()?
        else {
            return None;
        };
        let neighbour = self.neighbours.get_mut(&address).filter(|_| mac.is_unicast())?;
        *neighbour = Neighbour { mac: Some(mac), ask_at: now + CONFIRM_AFTER };
        Some(())
    }

    /// Addresses a frame of the links, and passes it to `send` with its copies and requests for the MAC
    /// addresses of neighbours. Without a way to its node it is lost, which links tolerate.
    pub fn route(&mut self, frame: Frame, now: Instant, send: &mut dyn FnMut(Frame)) {
        let peer =
            frame.first_chunk().copied().and_then(node_of_mac).and_then(|it| self.peers.get(&it));
        let (Some(peer), Some(own)) = (peer, self.attachment) else { return };
        let recent = |it: Sighting| it.filter(|(_, at)| now.since(*at) <= RECENT).map(|it| it.0);
        let known = if recent(peer.heard).is_some() { &[] } else { &peer.known[..] };
        let mut all = peer
            .heard
            .map(|it| it.0)
            .into_iter()
            .chain(recent(peer.claimed))
            .chain(known.iter().copied());
        let Some(first) = all.next() else { return };
        let mut others: Vec<Ipv4Addr> = all.filter(|it| *it != first).collect();
        others.dedup();
        for address in others {
            let Some(mut copy) = self.pool.allocate_frame() else { break };
            copy.append_copy(&frame);
            self.send_to(own, address, copy, now, send);
        }
        self.send_to(own, first, frame, now, send);
    }

    fn send_to(
        &mut self,
        own: Attachment,
        to: Ipv4Addr,
        mut frame: Frame,
        now: Instant,
        send: &mut dyn FnMut(Frame),
    ) {
        let hop = own.next_hop(&self.routes, to);
        let Some(mac) = hop.and_then(|hop| self.resolve(own.address, hop, now, send)) else {
            return;
        };
        let mut ethernet = EthernetFrame::new_unchecked(&mut frame[..]);
        ethernet.set_src_addr(self.mac);
        ethernet.set_dst_addr(mac);
        let mut ip = Ipv4Packet::new_unchecked(ethernet.payload_mut());
        ip.set_src_addr(own.address);
        ip.set_dst_addr(to);
        ip.set_hop_limit(HOP_LIMIT);
        ip.fill_checksum();
        send(frame);
    }

    /// The MAC address of a neighbour. Asks for it if it is unknown or old.
    fn resolve(
        &mut self,
        own: Ipv4Addr,
        hop: Ipv4Addr,
        now: Instant,
        send: &mut dyn FnMut(Frame),
    ) -> Option<EthernetAddress> {
        if self.neighbours.len() > NEIGHBOURS_MAX {
            self.neighbours.clear();
        }
        let neighbour = self.neighbours.entry(hop).or_default();
        if now >= neighbour.ask_at
            && let Some(mut frame) = self.pool.allocate_frame()
        {
            neighbour.ask_at = now + ASK_EVERY;
            let request = ArpRepr::EthernetIpv4 {
                operation: ArpOperation::Request,
                source_hardware_addr: self.mac,
                source_protocol_addr: own,
                target_hardware_addr: EthernetAddress([0; 6]),
                target_protocol_addr: hop,
            };
            let mut ethernet =
                EthernetFrame::new_unchecked(frame.append(ETHERNET_BYTES + request.buffer_len()));
            let src_addr = self.mac;
            let dst_addr = EthernetAddress::BROADCAST;
            EthernetRepr { src_addr, dst_addr, ethertype: EthernetProtocol::Arp }
                .emit(&mut ethernet);
            request.emit(&mut ArpPacket::new_unchecked(ethernet.payload_mut()));
            send(frame);
        }
        neighbour.mac
    }
}

#[cfg(test)]
mod tests {
    use wire::{ServiceId, TraceContext};

    use super::*;
    use crate::links::{Config, Links};

    const GATEWAY: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);

    fn id(number: u16) -> NodeId {
        NodeId::new(number).unwrap()
    }

    /// The destinations of the packets that a frame for node 2 becomes. The gateway answers ARP at once.
    fn destinations(routes: &mut Routes, millis: u64) -> Vec<u8> {
        let now = Instant::from_millis(millis);
        let mut frames = Vec::new();
        let cluster = ClusterId(1);
        let peers = vec![id(2)];
        let config = Config {
            id: id(1),
            cluster,
            peers,
            epoch: 1,
            nonce: 1,
            mtu: 1500,
            memory_bytes: 1 << 23,
        };
        let mut links = Links::new(config, routes.pool.clone());
        links.send_datagram(id(2), ServiceId::RAFT, TraceContext::default(), "a".into()).unwrap();
        routes.route(links.poll_transmit(now).unwrap().1, now, &mut |frame| frames.push(frame));
        let mut found = Vec::new();
        for mut frame in frames {
            if frame::content_of(&frame).is_some() {
                assert_eq!(frame[..12], [[4; 6], [2; 6]].concat());
                found.push(Ipv4Packet::new_unchecked(&frame[14..]).dst_addr().octets()[3]);
                continue;
            }
            let mut arp = ArpPacket::new_unchecked(&mut frame[14..]);
            assert_eq!(arp.target_protocol_addr(), GATEWAY.octets());
            arp.set_source_protocol_addr(&GATEWAY.octets());
            arp.set_source_hardware_addr(&[4; 6]);
            assert!(routes.inspect(&frame, now).is_none());
        }
        found.sort_unstable();
        found
    }

    #[test]
    fn a_node_is_sought_everywhere_until_it_is_heard() {
        let mut routes = Routes::new((ClusterId(1), id(1)), [2; 6], Pool::on_heap(8, 4_096));
        let far = |last| Ipv4Addr::new(198, 51, 100, last);
        routes.set_known(&[(id(2), far(1)), (id(2), far(2))]);
        assert_eq!(destinations(&mut routes, 0), [0; 0], "it has no address yet");
        let own =
            Attachment { address: [203, 0, 113, 5].into(), prefix: 32, gateway: Some(GATEWAY) };
        routes.attach(Some(own), &[]);
        assert_eq!(destinations(&mut routes, 0), [0; 0], "the gateway is asked for");
        assert_eq!(destinations(&mut routes, 1), [1, 2]);
        routes.note(Sender(id(2), far(3)), true, Instant::from_millis(2));
        assert_eq!(destinations(&mut routes, 3), [3]);
        routes.note(Sender(id(2), far(4)), false, Instant::from_millis(4));
        assert_eq!(destinations(&mut routes, 5), [3, 4], "a twin does not divert the traffic");
        assert_eq!(
            destinations(&mut routes, 60_000),
            [1, 2, 3],
            "an old MAC address is still used"
        );
        assert_eq!(routes.address(id(2)), Some(far(3)));

        let route = Route { network: far(2), prefix: 31, router: Some(GATEWAY) };
        routes.attach(Some(Attachment { gateway: None, ..own }), &[route]);
        destinations(&mut routes, 60_001);
        assert_eq!(destinations(&mut routes, 60_002), [2, 3], "only these have a route");
    }
}
