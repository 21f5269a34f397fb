//! `/metrics` on the etcd port: what etcd's alert rules and dashboards read, under etcd's names. A metric is
//! left out if nothing in a node corresponds to it.

use alloc::format;
use alloc::string::String;

use etcd::MethodCounts;
use etcdapi::METHODS;
use grpc::Code;
use net::links::Links;
use raft::RaftNode;
use sessions::Coordinator;
use telemetry::{Format, Page, Seconds};
use traffic::EtcdTraffic;
use traffic::distributions::durations;

use crate::reports::processors;
use crate::view::View;

/// What the page needs besides the [`View`].
pub(crate) struct Sources<'a> {
    pub(crate) methods: &'a [MethodCounts],
    pub(crate) traffic: &'a EtcdTraffic,
    pub(crate) coordinator: &'a Coordinator,
    /// When the node has started, in seconds since 1970.
    pub(crate) started_seconds: u64,
}

/// The page in the text format of Prometheus.
pub(crate) fn text(view: &View<'_>, sources: &Sources<'_>) -> String {
    let mut page = Page::new(Format::Prometheus);
    identity(&mut page, view);
    if let Some((raft, links)) = view.raft.zip(view.links) {
        consensus(&mut page, raft, sources.coordinator);
        network(&mut page, links, view, sources.traffic);
    }
    storage(&mut page, view);
    calls(&mut page, sources.methods);
    let busy = Seconds(processors::busy(view).as_nanos());
    page.counter("process_cpu_seconds_total", "Time in which the processors have worked.", busy);
    page.gauge("process_resident_memory_bytes", "Heap memory in use.", view.machine.heap_bytes);
    page.gauge("process_start_time_seconds", "When the node has started.", sources.started_seconds);
    page.into_text()
}

fn identity(page: &mut Page, view: &View<'_>) {
    let version = view.settings.access.etcd_version;
    page.metric("etcd_server_version", "gauge", "The version that the node reports.")
        .by("server_version", [(version, 1)]);
    page.metric("etcd_server_id", "gauge", "The node's number in hexadecimal.")
        .by("server_id", [(format!("{:x}", view.settings.id.get()), 1)]);
}

fn consensus(page: &mut Page, raft: &RaftNode, coordinator: &Coordinator) {
    let counters = coordinator.counters();
    let has_leader = u8::from(raft.leader().is_some());
    page.gauge("etcd_server_has_leader", "Whether this node knows a leader.", has_leader);
    let is_leader = u8::from(raft.is_leader());
    page.gauge("etcd_server_is_leader", "Whether this node is the leader.", is_leader);
    let help = "Times that this node has learned of a leader.";
    page.counter("etcd_server_leader_changes_seen_total", help, counters.leaders);
    let help = "Index of the last committed entry.";
    page.gauge("etcd_server_proposals_committed_total", help, raft.commit_index().0);
    let help = "Index of the last applied entry.";
    page.gauge("etcd_server_proposals_applied_total", help, raft.last_applied().0);
    page.gauge("etcd_server_proposals_pending", "Writes in progress.", coordinator.writes());
    page.counter(
        "etcd_server_proposals_failed_total",
        "Writes that timed out.",
        counters.timed_out,
    );
}

fn network(page: &mut Page, links: &Links, view: &View<'_>, traffic: &EtcdTraffic) {
    let help = "Bytes received from etcd clients.";
    page.counter("etcd_network_client_grpc_received_bytes_total", help, traffic.received_bytes);
    let help = "Bytes sent to etcd clients.";
    page.counter("etcd_network_client_grpc_sent_bytes_total", help, traffic.sent_bytes);
    let peers = || links.status(view.now).map(|(id, link)| (format!("{:x}", id.get()), link));
    page.metric("etcd_network_peer_received_bytes_total", "counter", "Bytes received from a node.")
        .by("From", peers().map(|(id, link)| (id, link.received.bytes)));
    page.metric("etcd_network_peer_sent_bytes_total", "counter", "Bytes sent to a node.")
        .by("To", peers().map(|(id, link)| (id, link.sent.bytes)));
    let help = "Frames that this node has sent as the leader to a node that was silent.";
    page.metric("etcd_network_peer_sent_failures_total", "counter", help)
        .by("To", traffic.peers.iter().map(|it| (format!("{:x}", it.id.get()), it.unanswered)));
    let name = "etcd_network_peer_round_trip_time_seconds";
    page.metric(name, "histogram", "The smoothed round trip to a node, sampled for each scrape.");
    for peer in &traffic.peers {
        durations(page, name, &format!("To=\"{:x}\"", peer.id.get()), &peer.round_trips);
    }
}

fn storage(page: &mut Page, view: &View<'_>) {
    // The history gives way to the data, so it must not count towards the alerts about the quota.
    let (data, keyspace) = (view.data, view.data.keyspace());
    for name in ["etcd_mvcc_db_total_size_in_bytes", "etcd_mvcc_db_total_size_in_use_in_bytes"] {
        page.gauge(name, "Memory used by keys and values.", data.memory_bytes());
    }
    page.gauge(
        "etcd_server_quota_backend_bytes",
        "Capacity of the store.",
        data.memory_max_bytes(),
    );
    page.gauge("etcd_debugging_mvcc_keys_total", "Keys.", data.len());
    let revision = keyspace.revisions().current;
    page.gauge("etcd_debugging_mvcc_current_revision", "The current revision.", revision);
    let name = "etcd_disk_wal_fsync_duration_seconds";
    page.metric(name, "histogram", "Time that the disk has taken to flush the log.");
    durations(page, name, "", &view.store.flush_durations());
}

fn calls(page: &mut Page, counts: &[MethodCounts]) {
    let used = || METHODS.iter().zip(counts).filter(|(_, counts)| counts.started > 0);
    let mut family = page.metric("grpc_server_started_total", "counter", "Calls that have begun.");
    for (method, counts) in used() {
        family.sample(&labels(method), counts.started);
    }
    let mut family = page.metric("grpc_server_handled_total", "counter", "Calls that have ended.");
    for (method, counts) in used() {
        // Dashboards subtract the ended streams from those that have begun, so success is always there.
        let codes = Code::NAMES.into_iter().zip(counts.handled);
        for (code, count) in codes.filter(|(code, count)| *count > 0 || *code == "OK") {
            family.sample(&format!("grpc_code=\"{code}\",{}", labels(method)), count);
        }
    }
    let name = "grpc_server_handling_seconds";
    page.metric(name, "histogram", "Duration of the calls that are not streams.");
    for (method, counts) in used().filter(|(method, _)| !method.streams_responses) {
        durations(page, name, &labels(method), &counts.durations);
    }
}

fn labels(method: &grpc::Method) -> String {
    let (service, name) = method.path[1..].split_once('/').unwrap_or_default();
    let kind = match (method.streams_requests, method.streams_responses) {
        (true, _) => "bidi_stream",
        (false, true) => "server_stream",
        (false, false) => "unary",
    };
    format!("grpc_method=\"{name}\",grpc_service=\"{service}\",grpc_type=\"{kind}\"")
}
