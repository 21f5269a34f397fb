//! A pool: several instances of an HTTP server in one process, each of which serves one request at a time.
//!
//! The instances are called workers. They share the code, the initial memory, the files, the log and the
//! listener. A worker that fails takes only its own request with it. A program asks for a pool with
//! [advice](crate::calls), which the adapter of components does.

mod chunks;
mod dispatch;
mod failures;
mod saving;

use alloc::vec::Vec;

use base::limits::{WASI_INSTANCES_MAX, WASI_STATELESS_INSTANCES_DEFAULT};
pub(crate) use chunks::{DIRECTORY, INDICES, PoolChunks, outlasts};

use crate::config::Limits;
use crate::process::Process;
use crate::streams::StreamId;
use crate::system::System;
use crate::worker::Slot;

/// How large the pool of a process may become.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PoolLimits {
    /// The most instances, from 1 to [`WASI_INSTANCES_MAX`]. The default is one, or several for a program
    /// that keeps nothing between requests.
    pub instances: Option<usize>,
    /// An instance is added only if [all memory](crate::Usage::total_bytes) will probably stay below this.
    pub memory_bytes: u64,
}

/// What a pool has, and what has happened to it on any machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PoolStatus {
    /// The number of instances now.
    pub instances: u64,
    /// How many instances have trapped, have exited, or were ended.
    pub failures: u64,
    /// How often requests have begun to wait in a way that a further instance would have prevented.
    pub waits: u64,
}

pub(crate) struct Pool {
    /// `None` while the owner allows no pool.
    pub(crate) limits: Option<PoolLimits>,
    /// The limits of each instance.
    runtime: wasm::Limits,
    /// Whether the program starts afresh for each request.
    pub(crate) is_stateless: bool,
    /// Whether every worker has a client, and no worker can be added.
    pub(crate) is_crowded: bool,
    /// Whether requests are waiting in the way that [`PoolStatus::waits`] counts.
    is_holding_up: bool,
    /// A worker has failed without a request, so none is added until a request has been served.
    is_growth_paused: bool,
    /// The written memory of the worker that has served a request last, or 0.
    typical_bytes: u64,
    /// The serial of the worker that was created last.
    last_serial: u64,
    /// The fuel of the process at which the current turn ends.
    turn_end: u64,
    failures: u64,
    waits: u64,
    /// Room for the chunk that lists the workers. Invariant: empty exactly if `last_serial` is 0.
    directory: Vec<u8>,
    /// Whether workers have come or gone since that chunk was taken.
    has_directory_changed: bool,
}

/// The request that a worker is serving.
#[derive(Clone, Copy)]
pub(crate) struct Assignment {
    pub(crate) client: StreamId,
    /// Whether a response to it may have a body.
    allows_body: bool,
    /// Whether the worker has begun the response.
    pub(crate) is_answered: bool,
    /// For how many whole turns the worker has computed.
    turns: u64,
    /// The monotonic time at which the client was found to be gone.
    abandoned_at: Option<u64>,
    /// Whether the time is over in which the worker may finish although others need it.
    is_overdue: bool,
}

/// A set of slots.
#[derive(Clone, Copy, Default)]
pub(crate) struct Slots(u128);

const _: () = assert!(WASI_INSTANCES_MAX < u128::BITS as usize);

impl Slots {
    pub(crate) fn has(self, slot: Slot) -> bool {
        self.0 >> slot & 1 == 1
    }
}

impl FromIterator<Slot> for Slots {
    fn from_iter<T: IntoIterator<Item = Slot>>(slots: T) -> Slots {
        Slots(slots.into_iter().fold(0, |bits, slot| bits | 1 << slot))
    }
}

impl Assignment {
    pub(crate) fn new(client: StreamId, allows_body: bool) -> Assignment {
        Assignment {
            client,
            allows_body,
            is_answered: false,
            turns: 0,
            abandoned_at: None,
            is_overdue: false,
        }
    }
}

impl Pool {
    pub(crate) fn new(limits: &Limits) -> Pool {
        Pool {
            limits: None,
            runtime: limits.runtime,
            is_stateless: false,
            is_crowded: false,
            is_holding_up: false,
            is_growth_paused: false,
            typical_bytes: 0,
            last_serial: 0,
            turn_end: 0,
            failures: 0,
            waits: 0,
            directory: Vec::new(),
            has_directory_changed: false,
        }
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.directory.capacity()
    }

    fn instances_max(&self) -> usize {
        let default = if self.is_stateless { WASI_STATELESS_INSTANCES_DEFAULT } else { 1 };
        self.limits.and_then(|it| it.instances).unwrap_or(default).clamp(1, WASI_INSTANCES_MAX)
    }
}

impl System {
    /// The workers that hold a connection of a client.
    pub(crate) fn workers_with_clients(&self) -> Slots {
        let clients = self.descriptors.streams().filter(|(_, id)| !self.streams.is_outbound(*id));
        clients.map(|(slot, _)| slot).collect()
    }
}

impl Process {
    /// Lets the program have a pool of instances, if it asks for one. A snapshot has these limits only if the
    /// program has asked already, so call this after a restore too.
    ///
    /// Release 0.3.0 cannot restore a process that has a pool.
    pub fn allow_pool(&mut self, limits: PoolLimits) {
        self.system.pool.limits = Some(limits);
    }

    /// The state of its pool, if it has one.
    pub fn pool_status(&self) -> Option<PoolStatus> {
        let Pool { failures, waits, .. } = self.system.pool;
        self.has_pool().then_some(PoolStatus {
            instances: self.workers.len() as u64,
            failures,
            waits,
        })
    }

    /// How many instances of its pool have failed, unless any has served a request to the end.
    pub fn failures_without_success(&self) -> u64 {
        if self.system.pool.typical_bytes == 0 { self.system.pool.failures } else { 0 }
    }

    pub(crate) fn has_pool(&self) -> bool {
        self.system.streams.is_pooled()
    }
}
