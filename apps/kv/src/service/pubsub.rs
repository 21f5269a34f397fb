//! Publish and subscribe. A message reaches the subscribers of all nodes: the node that gets it sends it to
//! the others. As in Redis, messages are not stored, and a subscriber that is disconnected misses them.
//!
//! Publishers wait while their messages do. A node that misses messages all the same, because it was out of
//! reach, is told so, and disconnects its subscribers.

use alloc::vec::Vec;

use acl::Grant;
use base::codec::{Codec, DecodeError, Reader, Writer};
use base::limits;
use bytes::Bytes;
use keyspace::position_of;

use super::census::Census;
use super::client::Client;
use super::failover::SENTINEL_IS_USED;
use super::gaps::{MISSED, UNMATCHED};
use super::index::{Cursor, Entry};
use super::published::Published;
use super::replies::Replies;
use super::subscriptions::PATTERNS;
use super::{ClientId, KvService, Output};
use crate::command::{Command, Local, Message, lower};
use crate::glob::Matcher;
use crate::resp::{Protocol, Reply};
use crate::sentinel::SWITCH_CHANNEL;

/// The first byte of a message between nodes. Those of `sessions` begin with other numbers.
const PUBLISH: u8 = 64;
/// Tells the service of another node that some [`Output::Broadcast`] has not reached it.
pub const MISSED_MESSAGES: &[u8] = &[65];
/// What a message between nodes has beside its channel and its text: [`PUBLISH`], two lengths and a grant.
const FRAMING_BYTES: usize = 17;
/// Publishers wait while messages of this size are among the outputs.
const UNSENT_MAX_BYTES: usize = 32 * 1024;
/// Each message among the outputs counts this much more than its length.
const MESSAGE_OVERHEAD_BYTES: usize = 128;
pub(super) const RESERVED: Reply = Reply::error("ERR only the cluster publishes on +switch-master");

/// Slows publishers down to the pace of the other nodes.
#[derive(Debug, Default)]
pub(super) struct Publishers {
    /// Invariant: the size of the messages among the outputs, each with [`MESSAGE_OVERHEAD_BYTES`].
    unsent_bytes: usize,
    /// Whether a message that the caller has taken waits for room in the links.
    is_backed_up: bool,
    /// The clients whose next `PUBLISH` or `PUBSUB` has yet to start, each at most once.
    pub(super) waiting: Vec<ClientId>,
}

impl Publishers {
    #[inline]
    pub(super) fn must_wait(&self) -> bool {
        self.is_backed_up || self.unsent_bytes >= UNSENT_MAX_BYTES
    }

    /// Whether the first command of this client is a `PUBLISH` or a `PUBSUB` that cannot be answered at once.
    /// If so, it is started later.
    #[inline]
    pub(super) fn hold_back(&mut self, id: ClientId, client: &Client, census: &Census) -> bool {
        let waits = client.is_publishing() && (self.must_wait() || census.has_peers());
        if waits {
            self.enlist(id);
        }
        waits
    }

    /// Has the next commands of this client started as soon as possible.
    #[inline(never)]
    pub(super) fn enlist(&mut self, id: ClientId) {
        if !self.waiting.contains(&id) {
            self.waiting.push(id);
        }
    }
}

impl Client {
    /// Whether the client can only change its subscriptions. In the old protocol, a subscriber could not tell
    /// replies from messages.
    pub(super) fn is_restricted(&self) -> bool {
        !self.topics.is_empty() && self.protocol == Protocol::Resp2
    }
}

/// Whether a subscriber with the old protocol can send this command.
pub(super) fn is_for_subscribers(command: &Command) -> bool {
    matches!(
        command,
        Command::Local(Local::Subscribe(_) | Local::Ping(_) | Local::Quit | Local::Reset)
    )
}

/// The error for a subscriber that sends another command.
pub(super) fn only_subscriptions(name: &[u8]) -> Reply {
    let why = b"': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context";
    Reply::Error([&b"ERR Can't execute '"[..], &lower(name), why].concat().into())
}

impl KvService {
    /// Sets whether an [`Output::Broadcast`] waits for room in the links. Meanwhile nothing is published.
    pub fn set_backed_up(&mut self, is_backed_up: bool) {
        self.publishers.is_backed_up = is_backed_up;
        self.needs_coordinator |=
            !self.publishers.must_wait() && !self.publishers.waiting.is_empty();
    }

    /// Records that the caller has taken this message from the outputs.
    #[inline(never)]
    pub(super) fn note_broadcast(&mut self, bytes: &[u8]) {
        self.publishers.unsent_bytes -= bytes.len() + MESSAGE_OVERHEAD_BYTES;
        self.set_backed_up(self.publishers.is_backed_up);
    }

