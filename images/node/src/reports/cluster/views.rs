//! Reports about consensus and membership.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use base::{Duration, Instant, NodeId};
use net::addresses::cluster_ip;
use net::links::Links;
use net::routes::Routes;
use raft::{
    Configuration, DamageStatus, ElectionOutcome, PeerStatus, ProgressState, RaftNode, RaftState,
};
use replica::admission::{Admission, AdmissionState, Unfounded};
use replica::members::Members;
use shell::{Listing, Record, Value};
use wire::FrameError;

use crate::view::View;

/// `raft status`, and `/v1/raft/status`.
pub(super) fn status(raft: &RaftNode, members: &Members, links: &Links, view: &View<'_>) -> Record {
    let (snapshots, health, now) = (view.snapshot_activity, view.health(), view.now);
    let status = raft.status(now);
    let mut peers =
        Listing::new(&["id", "match_index", "next_index", "state", "in_flight", "silent_ms"]);
    for id in raft.contacts() {
        peers.push(peer(id, status.peers.iter().find(|peer| peer.id == id)));
    }
    Record::default()
        .with("id", status.id.get())
        .with("role", role(status.state))
        .with("membership", members.standing(raft).name())
        .with("health", health.state.name())
        .with("health_reason", health.reason.map(Value::text))
        .with("admission", view.admission.and_then(|it| admission(it, links)))
        .with("founding", view.admission.and_then(founding))
        .with("joining", members.problem(raft).map(Value::text))
        .with("leader", status.leader.map(NodeId::get))
        .with("term", status.term.0)
        .with("vote", status.vote.map(NodeId::get))
        .with("commit_index", status.commit_index.0.0)
        .with("last_applied", status.last_applied.0.0)
        .with("last_index", status.last_index.0)
        .with("persisted_index", status.persisted_index.0)
        .with("reads", if status.lease_reads { "lease" } else { "index" })
        .with("links", links.protection().name())
        .with("clients", if view.security.policy.is_locked() { "locked" } else { "open" })
        .with("damage", damage(&status.damage))
        .with("same_number", same_number(links, now))
        .with("snapshot", snapshots.activity().map(Value::text))
        .with("warnings", warnings(view))
        .with("unix_seconds", view.unix_seconds)
        .with("peers", peers)
}

/// The owner must renew certificates of another authority, and is warned this long before they expire.
const EXPIRY_WARNING_DAYS: u64 = 30;
const SECONDS_PER_DAY: u64 = 86_400;

/// What the node has run out of lately, and the certificates that expire, on one line; null if nothing.
fn warnings(view: &View<'_>) -> Option<Value> {
    let mut texts = Vec::from_iter(view.shortages.warnings(view.now).map(|(_, text)| text.into()));
    for certificate in &view.security.certificates {
        let name = &certificate.name;
        let seconds_left = certificate.expires().checked_sub(view.unix_seconds);
        let days = seconds_left.map(|seconds| seconds / SECONDS_PER_DAY);
        let when =
            days.map_or("has expired".into(), |days| alloc::format!("expires in {days} days"));
        // A renewal that fails has a warning of its own.
        if days < Some(EXPIRY_WARNING_DAYS) && !view.security.renews(certificate) {
            texts.push(alloc::format!(
                "the certificate '{name}' {when}: replace it with 'coterie certificate set'"
            ));
        }
    }
    (!texts.is_empty()).then(|| Value::text(texts.join(" | ")))
}

/// `raft formats`.
pub(super) fn formats(members: &Members) -> Record {
    let formats = members.formats();
    Record::default()
        .with("enabled", formats.enabled)
        .with("supported", formats.supported)
        .with("is_holding", formats.is_holding)
}

/// How far the founding has come; null unless this node waits for it.
fn founding(admission: &Admission) -> Option<&'static str> {
    admission.unfounded().map(|it| if it == Unfounded::Ready { "ready" } else { "waiting" })
}

