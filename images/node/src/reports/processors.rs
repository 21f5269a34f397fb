//! What each processor of the node has done.

use alloc::vec::Vec;

use base::Duration;
use netio::NetStatistics;
use shard::Figures;
use shell::Listing;
use telemetry::{Page, Seconds};
use traffic::Flow;

use crate::view::View;

/// One processor.
struct Row {
    number: usize,
    busy: Duration,
    jobs: u64,
    /// `None` unless it has a stack.
    network: Option<Figures>,
    flows: usize,
}

impl Row {
    fn queue(&self) -> Option<NetStatistics> {
        self.network?.queue
    }
}

fn rows(view: &View<'_>) -> Vec<Row> {
    let figures = |number| view.shards.and_then(|it| it.figures(number)).copied();
    let [(_, stack), _] = view.clients.stacks;
    let network = Figures {
        queue: view.traffic.first_queue(),
        stack: stack.unwrap_or_default(),
        ..figures(0).unwrap_or_default()
    };
    let flows = view.traffic.flow_counts().active;
    let first = Row { number: 0, busy: view.traffic.busy, jobs: 0, network: Some(network), flows };
    let workers = (1..).zip(view.workers.work()).map(|(number, work)| Row {
        number,
        busy: work.busy + figures(number).map_or(Duration::ZERO, |it| it.busy),
        jobs: work.jobs,
        network: figures(number),
        flows: view.shards.map_or(0, |it| it.flows(number, view.now).count()),
    });
    [first].into_iter().chain(workers).collect()
}

/// The active flows of all shards on workers.
pub(crate) fn flows_of_shards(view: &View<'_>) -> Vec<Flow> {
    let all = view
        .shards
        .iter()
        .flat_map(|it| (1..=it.layout().workers).flat_map(|number| it.flows(number, view.now)));
    all.collect()
}

/// The table in `netio status`.
pub(crate) fn list(view: &View<'_>) -> Listing {
    Listing::of(rows(view))
        .column("processor", |it| it.number)
        .column("busy_ms", |it| it.busy.as_millis())
        .column("jobs", |it| it.jobs)
        .column("queue", |it| it.queue().map(|_| it.number))
        .column("received", |it| it.queue().map(|queue| queue.received_frames))
        .column("sent", |it| it.queue().map(|queue| queue.sent_frames))
        .column("passed", |it| it.network.map(|it| it.passed))
        .column("dropped", |it| it.network.map(|it| it.dropped))
        .column("out_of_order", |it| it.network.map(|it| it.stack.out_of_order))
        .column("flows", |it| it.flows)
        .build()
}

/// The time in which all processors together have worked.
pub(crate) fn busy(view: &View<'_>) -> Duration {
    rows(view).iter().fold(Duration::ZERO, |sum, row| sum + row.busy)
}

pub(crate) fn write_metrics(page: &mut Page, view: &View<'_>) {
    let rows = rows(view);
    page.gauge("coterie_processors", "Processors that the node uses.", rows.len());
    let busy = rows.iter().map(|it| (it.number, Seconds(it.busy.as_nanos())));
    let help = "Time in which each processor has worked.";
    page.metric("coterie_processor_busy_seconds_total", "counter", help).by("processor", busy);
    let mut write = |name, kind, help, value: fn(&Row) -> Option<u64>| {
        let samples = rows.iter().filter_map(|it| Some((it.number, value(it)?)));
        page.metric(name, kind, help).by("processor", samples);
    };
    let help = "Jobs that each processor has run as a worker.";
    write("coterie_processor_jobs_total", "counter", help, |it| Some(it.jobs));
    let help = "Frames that each processor has received from its own queue.";
    write("coterie_processor_received_frames_total", "counter", help, |it| {
        Some(it.queue()?.received_frames)
    });
    let help = "Those that it has passed to the processor of their connection.";
    write("coterie_processor_passed_frames_total", "counter", help, |it| Some(it.network?.passed));
    let help = "Those that it has dropped, because that processor had too many.";
    write("coterie_processor_dropped_frames_total", "counter", help, |it| {
        Some(it.network?.dropped)
    });
    let help = "Active flows of each processor.";
    write("coterie_processor_flows", "gauge", help, |it| it.network.map(|_| it.flows as u64));
    let help = "Time in which the first processor has waited for a worker to unlock the heap.";
    page.counter(
        "coterie_heap_wait_seconds_total",
        help,
        Seconds(view.machine.heap_wait.as_nanos()),
    );
    page.counter(
        "coterie_heap_standby_allocations_total",
        "Allocations that have bypassed the heap, because a processor stood still with its lock.",
        view.machine.heap_standby_allocations,
    );
}
