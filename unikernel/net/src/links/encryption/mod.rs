//! Encrypts the frames of links, and proves their source.
//!
//! This lies below [`Peer`](super::Peer), which sees the same envelopes as on a link in clear, and takes the
//! lack of a session for a loss. Each pair of peers has a session before it has anything to say, so an
//! election waits for no handshake.

mod channel;
mod own;
mod rate_limits;
mod session;

use alloc::boxed::Box;

use base::{Duration, Instant, LiteMap, NodeId, limits};
use crypto::{LinkKey, Random};
use pool::{Frame, Pool};
use wire::sealed::{self, PREFIX_BYTES, Parts, TRAILER_BYTES};
use wire::{FrameError, Kind, Repr};

use super::{Config, Life, Links, frame, path};
use channel::{Channel, Received};
use own::Own;
use rate_limits::RateLimits;

const CHANNELS_MAX: usize = limits::CLUSTER_NODES_MAX + limits::LINK_GUESTS_MAX;
/// After a change of the key, the handshakes with different peers begin this far apart.
const CHANGEOVERS_EVERY: Duration = Duration::from_millis(15);

/// What a node needs to encrypt its links.
#[derive(Debug)]
pub struct Secrets {
    /// Its identity.
    pub key: LinkKey,
    /// For the keys of sessions.
    pub random: Random,
    /// Whether it speaks in clear with nodes that have no session, until [`Links::refuse_clear`].
    pub accepts_clear: bool,
}

/// How the links of a node are protected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Protection {
    /// Not at all: it has no key.
    Clear,
    /// They are encrypted where the peer has a key, but anybody may still send frames in clear.
    Mixed,
    /// All frames are encrypted, and their source is proved.
    Encrypted,
}

impl Protection {
    /// Its name in reports.
    pub fn name(self) -> &'static str {
        match self {
            Protection::Clear => "clear",
            Protection::Mixed => "mixed",
            Protection::Encrypted => "encrypted",
        }
    }
}

#[derive(Debug)]
pub(super) struct Encryption {
    own: Own,
    accepts_clear: bool,
    /// With all peers and guests, and with nodes that may become one.
    channels: LiteMap<NodeId, Box<Channel>>,
    rate_limits: RateLimits,
    /// The earliest deadline of a channel.
    pub(super) due: Option<Instant>,
}

/// What becomes of the next frame for a peer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    Clear,
    Sealed,
    Waits,
    Lost,
}

impl Links {
    /// Like [`Links::new`], for a node that has a key.
    ///
    /// # Panics
    /// Likewise.
    pub fn encrypted(config: Config, pool: Pool, secrets: Secrets, now: Instant) -> Links {
        let Secrets { key, random, accepts_clear } = secrets;
        let Config { cluster, id, epoch, nonce, .. } = config.clone();
        let life = Life { epoch, nonce };
        let (frames, backoff, round_trip) = Default::default();
        let own =
            Own { cluster, id, life, key, random, frames, rested_at: now, backoff, round_trip };
        let (channels, rate_limits) = Default::default();
        let encryption = Encryption { own, accepts_clear, channels, rate_limits, due: None };
        let peers = config.peers.iter().copied().collect();
        let mut links = Links::new(Config { peers: alloc::vec::Vec::new(), ..config }, pool);
        links.encryption = Some(Box::new(encryption));
        links.set_peers(&peers, now);
        links
    }

    /// How the links are protected.
    #[inline]
    pub fn protection(&self) -> Protection {
        match &self.encryption {
            None => Protection::Clear,
            Some(it) if it.accepts_clear => Protection::Mixed,
            Some(_) => Protection::Encrypted,
        }
    }

    /// Whether this node has a session with another one.
    pub fn is_encrypted(&self, peer: NodeId) -> bool {
        self.encryption
            .as_ref()
            .and_then(|it| it.channels.get(&peer))
            .is_some_and(|it| it.is_open())
    }

    /// Neither sends nor accepts frames in clear from now on, if the node has a key.
    pub fn refuse_clear(&mut self) {
        if let Some(encryption) = &mut self.encryption {
            encryption.accepts_clear = false;
        }
    }