/// Why this start does not take part in consensus; null if it does.
fn admission(admission: &Admission, links: &Links) -> Option<Value> {
    if let Some(verdict) = admission.verdict() {
        return Some(Value::text(verdict));
    }
    let silent: Vec<String> = admission.silent().map(|id| id.to_string()).collect();
    let counters = links.counters();
    let hint = match counters.refused[FrameError::Forged as usize] > 0 && counters.received == 0 {
        true => {
            "; it takes their frames for forged, so its link key may be from another master key"
        }
        false => "",
    };
    if let Some(reason) = admission.unfounded() {
        return Some(Value::text(format_args!("{reason}{hint}")));
    }
    (admission.state() == AdmissionState::Pending).then(|| {
        Value::text(format_args!(
            "waiting for these members to check its disk: {}{hint}",
            silent.join(", ")
        ))
    })
}

/// A description of damage to the log on this node; null if there is none.
fn damage(status: &DamageStatus) -> Option<Value> {
    let DamageStatus { entries, first, nowhere, state } = status;
    if let Some(index) = state {
        return Some(Value::text(format_args!(
            "the snapshot of entry {index} is damaged here; requesting one from other nodes, until then this \
             node has no data"
        )));
    }
    match (nowhere, first) {
        (Some(index), _) => Some(Value::text(format_args!(
            "entry {index} is damaged here, and no other node has an intact copy: the log ends there"
        ))),
        (None, Some(index)) => Some(Value::text(format_args!(
            "{entries} damaged, the first is entry {index}; requesting intact copies from other nodes"
        ))),
        (None, None) => None,
    }
}

/// A description of node IDs that two machines use, as far as this node has noticed; null if there are none.
fn same_number(links: &Links, now: Instant) -> Option<Value> {
    if links.counters().refused[FrameError::Superseded as usize] > 0 {
        return Some(Value::text(
            "another machine uses this node's number, or this node's disk is an old copy",
        ));
    }
    let mut twins = links.status(now).filter(|(_, link)| link.twins > 0);
    let (peer, link) = twins.next()?;
    Some(Value::text(format_args!(
        "another machine has the number {peer}: {} of its frames were rejected",
        link.twins
    )))
}

fn role(state: RaftState) -> &'static str {
    match state {
        RaftState::Follower => "follower",
        RaftState::Candidate => "candidate",
        RaftState::Leader => "leader",
    }
}

/// The leader's view of a follower; values that only the leader knows are null elsewhere.
fn peer(id: NodeId, known: Option<&PeerStatus>) -> [Value; 6] {
    let state = known.map(|peer| match peer.state {
        ProgressState::Probe => "probe",
        ProgressState::Replicate => "replicate",
        ProgressState::Snapshot => "snapshot",
    });
    [
        id.get().into(),
        known.map(|peer| peer.match_index.0).into(),
        known.map(|peer| peer.next_index.0).into(),
        state.into(),
        known.map(|peer| peer.in_flight).into(),
        known.and_then(|peer| peer.silent).map(Duration::as_millis).into(),
    ]
}

/// The role of a node in the configuration. In a joint configuration, some voters belong only to the incoming
/// or only to the outgoing one.
fn membership(id: NodeId, configuration: &Configuration) -> &'static str {
    let is_incoming = configuration.voters.contains(&id);
    let is_outgoing = configuration.voters_outgoing.contains(&id);
    match (is_incoming, is_outgoing) {
        (true, false) if configuration.is_joint() => "incoming",
        (true, true | false) => "voter",
        (false, true) => "outgoing",
        (false, false) if configuration.learners.contains(&id) => "learner",
        (false, false) => "retired",
    }
}

