//! The latest output of each replica of this node, across its restarts and migrations.

mod export;
mod log;

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::vec::Vec;

use ::log::Level;
use base::limits::CONTAINER_LOG_BYTES;
use base::{LiteMap, NodeId};
use sched::Epoch;
use sched::state::State;
use service::Effect;
use shell::Record;
use telemetry::Probe;
use trace::SpanContext;

use super::assignment::Assignment;
use super::custody::Custody;
use super::outbox::Outbox;
use super::runs::{RunningReplica, RunningReplicas};
use super::tunnels::ProgramEnds;
use export::Occasion;
pub(super) use log::Log;
use log::{STAMPS_MAX, Stamp};

/// A log has one stamp for so many bytes of its replica's memory, so that the stamps take little of it.
const BYTES_PER_STAMP: u64 = 2 * 1_024;

pub(super) struct Logs {
    /// By the first epochs of their replicas.
    logs: LiteMap<Epoch, Log>,
    /// Replicas that have ended reserve no memory, so their oldest logs are dropped beyond this size.
    budget_bytes: usize,
    node: NodeId,
    probe: Probe,
}

impl Logs {
    pub(super) fn new(budget_bytes: usize, node: NodeId, probe: Probe) -> Logs {
        Logs { logs: LiteMap::new(), budget_bytes, node, probe }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.logs.is_empty()
    }

    pub(super) fn get(&self, origin: Epoch) -> Option<&Log> {
        self.logs.get(&origin)
    }

    pub(super) fn put(&mut self, origin: Epoch, log: Log) {
        self.logs.insert(origin, log);
    }

    /// Appends what a program has printed since the last call, unless its process is lent.
    pub(super) fn take_output(&mut self, run: &mut RunningReplica, ends: &ProgramEnds) {
        let Custody::Here(process) = &run.process else { return };
        let output = process.log();
        while let (offset, bytes @ [_, ..]) = output.read(run.logged) {
            if offset > run.logged {
                self.logs.entry(run.assignment.origin).or_default().skip(offset - run.logged);
            }
            let (client, end) = output.cause(offset);
            let bytes = &bytes[..bytes.len().min((end - offset) as usize)];
            let request =
                client.and_then(|client| ends.request_context(run.assignment.epoch, client));
            self.append(&run.assignment, bytes, request);
            run.logged = offset + bytes.len() as u64;
        }
    }

    /// Says why a program ends or starts again: in its replica's log, and with the first line in the node's.
    pub(super) fn report(
        &mut self,
        of: &Assignment,
        level: Level,
        text: &str,
        outbox: &mut Outbox,
    ) {
        self.log(of, text);
        let line = text.split_once('\n').map_or(text, |(first, _)| first);
        outbox.effects.push_back(Effect::Log(level, format!("replica {}: {line}", of.replica)));
    }

    /// Appends a line of the node itself.
    pub(super) fn log(&mut self, of: &Assignment, text: &str) {
        if self.get(of.origin).is_some_and(Log::is_within_line) {
            self.append(of, b"\n", None);
        }
        self.append(of, format!("coterie: {text}\n").as_bytes(), None);
    }

    fn append(&mut self, of: &Assignment, bytes: &[u8], request: Option<SpanContext>) {
        let telemetry = &mut *self.probe.get();
        let unix_nanos = telemetry.tracer.clock.unix_nanos(telemetry.iteration);
        let stamp =
            Stamp { unix_ms: unix_nanos / 1_000_000, trace_id: request.map(|it| it.trace_id) };
        let stamps_max = (of.memory_max_bytes() / BYTES_PER_STAMP).min(STAMPS_MAX as u64) as usize;
        let log = self.logs.entry(of.origin).or_default();
        log.append(bytes, stamp, stamps_max);
        if let Some(queue) = &mut telemetry.logs {
            let occasion = Occasion { replica: &of.replica, node: self.node, unix_nanos, request };
            export::export(log, &occasion, queue);
        }
    }

    /// Keeps the logs of this node's replicas, but only the latest of those that have ended or are the
    /// previous ones of their containers.
    pub(super) fn prune(&mut self, state: &State, runs: &RunningReplicas) {
        if self.logs.is_empty() {
            return;
        }
        let is_here = |node, origin| node == self.node.into() && self.logs.contains_key(&origin);
        let mut kept = BTreeSet::new();
        let mut ended = BTreeSet::new();
        let replicas = state.containers().values().flat_map(|it| it.replicas.values());
        for replica in replicas.filter(|it| is_here(it.node, it.origin)) {
            let set = if replica.phase.is_final() { &mut ended } else { &mut kept };
            set.insert(replica.origin);
        }
        let previous = state.containers().values().filter_map(|it| it.previous);
        ended.extend(previous.filter(|it| is_here(it.node, it.origin)).map(|it| it.origin));
        // A replica that keeps running is missing from the state until its node has joined again.
        kept.extend(runs.all().map(|run| run.assignment.origin).chain(runs.returning()));
        let mut bytes = 0;
        kept.extend(ended.into_iter().rev().take_while(|origin| {
            bytes += self.logs[origin].heap_bytes().max(CONTAINER_LOG_BYTES);
            bytes <= self.budget_bytes
        }));
        self.logs.retain(|origin, _| kept.contains(origin));
    }

    /// A replica's log from this offset on, or from its oldest byte that is kept, and the offset of that.
    pub(super) fn bytes(&self, origin: Epoch, from: u64) -> (u64, Vec<u8>) {
        let Some(log) = self.get(origin) else { return (from, Vec::new()) };
        let offset = log.clamp(from);
        (offset, log.bytes_from(offset).collect())
    }

    /// A page of a replica's lines from this offset on.
    pub(super) fn lines(&self, origin: Epoch, from: u64) -> Record {
        let report = Record::default().with("epoch", origin.0);
        match self.get(origin) {
            Some(log) => log.describe(from, report),
            // A client that follows a migration must not begin again.
            None => Log::empty_at(from).describe(from, report),
        }
    }
}
