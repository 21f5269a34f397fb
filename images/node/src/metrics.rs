//! The node's metrics in the text format of Prometheus (version 0.0.4), or as OpenMetrics.

pub(crate) mod etcd;
mod store;

use alloc::string::String;

use replica::health::State;
use service::Nic;
use telemetry::{Format, Page, Seconds};
use traffic::distributions::{histogram, summary};
use traffic::views::{CLASS_FIGURES, FIGURES, NICS, drops};
use wire::FrameError;

use crate::reports::cluster;
use crate::reports::memory;
use crate::view::View;

/// All metrics as text.
pub(crate) fn text(view: &View<'_>, format: Format) -> String {
    let mut page = Page::new(format);
    node(&mut page, view);
    cluster::write_metrics(&mut page, view);
    if let Some(status) = &view.kv {
        store::write(&mut page, status);
        store::write_etcd(&mut page, view.data, view.clients.etcd);
    }
    for (_, service) in view.services.running() {
        service.write_metrics(&mut page, view.now);
    }
    disk(&mut page, view);
    network(&mut page, view);
    nics(&mut page, view);
    latencies(&mut page, view);
    clients(&mut page, view);
    page.into_text()
}

fn node(page: &mut Page, view: &View<'_>) {
    page.metric("coterie_node_info", "gauge", "Node number and cluster identity.");
    let labels =
        alloc::format!("node=\"{}\",cluster=\"{}\"", view.settings.id, view.settings.cluster);
    page.sample("coterie_node_info", &labels, 1);
    let health = view.health();
    let help = "1 for the state of this node's health, 0 for the others.";
    page.metric("coterie_health", "gauge", help)
        .by("state", State::ALL.map(|state| (state.name(), u8::from(state == health.state))));
    view.shortages.write_metrics(page, view.now);
    let uptime = view.now.as_millis();
    let seconds = alloc::format!("{}.{:03}", uptime / 1_000, uptime % 1_000);
    page.gauge("coterie_uptime_seconds", "Time since the image was started.", seconds);
    page.counter(
        "coterie_busy_seconds_total",
        "Time in which the event loop has worked.",
        Seconds(view.traffic.busy.as_nanos()),
    );
    crate::reports::processors::write_metrics(page, view);
    page.gauge("coterie_heap_bytes", "Heap memory in use.", view.machine.heap_bytes);
    let help = "Heap size.";
    page.gauge("coterie_heap_capacity_bytes", help, view.machine.heap_capacity_bytes);
    let shares = memory::shares(view);
    let help = "Memory budget of each component.";
    page.metric("coterie_memory_budget_bytes", "gauge", help)
        .by("component", shares.iter().map(|share| (&share.component, share.budget)));
    page.metric("coterie_memory_used_bytes", "gauge", "Memory in use by each component.")
        .by("component", shares.iter().map(|share| (&share.component, share.used)));
    page.metric("coterie_interrupts_total", "counter", "Interrupts handled.");
    page.sample("coterie_interrupts_total", "source=\"device\"", view.machine.device_interrupts);
    page.sample("coterie_interrupts_total", "source=\"timer\"", view.machine.timer_interrupts);
}

fn disk(page: &mut Page, view: &View<'_>) {
    let (status, snapshots) = (view.store.status(), view.snapshots);
    page.gauge(
        "coterie_snapshot_index",
        "Index of the last entry in the latest snapshot.",
        status.snapshot_index.0,
    );
    page.gauge("coterie_snapshot_bytes", "Size of the latest snapshot.", status.snapshot_bytes);
    let is_taking = u8::from(view.snapshot_activity.is_taking());
    let help = "Whether a snapshot is being written.";
    page.gauge("coterie_snapshot_is_under_way", help, is_taking);
    page.counter("coterie_snapshots_taken_total", "Snapshots written.", snapshots.taken);
    let help = "Snapshots abandoned.";
    page.counter("coterie_snapshots_abandoned_total", help, snapshots.abandoned);
    let help = "Snapshots installed from a leader.";
    page.counter("coterie_snapshots_installed_total", help, snapshots.installed);
    page.counter("coterie_disk_batches_total", "Write batches.", status.batches);
    page.counter("coterie_disk_records_total", "Records written.", status.records);
    page.counter("coterie_disk_flushes_total", "Disk flushes.", status.flushes);
    page.counter(
        "coterie_disk_scrubbed_total",
        "Records verified in the background.",
        status.scrubbed,
    );
    page.counter("coterie_disk_damaged_total", "Damaged records found.", status.damaged);
    let help = "Damaged records repaired.";
    page.counter("coterie_disk_repaired_total", help, status.repaired);
    page.gauge("coterie_disk_body_bytes_used", "Log space in use.", status.body_bytes_used);
    page.gauge("coterie_disk_body_bytes", "Log space.", status.body_bytes);
}

