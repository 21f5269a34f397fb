//! Reliable messages between nodes, directly on Ethernet frames, without sockets.
//!
//! Each peer has two lanes. Messages of a lane arrive once and in order, and urgent messages never wait for
//! bulk traffic. Messages may be lost when a link is reset: when a node restarts, when a peer was silent for
//! too long, or when a queue is full. The sender must tolerate that (Raft does).
//!
//! A frame consists of Ethernet, IPv4 and UDP headers (so that it passes any bridge, and all tools can
//! display it), the header defined in [`wire`], and a fragment of a message. Addresses are derived from node
//! IDs, without address resolution. An idle link sends nothing and has no timer. A node that has a key
//! [encrypts](Links::encrypted) its frames, and then the sender of each message is proved.
//!
//! The set of peers may change at any time. A node of the cluster that is not a peer and sends a message
//! becomes a guest: it may be joining, belong to a group that has changed while this node was away, or have
//! been a peer until recently. A guest has a link until it is silent for a while. The number of guests is
//! limited: further ones are rejected, and so are unknown nodes that do not send a message.

mod admission;
mod assembly;
mod bundles;
mod datagrams;
mod disconnecting;
mod distance;
mod encryption;
pub(crate) mod frame;
mod guests;
mod lane;
mod memory;
mod outbox;
mod path;
mod peer;
mod round_robin;
mod rtt;
mod status;
mod window;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use base::{BudgetStatus, ClusterId, Faults, Instant, NodeId, limits};
use bytes::Bytes;
use pool::{Frame, Pool};
use wire::{FrameError, Kind, Lane, Packet, Repr, ServiceId, TraceContext};

use crate::addresses::node_of_mac;
use admission::Admission;
use encryption::Encryption;
pub use encryption::{Protection, Secrets};
use guests::Guests;
use memory::Memory;
pub use peer::Life;
use peer::Peer;
use round_robin::RoundRobin;
pub use status::{Backlog, PeerStatus, Volume};

/// Configuration of a node's links.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Config {
    /// The ID of this node.
    pub id: NodeId,
    /// The cluster.
    pub cluster: ClusterId,
    /// The initial peers.
    pub peers: Vec<NodeId>,
    /// Number of starts of this node, at least 1. Peers use it to detect a restart, after which the streams
    /// of this node begin anew.
    pub epoch: u32,
    /// A random number drawn at each start, not 0. Peers use it to detect another machine with the same node
    /// ID.
    pub nonce: u32,
    /// The MTU of the NIC. Links find out if the path to a peer has a smaller one.
    pub mtu: usize,
    /// Memory for messages that are being sent or reassembled, in bytes. It must fit the largest message
    /// in each direction.
    pub memory_bytes: usize,
}

/// Why a message is not sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SendError {
    /// There is no such peer.
    #[error("unknown peer")]
    UnknownPeer,
    /// The queue of this peer is full, or the memory of all links is exhausted.
    #[error("the send queue is full; retry later")]
    QueueFull,
    /// The message exceeds [`limits::MESSAGE_MAX_BYTES`], or is empty.
    #[error("the message is empty or too large")]
    Length,
}

/// A received message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Message {
    /// The sender.
    pub from: NodeId,
    /// The start of the sender.
    pub life: Life,
    /// The service that it is for.
    pub service: ServiceId,
    /// Its trace context.
    pub trace: TraceContext,
    /// Its content.
    pub content: Bytes,
}

/// What the links have received. The order matters: a peer's last heartbeat must not refute the notice that
/// followed it, and the pre-votes that the notice causes must not overtake it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Arrival {
    /// A message from a peer or a guest.
    Message(Message),
    /// The switch reports that this peer has lost its link. The report may be wrong, or forged.
    Unreachable(NodeId),
}

/// The priority of an outgoing frame. Frames of the same priority must reach the NIC in order, or those that
/// were overtaken are considered lost.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Urgency {
    /// A message that is not retransmitted, because a newer one follows soon: a heartbeat.
    Datagram,
    /// A frame of the urgent lane, for instance a vote.
    Urgent,
    /// An acknowledgement without content.
    Acknowledgement,
    /// A frame of the bulk lane: the log, snapshots, entries of the ledger.
    Bulk,
}

