//! Tells clients what a log entry has done.

use super::KvService;
use super::index::Cursor;
use crate::hash::place_of;
use crate::machine::Events;

impl KvService {
    /// Has the events of the next entry recorded, if a client may be interested.
    pub(super) fn listen(&mut self) {
        if !self.waiting.is_empty() {
            self.machine.record_events();
        }
    }

    /// Passes the events of an entry to the clients.
    pub(super) fn notify(&mut self, events: &Events) {
        if events.is_flushed {
            self.wake(Cursor::all());
        }
        for (key, _) in events.keys() {
            self.wake(Cursor::at(place_of(key)));
        }
    }
}
