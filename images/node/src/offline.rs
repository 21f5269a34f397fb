//! The replicated state outside of a running node, for programs that read and write disks. The image does not
//! use this module.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};

use base::{Instant, LogIndex, Prng};
use bytes::Bytes;
use kv::KvMachine;
use kv::machine::{Outcome, RestoreError, Settings as Agreed, States};
use pool::{PAGE_BYTES, Pool};
use raft::{Assembler, LogEntry, StateMachineId};
use service::Position;
use telemetry::Probe;

use crate::hardware::Hardware;
use crate::machines::{Destination, as_etcd};
use crate::memory::MemoryPlan;
use crate::services::{SERVICES, Services, VERSION};
use crate::settings::Settings;
use crate::state::{NamedMachines, SecurityMachine};

/// State machines do not depend on the node that runs them, so any node will do.
const ANY_NODE: &str = "coterie.id=1 coterie.cluster=1 coterie.peers=1";
const ANY_BLOCK_BYTES: usize = 64 * 1024;
const ANY_HEAP_BYTES: usize = 32 << 20;

/// How much data a node with this heap has room for, as [`KvMachine::memory_bytes`] counts it.
pub fn data_bytes_in_memory(heap_bytes: usize) -> u64 {
    MemoryPlan::of(heap_bytes).map_or(0, |plan| plan.data_bytes() as u64)
}

/// Whether a node with this heap starts with so much data, and has its usual budgets.
pub fn heap_holds(heap_bytes: usize, data_bytes: u64) -> bool {
    MemoryPlan::of(heap_bytes).is_ok_and(|plan| plan.holds(data_bytes))
}

/// How much data a disk has room for, if its snapshots can have this size.
pub fn data_bytes_on_disk(snapshot_max_bytes: u64) -> u64 {
    kv::machine::supported_settings(VERSION, u64::MAX, snapshot_max_bytes).store_bytes
}

/// The names of the services that have a replicated state machine.
pub fn state_machines() -> impl Iterator<Item = &'static str> {
    SERVICES.iter().filter(|service| service.machine.is_some()).map(|service| service.name)
}

/// The store and the state machines of all services, which take a snapshot and entries as in a node.
#[derive(Debug)]
pub struct Replay {
    machine: KvMachine,
    services: Services,
    security: SecurityMachine,
    assembler: Assembler,
    /// The state machines that the snapshot or an entry has named. This program may have further ones, which
    /// the image of the cluster would refuse.
    seen: BTreeSet<u16>,
}

impl Replay {
    /// The initial state, with this much memory for data.
    ///
    /// # Errors
    /// If there is not enough memory.
    pub fn new(memory_bytes: usize) -> Result<Replay, String> {
        let machine = KvMachine::with_memory(memory_bytes)
            .map_err(|error| format!("not enough memory for the store: {error}"))?;
        let settings = Settings::parse(ANY_NODE).map_err(|error| error.to_string())?;
        let memory = MemoryPlan::of(ANY_HEAP_BYTES)?;
        let blocks = Pool::on_heap(1, ANY_BLOCK_BYTES);
        let mut hardware = Hardware {
            blocks,
            ..Hardware::simulated(Pool::on_heap(1, PAGE_BYTES), 0, ANY_HEAP_BYTES)
        };
        let probe = Probe::new(
            (settings.cluster, settings.id),
            &settings.tracing,
            &memory.tracing,
            None,
            0,
            0,
            Instant::ORIGIN,
        );
        let services = hardware
            .start_services(&settings, &memory, &probe, &mut Prng::new(0))
            .map_err(|stop| format!("{stop:?}"))?;
        Ok(Replay {
            machine,
            services,
            security: SecurityMachine::default(),
            assembler: Assembler::default(),
            seen: BTreeSet::new(),
        })
    }

    /// Restores the next part of a snapshot, before any entry is applied.
    ///
    /// # Errors
    /// If the snapshot is invalid, or too large.
    pub fn restore(&mut self, bytes: &[u8]) -> Result<(), RestoreError> {
        if !self.machine.is_restoring() {
            self.machine.begin_restore();
        }
        self.machine.restore(bytes)
    }

