//! Reports and metrics about containers.

pub(super) mod cluster;
pub(super) mod explanations;
pub(super) mod placement;
pub(super) mod revisions;

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use base::{Duration, Instant, NodeId, Timestamp};
use sched::capacity::Host;
use sched::resources::{BANDWIDTH, CPU, Load, MEMORY, STORAGE};
use sched::state::{Exit, Former, Holding, Replica, State};
use sched::status::ContainerStatus;
use sched::{Epoch, Node, NodeKey, ReplicaId};
use shell::{Listing, Record, Value};
use telemetry::Page;

use super::Containers;
use super::runs::RunningReplica;

/// A metric by replica has at most so many samples, or the page would not fit a small node.
const SAMPLES_MAX: usize = 256;

/// A figure that each replica has.
struct ReplicaFigure {
    /// The name, the type and the help text of the metric.
    metric: &'static str,
    kind: &'static str,
    help: &'static str,
    /// The column in the status.
    column: &'static str,
    value: fn(&RunningReplica) -> u64,
}

const OF_REPLICAS: [ReplicaFigure; 10] = [
    ReplicaFigure {
        metric: "coterie_container_fuel_total",
        kind: "counter",
        help: "Fuel that a replica has used.",
        column: "fuel",
        value: |run| run.process.usage().fuel,
    },
    ReplicaFigure {
        metric: "coterie_container_memory_bytes",
        kind: "gauge",
        help: "Memory that counts towards its limit.",
        column: "memory_bytes",
        value: RunningReplica::memory_bytes,
    },
    ReplicaFigure {
        metric: "coterie_container_received_bytes_total",
        kind: "counter",
        help: "Bytes from streams and keys.",
        column: "received_bytes",
        value: |run| run.process.usage().bytes_in,
    },
    ReplicaFigure {
        metric: "coterie_container_sent_bytes_total",
        kind: "counter",
        help: "Bytes to streams and keys.",
        column: "sent_bytes",
        value: |run| run.process.usage().bytes_out,
    },
    ReplicaFigure {
        metric: "coterie_container_unsupported_calls_total",
        kind: "counter",
        help: "Calls that returned ENOSYS.",
        column: "unsupported_calls",
        value: |run| run.process.usage().unsupported_calls,
    },
    ReplicaFigure {
        metric: "coterie_container_cpu_microseconds_total",
        kind: "counter",
        help: "Processor time that a replica has used on this node.",
        column: "cpu_us",
        value: |run| run.cpu_time.as_micros(),
    },
    ReplicaFigure {
        metric: "coterie_container_instances",
        kind: "gauge",
        help: "Instances that a replica has.",
        column: "instances",
        value: |run| run.process.pool_status().map_or(1, |pool| pool.instances),
    },
    ReplicaFigure {
        metric: "coterie_container_instance_failures_total",
        kind: "counter",
        help: "Instances that have failed without ending their replica.",
        column: "instance_failures",
        value: |run| run.process.pool_status().map_or(0, |pool| pool.failures),
    },
    ReplicaFigure {
        metric: "coterie_container_instance_waits_total",
        kind: "counter",
        help: "Times that requests have had to wait for an instance.",
        column: "instance_waits",
        value: |run| run.process.pool_status().map_or(0, |pool| pool.waits),
    },
    ReplicaFigure {
        metric: "coterie_container_compiled_fuel_total",
        kind: "counter",
        help: "Fuel that a replica has used in machine code on this node.",
        column: "compiled_fuel",
        value: |run| run.process.usage().compiled_fuel,
    },
];

pub(super) fn write_metrics(service: &Containers, page: &mut Page, now: Instant) {
    let counters = service.scheduler.status(now).counters;
    page.counter("coterie_schedule_starts_total", "Programs that were started.", counters.starts);
    page.counter(
        "coterie_schedule_failures_total",
        "Programs that have failed.",
        counters.failures,
    );
    page.counter(
        "coterie_schedule_lapses_total",
        "Times that the lease has run out.",
        counters.lapses,
    );
    if service.is_in_use() {
        cluster::write_metrics(service.scheduler.state(), &service.endings, page);
    }
    write_restarts(service, page);
    if service.runs.is_empty() {
        return;
    }
    let budget = &service.compiler.budget;
    page.gauge(
        "coterie_compiled_code_bytes",
        "Memory of machine code and its sandboxes.",
        budget.used_bytes() as u64,
    );
    page.counter(
        "coterie_compiled_code_refusals_total",
        "Times that hot code has stayed interpreted for lack of memory.",
        budget.refusals(),
    );
    for ReplicaFigure { metric, kind, help, value, .. } in &OF_REPLICAS {
        page.metric(metric, kind, help);
        for run in service.runs.all().take(SAMPLES_MAX) {
            page.sample(metric, &labels(&run.assignment.replica), value(run));
        }
    }
}

