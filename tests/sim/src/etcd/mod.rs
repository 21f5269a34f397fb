//! Clients of etcd's API, and those who listen for changes on any protocol. They use the nodes' real ports.
//!
//! `callers` share the keys and the history of the [Redis clients](crate::clients), and hold leases.
//! `watchers` and `listeners` follow the changes. All compare what they hear with the `oracle`.

mod callers;
mod jobs;
mod listeners;
mod oracle;
mod watchers;
mod wire;

use base::{Duration, Instant, NodeId, Prng};
use net::host::ConnectionId;
use simkit::counters;

use crate::bug::Bug;
use crate::checkers::locks::Reading;
use crate::clients::Clients;
use crate::counts::{Counts, Kind};
use crate::http::Host;
use crate::machine::Machine;
use crate::plan::{Plan, Profile};
use crate::trace::Trace;
use callers::{Caller, Role};
use listeners::{Subscriber, Waiter};
use oracle::Oracle;
use watchers::Watcher;
pub(crate) use wire::Link;

/// It takes several entries to put so many keys in order.
const OLD_KEYS: usize = 600;
const FLOOD_VALUE_BYTES: u64 = 1_000_000;
/// The history may use all free capacity, so it only overflows with more old values than the store holds.
const FLOOD_WAVES: usize = 5;

counters! {
    /// What is counted.
    pub enum EtcdEvent {
        /// Stores that had keys when the first etcd client came.
        OrderedLate,
        /// Successful calls by gRPC.
        GrpcCalls,
        /// Successful calls by the JSON gateway.
        GatewayCalls,
        /// Successful calls on the HTTP port.
        HttpCalls,
        /// Successful compare-and-swaps.
        Swaps,
        /// Successful compare-and-deletes, by scripts or transactions.
        Releases,
        /// Scripts that have exceeded a limit.
        ScriptsAborted,
        /// Operations on the hash.
        HashCalls,
        /// Reads of an earlier revision.
        PastReads,
        /// Reads of a compacted revision.
        PastReadsRefused,
        /// Compactions by clients.
        Compactions,
        /// Compactions for lack of room.
        SelfCompactions,
        /// Confirmed keep-alives.
        Renewals,
        /// Leases that have expired.
        Expiries,
        /// Leases that were revoked.
        Revocations,
        /// Events that watchers have got.
        Events,
        /// Responses that were continued by another.
        Fragments,
        /// Reports of progress.
        Progress,
        /// Watches that were resumed on another connection.
        Resumed,
        /// Watches that were cancelled as compacted.
        Compacted,
        /// Keyspace notifications.
        Notifications,
        /// Subscribers that were disconnected with an error.
        SubscribersTold,
        /// HTTP requests that have waited for a change.
        Waits,
    }
}

/// What clients use of the simulated world.
pub(crate) struct Context<'a> {
    pub(crate) host: &'a mut Host,
    pub(crate) machines: &'a [Machine],
    pub(crate) clients: &'a mut Clients,
    pub(crate) prng: &'a mut Prng,
    pub(crate) counts: &'a mut Counts,
    pub(crate) trace: &'a mut Trace,
    pub(crate) time: Reading,
    /// Whether the first phase goes on. Afterwards, clients only wait for what is due to them.
    pub(crate) is_busy: bool,
}

impl Context<'_> {
    fn count(&mut self, event: EtcdEvent) {
        self.counts.increment(Kind::Etcd(event));
    }

    pub(crate) fn machine(&self, id: NodeId) -> &Machine {
        &self.machines[usize::from(id.get()) - 1]
    }

    /// True once in about so many calls of the first phase.
    pub(crate) fn sometimes(&mut self, calls: u64) -> bool {
        self.is_busy && self.prng.chance(1, calls)
    }

    /// A random time that is at most this far away.
    pub(crate) fn within_ms(&mut self, most: u64) -> Instant {
        self.time.now + Duration::from_millis(self.prng.below(most))
    }
}

/// All these clients.
pub(crate) struct Workload {
    pub(crate) oracle: Oracle,
    /// When the etcd clients come.
    arrival: Instant,
    wants_old_keys: bool,
    /// When the history is made to overflow.
    flood_at: Option<Instant>,
    callers: Vec<Caller>,
    watchers: [Watcher; 3],
    subscribers: [Subscriber; 2],
    waiter: Waiter,
}

impl std::fmt::Debug for Workload {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Workload")
    }
}

