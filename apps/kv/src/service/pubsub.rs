//! Publish and subscribe. A message reaches the subscribers of all nodes: the node that gets it sends it to
//! the others. As in Redis, messages are not stored, and a subscriber that is disconnected misses them.

use alloc::vec::Vec;

use acl::Grant;
use base::codec::{Codec, DecodeError, Reader, Writer};
use base::limits;
use bytes::Bytes;
use keyspace::position_of;

use super::client::Client;
use super::gaps::UNMATCHED;
use super::index::Cursor;
use super::subscriptions::PATTERNS;
use super::{ClientId, KvService, Output};
use crate::command::{Command, Local, Message, lower};
use crate::glob::Matcher;
use crate::resp::{Protocol, Reply};

/// The first byte of a message between nodes. Those of `sessions` begin with other numbers.
const PUBLISH: u8 = 64;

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
    /// `PUBLISH`. Returns the number of subscribers on this node.
    pub(super) fn publish(&mut self, id: ClientId, Message { channel, text }: &Message) -> Reply {
        let mut bytes = Vec::with_capacity(17 + channel.len() + text.len());
        Writer::new(&mut bytes).u8(PUBLISH).length_prefixed(channel).length_prefixed(text);
        self.grant_of(id).iter().for_each(|grant| grant.write(&mut Writer::new(&mut bytes)));
        self.outputs.push_back(Output::Broadcast { bytes: bytes.into() });
        Reply::count(self.deliver(channel, text))
    }

    /// Handles a message from another node, if it is a published one.
    pub(super) fn take_published(&mut self, message: &Bytes) -> Result<bool, DecodeError> {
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
        let mut receivers = self.deliver_at(position_of(channel), None, channel, text);
        let mut matcher = Matcher::new(limits::KV_PATTERN_STEPS_MAX);
        let mut patterns = Cursor::between((PATTERNS, ClientId(0), 0), u64::MAX);
        while let Some(entry) = patterns.next(&self.subscribers) {
            patterns.skip_position();
            let pattern = self.topic_of(entry);
            match matcher.matches(pattern, channel) {
                Ok(true) => {
                    receivers += self.deliver_at(entry.0, Some(&pattern.clone()), channel, text)
                }
                Ok(false) => {}
                Err(_) => self.end_subscribers(Cursor::at(entry.0), &UNMATCHED),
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
        let (mut cursor, mut receivers) = (Cursor::at(position), 0);
        while let Some((_, client, _)) = cursor.next(&self.subscribers) {
            if !self.machine.shows(self.clients[&client].login, channel, Some(text)) {
                continue;
            }
            let mut parts = Vec::with_capacity(3 + usize::from(pattern.is_some()));
            parts.push(Reply::text(if pattern.is_some() { "pmessage" } else { "message" }));
            for part in [pattern, Some(channel), Some(text)].into_iter().flatten() {
                parts.push(Reply::Bulk(part.clone()));
            }
            self.push(client, Reply::Push(parts));
            // One entry can cause thousands of messages for each of thousands of subscribers.
            self.relieve();
            receivers += 1;
        }
        receivers
    }

    /// Queues a message for a connection, ahead of the replies to its pending commands.
    #[inline(never)]
    pub(super) fn push(&mut self, client: ClientId, message: Reply) {
        let Some(known) = self.clients.get_mut(&client) else { return };
        self.buffered_bytes -= known.buffered_bytes();
        known.replies.push(message.into());
        self.buffered_bytes += known.buffered_bytes();
        if !core::mem::replace(&mut known.is_announced, true) {
            // A subscriber is not idle for having had nothing to read.
            known.moved_at = self.now;
            self.outputs.push_back(Output::Ready { client });
        }
    }
}