/// Writes the number of restarts of each replica. One that fails all the time rarely has a program, so the
/// number is taken from the log.
fn write_restarts(service: &Containers, page: &mut Page) {
    let name = "coterie_container_restarts_total";
    let state = service.scheduler.state();
    let own = state.nodes().get(&service.id.into()).filter(|node| !node.replicas.is_empty());
    let Some(own) = own else { return };
    page.metric(name, "counter", "Times that a replica's program was started again.");
    for id in own.replicas.values().take(SAMPLES_MAX) {
        let replica =
            state.containers().get(&id.container).and_then(|it| it.replicas.get(&id.number));
        page.sample(name, &labels(id), replica.map_or(0, |it| u64::from(it.restarts)));
    }
}

fn labels(replica: &ReplicaId) -> String {
    format!(r#"container="{}",replica="{}""#, replica.container, replica.number)
}

pub(super) fn status(service: &Containers, now: Instant) -> Record {
    let mut replicas = Listing::of(service.runs.all())
        .column("replica", |run| Value::text(&run.assignment.replica));
    for ReplicaFigure { column, value, .. } in OF_REPLICAS {
        replicas = replicas.column(column, move |run| value(run));
    }
    let status = service.scheduler.status(now);
    cluster::status(service.scheduler.state())
        .with("controller", status.is_controller)
        .with("joined", service.scheduler.state().nodes().contains_key(&service.id.into()))
        .with("draining", service.draining_since.is_some())
        .with("restarting", restarting(service, now))
        .with("cpu_limits", service.runs.allows_pools)
        .with("lease_left_ms", status.lease_left.as_millis())
        .with("images", service.blobs.store.digests().count())
        .with("memory_max_bytes", service.memory.replica_bytes_max())
        .with("disk_bytes", service.blobs.store.capacity_bytes())
        .with("disk_free_bytes", service.blobs.store.free_bytes())
        .with("borrowed_bytes", service.memory.lent_bytes())
        .with("program_bytes", service.programs.memory_bytes())
        .with("compiler", Value::text(service.compiler.status()))
        .with("compiled_bytes", service.compiler.budget.used_bytes())
        .with("connections", service.tunnels.program_ends.len())
        .with("starts", status.counters.starts)
        .with("failures", status.counters.failures)
        .with("lapses", status.counters.lapses)
        .with(
            "invalid_messages",
            service.invalid_messages
                + service.tunnels.malformed
                + status.counters.malformed_messages,
        )
        .with("replicas", replicas.build())
}

/// The first containers with a replica that has restarted several times, and has ended by itself recently.
fn restarting(service: &Containers, now: Instant) -> Value {
    const RESTARTS_MIN: u32 = 3;
    const RECENT_SECONDS: u64 = 300;
    const NAMES_MAX: usize = 8;
    let unix_seconds = service.origin_unix_nanos.saturating_add(now.as_nanos()) / 1_000_000_000;
    let keeps_restarting = |it: &Replica| {
        it.restarts >= RESTARTS_MIN
            && it.phase.is_active()
            && it.last_exit.is_some_and(Exit::is_own)
            && unix_seconds < u64::from(it.last_exit_unix_seconds) + RECENT_SECONDS
    };
    let containers = service.scheduler.state().containers().iter();
    let found = containers.filter(|(_, it)| it.replicas.values().any(|it| keeps_restarting(it)));
    list(&mut found.take(NAMES_MAX).map(|(name, _)| name.to_string()))
}

/// What the replica with this first epoch uses. The figures are null while it has no program.
pub(super) fn usage(origin: Epoch, run: Option<&RunningReplica>) -> Record {
    let report = Record::default().with("epoch", origin.0);
    OF_REPLICAS.iter().fold(report, |report, it| report.with(it.column, run.map(it.value)))
}

pub(super) fn containers(all: impl IntoIterator<Item = ContainerStatus>) -> Record {
    let mut containers = Listing::new(&[
        "name",
        "image",
        "revision",
        "condition",
        "ready",
        "wanted",
        "problem",
        "advice",
        "failed_replica",
        "runs",
        "last_run_at",
        "next_run_at",
    ]);
    let mut replicas = Listing::new(&[
        "replica",
        "node",
        "revision",
        "phase",
        "restarts",
        "last_exit",
        "last_exit_at",
        "gpus",
        "moving_to",
    ]);
    for it in all {
        containers.push([
            Value::text(&it.name),
            Value::text(&it.image),
            it.revision.into(),
            it.condition.as_str().into(),
            it.ready.into(),
            it.wanted.into(),
            failing(&it)
                .or(it.pending.map(Value::text))
                .or(it.failure.map(Value::text))
                .or(lost_run(&it))
                .into(),
            it.shortage.map(Value::text).into(),
            it.failed_replica
                .map(|failed| Value::text(format_args!("{}/{}", it.name, failed.number)))
                .into(),
            it.timetable.map(|it| it.runs).into(),
            it.timetable.and_then(|it| date(it.last_unix_seconds)).into(),
            it.timetable.and_then(|it| date(it.next_unix_seconds)).into(),
        ]);
        for (id, replica) in it.replicas {
            replicas.push([
                Value::text(id),
                replica.node.0.into(),
                replica.revision.into(),
                replica.phase.as_str().into(),
                replica.restarts.into(),
                replica.last_exit.map(Value::text).into(),
                date(replica.last_exit_unix_seconds).into(),
                (replica.gpus.0 != 0).then(|| Value::text(replica.gpus)).into(),
                replica.migration.map(|it| it.to.node.0).into(),
            ]);
        }
    }
    Record::default().with("containers", containers).with("replicas", replicas)
}

/// What is wrong with an update that has not been rolled back so far.
fn failing(container: &ContainerStatus) -> Option<Value> {
    let Former { origin, revision, node, .. } =
        container.failed_replica.filter(|_| container.failure.is_none())?;
    let (id, replica) = container.replicas.iter().find(|(_, it)| it.origin == origin)?;
    let exit = replica.last_exit?;
    Some(Value::text(format_args!("revision {revision} is failing: {id} on node {node} {exit}")))
}

/// A time as in RFC 3339; `None` for 0.
fn date(unix_seconds: u32) -> Option<Value> {
    (unix_seconds > 0).then(|| Value::text(Timestamp::from_seconds(unix_seconds.into())))
}

/// What has gone wrong with the latest run of a schedule, if its replicas do not show it.
fn lost_run(container: &ContainerStatus) -> Option<Value> {
    let lost = container.timetable?.lost;
    let text = format_args!(
        "the latest run has lost {lost} of its replicas; restart = never does not repeat them"
    );
    (lost > 0).then(|| Value::text(text))
}

/// Only the node `own` knows how `busy` its processors have been.
pub(super) fn nodes(state: &State, own: NodeId, busy: &[Duration]) -> Record {
    struct Row<'a> {
        key: NodeKey,
        node: &'a Node,
        host: &'a Host,
        free: Load,
    }
    let hosts = state.nodes().iter().zip(state.room().hosts());
    let hosts =
        hosts.map(|((&key, node), host)| Row { key, node, host, free: state.room().free(host) });
    let nodes = Listing::of(hosts)
        .column("node", |row| row.key.0)
        .column("live", |row| row.node.is_live)
        .column("replicas", |row| row.node.replicas.len())
        .column("cpu_millis", |row| row.host.capacity.amounts[CPU])
        .column("cpu_free_millis", |row| row.free.amounts[CPU])
        .column("memory_bytes", |row| row.host.capacity.amounts[MEMORY])
        .column("memory_free_bytes", |row| row.free.amounts[MEMORY])
        .column("storage_free_bytes", |row| row.free.amounts[STORAGE])
        .column("bandwidth_free", |row| row.free.amounts[BANDWIDTH])
        .column("gpus", |row| row.node.profile.capacity.gpus)
        .column("gpu_free_millis", |row| row.free.gpu_millis())
        .column("gpu_model", |row| row.node.profile.gpu_model.as_ref().map(Value::text))
        .column("draining", |row| row.node.is_cordoned)
        .column("labels", |row| {
            list(&mut row.node.profile.labels.iter().map(|(name, value)| format!("{name}:{value}")))
        })
        .build();
    let processors = Listing::of(busy.iter().enumerate())
        .column("node", |_| own.get())
        .column("processor", |(number, _)| *number)
        .column("containers_ms", |(_, time)| time.as_millis())
        .build();
    Record::default().with("nodes", nodes).with("processors", processors)
}

/// Words with commas between them, or null.
fn list(words: &mut dyn Iterator<Item = String>) -> Value {
    words.reduce(|all, word| all + "," + &word).map(Value::text).into()
}

pub(super) fn images(state: &State) -> Record {
    let mut images = Listing::new(&["name", "digest", "size_bytes", "nodes", "code_bytes"]);
    for (digest, image) in state.images() {
        let holders = image.holders.iter().filter(|(_, holding)| **holding == Holding::Held);
        let nodes = holders.map(|(node, _)| node.to_string()).collect::<Vec<String>>().join(",");
        let named = state.image_names().iter().filter(|(_, it)| it.current == Some(*digest));
        let mut names: Vec<Value> = named.map(|(name, _)| Value::text(name)).collect();
        names.resize(names.len().max(1), Value::Null);
        for name in names {
            images.push([
                name,
                Value::text(format_args!("sha256:{digest}")),
                image.size_bytes.into(),
                Value::text(&nodes),
                image.code_bytes.into(),
            ]);
        }
    }
    Record::default().with("images", images)
}
