//! Decides whose write starts next, while there is no room for all.
//!
//! A cheap write starts whenever there is room for it. The others wait in one line, with one place for each
//! client, so clients get equal shares however much they send. That line and the commands of the other state
//! machines take turns.

use alloc::collections::VecDeque;

use super::client::{Slot, State};
use super::replicate::foreign;
use super::{ClientId, KvService};

/// The clients whose next write waits for room.
#[derive(Debug, Default)]
pub(super) struct Line {
    /// Invariant: each client is contained at most once, and its `is_starved` is set. Some may be gone or no
    /// longer waiting.
    clients: VecDeque<ClientId>,
    /// Whether the first of them goes before the other state machines.
    is_next: bool,
}

impl KvService {
    /// Starts the write that is the last command of a client, or puts the client in line.
    pub(super) fn offer_write(&mut self, client: ClientId) {
        let Some(known) = self.clients.get_mut(&client).filter(|known| !known.is_starved) else {
            return;
        };
        let Some(Slot { state: State::WriteToStart(draft), .. }) = known.slots.back() else {
            return;
        };
        let may_pass =
            !draft.is_costly() || self.line.clients.is_empty() && !self.proposals.is_waiting();
        if may_pass && self.coordinator.has_room(draft) {
            return self.start_last_write(client);
        }
        known.is_starved = true;
        self.line.clients.push_back(client);
        self.take_turns();
    }

    /// Starts the writes that wait, as far as there is room.
    #[inline]
    pub(super) fn admit_writes(&mut self) {
        if !self.line.clients.is_empty() || self.proposals.is_waiting() {
            self.take_turns();
        }
    }

    fn take_turns(&mut self) {
        self.proposals.start_cheap(&mut self.coordinator, foreign, self.now);
        loop {
            let is_of_client = !self.line.clients.is_empty()
                && (self.line.is_next || !self.proposals.is_waiting());
            let has_moved = match is_of_client {
                true => self.admit_first(),
                false => self.proposals.start_oldest(&mut self.coordinator, foreign, self.now),
            };
            if !has_moved {
                return;
            }
            self.line.is_next = !is_of_client;
        }
    }

    /// Returns whether the first client has left the line.
    fn admit_first(&mut self) -> bool {
        let client = self.line.clients[0];
        if let Some(known) = self.clients.get_mut(&client) {
            // Its write may have failed, and a later one may wait for something else.
            let is_ready = match known.slots.back().map(|slot| &slot.state) {
                Some(State::WriteToStart(draft)) if !self.coordinator.has_room(draft) => {
                    return false;
                }
                Some(State::WriteToStart(_)) => known.weight.barriers == 0,
                _ => false,
            };
            known.is_starved = false;
            if is_ready {
                self.start_last_write(client);
            }
        }
        self.line.clients.pop_front();
        true
    }
}