/// The outcome of a received frame.
#[derive(Debug)]
pub enum Disposition {
    /// It was accepted.
    Taken,
    /// It is not a frame of a link, and is returned to the caller.
    Foreign(Frame),
    /// It was invalid, and was dropped.
    Refused(FrameError),
}

/// Counters of all links together; see [`PeerStatus`] for those of a peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counters {
    /// Accepted frames.
    pub received: u64,
    /// Transmitted frames.
    pub sent: u64,
    /// Rejected frames, in the order of [`FrameError::ALL`].
    pub refused: [u64; FrameError::ALL.len()],
    /// Notices of the switch that a station has lost its link.
    pub notices: u64,
    /// Number of times that a frame could not be sent because no buffer was free.
    pub pool_empty: u64,
}

/// The links of a node to its peers and guests.
#[derive(Debug)]
pub struct Links {
    config: Config,
    /// See [`Links::limit_mtu`]. Invariant: at most that of `config`.
    mtu: usize,
    pool: Pool,
    memory: Memory,
    /// Peers and guests.
    peers: BTreeMap<NodeId, Peer>,
    /// The nodes in `peers` that are guests.
    guests: Guests,
    admission: Admission,
    /// If the node has a key.
    encryption: Option<Box<Encryption>>,
    /// The first stream number of a new link. It follows those of all removed links, so that a peer that
    /// remembers one of them can tell the difference.
    first_stream: u32,
    arrivals: VecDeque<Arrival>,
    round_robin: RoundRobin,
    is_disconnected: bool,
    /// The peers whose MTU has changed since [`Links::poll_mtu`].
    resized: BTreeSet<NodeId>,
    farthest: distance::Farthest,
    quiet_pings: distance::QuietPings,
    counters: Counters,
}

impl Links {
    /// Creates links to the peers in `config`, with frame buffers from `pool`.
    ///
    /// # Panics
    /// If the epoch or the nonce is 0, or the MTU leaves no space for content.
    pub fn new(config: Config, pool: Pool) -> Links {
        assert!(config.epoch > 0, "a node that runs has started");
        assert!(config.nonce != 0, "a node that runs has drawn a number");
        let content_max = frame::content_max(config.mtu, 0, &pool);
        let own = config.id;
        let peers = config.peers.iter().filter(|peer| **peer != own);
        let first_stream = 1;
        let own_life = Life { epoch: config.epoch, nonce: config.nonce };
        let peer = |peer: &NodeId| (*peer, Peer::new(own_life, first_stream, content_max));
        let peers = peers.map(peer).collect();
        let memory = Memory::new(config.memory_bytes, &Faults::default());
        Links {
            mtu: config.mtu,
            config,
            pool,
            memory,
            peers,
            guests: Guests::default(),
            admission: Admission::default(),
            encryption: None,
            first_stream,
            arrivals: VecDeque::new(),
            round_robin: RoundRobin::default(),
            is_disconnected: false,
            resized: BTreeSet::new(),
            farthest: distance::Farthest::default(),
            quiet_pings: distance::QuietPings::default(),
            counters: Counters::default(),
        }
    }

    /// Enables fault injection for memory reservations; must be called before anything else.
    pub fn set_faults(&mut self, faults: &Faults) {
        self.memory = Memory::new(self.config.memory_bytes, faults);
    }

    /// Sets the peers. A former peer becomes a guest for a while, so that messages in flight still arrive.
    pub fn set_peers(&mut self, peers: &BTreeSet<NodeId>, now: Instant) {
        self.wake_all();
        let own = self.config.id;
        for peer in peers.iter().filter(|peer| **peer != own) {
            self.guests.remove(*peer);
            self.ensure_link(*peer, now);
        }
        let leaves = |id: &NodeId| !peers.contains(id) && !self.guests.contains(*id);
        let leaving: Vec<NodeId> = self.peers.keys().copied().filter(leaves).collect();
        for id in leaving {
            if !self.guests.admit(id, now) {
                self.forget(id);
            }
        }
    }

