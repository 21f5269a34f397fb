//! Reads between the writes of a pipeline, which share a write to the disk although reads separate them.
//!
//! A read must see the client's earlier writes, none of its later ones, and everything that was committed
//! when the read arrived. The state just before the client's next write is applied meets all three
//! conditions: that write was proposed after the read had arrived, so its entry follows all that were
//! committed by then. The read is executed there, unless a read index has confirmed it earlier.

use bytes::Bytes;
use sessions::{Coordinator, Entry, Requester, Ticket};

use super::client::State;
use super::deadlines::NOT_READ;
use super::{ClientId, KvService, index};

impl KvService {
    /// If this entry, which is about to be applied, is a write of a client of this node, executes the reads
    /// that precede it in the client's pipeline.
    pub(super) fn execute_reads_before(&mut self, payload: &Bytes, coordinator: &Coordinator) {
        if !self.has_reads_before_writes {
            return;
        }
        self.has_reads_before_writes = coordinator.writes() > 0;
        let Ok(Entry::Request { request, .. }) = Entry::decode(payload) else { return };
        let Some(Requester::Default(Ticket { stream, number: write })) =
            coordinator.requester_of(request.id)
        else {
            return;
        };
        let client = ClientId(stream);
        let Some(known) = self.clients.get(&client).filter(|known| known.weight.reads > 0) else {
            return;
        };
        for number in known.first_slot..write {
            let Some(known) = self.clients.get(&client) else { return };
            let Some(slot) = known.slots.get((number - known.first_slot) as usize) else { return };
            match &slot.state {
                // The entry is out of order, and will have no effect.
                State::Writing { .. } => return,
                State::Reading(read) | State::Confirmed(read) => {
                    let answer = self.machine.read_as(known, read, coordinator.now_ms(self.now));
                    self.counters.count_read(read, &answer);
                    self.end_read(client, number, answer);
                }
                _ => {}
            }
        }
    }

    /// A write may have taken effect without its entry being seen here, as part of a snapshot for example.
    /// The state that the reads before it needed is gone, so they fail.
    pub(super) fn fail_reads_before(&mut self, client: ClientId, write: u64) {
        let Some(known) = self.clients.get(&client).filter(|known| known.weight.reads > 0) else {
            return;
        };
        for number in known.first_slot..write.min(known.first_slot + known.slots.len() as u64) {
            let slot = self.clients.get_mut(&client).and_then(|known| known.slot(number));
            if slot
                .is_some_and(|slot| matches!(slot.state, State::Reading(_) | State::Confirmed(_)))
            {
                self.fail_read(client, number);
            }
        }
    }

    /// Ends a read that cannot be executed, with an error that lets its client repeat it.
    #[cold]
    pub(super) fn fail_read(&mut self, client: ClientId, number: u64) {
        let reply = self.redirect(client, NOT_READ);
        self.end_read(client, number, reply.into());
    }

    pub(super) fn end_read(
        &mut self,
        client: ClientId,
        number: u64,
        answer: crate::machine::Answer,
    ) {
        if self.search.is_some() {
            self.abandon_search(Some(client));
        }
        if let Some(slot) = self.clients.get_mut(&client).and_then(|known| known.slot(number)) {
            self.deadlines.remove(&index::Entry::deadline(slot.deadline, client, number));
            if let State::Reading(_) = slot.state {
                self.cancel_read(client, number);
            }
        }
        self.answer(client, number, answer);
    }
}