    /// The machine may have been restored from a snapshot of its memory. `random` must differ from what any
    /// other copy of it has.
    pub fn renew(&mut self, random: Random, now: Instant) {
        let Some(Encryption { own, channels, .. }) = self.encryption.as_deref_mut() else { return };
        own.random = random;
        for (id, channel) in channels.iter_mut() {
            channel.renew(own, now);
            if self.peers.contains_key(id) {
                channel.connect(own, now);
            }
        }
        self.follow_channels();
    }

    /// This node has been unable to react for so long. Its peers are probably as slow, so handshakes wait
    /// longer for answers: repeats would make them slower still.
    pub fn note_delay(&mut self, delay: Duration, now: Instant) {
        if let Some(encryption) = &mut self.encryption {
            encryption.own.backoff.note_delay(delay, now);
        }
    }

    /// Handshakes wait this much longer for their answers from now on.
    pub(super) fn allow_handshakes(&mut self, round_trip: Duration) {
        if let Some(encryption) = &mut self.encryption {
            encryption.own.round_trip = round_trip;
        }
    }

    /// Drops all but a few encrypted frames of this peer unread, for up to 100 ms.
    pub fn throttle(&mut self, peer: NodeId, now: Instant) {
        if let Some(encryption) = &mut self.encryption {
            encryption.rate_limits.impose(peer, now);
        }
    }

    /// The key of this node, if it has one.
    pub fn key(&self) -> Option<&LinkKey> {
        self.encryption.as_ref().map(|it| &it.own.key)
    }

    /// Replaces that key. Within two seconds, no session is left that only a retired master key vouches for.
    pub fn set_key(&mut self, key: LinkKey, now: Instant) {
        let Some(Encryption { own, channels, .. }) = self.encryption.as_deref_mut() else { return };
        own.key = key;
        for (rank, (id, channel)) in (1..).zip(channels.iter_mut()) {
            channel.change_key(own, now + CHANGEOVERS_EVERY.times(rank));
            if self.peers.contains_key(id) { channel.connect(own, now) } else { channel.give_up() }
        }
        self.follow_channels();
    }

    /// The bytes that each frame has, or may get, after its content.
    pub(super) fn trailer_bytes(&self) -> usize {
        if self.encryption.is_some() { TRAILER_BYTES } else { 0 }
    }

    /// Makes sure that a peer or guest has a channel, and gets a session.
    pub(super) fn connect(&mut self, id: NodeId, now: Instant) {
        if self.encryption.as_ref().is_some_and(|it| !it.channels.contains_key(&id)) {
            self.add_channel(id, Channel::new(id));
        }
        let Some(Encryption { own, channels, .. }) = self.encryption.as_deref_mut() else { return };
        if let Some(channel) = channels.get_mut(&id) {
            channel.connect(own, now);
        }
        self.follow_channel(id);
    }

    /// The sessions stay, in case the node comes back as a guest.
    pub(super) fn disconnect(&mut self, id: NodeId) {
        let channel = self.encryption.as_mut().and_then(|it| it.channels.get_mut(&id));
        if let Some(channel) = channel {
            channel.give_up();
        }
        self.follow_channel(id);
    }

    /// If there are too many, one of a node without a link makes room.
    fn add_channel(&mut self, id: NodeId, channel: Channel) {
        let Some(Encryption { channels, .. }) = self.encryption.as_deref_mut() else { return };
        if channels.len() >= CHANNELS_MAX
            && let Some(&other) = channels.keys().find(|it| !self.peers.contains_key(it))
        {
            channels.remove(&other);
        }
        channels.insert(id, Box::new(channel));
    }

    /// A handshake with this node has moved.
    #[inline(never)]
    fn follow_channel(&mut self, id: NodeId) {
        let Some(it) = self.encryption.as_deref_mut() else { return };
        it.due = it.channels.values().filter_map(|channel| channel.poll_timeout()).min();
        if let Some((peer, channel)) = self.peers.get_mut(&id).zip(it.channels.get(&id)) {
            peer.is_held = channel.is_opening() && !it.accepts_clear;
        }
        self.round_robin.wake(id);
    }

    fn follow_channels(&mut self) {
        let ids = self.encryption.iter().flat_map(|it| it.channels.keys().copied());
        alloc::vec::Vec::from_iter(ids).into_iter().for_each(|id| self.follow_channel(id));
    }