    /// Limits packets to the MTU that the network announces, or ends the limit. That saves the search for the
    /// MTU of each path. No MTU counts that is above the NIC's, or below the minimum of IPv4.
    pub fn limit_mtu(&mut self, mtu: Option<u16>) {
        let mtu = mtu.map_or(usize::MAX, |mtu| mtu.max(base::limits::IPV4_MTU_MIN).into());
        let mtu = mtu.min(self.config.mtu);
        if core::mem::replace(&mut self.mtu, mtu) != mtu {
            let content_max = frame::content_max(mtu, self.trailer_bytes(), &self.pool);
            self.peers.values_mut().for_each(|peer| peer.limit_path(content_max));
            self.wake_all();
        }
    }

    fn content_max(&self) -> usize {
        frame::content_max(self.config.mtu, self.trailer_bytes(), &self.pool)
    }

    fn ensure_link(&mut self, id: NodeId, now: Instant) {
        let content_max = frame::content_max(self.mtu, self.trailer_bytes(), &self.pool);
        let own_life = Life { epoch: self.config.epoch, nonce: self.config.nonce };
        let first_stream = self.first_stream;
        let admission = &self.admission;
        let link = || admission.restrict(id, Peer::new(own_life, first_stream, content_max));
        self.peers.entry(id).or_insert_with(link);
        self.connect(id, now);
    }

    fn forget(&mut self, id: NodeId) {
        if let Some(peer) = self.peers.remove(&id) {
            self.first_stream = self.first_stream.max(peer.next_stream());
            self.disconnect(id);
        }
    }

    /// Sends a message.
    ///
    /// # Errors
    /// If it cannot be sent; then nothing has changed.
    pub fn send(
        &mut self,
        to: NodeId,
        service: ServiceId,
        lane: Lane,
        trace: TraceContext,
        content: Bytes,
        now: Instant,
    ) -> Result<(), SendError> {
        if content.is_empty() || content.len() > limits::MESSAGE_MAX_BYTES {
            return Err(SendError::Length);
        }
        let peer = self.peers.get_mut(&to).ok_or(SendError::UnknownPeer)?;
        self.round_robin.wake(to);
        let reservation = self.memory.reserve(&content).map_err(|_| SendError::QueueFull)?;
        peer.send(lane, outbox::Outgoing { service, trace, content, reservation }, now)
    }

    /// Sends a message that is neither acknowledged nor retransmitted. Use this for messages that are soon
    /// followed by newer ones: it halves the work of an idle cluster.
    ///
    /// # Errors
    /// If it cannot be sent, for example because it does not fit in a frame; then nothing has changed.
    pub fn send_datagram(
        &mut self,
        to: NodeId,
        service: ServiceId,
        trace: TraceContext,
        content: Bytes,
    ) -> Result<(), SendError> {
        if content.is_empty() || content.len() > self.content_max() {
            return Err(SendError::Length);
        }
        let peer = self.peers.get_mut(&to).ok_or(SendError::UnknownPeer)?;
        self.round_robin.wake(to);
        peer.send_datagram(outbox::Outgoing { service, trace, content, reservation: None });
        Ok(())
    }

    /// Whether a service has at most `bytes_max` queued for a peer. If the peer is silent, the messages of
    /// all services count.
    pub fn has_room_for(&self, peer: NodeId, service: ServiceId, bytes_max: usize) -> bool {
        self.peers.get(&peer).is_none_or(|peer| peer.has_room_for(service, bytes_max))
    }