impl Workload {
    pub(crate) fn new(plan: &Plan, bug: Option<Bug>, prng: &mut Prng) -> Workload {
        let phase_ms = plan.fault_phase.as_millis();
        let is_thorough = plan.profile == Profile::Etcd;
        let is_late = prng.chance(1, 2);
        let holders = (0..oracle::HOLDERS).map(Role::Holder);
        let roles = [Role::Grpc, Role::Grpc, Role::Gateway, Role::Http, Role::Historian];
        Workload {
            oracle: Oracle::new(plan, bug),
            arrival: Instant::from_millis(if is_late { prng.below(phase_ms / 2) } else { 0 }),
            wants_old_keys: is_thorough && is_late && prng.chance(1, 2),
            flood_at: (is_thorough && prng.chance(1, 3))
                .then(|| Instant::from_millis(prng.between(phase_ms / 2, phase_ms))),
            callers: roles.into_iter().chain(holders).map(Caller::new).collect(),
            watchers: [false, false, true].map(|is_slow| Watcher::new(is_slow, prng)),
            subscribers: Default::default(),
            waiter: Waiter::default(),
        }
    }

    pub(crate) fn advance(&mut self, context: &mut Context<'_>) {
        let oracle = &mut self.oracle;
        oracle.check_leases(context.time);
        self.subscribers.iter_mut().for_each(|it| it.advance(oracle, context));
        self.waiter.advance(oracle, context);
        if context.time.now >= self.arrival {
            self.callers.iter_mut().for_each(|it| it.advance(oracle, context));
            self.watchers.iter_mut().for_each(|it| it.advance(oracle, context));
        }
    }

    /// Redis commands for a leader, whose replies nobody awaits. So keys go on changing while all clients are
    /// stuck at a node that is cut off.
    pub(crate) fn background(&mut self, prng: &mut Prng, now: Instant) -> Vec<String> {
        if std::mem::take(&mut self.wants_old_keys) {
            return vec![(0..OLD_KEYS).fold("MSET".into(), |all, it| format!("{all} old{it} 1"))];
        }
        // Each wave fills a quarter of the store, and one revision deletes that.
        let values = 0..=self.oracle.machine().settings().store_bytes / 4 / FLOOD_VALUE_BYTES;
        let ebb = || values.clone().fold("DEL".into(), |all, it| format!("{all} flood{it}"));
        if self.flood_at.take_if(|at| *at <= now).is_some() {
            let flood =
                values.clone().map(|it| format!("SETRANGE flood{it} {FLOOD_VALUE_BYTES} x"));
            return std::iter::repeat_n(flood.chain([ebb()]), FLOOD_WAVES).flatten().collect();
        }
        let key = ["keyA", "keyB"][prng.below(2) as usize];
        let value = now.as_millis();
        vec![match prng.below(48) {
            0 if self.oracle.machine().memory_bytes() as u64 > FLOOD_VALUE_BYTES => ebb(),
            0..4 => format!("SET {key} {value}"),
            4..7 => format!("DEL {key}"),
            7 => format!("SET key/brief {value} PX {}", prng.between(1, 200)),
            8 => {
                // These fill the windows of slow watchers.
                let bytes = if prng.chance(1, 6) { 33_000 } else { prng.between(1, 6_000) };
                format!("MSET key/long {} key/twin {value}", "x".repeat(bytes as usize))
            }
            _ => return Vec::new(),
        }]
    }

    /// The connection of the HTTP request that waits, whose trace would never end.
    pub(crate) fn into_wait(self) -> Option<ConnectionId> {
        self.waiter.link.map(|link| link.connection)
    }

    /// What a client still waits for.
    pub(crate) fn outstanding(&self) -> Option<&'static str> {
        let oracle = &self.oracle;
        let all = [
            (self.callers.iter().any(Caller::is_waiting), "liveness: a call is never answered"),
            (oracle.has_leases(), "leases: one ends late"),
            (self.watchers.iter().any(|it| it.is_behind(oracle)), "watches: events never come"),
            (self.watchers.iter().any(Watcher::awaits_progress), "progress: a request is ignored"),
            (
                self.subscribers.iter().any(|it| it.is_behind(oracle)),
                "subscribers: events never come",
            ),
            (self.waiter.is_behind(oracle), "waits: a change is never reported"),
        ];
        all.into_iter().find_map(|(is_so, text)| is_so.then_some(text))
    }
}
