//! Reports about groups, migrations and draining.

use alloc::format;
use alloc::string::ToString;

use sched::explain::{self, Departure, Domain, GroupStatus, ScarceImage};
use sched::state::State;
use sched::{Name, NodeKey, PlacementGroup};
use shell::{Listing, Record, Value};

use super::explanations::constraint;
use super::list;

fn names(names: &[Name]) -> Value {
    list(&mut names.iter().map(ToString::to_string))
}

pub(crate) fn groups(state: &State) -> Record {
    let mut groups = Listing::new(&[
        "name", "rule", "domain", "hard", "members", "missing", "skew", "near", "apart", "broken",
        "domains",
    ]);
    for GroupStatus { name, group, members, missing, domains, skew, broken } in
        explain::groups(state)
    {
        let count = |Domain { label, node, members }: &Domain| match label {
            Some(label) => format!("{label}:{members}"),
            None => format!("{node}:{members}"),
        };
        groups.push([
            Value::text(name),
            group.rule.map(PlacementGroup::as_str).into(),
            group.domain.as_ref().map(Value::text).into(),
            group.is_hard.into(),
            members.into(),
            missing.into(),
            skew.into(),
            names(&group.near),
            names(&group.apart),
            list(&mut broken.iter().map(|it| constraint(*it).into())),
            list(&mut domains.iter().filter(|it| it.members > 0).map(count)),
        ]);
    }
    Record::default().with("groups", Value::Listing(groups))
}

pub(crate) fn migrations(state: &State) -> Record {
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

/// `None` if the node has not joined. Only the node itself knows the `connections` that it relays.
pub(crate) fn drain(state: &State, key: NodeKey, connections: Option<usize>) -> Option<Record> {
    let status = explain::drain(state, key)?;
    let mut replicas = Listing::new(&["replica", "progress", "problem"]);
    for (id, departure) in &status.replicas {
        let text = Value::from(departure.map(Value::text));
        replicas.push(match departure {
            Some(Departure::Retries { .. } | Departure::Protected | Departure::Stuck { .. }) => {
                [Value::text(id), Value::Null, text]
            }
            _ => [Value::text(id), text, Value::Null],
        });
    }
    let mut images = Listing::new(&["image", "other_copies", "problem"]);
    for ScarceImage { digest, copies, wanted } in &status.images {
        let name = state.image_names().iter().find(|(_, it)| it.current == Some(*digest));
        images.push([
            name.map_or(Value::text(format_args!("sha256:{digest}")), |(name, _)| {
                Value::text(name)
            }),
            (*copies).into(),
            Value::text(format_args!("other nodes have {copies} of {wanted} copies")),
        ]);
    }
    let record = Record::default()
        .with("node", key.0)
        .with("live", state.nodes()[&key].is_live)
        .with("draining", status.is_cordoned)
        .with("done", status.is_done() && connections.unwrap_or(0) == 0)
        .with("connections", connections);
    Some(record.with("replicas", Value::Listing(replicas)).with("images", Value::Listing(images)))
}
