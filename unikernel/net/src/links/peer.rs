//! The link to one peer: it detects restarts, new streams, duplicate node IDs, and silence.

use alloc::collections::VecDeque;

use base::{Budget, Duration, Instant, NodeId};
use bytes::Bytes;
use pool::Pool;
use wire::{FrameError, Kind, Lane, Repr, ServiceId, TraceContext};

use super::assembly::{Incoming, Part};
use super::datagrams::Datagrams;
use super::distance::{Distance, QuietPings};
use super::lane::{self, LaneState, Payload};
use super::outbox::Outgoing;
use super::path::Path;
use super::rtt::Rtt;
use super::{Arrival, Backlog, Config, Message, PeerStatus, SendError, Volume, bundles};

/// A peer is considered silent after this many consecutive timeouts: its queue is dropped.
const SILENT_AFTER: u32 = 8;
/// Senders stop waiting for it after this many.
const AWAITED_FOR: u32 = 4;

/// An incomplete message is discarded when its sender is silent for longer than this, to free memory.
const BEGUN_SILENT_MAX: Duration = Duration::from_secs(1);

/// Identifies one start of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Life {
    /// Number of starts of the node.
    pub epoch: u32,
    /// The random number of this start.
    pub nonce: u32,
}

impl Life {
    pub(super) fn to_bytes(self) -> [u8; 8] {
        (u64::from(self.nonce) << 32 | u64::from(self.epoch)).to_le_bytes()
    }

    pub(super) fn from_bytes(bytes: [u8; 8]) -> Life {
        let both = u64::from_le_bytes(bytes);
        Life { epoch: both as u32, nonce: (both >> 32) as u32 }
    }
}

/// Whether the frame is a datagram of the admission service.
pub(super) fn is_about_admission(repr: &Repr) -> bool {
    matches!(repr.kind, Kind::Datagram { service: ServiceId::ADMISSION, .. })
}

/// The link to one peer.
#[derive(Debug)]
pub(super) struct Peer {
    own_life: Life,
    /// The outgoing stream; a new one starts when unacknowledged frames are given up.
    stream: u32,
    /// The start and the stream of the peer that were seen last.
    identity: Option<(Life, u32)>,
    /// If this is set, frames from other starts of the peer are refused.
    expected: Option<Life>,
    /// Whether only datagrams of the admission service pass.
    is_muted: bool,
    /// Whether all frames wait for a handshake.
    pub(super) is_held: bool,
    datagrams: Datagrams,
    urgent: LaneState,
    bulk: LaneState,
    path: Path,
    rtt: Rtt,
    pub(super) distance: Distance,
    incoming: VecDeque<Incoming>,
    heard: Option<Instant>,
    pub(super) dropped: u64,
    twins: u64,
    pub(super) sent: Volume,
    pub(super) received: Volume,
}

impl Peer {
    pub(super) fn new(own_life: Life, stream: u32, content_max: usize) -> Peer {
        Peer {
            own_life,
            stream,
            identity: None,
            expected: None,
            is_muted: false,
            is_held: false,
            datagrams: Datagrams::default(),
            urgent: LaneState::new(),
            bulk: LaneState::new(),
            path: Path::new(content_max),
            rtt: Rtt::default(),
            distance: Distance::default(),
            incoming: VecDeque::new(),
            heard: None,
            dropped: 0,
            twins: 0,
            sent: Volume::default(),
            received: Volume::default(),
        }
    }

    pub(super) fn send(
        &mut self,
        lane: Lane,
        message: Outgoing,
        now: Instant,
    ) -> Result<(), SendError> {
        self.path.reconsider(message.content.len(), now);
        match lane {
            Lane::Urgent => self.urgent.outbox.push(message),
            Lane::Bulk => self.bulk.outbox.push(message),
        }
    }

    /// Whether less than `bytes_max` is queued, or at least of this service while the peer answers.
    pub(super) fn has_room_for(&self, service: ServiceId, bytes_max: usize) -> bool {
        let own = || self.urgent.outbox.bytes_of(service) + self.bulk.outbox.bytes_of(service);
        let all = self.urgent.outbox.bytes() + self.bulk.outbox.bytes();
        all <= bytes_max || !self.is_silent() && own() <= bytes_max
    }

    fn is_silent(&self) -> bool {
        self.is_muted || self.rtt.backoff() >= AWAITED_FOR
    }

