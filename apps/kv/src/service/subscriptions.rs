//! Which clients have subscribed to which channels and patterns.

use alloc::vec;
use alloc::vec::Vec;

use base::limits;
use bytes::Bytes;
use keyspace::position_of;

use super::client::Origin;
use super::index::{Cursor, Entry};
use super::{ClientId, KvService};
use crate::command::{PubSub, Subscription};
use crate::glob::Matcher;
use crate::resp::Reply;

/// The first position of patterns in the index. Hashes have 63 bits, so all channels precede it.
pub(super) const PATTERNS: u64 = 1 << 63;
const TOO_MANY: Reply = Reply::error("ERR a client can have at most 8192 subscriptions");
const INTERNAL: Reply = Reply::error("ERR only connections can subscribe: use redis-cli");

/// A channel or a pattern.
#[derive(Debug)]
pub struct Topic {
    pub(super) name: Bytes,
    /// The hash of the name, plus [`PATTERNS`] for a pattern. It identifies the topic.
    position: u64,
}

/// The numbers of distinct topics that have subscribers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct TopicCounts {
    pub(super) channels: usize,
    pub(super) patterns: usize,
}

impl TopicCounts {
    /// The count that this topic belongs to.
    fn of(&mut self, topic: &Topic) -> &mut usize {
        if topic.is_pattern() { &mut self.patterns } else { &mut self.channels }
    }
}

impl Topic {
    pub(super) fn is_pattern(&self) -> bool {
        self.position >= PATTERNS
    }

    /// The memory of a subscription, in collections that may be half empty.
    pub(super) fn size_bytes(&self) -> usize {
        2 * (size_of::<Topic>() + size_of::<Entry>()) + self.name.len()
    }
}

impl KvService {
    /// Changes a client's subscriptions. There is a reply for each name: the last one is returned, and the
    /// others are queued.
    pub(super) fn subscribe(&mut self, id: ClientId, change: Subscription) -> Reply {
        let Subscription { mut names, is_pattern, is_added } = change;
        let client = self.client(id);
        if client.origin == Origin::Internal {
            return INTERNAL;
        }
        if names.len() + usize::from(is_added) * client.topics.len() > limits::KV_SUBSCRIPTIONS_MAX
        {
            return TOO_MANY;
        }
        if names.is_empty() {
            for topic in client.topics.iter().filter(|topic| topic.is_pattern() == is_pattern) {
                names.push(topic.name.clone());
            }
        }
        let kind = match (is_added, is_pattern) {
            (true, false) => "subscribe",
            (true, true) => "psubscribe",
            (false, false) => "unsubscribe",
            (false, true) => "punsubscribe",
        };
        let confirm = |name, count| Reply::Push(vec![Reply::text(kind), name, Reply::count(count)]);
        let mut reply = confirm(Reply::Nil, client.topics.len());
        for (at, name) in names.iter().enumerate() {
            if at > 0 {
                self.push(id, reply);
            }
            let position = position_of(name) + if is_pattern { PATTERNS } else { 0 };
            let first = Entry { position, client: id, number: 0 };
            let next = Cursor::between(first, position).next(&self.subscribers);
            match (next.filter(|entry| entry.client == id), is_added) {
                // Copied, so that the name does not keep the whole command in memory.
                (None, true) => {
                    self.add_topic(id, Topic { name: Bytes::copy_from_slice(name), position })
                }
                (Some(entry), false) => self.remove_topic(id, entry.number as usize),
                (None, false) | (Some(_), true) => {}
            }
            reply = confirm(Reply::Bulk(name.clone()), self.client(id).topics.len());
        }
        reply
    }

    fn has_no_subscriber(&self, topic: &Topic) -> bool {
        Cursor::at(topic.position).next(&self.subscribers).is_none()
    }

    fn add_topic(&mut self, id: ClientId, topic: Topic) {
        if self.has_no_subscriber(&topic) {
            *self.topics.of(&topic) += 1;
        }
        self.keep(id, 0, topic.size_bytes());
        let slot = self.client(id).topics.len() as u64;
        self.subscribers.insert(Entry { position: topic.position, client: id, number: slot });
        self.client(id).topics.push(topic);
    }

    fn remove_topic(&mut self, id: ClientId, slot: usize) {
        let topics = &mut self.client(id).topics;
        let topic = topics.swap_remove(slot);
        let moved = topics.get(slot).map(|moved| moved.position);
        let last = topics.len();
        if 4 * last <= topics.capacity() {
            topics.shrink_to_fit();
        }
        let entry = |position, slot: usize| Entry { position, client: id, number: slot as u64 };
        self.subscribers.remove(&entry(topic.position, slot));
        if let Some(position) = moved {
            self.subscribers.remove(&entry(position, last));
            self.subscribers.insert(entry(position, slot));
        }
        if self.has_no_subscriber(&topic) {
            *self.topics.of(&topic) -= 1;
        }
        self.keep(id, topic.size_bytes(), 0);
    }

    /// Removes all subscriptions of a client, without telling it.
    pub(super) fn unsubscribe_all(&mut self, id: ClientId) {
        for slot in (0..self.clients.get(&id).map_or(0, |client| client.topics.len())).rev() {
            self.remove_topic(id, slot);
        }
    }

    /// The name of the topic of an entry in the index.
    #[inline(never)]
    pub(super) fn topic_of(&self, entry: Entry) -> &Bytes {
        &self.clients[&entry.client].topics[entry.number as usize].name
    }

    /// `PUBSUB`, without a [census](super::census): the subscriptions on this node.
    pub(super) fn show_subscriptions(&self, id: ClientId, question: &PubSub) -> Reply {
        let mut replies = Vec::new();
        match question {
            PubSub::Channels(pattern) => {
                let mut matcher = Matcher::new(limits::KV_PATTERN_STEPS_MAX);
                for name in self.names_between(0, PATTERNS - 1) {
                    if matcher.matches(pattern.as_deref().unwrap_or(b"*"), &name) == Ok(true)
                        && self.machine.shows(self.clients[&id].login, &name, None)
                    {
                        replies.push(Reply::Bulk(name));
                    }
                }
            }
            PubSub::Subscribers(names) => {
                for name in names {
                    replies.push(Reply::Bulk(name.clone()));
                    replies.push(Reply::count(self.count_at(position_of(name))));
                }
            }
            PubSub::Patterns => return Reply::count(self.topics.patterns),
        }
        Reply::Array(replies)
    }

    pub(super) fn check_subscribers(&self) {
        let topics: usize = self.clients.values().map(|client| client.topics.len()).sum();
        assert_eq!(self.subscribers.len(), topics, "the index has every subscription");
        let mut distinct = TopicCounts::default();
        let mut last = None;
        for Entry { position, client, number } in &self.subscribers {
            let topic = &self.clients[client].topics[*number as usize];
            assert_eq!(topic.position, *position, "the index knows the place of each topic");
            *distinct.of(topic) += usize::from(last.replace(position) != Some(position));
        }
        assert_eq!(self.topics, distinct, "topics are counted once");
    }
}