/// `raft nodes`: the members of the cluster as far as this node knows, and retired node IDs.
pub(super) fn nodes(
    raft: &RaftNode,
    links: &Links,
    routes: Option<&Routes>,
    now: Instant,
) -> Listing {
    let address = |id| {
        routes.map_or(Some(cluster_ip(id)), |it| it.address(id)).map_or(Value::Null, Value::text)
    };
    let status = raft.status(now);
    let configuration = &status.configuration;
    let silence = |id| links.status(now).find(|(peer, _)| *peer == id)?.1.silent;
    let mut nodes = Listing::of(configuration.members())
        .column("id", |&id| id.get())
        .column("address", |&id| address(id))
        .column("membership", |&id| membership(id, configuration))
        .column("role", |&id| match status.leader {
            _ if id == status.id => Some(role(status.state)),
            Some(leader) if leader == id => Some("leader"),
            Some(_) => Some("follower"),
            None => None,
        })
        .column("is_self", |&id| id == status.id)
        .column("heard_ms_ago", |&id| silence(id).map(Duration::as_millis))
        .column("match_index", |&id| match id == status.id {
            true => Some(status.persisted_index.0),
            false => status.peers.iter().find(|peer| peer.id == id).map(|peer| peer.match_index.0),
        })
        .build();
    for id in configuration.retired.iter().filter(|id| !configuration.contains(**id)) {
        let (address, is_self) = (address(*id), (*id == status.id).into());
        let unknown = || Value::Null;
        let is_committed = raft.final_configuration().retired.contains(id);
        nodes.push([
            id.get().into(),
            address,
            if is_committed { "retired" } else { "leaving" }.into(),
            unknown(),
            is_self,
            unknown(),
            unknown(),
        ]);
    }
    nodes
}

/// `raft replication`: the progress of each follower, which only the leader knows.
pub(super) fn replication(raft: &RaftNode, now: Instant) -> Listing {
    let status = raft.status(now);
    let mut followers = Listing::new(&[
        "id",
        "match_index",
        "next_index",
        "state",
        "in_flight",
        "silent_ms",
        "behind",
    ]);
    for known in &status.peers {
        let [id, matched, next, state, in_flight, silent] = peer(known.id, Some(known));
        let behind = status.last_index.0.saturating_sub(known.match_index.0);
        followers.push([id, matched, next, state, in_flight, silent, behind.into()]);
    }
    followers
}

/// `raft elections`, and `/v1/raft/elections`.
pub(super) fn elections(raft: &RaftNode) -> Listing {
    Listing::of(raft.elections())
        .column("term", |it| it.term.0)
        .column("candidate", |it| it.candidate.get())
        .column("outcome", |it| match it.outcome {
            ElectionOutcome::Open => "open",
            ElectionOutcome::Won => "won",
            ElectionOutcome::Lost => "lost",
        })
        .column("started_ms", |it| it.started.as_millis())
        .column("duration_ms", |it| it.ended.map(|ended| ended.since(it.started).as_millis()))
        .column("votes", |it| it.votes)
        .build()
}

/// `raft snapshots`: the latest snapshot, when the next one is due, and how full the log is.
pub(super) fn snapshots(view: &View<'_>) -> Record {
    let (disk, counts) = (view.store.status(), view.snapshots);
    Record::default()
        .with("snapshot_index", disk.snapshot_index.0)
        .with("snapshot_bytes", disk.snapshot_bytes)
        .with("snapshot_bytes_max", disk.snapshot_max_bytes)
        .with("under_way", view.snapshot_activity.activity().map(Value::text))
        .with("every_entries", view.settings.snapshot_entries)
        .with("taken", counts.taken)
        .with("abandoned", counts.abandoned)
        .with("installed", counts.installed)
        .with("last_took_ms", counts.last.map(Duration::as_millis))
        .with("recovery_ms", counts.recovery.map(Duration::as_millis))
        .with("first_index", disk.first_index.0)
        .with("last_index", disk.durable_last.0)
        .with("log_bytes_used", disk.body_bytes_used)
        .with("log_bytes", disk.body_bytes)
}