    /// Repeats the messages of handshakes that are due.
    pub(super) fn repeat_handshakes(&mut self, now: Instant) {
        if let Some(Encryption { own, channels, due: Some(due), .. }) =
            self.encryption.as_deref_mut()
            && *due <= now
        {
            channels.iter_mut().for_each(|(_, channel)| channel.handle_timeout(own, now));
            self.follow_channels();
        }
    }

    /// Handles a frame of an encrypted link.
    pub(super) fn take_sealed(&mut self, frame: &mut [u8], now: Instant) -> Result<(), FrameError> {
        let Some(Encryption { own, channels, rate_limits, .. }) = self.encryption.as_deref_mut()
        else {
            return Err(FrameError::Version);
        };
        let source = wire::source(frame, own.cluster, own.id)?;
        rate_limits.take(source, now)?;
        let parts = Parts::of(frame)?;
        let Some(channel) = channels.get_mut(&source) else {
            let mut channel = Channel::new(source);
            channel.handle(parts, own, now)?;
            self.add_channel(source, channel);
            self.follow_channel(source);
            return Ok(());
        };
        let before = (channel.is_open(), channel.poll_timeout());
        let received = channel.handle(parts, own, now);
        if before != (channel.is_open(), channel.poll_timeout()) || !own.frames.is_empty() {
            self.follow_channel(source);
        }
        match received? {
            Received::Hearsay => return Ok(()),
            Received::Sealed if frame.len() > PREFIX_BYTES + TRAILER_BYTES => {
                let end = frame.len() - TRAILER_BYTES;
                self.take_envelope(
                    source,
                    &sealed::unstow(&mut frame[..end])?,
                    TRAILER_BYTES,
                    now,
                )?;
            }
            Received::Sealed | Received::Proof => {}
        }
        self.counters.received += 1;
        Ok(())
    }

    /// Checks that a frame in clear is welcome. `epoch` is that of its source.
    pub(super) fn admit_clear(
        &mut self,
        source: NodeId,
        epoch: u32,
        now: Instant,
    ) -> Result<(), FrameError> {
        let Some(it) = self.encryption.as_deref_mut() else { return Ok(()) };
        if !it.accepts_clear {
            return Err(FrameError::Clear);
        }
        let has_closed = it.channels.get_mut(&source).is_some_and(|it| it.note_clear(epoch));
        if has_closed && self.peers.contains_key(&source) {
            self.connect(source, now);
        }
        Ok(())
    }

    /// Decides about the frame that a peer has ready.
    #[inline]
    pub(super) fn fate(&mut self, id: NodeId, now: Instant) -> Fate {
        let Some(it) = self.encryption.as_deref_mut() else { return Fate::Clear };
        let channel = it.channels.get_mut(&id).expect("each link has a channel");
        let has_moved = channel.note_traffic(&mut it.own, now);
        let fate = match channel.is_open() {
            true => Fate::Sealed,
            false if it.accepts_clear => Fate::Clear,
            false if channel.is_opening() => Fate::Waits,
            false => Fate::Lost,
        };
        if has_moved || fate == Fate::Waits {
            self.follow_channel(id);
        }
        fate
    }

    /// Writes a frame whose fate is [`Fate::Sealed`].
    pub(super) fn seal(&mut self, mut frame: Frame, repr: &Repr, content: &[u8]) -> Frame {
        let it = self.encryption.as_deref_mut().expect("the node has a key");
        let channel = it.channels.get_mut(&repr.destination).expect("each link has a channel");
        channel.seal(&it.own, frame::fill(&mut frame, repr, content, TRAILER_BYTES));
        if matches!(repr.kind, Kind::Acknowledgement { .. }) || path::is_answer(repr) {
            channel.expect_no_answer();
        }
        frame
    }

    /// Whether a frame without an envelope is ready. They are lost while the node is disconnected.
    #[inline]
    pub(super) fn has_signal(&mut self) -> bool {
        let Some(it) = self.encryption.as_deref_mut() else { return false };
        if self.is_disconnected {
            it.own.frames.clear();
        }
        !it.own.frames.is_empty()
    }

    /// Writes the next one.
    pub(super) fn write_signal(&mut self, mut frame: Frame) -> Option<Frame> {
        let (to, bytes) = self.encryption.as_mut()?.own.frames.pop_front()?;
        frame::begin(&mut frame, self.config.id, to, bytes.len()).copy_from_slice(&bytes);
        Some(frame)
    }
}
