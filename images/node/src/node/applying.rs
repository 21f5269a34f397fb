//! Applies committed entries and snapshots to the state of the services. Both wait until there is enough
//! memory; no entry is ever skipped.

use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use base::{Instant, LogIndex};
use bytes::Bytes;
use kv::machine::{RestoreError, Restored, Settings, States};
use kv::{KvMachine, KvService, Reply};
use raft::{Assembler, LogEntry, StateMachineId};
use replica::{Progress, Restoring, Then};
use service::{Position, Stop};

use super::Node;
use crate::machines::{Destination, as_etcd};
use crate::output::Output;
use crate::services::VERSION;
use crate::state::{NamedMachines, Serving};

/// Maximum number of entries that are applied at a time. Input and timeouts are handled in between.
const APPLIED_AT_ONCE_MAX: usize = 256;

/// Committed data that has not been applied yet.
#[derive(Debug, Default)]
pub(super) struct Incoming {
    /// Committed entries.
    entries: VecDeque<LogEntry>,
    /// Parts of a snapshot. Their number is limited by what a leader sends without an answer.
    parts: VecDeque<(Bytes, Then)>,
    /// Assembles commands that span several entries.
    assembler: Assembler,
}

impl Node {
    fn named_machines(&mut self) -> NamedMachines<'_> {
        NamedMachines::new(&mut self.services, &mut self.security)
    }

    /// Queues committed entries.
    pub(super) fn take_committed(&mut self, entries: Vec<LogEntry>, now: Instant) {
        self.probe.get().committed(&entries);
        self.keep_time(now);
        self.incoming.entries.extend(entries);
        self.apply(now);
    }

    /// Replaces the state with a snapshot.
    pub(super) fn restore(&mut self, restoring: Restoring) {
        match restoring {
            Restoring::Begin => {
                // The snapshot contains everything that was committed before.
                self.incoming = Incoming::default();
                self.state.machine_mut().begin_restore();
            }
            Restoring::Part(bytes, then) => self.incoming.parts.push_back((bytes, then)),
            Restoring::Nothing => {
                self.incoming.parts.clear();
                self.state.machine_mut().abandon_restore();
                // The initial state is always valid.
                let _ = self.named_machines().restore(States::new());
                self.limit_store();
                self.restore_security(self.called);
            }
        }
    }

    /// Does a bounded amount of work on the state.
    pub(super) fn advance_state(&mut self, now: Instant) {
        let was_deleting = self.state.machine().is_deleting();
        let can_reclaim = self.state.reclaim();
        if was_deleting {
            self.follow_deletion(now);
        }
        // The memory of the previous state is freed first.
        if !can_reclaim
            && self.can_restore()
            && let Some((bytes, then)) = self.incoming.parts.pop_front()
        {
            let result = self.restore_part(&bytes, then, now);
            self.has_moved = true;
            self.replica.handle_restored(result.map_err(explain), now);
            self.tell_agreed();
        }
        self.apply(now);
        self.follow_loan(now);
    }

    /// The store has deleted some more keys of its last entry. After the last of them, reads go on.
    #[cold]
    fn follow_deletion(&mut self, now: Instant) {
        self.note_backlog(now);
        if let Some(Serving { kv, coordinator }) = self.state.serving_mut() {
            kv.advance(coordinator, now);
        }
        self.has_moved = true;
    }

    /// Whether committed data needs memory that is lent. The cluster has then moved the replicas that use the
    /// memory to other nodes, but this node cannot apply the entries that say so.
    pub(super) fn is_blocked_by_loan(&self) -> bool {
        let (Incoming { entries, parts, .. }, machine) = (&self.incoming, self.state.machine());
        !(entries.is_empty() && parts.is_empty())
            && machine.is_short_by_lending()
            && !machine.can_reclaim()
    }

    fn can_restore(&self) -> bool {
        !self.incoming.parts.is_empty() && !self.state.machine().is_short_by_lending()
    }

    /// Restores a part of a snapshot.
    #[inline(never)]
    fn restore_part(
        &mut self,
        bytes: &[u8],
        then: Then,
        now: Instant,
    ) -> Result<Progress, RestoreError> {
        self.state.machine_mut().restore(bytes)?;
        match then {
            Then::Finish => {
                let restored = self.state.finish_restore(now)?;
                self.restore_services(restored)
            }
            Then::Check if self.state.is_serving() => {
                self.state.machine().check_restore().map(Progress::Complete)
            }
            _ => Ok(Progress::Part),
        }
    }

    /// The store has a snapshot's state: restores the state machines of the services, too.
    fn restore_services(&mut self, restored: Restored) -> Result<Progress, RestoreError> {
        let Restored { applied, states } = restored;
        let version = self.state.version();
        if version > VERSION {
            return Err(RestoreError::Unsupported { version });
        }
        self.named_machines().restore(states)?;
        self.limit_store();
        self.restore_security(self.called);
        Ok(Progress::Restored(applied))
    }

    /// Passes on the cluster-wide settings, which a snapshot contains.
    pub(super) fn tell_agreed(&mut self) {
        let machine = self.state.machine();
        if !machine.is_restoring() {
            self.replica.set_agreed(machine.settings(), self.called);
            self.tell_membership();
        }
    }

    /// Tells the services who the members are, and which version they have agreed on.
    #[cold]
    pub(super) fn tell_membership(&mut self) {
        let Some(member) = self.replica.member() else { return };
        let raft::Configuration { voters, retired, .. } = member.raft.final_configuration().clone();
        let membership =
            service::Membership { voters, retired, version: member.members.formats().enabled };
        self.services.broadcast(&|| service::Event::Membership(&membership), self.called);
    }

    /// Whether [`Node::advance_state`] has work to do now.
    pub(super) fn has_state_to_advance(&self) -> bool {
        let is_waiting = !self.incoming.entries.is_empty();
        self.can_restore()
            || self.state.store().is_some_and(|kv| kv.can_reclaim() || is_waiting && kv.can_apply())
    }

    /// Applies some of the committed entries, as long as there is enough memory.
    fn apply(&mut self, now: Instant) {
        let mut left = APPLIED_AT_ONCE_MAX;
        let first = self.incoming.entries.front().map(|entry| entry.index);
        while left > 0
            && !self.incoming.entries.is_empty()
            && self.state.store().is_some_and(|kv| kv.can_apply() && !kv.machine().needs_pause())
            && !self.faults.strike()
            && let Some(entry) = self.incoming.entries.pop_front()
        {
            left -= 1;
            self.has_moved = true;
            let index = entry.index;
            self.apply_entry(entry, now);
            if self.incoming.entries.is_empty() {
                self.replica.applied(index);
            }
        }
        if let Some(first) = first.filter(|_| left < APPLIED_AT_ONCE_MAX) {
            self.probe.get().applied(first, APPLIED_AT_ONCE_MAX - left);
            self.resume_time(now);
            self.note_backlog(now);
        }
        self.check_memory();
    }

    /// If more is committed than was just applied, requests wait for work, and not in vain.
    fn note_backlog(&mut self, now: Instant) {
        let Some((Serving { kv, coordinator }, member)) =
            self.state.serving_mut().zip(self.replica.member())
        else {
            return;
        };
        if kv.applied() < member.raft.commit_index() && self.monitor.is_connected() {
            coordinator.patience_mut().note_backlog(now);
        }
    }

    /// Stops the node if its memory can never suffice.
    fn check_memory(&mut self) {
        if self.incoming.entries.is_empty() {
            return;
        }
        let machine = self.state.store().map(KvService::machine);
        if let Some(error) = machine.and_then(KvMachine::outgrown) {
            self.incoming = Incoming::default();
            self.refuse_to_run(format!("{error}"));
        }
    }

    fn apply_entry(&mut self, entry: LogEntry, now: Instant) {
        let Some(Serving { kv, coordinator }) = self.state.serving_mut() else { return };
        let index = entry.index;
        match Destination::of(entry, &mut self.incoming.assembler) {
            Destination::Store(command) => kv.handle_applied(index, &command, coordinator, now),
            Destination::Etcd(command) => {
                kv.handle_applied_named(index, &command, coordinator, now, as_etcd)
            }
            Destination::Settings(command) => self.apply_settings(index, &command, now),
            Destination::Service(machine, command) => {
                self.apply_named(index, machine, &command, now)
            }
            Destination::Nobody => kv.handle_skipped(index, coordinator, now),
        }
    }

    #[inline(never)]
    fn apply_named(
        &mut self,
        index: LogIndex,
        machine: StateMachineId,
        command: &Bytes,
        now: Instant,
    ) {
        let Some(Serving { kv, coordinator }) = self.state.serving_mut() else { return };
        let machines = NamedMachines::new(&mut self.services, &mut self.security);
        let (mut is_known, store_bytes) = (true, kv.machine().memory_bytes() as u64);
        let clock_offset_ms = kv.machine().sessions().clock_offset_ms();
        kv.handle_applied_named(index, command, coordinator, now, |clock_ms, index, command| {
            let at = Position { index, clock_ms, clock_offset_ms };
            let result = machines.apply(machine, command, at, store_bytes);
            is_known = result.is_some();
            result.unwrap_or(Reply::Bulk(Bytes::new()).into())
        });
        self.limit_store();
        self.follow_security(Some(index), now);
        if !is_known {
            self.refuse_to_run(format!(
                "entry {index} is for an unknown state machine, {}",
                machine.0
            ));
        }
    }

    #[inline(never)]
    fn apply_settings(&mut self, index: LogIndex, command: &[u8], now: Instant) {
        let Some(Serving { kv, coordinator }) = self.state.serving_mut() else { return };
        match Settings::decode(command) {
            Ok(Settings { version, .. }) if version > VERSION => {
                self.refuse_to_run(format!("{}", RestoreError::Unsupported { version }));
            }
            Ok(settings) => {
                kv.handle_settings(index, settings, coordinator, now);
                let settings = kv.machine().settings();
                self.replica.set_agreed(settings, now);
                self.tell_membership();
                self.advance_time(None, now);
            }
            Err(_) => self.refuse_to_run(format!("entry {index} has malformed settings")),
        }
    }

    /// Stops the node, because this image cannot take part in the cluster.
    fn refuse_to_run(&mut self, reason: String) {
        self.is_stopped = true;
        self.outputs.push_back(Output::Stop(Stop::Settings(reason)));
    }

    /// Whether the state contains everything up to the last applied entry. It does not while a command that
    /// spans several entries is incomplete, or while the store deletes keys in steps.
    pub(super) fn is_state_whole(&self) -> bool {
        self.incoming.assembler.is_idle() && !self.state.machine().is_deleting()
    }
}

fn explain(error: RestoreError) -> replica::RestoreError {
    let reason = format!("{error}");
    match error {
        RestoreError::TooLarge { .. } | RestoreError::Unsupported { .. } => {
            replica::RestoreError::Unsupported(reason)
        }
        _ => replica::RestoreError::Invalid(reason),
    }
}