fn network(page: &mut Page, view: &View<'_>) {
    let pool = view.packets.statistics();
    page.gauge("coterie_packet_buffers", "Packet buffers.", pool.buffers);
    page.gauge("coterie_packet_buffers_free", "Free packet buffers.", pool.free);
    let help = "Failed packet buffer allocations.";
    page.counter("coterie_packet_buffers_exhausted_total", help, pool.exhausted);
    let help = "Bytes copied between frames and messages of other nodes; TCP is not included.";
    page.counter("coterie_copied_bytes_total", help, pool.copied_bytes);
    let Some(links) = view.links else { return };
    let help = "1 while this node drops its traffic with other nodes on purpose.";
    page.gauge("coterie_link_disconnected", help, u8::from(links.is_disconnected()));
    let help = "1 while this node accepts only encrypted frames from other nodes.";
    let is_encrypted = links.protection() == net::links::Protection::Encrypted;
    page.gauge("coterie_link_encrypted", help, u8::from(is_encrypted));
    let counters = links.counters();
    page.counter(
        "coterie_link_frames_received_total",
        "Frames received from other nodes.",
        counters.received,
    );
    page.counter("coterie_link_frames_sent_total", "Frames sent to other nodes.", counters.sent);
    let help = "Link-down notices received from the switch.";
    page.counter("coterie_link_notices_total", help, counters.notices);
    let help = "Frames from other nodes rejected, by cause.";
    page.metric("coterie_link_frames_refused_total", "counter", help)
        .by("cause", FrameError::ALL.iter().zip(counters.refused));
    page.metric("coterie_link_frames_resent_total", "counter", "Frames retransmitted, by peer.")
        .by("peer", links.status(view.now).map(|(peer, status)| (peer, status.resent)));
}

fn nics(page: &mut Page, view: &View<'_>) {
    let traffic = view.traffic;
    for (name, figure) in FIGURES {
        let metric = alloc::format!("coterie_netio_{name}_total");
        page.metric(&metric, "counter", "Network card counter; see 'netio stats'.")
            .by("card", traffic.nics().map(|(name, statistics)| (name, figure(statistics))));
    }
    for (name, counts) in drops(traffic, &view.clients.stacks, view.links) {
        let metric = alloc::format!("coterie_netio_{name}_total");
        page.metric(&metric, "counter", "Dropped frames; see 'netio stats'.")
            .by("card", NICS.into_iter().zip(counts).filter_map(|(name, it)| Some((name, it?))));
    }
    for (index, (figure, help, _)) in CLASS_FIGURES.into_iter().enumerate() {
        let metric = alloc::format!("coterie_netio_class_{figure}_total");
        page.metric(&metric, "counter", help)
            .by("class", traffic.class_counts().map(|(class, counts)| (class, counts[index])));
    }
    let metric = "coterie_netio_offload_used_total";
    page.metric(metric, "counter", "Frames handled by hardware offloads.");
    for (name, used) in traffic.offloads_used() {
        for (offload, count) in used {
            page.sample(metric, &alloc::format!("card=\"{name}\",offload=\"{offload}\""), count);
        }
    }
    let flows = traffic.flow_counts();
    page.gauge("coterie_netio_flows", "Active flows.", flows.active);
    let help = "Flows evicted because the table was full.";
    page.counter("coterie_netio_flows_evicted_total", help, flows.evicted);
    let help = "Flows expired after inactivity.";
    page.counter("coterie_netio_flows_expired_total", help, flows.expired);
}

fn latencies(page: &mut Page, view: &View<'_>) {
    let traffic = view.traffic;
    let metric = "coterie_turn_seconds";
    page.metric(
        metric,
        "histogram",
        "Duration of the turns of the event loop that handled frames.",
    );
    histogram(page, metric, "", traffic.turns());
    let metric = "coterie_netio_packet_seconds";
    page.metric(metric, "summary", "Processing time per frame.");
    summary(page, metric, "", traffic.costs());
    let waits = || traffic.waits().map(|(nic, waits)| (alloc::format!("card=\"{nic}\""), waits));
    let metric = "coterie_netio_wait_seconds";
    page.metric(metric, "summary", "Queueing time before transmission.");
    waits().for_each(|(nic, waits)| summary(page, metric, &nic, waits));
    let metric = "coterie_netio_queue_seconds";
    page.metric(metric, "histogram", "Queueing time before transmission.");
    waits().for_each(|(nic, waits)| histogram(page, metric, &nic, waits));
}

fn clients(page: &mut Page, view: &View<'_>) {
    let counts = view.clients;
    page.gauge("coterie_connections", "Client connections.", counts.connections);
    let help = "Maximum number of client connections.";
    page.gauge("coterie_connections_max", help, view.memory.connections.clients);
    let help = "Connections closed because there were too many.";
    page.counter("coterie_connections_rejected_total", help, counts.rejected);
    let help =
        "Connections that the node has opened. Their limit is half of that of clients, plus 256.";
    page.gauge("coterie_connections_outgoing", help, counts.outgoing);
    page.gauge("coterie_http_streams", "Open streams of server-sent events.", counts.http_streams);
    page.counter("coterie_http_requests_total", "HTTP requests answered.", counts.http_answered);
    let help = "HTTP requests rejected.";
    page.counter("coterie_http_requests_refused_total", help, counts.http_refused);
    page.metric("coterie_tls_handshakes_total", "counter", "Handshakes of TLS, by result.")
        .by("result", [("established", counts.tls.established), ("failed", counts.tls.failed)]);
    page.metric("coterie_tcp_accepted_total", "counter", "Connections accepted, by card.");
    for (nic, counters) in counts.stacks {
        let label = match nic {
            Nic::Cluster => "card=\"cluster\"",
            Nic::Outside => "card=\"outside\"",
        };
        if let Some(counters) = counters {
            page.sample("coterie_tcp_accepted_total", label, counters.accepted);
        }
    }
}

#[cfg(test)]
mod tests;
