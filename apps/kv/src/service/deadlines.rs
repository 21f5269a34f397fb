//! Decides when a command has waited in vain, and what its client is told.

use sessions::{Coordinator, Work};

use super::client::State;
use super::index::Entry;
use super::replicate::ticket;
use super::{ClientId, KvService};
use crate::resp::Reply;

/// The reply to a write that is certainly not in a log.
pub(super) const NOT_EXECUTED: Reply =
    Reply::error("CLUSTERDOWN no leader could be reached: the command was not executed");
/// The reply to a write that may be in a log. Clients repeat a command after `CLUSTERDOWN` without asking, so
/// another code is needed.
pub(super) const UNKNOWN_OUTCOME: Reply = Reply::error(
    "TIMEOUT no majority answered in time: the command may or may not have been executed",
);
/// The reply to a read that has failed.
pub(super) const NOT_READ: Reply =
    Reply::error("CLUSTERDOWN no majority answered in time: nothing was read");

impl KvService {
    /// Answers commands with an error if they have waited in vain. The coordinator does this for started
    /// writes.
    pub(super) fn expire_commands(&mut self, coordinator: &mut Coordinator) {
        while let Some(&Entry { position: at_ns, client, number }) = self.deadlines.first()
            && at_ns <= self.now.as_nanos()
        {
            self.deadlines.pop_first();
            if self.extend_deadline(client, number, coordinator) {
                continue;
            }
            self.counters.timed_out += 1;
            self.give_watch_up(client, number);
            let slot = self.clients.get_mut(&client).and_then(|client| client.slot(number));
            let reply = match slot.map(|slot| &slot.state) {
                Some(State::WriteToStart(_)) => NOT_EXECUTED,
                Some(State::ReadToStart(_) | State::Reading(_)) => NOT_READ,
                Some(State::Elsewhere { is_write: true }) => UNKNOWN_OUTCOME,
                Some(State::Elsewhere { is_write: false }) => NOT_READ,
                Some(
                    State::Writing { .. }
                    | State::Blocked { .. }
                    | State::Confirmed(_)
                    | State::Counting(_)
                    | State::Answered(_)
                    | State::Switched(..)
                    | State::Deferred(_),
                )
                | None => {
                    unreachable!("deadlines are kept for commands that wait")
                }
            };
            coordinator.cancel_read(ticket(client, number));
            let reply = self.redirect(client, reply);
            self.answer(client, number, reply.into());
        }
    }

    /// Gives a command a later deadline, if others of its kind make progress. Returns whether it has.
    #[cold]
    fn extend_deadline(
        &mut self,
        client: ClientId,
        number: u64,
        coordinator: &mut Coordinator,
    ) -> bool {
        let Some(known) = self.clients.get_mut(&client) else { return false };
        // A command that has not started may wait for earlier ones of the other kind.
        let awaits_writes = known.weight.writes > 0;
        let awaits_reads = known.weight.barriers > 0;
        let Some(slot) = known.slot(number) else { return false };
        let work = match slot.state {
            State::WriteToStart(_) if awaits_reads => Work::Read,
            State::WriteToStart(_) => Work::Write,
            State::ReadToStart(_) if awaits_writes => Work::Write,
            State::Elsewhere { is_write: true } => Work::Other,
            State::Elsewhere { is_write: false } => return false,
            _ => Work::Read,
        };
        let Some(deadline) = coordinator.patience_mut().extend(work, self.now) else {
            return false;
        };
        slot.deadline = deadline;
        self.deadlines.insert(Entry::deadline(deadline, client, number));
        true
    }
}
