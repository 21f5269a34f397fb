//! Reports about groups, migrations and draining.

use alloc::format;
use alloc::string::ToString;

use sched::explain::{self, Departure, Domain, ScarceImage};
use sched::state::State;
use sched::{Name, NodeKey, PlacementGroup};
use shell::{Listing, Record, Value};

use super::explanations::constraint;
use super::list;

fn names(names: &[Name]) -> Value {
    list(&mut names.iter().map(ToString::to_string))
}

pub(crate) fn groups(state: &State) -> Record {
    let count = |Domain { label, node, members }: &Domain| match label {
        Some(label) => format!("{label}:{members}"),
        None => format!("{node}:{members}"),
    };
    let groups = Listing::of(explain::groups(state))
        .column("name", |it| Value::text(&it.name))
        .column("rule", |it| it.group.rule.map(PlacementGroup::as_str))
        .column("domain", |it| it.group.domain.as_ref().map(Value::text))
        .column("hard", |it| it.group.is_hard)
        .column("members", |it| it.members)
        .column("missing", |it| it.missing)
        .column("skew", |it| it.skew)
        .column("near", |it| names(&it.group.near))
        .column("apart", |it| names(&it.group.apart))
        .column("broken", |it| list(&mut it.broken.iter().map(|it| constraint(*it).into())))
        .column("domains", |it| list(&mut it.domains.iter().filter(|it| it.members > 0).map(count)))
        .build();
    Record::default().with("groups", groups)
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
    let ended = Listing::of(state.history().iter().rev())
        .column("replica", |it| Value::text(&it.replica))
        .column("from", |it| it.from.0)
        .column("to", |it| it.to.map(|node| node.0))
        .column("reason", |it| it.reason.as_str())
        .column("result", |it| it.ending.as_str())
        .column("rounds", |it| it.measurement.map(|it| it.rounds))
        .column("sent_bytes", |it| it.measurement.map(|it| it.sent_bytes))
        .column("duration_us", |it| it.measurement.map(|it| it.duration_us))
        .column("pause_us", |it| it.measurement.map(|it| it.pause_us))
        .build();
    Record::default().with("in_progress", running).with("ended", ended)
}

/// `None` if the node has not joined. Only the node itself knows the `connections` that it relays.
pub(crate) fn drain(state: &State, key: NodeKey, connections: Option<usize>) -> Option<Record> {
    let status = explain::drain(state, key)?;
    let mut replicas = Listing::new(&["replica", "progress", "problem", "finishing"]);
    for (id, departure) in &status.replicas {
        let text = Value::from(departure.map(Value::text));
        replicas.push(match departure {
            Some(Departure::Retries { .. } | Departure::Protected | Departure::Stuck { .. }) => {
                [Value::text(id), Value::Null, text, false.into()]
            }
            _ => [
                Value::text(id),
                text,
                Value::Null,
                (*departure == Some(Departure::Finishes)).into(),
            ],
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
    Some(record.with("replicas", replicas).with("images", images))
}
