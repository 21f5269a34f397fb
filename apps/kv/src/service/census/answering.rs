//! What this node has to say to a question about subscribers.

use alloc::vec::Vec;

use base::limits;
use bytes::Bytes;
use keyspace::position_of;

use super::message::{Inquiry, Tally};
use crate::glob::Matcher;
use crate::service::KvService;
use crate::service::index::{Cursor, Entry};
use crate::service::subscriptions::PATTERNS;

impl KvService {
    /// Carries out an inquiry for the clients of this node.
    pub(super) fn tally(&mut self, inquiry: &Inquiry) -> Tally {
        // All names of an inquiry share the limit on the work.
        let mut matcher = Matcher::new(limits::KV_PATTERN_STEPS_MAX);
        match inquiry {
            // The sender's node may not know yet that its user has lost a right.
            Inquiry::Publish { grant, .. } if !self.machine.policy().honours(*grant) => {
                Tally::of_counts([0])
            }
            Inquiry::Publish { channel, text, .. } => {
                Tally::of_counts([self.deliver(channel, text)])
            }
            Inquiry::Receivers(channels) => {
                Tally::of_counts(channels.iter().map(|it| self.count_receivers(it, &mut matcher)))
            }
            Inquiry::Subscribers(channels) => {
                Tally::of_counts(channels.iter().map(|it| self.count_at(position_of(it))))
            }
            Inquiry::Channels(pattern) => {
                let mut names = self.names_between(0, PATTERNS - 1);
                names.retain(|name| matcher.matches(pattern, name) == Ok(true));
                Tally::of_names(names)
            }
            Inquiry::Patterns => Tally::of_names(self.names_between(PATTERNS, u64::MAX)),
        }
    }

    /// The number of subscribers of the topic at this position.
    pub(in crate::service) fn count_at(&self, position: u64) -> usize {
        let mut cursor = Cursor::at(position);
        core::iter::from_fn(|| cursor.next(&self.subscribers)).count()
    }

    /// The names of the topics from one position up to and including another.
    pub(in crate::service) fn names_between(&self, first: u64, last: u64) -> Vec<Bytes> {
        let mut names = Vec::new();
        let mut topics = Cursor::between(Entry::first_at(first), last);
        while let Some(entry) = topics.next(&self.subscribers) {
            topics.skip_position();
            names.push(self.topic_of(entry).clone());
        }
        names
    }

    fn count_receivers(&self, channel: &[u8], matcher: &mut Matcher) -> usize {
        let mut receivers = self.count_at(position_of(channel));
        let mut patterns = Cursor::between(Entry::first_at(PATTERNS), u64::MAX);
        while let Some(entry) = patterns.next(&self.subscribers) {
            patterns.skip_position();
            match matcher.matches(self.topic_of(entry), channel) {
                Ok(true) => receivers += self.count_at(entry.position),
                Ok(false) => {}
                Err(_) => break,
            }
        }
        receivers
    }
}