    /// Counts a message for a peer that its sender has given up for lack of room.
    pub fn count_dropped(&mut self, peer: NodeId) {
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.dropped += 1;
        }
    }

    /// The state of the bulk lane to a peer, for senders that slow down instead of losing messages.
    pub fn backlog(&self, peer: NodeId) -> Option<Backlog> {
        self.peers.get(&peer).map(Peer::backlog)
    }

    /// Whether there is memory for sending a message of this size, to any number of peers.
    pub fn has_memory_for(&self, bytes: usize) -> bool {
        self.memory.can_send(bytes)
    }

    /// Handles a received frame.
    pub fn handle_frame(&mut self, mut frame: Frame, now: Instant) -> Disposition {
        if self.is_disconnected && self.is_from_node(&frame) {
            return Disposition::Taken;
        }
        let Some(place) = frame::place_of_content(&frame) else {
            return match notice::parse(&frame) {
                Some(station) => self.take_notice(station),
                None => Disposition::Foreign(frame),
            };
        };
        let taken = match &mut frame[place] {
            sealed @ [wire::sealed::VERSION, ..] => self.take_sealed(sealed, now),
            clear => self.take_clear(clear, now),
        };
        match taken {
            Ok(()) => Disposition::Taken,
            Err(refusal) => {
                self.counters.refused[refusal as usize] += 1;
                Disposition::Refused(refusal)
            }
        }
    }

    /// The switch reports that a station has lost its link.
    fn take_notice(&mut self, station: [u8; 6]) -> Disposition {
        let peer = node_of_mac(station).filter(|peer| self.peers.contains_key(peer));
        self.counters.notices += 1;
        self.arrivals.extend(peer.map(Arrival::Unreachable));
        Disposition::Taken
    }

    fn take_clear(&mut self, bytes: &[u8], now: Instant) -> Result<(), FrameError> {
        let packet = Packet::new_checked(bytes)?;
        let source = packet.admit(self.config.cluster, self.config.id)?;
        if self.encryption.is_some() {
            self.admit_clear(source, Repr::parse(&packet)?.epoch, now)?;
        }
        self.take_envelope(source, &packet, 0, now)?;
        self.counters.received += 1;
        Ok(())
    }

    fn take_envelope(
        &mut self,
        source: NodeId,
        packet: &Packet<&[u8]>,
        trailer_bytes: usize,
        now: Instant,
    ) -> Result<(), FrameError> {
        let repr = Repr::parse(packet)?;
        if !self.peers.contains_key(&source) {
            let has_message = !matches!(repr.kind, Kind::Acknowledgement { .. });
            if !has_message || !self.guests.admit(source, now) {
                return Err(FrameError::Source);
            }
            self.ensure_link(source, now);
        }
        self.round_robin.wake(source);
        let peer = self.peers.get_mut(&source).ok_or(FrameError::Source)?;
        let mtu = peer.mtu();
        let memory = self.memory.offer();
        if let Err(refusal) =
            peer.handle(&repr, packet.content(), memory, &mut self.quiet_pings, now)
        {
            self.salvage(&repr, packet.content());
            return Err(refusal);
        }
        if peer.mtu() != mtu {
            self.resized.insert(source);
        }
        if let Kind::Datagram { service: ServiceId::PROBE, .. } = repr.kind {
            self.farthest.review_at = Some(now);
        }
        peer.received.count(packet.content().len() + trailer_bytes);
        // Counts the copy from the frame, and into a message if that has several fragments.
        self.pool.count_copied(packet.content().len());
        // Only after the frame was accepted: a second machine with a guest's ID must not keep the link to the
        // first one alive.
        if self.guests.contains(source) {
            self.guests.note_heard(source, now);
        }
        peer.deliver(source, &self.pool, &mut self.arrivals);
        if peer.lacks_memory() {
            self.memory.enlist(source);
        }
        if self.memory.offer().is_none() {
            self.resume_reassembly(now);
        }
        Ok(())
    }

    /// The next message or notice, in the order of their frames.
    pub fn poll_arrival(&mut self) -> Option<Arrival> {
        self.arrivals.pop_front()
    }

    /// A peer whose path has turned out to have another MTU, and that MTU in bytes.
    #[inline]
    pub fn poll_mtu(&mut self) -> Option<(NodeId, usize)> {
        let id = (!self.resized.is_empty()).then(|| self.resized.pop_first())??;
        Some((id, self.peers.get(&id)?.mtu() + self.trailer_bytes()))
    }

    /// Memory usage of the messages.
    pub fn memory(&self) -> BudgetStatus {
        self.memory.status()
    }

    /// The counters.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// Status of the links to peers and guests.
    pub fn status(&self, now: Instant) -> impl Iterator<Item = (NodeId, PeerStatus)> {
        let status = move |peer: &Peer, id| PeerStatus {
            is_guest: self.guests.contains(id),
            is_encrypted: self.is_encrypted(id),
            ..peer.status(now)
        };
        self.peers.iter().map(move |(id, peer)| (*id, status(peer, *id)))
    }

    /// Checks the invariants that must hold between calls.
    ///
    /// # Panics
    /// If one is violated, which is a bug.
    pub fn check_invariants(&self) {
        self.peers.values().for_each(Peer::check_invariants);
        self.guests.check_invariants();
        assert!(
            self.guests.ids().all(|guest| self.peers.contains_key(&guest)),
            "every guest has a link"
        );
        self.check_round_robin();
    }
}
