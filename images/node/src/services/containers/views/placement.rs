//! Reports about groups, migrations and draining.

use alloc::string::ToString;

use sched::state::State;
use sched::{Name, NodeKey, PlacementGroup};
use shell::{Listing, Record, Value};

use super::list;

fn names(names: &[Name]) -> Value {
    list(&mut names.iter().map(ToString::to_string))
}

pub(in super::super) fn groups(state: &State) -> Record {
    let mut groups = Listing::new(&[
        "name",
        "rule",
        "domain",
        "hard",
        "members",
        "members_min",
        "near",
        "apart",
    ]);
    for (name, roster) in state.room().groups() {
        let group = &roster.group;
        groups.push([
            Value::text(name),
            group.rule.map(PlacementGroup::as_str).into(),
            group.domain.as_ref().map(Value::text).into(),
            group.is_hard.into(),
            state.members(name).into(),
            group.members_min.into(),
            names(&group.near),
            names(&group.apart),
        ]);
    }
    Record::default().with("groups", Value::Listing(groups))
}

pub(in super::super) fn migrations(state: &State) -> Record {
    let mut running = Listing::new(&["replica", "from", "to", "reason"]);
    for id in state.nodes().values().flat_map(|node| node.arrivals.values()) {
        let Some((from, it)) = state.replica(id).and_then(|it| Some((it.node, it.migration?)))
        else {
            continue;
        };
        running.push([
            Value::text(id),
            from.0.into(),
            it.to.node.0.into(),
            it.reason.as_str().into(),
        ]);
    }
    let mut ended = Listing::new(&[
        "replica",
        "from",
        "to",
        "reason",
        "result",
        "rounds",
        "sent_bytes",
        "duration_us",
        "pause_us",
    ]);
    for it in state.history().iter().rev() {
        ended.push([
            Value::text(&it.replica),
            it.from.0.into(),
            it.to.map(|node| node.0).into(),
            it.reason.as_str().into(),
            it.ending.as_str().into(),
            it.measurement.map(|it| it.rounds).into(),
            it.measurement.map(|it| it.sent_bytes).into(),
            it.measurement.map(|it| it.duration_us).into(),
            it.measurement.map(|it| it.pause_us).into(),
        ]);
    }
    Record::default()
        .with("in_progress", Value::Listing(running))
        .with("ended", Value::Listing(ended))
}

/// Only the node itself knows the `connections` that it relays.
pub(in super::super) fn drain(state: &State, key: NodeKey, connections: Option<usize>) -> Record {
    let node = &state.nodes()[&key];
    let mut replicas = Listing::new(&["replica", "moving_to", "problem"]);
    for id in node.replicas.values() {
        let to = state.replica(id).and_then(|it| it.migration).map(|it| it.to.node.0);
        replicas.push([Value::text(id), to.into(), Value::Null]);
    }
    Record::default()
        .with("node", key.0)
        .with("draining", node.is_cordoned)
        .with("done", node.is_cordoned && node.replicas.is_empty() && connections.unwrap_or(0) == 0)
        .with("connections", connections)
        .with("replicas", Value::Listing(replicas))
}
