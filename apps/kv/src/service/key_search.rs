//! Runs `KEYS` in a large store as a [search in steps](KeySearch), for one client at a time.

use bytes::Bytes;

use super::client::{Client, Slot, State};
use super::{ClientId, KvService};
use crate::command::Read;
use crate::machine::{Events, KeySearch, Pinned};

impl Client {
    /// The pattern of the first command, if that is a `KEYS` that may be executed.
    #[inline]
    pub(super) fn listed_pattern(&self) -> Option<&Bytes> {
        match self.slots.front() {
            Some(Slot { state: State::Confirmed(Read::Keys(pattern)), .. }) => Some(pattern),
            _ => None,
        }
    }
}

impl KvService {
    /// Does one step for the `KEYS` that is the first command of a client, unless it is another one's turn.
    #[cold]
    pub(super) fn search_keys(&mut self, id: ClientId) {
        let found_max = self.buffers_max() / 4 / size_of::<Option<Pinned>>();
        let Some(client) = self.clients.get(&id) else { return };
        let Some(pattern) = client.listed_pattern() else { return };
        if self.machine.is_deleting() {
            return;
        }
        let (login, number) = (client.login, client.first_slot);
        let new = || (id, KeySearch::new(client.database, pattern.clone()));
        let (owner, search) = self.search.get_or_insert_with(new);
        if *owner == id
            && self.machine.search_more(search, found_max)
            && let Some((_, search)) = self.search.take()
        {
            let answer = self.machine.end_search(search, found_max);
            let answer = self.machine.readable_keys(login, answer);
            self.counters.count_read(&Read::DbSize, &answer);
            self.answer(id, number, answer);
        }
    }

    /// Tells the search what an entry has done. It begins again if the entry does not name all of its keys.
    pub(super) fn follow_search(&mut self, events: &Events) {
        let Some((_, search)) = &mut self.search else { return };
        if events.flushed >> search.database & 1 == 1 || self.machine.is_deleting() {
            return self.abandon_search(None);
        }
        let searched = search.database;
        for (_, key, _) in events.keys().filter(|(database, ..)| *database == searched) {
            self.machine.follow_key(search, key);
        }
    }

    /// Gives up the search, if it is that of this client or no client is named.
    pub(super) fn abandon_search(&mut self, of: Option<ClientId>) {
        if let Some((_, search)) =
            self.search.take_if(|(owner, _)| of.is_none_or(|id| id == *owner))
        {
            let answer = self.machine.end_search(search, usize::MAX);
            self.machine.release(answer);
        }
    }
}