    /// `PUBLISH`, without a [census](super::census). Returns the number of subscribers on this node.
    pub(super) fn publish(&mut self, id: ClientId, Message { channel, text }: &Message) -> Reply {
        if channel == SWITCH_CHANNEL {
            return RESERVED;
        }
        let mut bytes = Vec::with_capacity(FRAMING_BYTES + channel.len() + text.len());
        Writer::new(&mut bytes).u8(PUBLISH).length_prefixed(channel).length_prefixed(text);
        if let Some(grant) = self.grant_of(id) {
            grant.write(&mut Writer::new(&mut bytes));
        }
        self.broadcast(bytes);
        Reply::count(self.deliver(channel, text))
    }

    /// Sends a message to the services of all other nodes.
    pub(super) fn broadcast(&mut self, bytes: Vec<u8>) {
        self.publishers.unsent_bytes += bytes.len() + MESSAGE_OVERHEAD_BYTES;
        self.outputs.push_back(Output::Broadcast { bytes: bytes.into() });
    }

    /// Handles a message from another node, if it is about published messages.
    pub(super) fn take_published(&mut self, message: &Bytes) -> Result<bool, DecodeError> {
        if message == MISSED_MESSAGES {
            self.end_subscribers(Cursor::all(), &MISSED);
            return Ok(true);
        }
        if message == SENTINEL_IS_USED {
            self.sentinel.is_used = true;
            return Ok(true);
        }
        let mut reader = Reader::new(message);
        if reader.u8()? != PUBLISH {
            return Ok(false);
        }
        let channel = message.slice_ref(reader.length_prefixed(limits::KEY_MAX_BYTES)?);
        let text = message.slice_ref(reader.length_prefixed(limits::VALUE_MAX_BYTES)?);
        // The sender's node may not know yet that its user has lost a right.
        let grant = if reader.remaining() > 0 {
            Grant::from_bytes(reader.rest())?
        } else {
            Grant::default()
        };
        if self.machine.policy().honours(grant) {
            self.deliver(&channel, &text);
        }
        Ok(true)
    }

    /// Sends a message to the subscribers on this node. Returns their number.
    pub(super) fn deliver(&mut self, channel: &Bytes, text: &Bytes) -> usize {
        // A script could otherwise send the clients of Sentinel, with their passwords, to any host.
        if channel == SWITCH_CHANNEL { 0 } else { self.deliver_unchecked(channel, text) }
    }

    /// Like [`deliver`](Self::deliver), for a message of the node itself.
    pub(super) fn deliver_unchecked(&mut self, channel: &Bytes, text: &Bytes) -> usize {
        let mut receivers = self.deliver_at(position_of(channel), None, channel, text);
        let mut matcher = Matcher::new(limits::KV_PATTERN_STEPS_MAX);
        let mut patterns = Cursor::between(Entry::first_at(PATTERNS), u64::MAX);
        while let Some(entry) = patterns.next(&self.subscribers) {
            patterns.skip_position();
            let pattern = self.topic_of(entry);
            match matcher.matches(pattern, channel) {
                Ok(true) => {
                    receivers +=
                        self.deliver_at(entry.position, Some(&pattern.clone()), channel, text)
                }
                Ok(false) => {}
                Err(_) => self.end_subscribers(Cursor::at(entry.position), &UNMATCHED),
            }
        }
        receivers
    }

    /// Sends a message to the subscribers of one topic.
    #[inline(never)]
    fn deliver_at(
        &mut self,
        position: u64,
        pattern: Option<&Bytes>,
        channel: &Bytes,
        text: &Bytes,
    ) -> usize {
        let mut cursor = Cursor::at(position);
        let mut receivers = 0;
        let mut shared = None;
        while let Some(Entry { client, .. }) = cursor.next(&self.subscribers) {
            if !self.machine.shows(self.clients[&client].login, channel, Some(text)) {
                continue;
            }
            let message = shared.get_or_insert_with(|| {
                let memory = self.memory.published.clone();
                Published::new(pattern.cloned(), channel.clone(), text.clone(), memory)
            });
            self.queue(client, |replies| replies.push_published(message.clone()));
            // One entry can cause thousands of messages for each of thousands of subscribers.
            self.relieve();
            receivers += 1;
        }
        receivers
    }

    /// Queues a message for a connection, ahead of the replies to its pending commands.
    pub(super) fn push(&mut self, client: ClientId, message: Reply) {
        self.queue(client, |replies| replies.push(message.into()));
    }

    #[inline(never)]
    fn queue(&mut self, client: ClientId, add: impl FnOnce(&mut Replies)) {
        let Some(known) = self.clients.get_mut(&client) else { return };
        self.buffered_bytes -= known.buffered_bytes();
        add(&mut known.replies);
        self.buffered_bytes += known.buffered_bytes();
        if !core::mem::replace(&mut known.is_announced, true) {
            // A subscriber is not idle for having had nothing to read.
            known.moved_at = self.now;
            self.outputs.push_back(Output::Ready { client });
        }
    }
}
