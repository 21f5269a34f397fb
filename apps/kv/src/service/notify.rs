//! Tells clients what a log entry has done. Every node applies every entry, so each tells its own clients.

use alloc::format;
use alloc::string::String;

use bytes::Bytes;
use keyspace::position_of;

use super::KvService;
use super::index::Cursor;
use crate::machine::{Answer, EVENTS, Events, Notification, Outcome, Publication};
use crate::resp::{Reply, parse_u64};

/// The beginning of a channel that names a key. Its messages are the names of events.
pub(super) fn keyspace_prefix(database: u8) -> String {
    format!("__keyspace@{database}__:")
}

/// The beginning of a channel that names an event. Its messages are keys.
pub(super) fn keyevent_prefix(database: u8) -> String {
    format!("__keyevent@{database}__:")
}

/// The database and the key that a message reveals, if it is a keyspace notification.
pub(super) fn key_of_notification<'a>(
    channel: &'a [u8],
    text: Option<&'a Bytes>,
) -> Option<(u8, &'a [u8])> {
    let (kind, rest) = channel.strip_prefix(b"__key")?.split_at_checked("space@".len())?;
    let (digits, rest) = rest.split_at(rest.iter().position(|byte| *byte == b'_')?);
    let database = u8::try_from(parse_u64(digits)?).ok()?;
    match (kind, rest.strip_prefix(b"__:")?) {
        (b"space@", key) => Some((database, key)),
        (b"event@", _) => Some((database, text?)),
        _ => None,
    }
}

impl KvService {
    /// Has the events of the next entry recorded, if a client may be interested.
    pub(super) fn listen(&mut self) {
        if !self.waiting.is_empty() || !self.subscribers.is_empty() || self.search.is_some() {
            self.machine.record_events();
        }
    }

    /// Does a step of a long deletion, and passes its events to the clients.
    #[cold]
    pub(super) fn delete_more(&mut self) {
        self.listen();
        self.machine.reclaim();
        if let Some(events) = self.machine.take_events() {
            self.notify(&events, &mut Outcome::Ticked);
        }
    }

    /// Passes the events of an entry to the clients.
    #[inline(never)]
    pub(super) fn notify(&mut self, events: &Events, outcome: &mut Outcome) {
        let publishes = !self.subscribers.is_empty();
        self.follow_search(events);
        if events.flushed > 0 {
            self.wake(Cursor::all());
        }
        for (database, key, mut bits) in events.keys() {
            self.wake(Cursor::at(position_of(key)));
            while publishes && bits != 0 {
                self.publish_event(database, key, EVENTS[bits.trailing_zeros() as usize]);
                bits &= bits - 1;
            }
        }
        for Publication { position, message } in events.messages.iter().filter(|_| publishes) {
            // Copied, so that a message does not keep the whole entry in memory.
            let (channel, text) =
                (Bytes::copy_from_slice(&message.channel), Bytes::copy_from_slice(&message.text));
            let receivers = self.deliver(&channel, &text);
            if let Outcome::Executed(Answer::Reply(Reply::Array(replies))) = outcome
                && let Some(position) = position
            {
                replies[*position] = Reply::count(receivers);
            }
        }
        for database in (0..acl::DATABASES).filter(|it| events.flushed >> it & 1 == 1) {
            self.end_keyspace_subscribers(database);
        }
    }

    /// Publishes the keyspace notifications that `notify-keyspace-events` asks for.
    fn publish_event(
        &mut self,
        database: u8,
        key: &[u8],
        Notification { class, name }: Notification,
    ) {
        let wanted = self.machine.notifications();
        let name = name.as_bytes();
        for (letter, prefix, subject, text) in [
            (b'K', keyspace_prefix as fn(u8) -> String, key, name),
            (b'E', keyevent_prefix, name, key),
        ] {
            if wanted.has(class) && wanted.has(letter) {
                self.deliver(
                    &[prefix(database).as_bytes(), subject].concat().into(),
                    &Bytes::copy_from_slice(text),
                );
            }
        }
    }
}