    fn bundle_in_lanes(&mut self, may_bundle: bool) {
        self.urgent.outbox.may_bundle = may_bundle;
        self.bulk.outbox.may_bundle = may_bundle;
    }

    pub(super) fn backlog(&self) -> Backlog {
        Backlog {
            messages: self.bulk.outbox.len(),
            bytes: self.bulk.outbox.bytes(),
            is_idle: self.bulk.outbox.len() + self.bulk.in_flight() == 0,
            is_silent: self.is_silent(),
            stream: self.stream,
            epoch: self.identity.map(|(life, _)| life.epoch),
        }
    }

    /// Accepts this start of the peer from now on, and no other; `None` ends that.
    pub(super) fn expect(&mut self, life: Option<Life>) {
        self.expected = life;
        // An earlier start may be expected by mistake, so the known one keeps its streams until that is
        // heard.
        if let (Some(life), Some((known, _))) = (life, self.identity)
            && life.epoch > known.epoch
        {
            self.turn_to(life);
        }
    }

    /// Continues with another start of the peer, which knows nothing of the outgoing stream.
    fn turn_to(&mut self, life: Life) {
        self.identity = Some((life, 0));
        self.datagrams.may_bundle = false;
        self.bundle_in_lanes(false);
        self.start_over();
    }

    /// Stops all traffic except datagrams of the admission service, or resumes it.
    pub(super) fn set_muted(&mut self, is_muted: bool) {
        self.is_muted = is_muted;
        if is_muted {
            self.datagrams.keep_only(ServiceId::ADMISSION);
        }
    }

    pub(super) fn send_datagram(&mut self, message: Outgoing) {
        if self.is_muted && message.service != ServiceId::ADMISSION {
            return;
        }
        self.dropped += u64::from(self.datagrams.push(message));
    }

    /// Handles a frame of the peer. Messages are reassembled in `memory`, or wait for it.
    pub(super) fn handle(
        &mut self,
        repr: &Repr,
        content: &[u8],
        memory: Option<&Budget>,
        quiet_pings: &mut QuietPings,
        now: Instant,
    ) -> Result<(), FrameError> {
        let own = self.own_life;
        let is_for_twin = repr.peer_epoch == own.epoch && repr.peer_nonce != own.nonce;
        if repr.peer_epoch > own.epoch || is_for_twin {
            return Err(FrameError::Superseded);
        }
        if self.is_muted && !is_about_admission(repr) {
            return Ok(());
        }
        if repr.peer_epoch != 0 && repr.peer_epoch < own.epoch {
            // The peer does not know yet that this node has restarted.
            self.urgent.acknowledge_soon();
            return Err(FrameError::Stale);
        }
        self.recognise(repr)?;
        self.heard = Some(now);
        if self.rtt.backoff() > 0 && self.urgent.in_flight() + self.bulk.in_flight() == 0 {
            // It is back, and no acknowledgement would show that.
            self.rtt.relax();
        }
        let lane = match repr.lane {
            Lane::Urgent => &mut self.urgent,
            Lane::Bulk => &mut self.bulk,
        };
        if repr.acknowledged_stream == self.stream
            && lane.handle_acknowledgement(repr.wanted, repr.selective, &mut self.rtt, now)
            && self.rtt.smoothed() > Some(lane::NEAR_ACKNOWLEDGED_WITHIN)
        {
            self.distance.doubt(quiet_pings, now);
        }
        match repr.kind {
            Kind::Acknowledgement { reads_bundles } => {
                self.bundle_in_lanes(reads_bundles);
                Ok(())
            }
            Kind::Datagram { service: ServiceId::PROBE, .. } => {
                if self.distance.handle(content, now) {
                    self.rtt.distance = self.distance.round_trip();
                } else if self.path.handle(content, now) {
                    self.follow_path();
                }
                Ok(())
            }
            Kind::Datagram { service, trace, reads_bundles } => {
                self.datagrams.may_bundle = reads_bundles;
                let message = Incoming::whole(service, trace, Bytes::copy_from_slice(content));
                bundles::unpack(message, &mut self.incoming)
            }
            Kind::Data { service, sequence, is_first, is_last, message_length, offset, trace } => {
                let content = Bytes::copy_from_slice(content);
                let part =
                    Part { service, trace, is_first, is_last, message_length, offset, content };
                let mut unpacked = Ok(());
                let deliver = |it| unpacked = unpacked.and(bundles::unpack(it, &mut self.incoming));
                lane.handle_part(sequence, part, memory, now, deliver).and(unpacked)
            }
        }
    }

