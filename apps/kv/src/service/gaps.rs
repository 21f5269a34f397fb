//! No client that listens for changes misses one without being told.
//!
//! A transaction or a script can publish on any channel, so a gap in the log concerns all subscribers.

use alloc::string::String;

use base::{Duration, Instant, limits};

use super::client::{Phase, State};
use super::index::{Cursor, Entry};
use super::notify::{keyevent_prefix, keyspace_prefix};
use super::subscriptions::Topic;
use super::{ClientId, KvService, Token};
use crate::command::{Local, Read, Subscription};
use crate::resp::Reply;

/// A node that has just started counts as cut off after this long without a leader, when its commands fail.
pub(super) const CUT_OFF_AFTER: Duration = Duration::from_millis(limits::KV_ANSWER_WITHIN_MS);

pub(super) const SKIPPED: Reply = Reply::error(
    "ERR disconnected: this node has skipped messages by loading a snapshot; subscribe and read again",
);
pub(super) const MISSED: Reply = Reply::error(
    "ERR disconnected: this node has missed messages from another node; subscribe and read again",
);
pub(super) const UNMATCHED: Reply =
    Reply::error("ERR disconnected: matching the patterns on this node is too much work");
const FLUSHED: Reply = Reply::error(
    "ERR disconnected: FLUSHALL has removed keys without events; subscribe and read again",
);
const CUT_OFF: Reply = Reply::error(
    "ERR disconnected: this node has no leader and may miss messages; subscribe and read again",
);

impl KvService {
    /// A node that may be far behind catches up before it adds a subscription. So a subscriber does not get
    /// messages again that it has got before a restart, and does not settle on a node that is cut off.
    pub(super) fn admit_subscription(&self, change: Subscription) -> State {
        let is_behind = self.machine.applied() < self.replayed || self.cut_off_at.is_some();
        match change.is_added && is_behind {
            true => State::ReadToStart(Read::Subscribe(change)),
            false => State::Deferred(Local::Subscribe(change)),
        }
    }

    /// When to give up on the clients that listen, unless a leader appears.
    pub(super) fn listeners_deadline(&self) -> Option<Instant> {
        self.cut_off_at.filter(|_| {
            !self.subscribers.is_empty()
                || !self.waiting.is_empty()
                || !self.blocking.commands.is_empty()
        })
    }

    /// Tells all clients that listen that this node is cut off.
    #[cold]
    pub(super) fn end_listeners(&mut self) {
        self.end_subscribers(Cursor::all(), &CUT_OFF);
        self.end_blocked();
        while let Some(Entry { client, number, .. }) = self.waiting.pop_first() {
            self.fail_read(client, number);
        }
    }

    /// Closes the connections of these subscribers, after all that they have got so far and an error.
    #[cold]
    pub(super) fn end_subscribers(&mut self, mut cursor: Cursor, error: &Reply) {
        while let Some(entry) = cursor.next(&self.subscribers) {
            self.end_subscriber(entry.client, error);
        }
    }

    /// `FLUSHALL` cannot name its keys in bounded time. Tells those who may expect to hear of deletions.
    #[cold]
    pub(super) fn end_keyspace_subscribers(&mut self, database: u8) {
        let wanted = self.machine.notifications();
        if wanted.has(b'g') && (wanted.has(b'K') || wanted.has(b'E')) {
            let channels = [keyspace_prefix(database), keyevent_prefix(database) + "del"];
            for id in self.find_clients(&|_, client| {
                client.topics.iter().any(|it| may_have_deletions(it, &channels))
            }) {
                self.end_subscriber(id, &FLUSHED);
            }
        }
    }

    fn end_subscriber(&mut self, id: ClientId, error: &Reply) {
        self.unsubscribe_all(id);
        // Last in the queue, so that it is not taken for the reply to a pending write.
        if self.client(id).wants_input() {
            self.enqueue(id, State::Answered(error.clone().into()), Token::NONE, self.now);
        }
        if let phase @ Phase::Open = &mut self.client(id).phase {
            *phase = Phase::Finishing;
        }
        self.list(id);
    }
}

/// `channels` are the beginning of those that name a key, and the one that names the event.
fn may_have_deletions(topic: &Topic, channels: &[String; 2]) -> bool {
    let [of_key, of_event] = channels.each_ref().map(String::as_bytes);
    let name = &topic.name[..];
    let special = name.iter().position(|byte| topic.is_pattern() && b"*?[\\".contains(byte));
    name.starts_with(of_key)
        || name == of_event
        || special.is_some_and(|at| [of_key, of_event].iter().any(|it| it.starts_with(&name[..at])))
}
