//! Metrics of consensus and membership.

use raft::{RaftState, Status};
use replica::admission::Admission;
use telemetry::{Page, Seconds};

use crate::view::View;

pub(super) fn write(page: &mut Page, view: &View<'_>) {
    let Some(raft) = view.raft else { return };
    let status = raft.status(view.now);
    gauges(page, &status);
    counters(page, &status, view);
    let help = "How much longer the election timeout is because of overload.";
    page.gauge("coterie_raft_backoff_seconds", help, Seconds(raft.backoff().as_nanos()));
    let help = "The round trip to the farthest member, which timeouts allow for; 0 on a LAN.";
    page.gauge("coterie_raft_round_trip_seconds", help, Seconds(raft.round_trip().as_nanos()));
    let help = "Starts of other nodes that were rejected because they had lost state.";
    let rejections = view.admission.map_or(0, Admission::rejections);
    page.counter("coterie_raft_peers_rejected_total", help, rejections);
}

fn gauges(page: &mut Page, status: &Status) {
    let is_leader = u8::from(status.state == RaftState::Leader);
    page.gauge("coterie_raft_is_leader", "Whether this node is the leader.", is_leader);
    let has_leader = u8::from(status.leader.is_some());
    page.gauge("coterie_raft_has_leader", "Whether this node knows a leader.", has_leader);
    page.gauge("coterie_raft_term", "Current term.", status.term.0);
    page.gauge(
        "coterie_raft_commit_index",
        "Index of the last committed entry.",
        status.commit_index.0.0,
    );
    page.gauge(
        "coterie_raft_last_applied",
        "Index of the last applied entry.",
        status.last_applied.0.0,
    );
    page.gauge("coterie_raft_last_index", "Index of the last log entry.", status.last_index.0);
    page.gauge(
        "coterie_raft_persisted_index",
        "Index of the last durable entry.",
        status.persisted_index.0,
    );
    page.gauge("coterie_raft_cached_bytes", "Log entries cached in memory.", status.cached_bytes);
    let configuration = &status.configuration;
    page.gauge("coterie_raft_voters", "Voting members.", configuration.voters.len());
    page.gauge("coterie_raft_learners", "Learners.", configuration.learners.len());
    let help = "Whether a joint configuration is active.";
    page.gauge("coterie_raft_is_joint", help, u8::from(configuration.is_joint()));
    let help = "Removed members.";
    page.gauge("coterie_raft_retired", help, configuration.retired.len());
    let is_member = u8::from(configuration.contains(status.id));
    page.gauge(
        "coterie_raft_is_member",
        "Whether this node is a member of the cluster.",
        is_member,
    );
    let damaged = status.damage.entries;
    page.gauge(
        "coterie_raft_entries_damaged",
        "Damaged log entries that are not repaired yet.",
        damaged,
    );
    let is_nowhere = u8::from(status.damage.nowhere.is_some());
    let help = "Whether no node has an intact copy of a damaged entry.";
    page.gauge("coterie_raft_entry_is_nowhere", help, is_nowhere);
}

fn counters(page: &mut Page, status: &Status, view: &View<'_>) {
    let counters = status.counters;
    page.counter(
        "coterie_raft_proposals_total",
        "Commands proposed as leader.",
        counters.proposals,
    );
    page.counter(
        "coterie_raft_appends_sent_total",
        "AppendEntries messages sent.",
        counters.appends_sent,
    );
    page.counter(
        "coterie_raft_candidacies_total",
        "Elections started by this node.",
        counters.candidacies,
    );
    let help = "Times that the leader was suspected to have failed.";
    page.counter("coterie_raft_suspicions_total", help, counters.suspicions);
    let help = "Suspicions that turned out to be wrong.";
    page.counter("coterie_raft_suspicions_refuted_total", help, counters.suspicions_refuted);
    let help = "Times that the VM was paused or its clock jumped.";
    page.counter("coterie_time_jumps_total", help, counters.time_jumps);
    page.metric("coterie_raft_reads_total", "counter", "ReadIndex requests answered as leader.")
        .by("by", [("index", counters.index_reads), ("lease", counters.lease_reads)]);
    let refused = [
        ("stale", counters.stale),
        ("malformed", counters.malformed + view.messages_refused),
        ("stranger", counters.strangers),
        ("vote_ignored", counters.votes_ignored),
    ];
    page.metric("coterie_raft_messages_refused_total", "counter", "Messages rejected, by cause.")
        .by("cause", refused);
}