    /// Whether an incoming message waits for memory.
    pub(super) fn lacks_memory(&self) -> bool {
        self.urgent.lacks_memory() || self.bulk.lacks_memory()
    }

    /// Continues with the messages that wait for memory. Returns whether none is left.
    pub(super) fn resume(&mut self, memory: &Budget, now: Instant) -> bool {
        for lane in [&mut self.urgent, &mut self.bulk] {
            lane.resume(memory, now, |it| {
                self.dropped += u64::from(bundles::unpack(it, &mut self.incoming).is_err());
            });
        }
        !self.lacks_memory()
    }

    /// Moves the complete messages to `arrivals`. `id` is that of the peer.
    pub(super) fn deliver(&mut self, id: NodeId, pool: &Pool, arrivals: &mut VecDeque<Arrival>) {
        let Some((life, _)) = self.identity else { return };
        while let Some(Incoming { service, trace, content, is_assembled }) =
            self.incoming.pop_front()
        {
            if is_assembled {
                pool.count_copied(content.len());
            }
            arrivals.push_back(Arrival::Message(Message {
                from: id,
                life,
                service,
                trace,
                content,
            }));
        }
    }

    /// Accepts the known start and stream, and later ones, unless a certain start is expected. If two
    /// machines have the same ID and number of starts, only the one that was heard first is accepted.
    fn recognise(&mut self, repr: &Repr) -> Result<(), FrameError> {
        let life = Life { epoch: repr.epoch, nonce: repr.nonce };
        let other = self.expected.or(self.identity.map(|(known, _)| known));
        if let Some(other) = other.filter(|other| *other != life) {
            if life.epoch == other.epoch {
                self.twins += 1;
                return Err(FrameError::Twin);
            }
            if self.expected.is_some() {
                return Err(FrameError::Stale);
            }
        }
        if self.expected.is_some() && self.identity.is_some_and(|(known, _)| known != life) {
            self.turn_to(life);
        }
        let Some((known, known_stream)) = self.identity else {
            self.identity = Some((life, repr.stream));
            return Ok(());
        };
        let heard = (life.epoch, repr.stream);
        let last = (known.epoch, known_stream);
        if heard < last {
            return Err(FrameError::Stale);
        }
        self.identity = Some((life, repr.stream));
        if heard > last {
            self.urgent.restart_receiving();
            self.bulk.restart_receiving();
        }
        if life.epoch > known.epoch {
            // The peer has restarted, perhaps as an older version, and does not know the outgoing stream.
            self.datagrams.may_bundle = false;
            self.bundle_in_lanes(false);
            self.start_over();
        }
        Ok(())
    }

    /// Discards incomplete messages if the peer has been silent for too long.
    pub(super) fn forget_begun(&mut self, now: Instant) {
        if self.heard.is_none_or(|heard| now.since(heard) > BEGUN_SILENT_MAX) {
            self.dropped += u64::from(self.urgent.forget_begun());
            self.dropped += u64::from(self.bulk.forget_begun());
        }
    }

    /// The first stream number of a later link that must not be mistaken for this one.
    pub(super) fn next_stream(&self) -> u32 {
        self.stream.saturating_add(1)
    }

    /// The size of the largest packet that is sent, without a trailer, in bytes.
    pub(super) fn mtu(&self) -> usize {
        self.path.content_max() + super::frame::HEADERS_BYTES
    }

    /// Sets the longest content of a frame that the network allows.
    pub(super) fn limit_path(&mut self, content_max: usize) {
        self.path.set_limit(content_max);
        self.follow_path();
    }

    /// Gives up frames that the path does not carry: their sequence numbers leave no room to cut them.
    fn follow_path(&mut self) {
        let bytes = self.path.content_max();
        if self.urgent.awaits_longer_than(bytes) || self.bulk.awaits_longer_than(bytes) {
            self.rtt.relax();
            self.start_over();
        }
    }

    fn start_over(&mut self) {
        self.stream += 1;
        self.dropped += self.urgent.restart_sending() + self.bulk.restart_sending();
    }

    #[inline(always)]
    pub(super) fn has_frame(&self, now: Instant) -> bool {
        self.has_urgent_frame(now) || (self.bulk.has_frame(now) && !self.is_muted && !self.is_held)
    }

    /// Whether [`Peer::next_frame`] would return a frame that is not bulk traffic.
    pub(super) fn has_urgent_frame(&self, now: Instant) -> bool {
        let has_probe = || self.path.has_frame() || self.distance.has_frame();
        let is_ready = || (self.urgent.has_frame(now) || has_probe()) && !self.is_muted;
        !self.is_held && (!self.datagrams.is_empty() || is_ready())
    }