    /// Completes the snapshot, and returns the last entry that it includes.
    ///
    /// # Errors
    /// If it is incomplete, or of a later version.
    pub fn finish_restore(&mut self) -> Result<LogIndex, RestoreError> {
        self.restore(&[])?;
        let restored = self.machine.finish_restore()?;
        check_version(self.machine.settings())?;
        self.seen.extend(restored.states.iter().map(|(id, _)| *id));
        NamedMachines::new(&mut self.services, &mut self.security).restore(restored.states)?;
        self.machine.set_ceiling(self.services.store_bytes_max());
        self.machine.set_policy(self.security.state().policy.clone());
        Ok(restored.applied)
    }

    /// Applies the next entry.
    ///
    /// # Errors
    /// If it is of a later version, or there is not enough memory.
    ///
    /// # Panics
    /// If it is not after the last one.
    pub fn apply(&mut self, entry: LogEntry) -> Result<(), String> {
        while !self.machine.can_apply() && self.machine.can_reclaim() {
            self.machine.reclaim();
        }
        if !self.machine.can_apply() {
            return Err(format!("not enough memory for entry {}", entry.index));
        }
        let index = entry.index;
        let outcome = match Destination::of(entry, &mut self.assembler) {
            Destination::Store(command) => self.machine.apply(index, &command).outcome,
            Destination::Etcd(command) => {
                self.machine.apply_named(index, &command, as_etcd).outcome
            }
            Destination::Settings(command) => return self.apply_settings(index, &command),
            Destination::Service(id, command) => self.apply_named(index, id, &command)?,
            Destination::Nobody => {
                self.machine.skip(index);
                return Ok(());
            }
        };
        if let Outcome::Executed(answer) = outcome {
            self.machine.release(answer);
        }
        Ok(())
    }

    fn apply_settings(&mut self, index: LogIndex, command: &[u8]) -> Result<(), String> {
        let settings =
            Agreed::decode(command).map_err(|_| format!("entry {index} has malformed settings"))?;
        check_version(settings).map_err(|error| error.to_string())?;
        self.machine.apply_settings(index, settings);
        Ok(())
    }

    fn apply_named(
        &mut self,
        index: LogIndex,
        id: StateMachineId,
        command: &Bytes,
    ) -> Result<Outcome, String> {
        self.seen.insert(id.0);
        let (mut is_known, store_bytes) = (true, self.machine.memory_bytes() as u64);
        let clock_offset_ms = self.machine.sessions().clock_offset_ms();
        let applied = self.machine.apply_named(index, command, |clock_ms, index, command| {
            let machines = NamedMachines::new(&mut self.services, &mut self.security);
            let at = Position { index, clock_ms, clock_offset_ms };
            let result = machines.apply(id, command, at, store_bytes);
            is_known = result.is_some();
            result.unwrap_or(kv::Reply::Nil.into())
        });
        self.machine.set_ceiling(self.services.store_bytes_max());
        match is_known {
            true => Ok(applied.outcome),
            false => Err(format!("entry {index} is for an unknown state machine, {}", id.0)),
        }
    }

    /// The store, and the saved states of the services. An incomplete command is dropped.
    ///
    /// # Errors
    /// If a state is too large.
    pub fn finish(mut self) -> Result<(KvMachine, States), String> {
        while self.machine.is_deleting() {
            self.machine.reclaim();
        }
        let states = NamedMachines::new(&mut self.services, &mut self.security)
            .save(self.machine.settings().version);
        let mut states = states.map_err(|error| error.to_string())?;
        states.retain(|(id, _)| self.seen.contains(id));
        Ok((self.machine, states))
    }
}

fn check_version(Agreed { version, .. }: Agreed) -> Result<(), RestoreError> {
    if version > VERSION { Err(RestoreError::Unsupported { version }) } else { Ok(()) }
}