    /// The next frame, as header and content; urgent frames come first.
    pub(super) fn next_frame(
        &mut self,
        config: &Config,
        destination: NodeId,
        quiet_pings: &mut QuietPings,
        now: Instant,
    ) -> Option<(Repr, Bytes)> {
        self.distance.note_traffic(quiet_pings, now);
        let datagram = self.datagrams.pop().or_else(|| self.next_probe(now));
        let (lane, state) = if datagram.is_some() || self.urgent.has_frame(now) {
            (Lane::Urgent, &mut self.urgent)
        } else {
            (Lane::Bulk, &mut self.bulk)
        };
        let next = match datagram {
            Some(datagram) => Payload::Datagram(datagram),
            None => state.next_payload(self.path.content_max(), &self.rtt, now)?,
        };
        let (wanted, selective) = state.acknowledge();
        let unknown = (Life { epoch: 0, nonce: 0 }, 0);
        let (peer, acknowledged_stream) = self.identity.unwrap_or(unknown);
        let (kind, content) = match next {
            Payload::Acknowledgement => {
                (Kind::Acknowledgement { reads_bundles: true }, Bytes::new())
            }
            Payload::Datagram(Outgoing { service, trace, content, .. }) => {
                (Kind::Datagram { service, trace, reads_bundles: true }, content)
            }
            Payload::Data { sequence, part } => {
                let kind = Kind::Data {
                    service: part.service,
                    sequence,
                    is_first: part.is_first,
                    is_last: part.is_last,
                    message_length: part.message_length,
                    offset: part.offset,
                    trace: part.trace,
                };
                (kind, part.content)
            }
        };
        let repr = Repr {
            cluster: config.cluster,
            source: config.id,
            destination,
            epoch: self.own_life.epoch,
            stream: self.stream,
            peer_epoch: peer.epoch,
            nonce: self.own_life.nonce,
            peer_nonce: peer.nonce,
            lane,
            acknowledged_stream,
            wanted,
            selective,
            length: u16::try_from(content.len()).expect("parts are shorter than a frame"),
            kind,
        };
        Some((repr, content))
    }

    fn next_probe(&mut self, now: Instant) -> Option<Outgoing> {
        let content = match self.path.has_frame() {
            true => self.path.next_content(now + self.rtt.first_timeout())?,
            false => self.distance.next_content(now)?,
        };
        Some(Outgoing {
            service: ServiceId::PROBE,
            trace: TraceContext::default(),
            content,
            reservation: None,
        })
    }

    pub(super) fn handle_timeout(&mut self, quiet_pings: &mut QuietPings, now: Instant) {
        if self.path.handle_timeout(now) {
            self.follow_path();
        }
        let was_late = self.urgent.handle_timeout(&mut self.rtt, now)
            | self.bulk.handle_timeout(&mut self.rtt, now);
        if was_late {
            self.distance.doubt(quiet_pings, now);
            self.path.suspect(self.urgent.lost_again_bytes().max(self.bulk.lost_again_bytes()));
        }
        if was_late && self.rtt.backoff() >= SILENT_AFTER {
            self.dropped += self.urgent.outbox.clear() + self.bulk.outbox.clear();
            self.start_over();
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let due = Instant::earliest([
            self.urgent.poll_timeout(),
            self.bulk.poll_timeout(),
            self.path.poll_timeout(),
        ]);
        due.filter(|_| !self.is_muted && !self.is_held)
    }

    pub(super) fn status(&self, now: Instant) -> PeerStatus {
        PeerStatus {
            is_guest: false,
            is_encrypted: false,
            epoch: self.identity.map(|(life, _)| life.epoch),
            silent: self.heard.map(|heard| now.since(heard)),
            rtt: self.rtt.smoothed(),
            in_flight: self.urgent.in_flight() + self.bulk.in_flight(),
            queued: self.urgent.outbox.len() + self.bulk.outbox.len(),
            resent: self.urgent.resent + self.bulk.resent,
            duplicates: self.urgent.duplicates + self.bulk.duplicates,
            dropped: self.dropped,
            twins: self.twins,
            sent: self.sent,
            received: self.received,
        }
    }

    pub(super) fn check_invariants(&self) {
        self.urgent.check_invariants();
        self.bulk.check_invariants();
    }
}
