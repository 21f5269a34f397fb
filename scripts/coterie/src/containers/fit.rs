//! Finds out before an upload whether the program has room on the nodes.
//!
//! Only a replica that no node could take even if it were empty is an error. A replica that merely lacks room
//! now may be meant to wait for it.

use anyhow::bail;
use api::cluster::Advice;
use api::description::{DISK_MIB_MAX, MEMORY_MIB_MAX, SMALLEST_MACHINE_MIB};
use api::{Answer, Cluster, Nodes, client, document};
use operations::backups::memory_for;
use operations::containers::{problem, rows};
use sched::Name;
use sched::spec::Specification;
use serde_json::Value;

use super::image::Image;
use super::settings;

const STATUS: &str = "/v1/schedule";
/// An image of this size is uploaded at once, so a warning would not save the user any time.
const QUICK_UPLOAD_MAX_BYTES: usize = 1 << 20;
/// The memory that is suggested for the nodes leaves this much to the store.
const SUGGESTED_DATA_BYTES: u64 = 8 << 20;

/// What the first replica on a node takes.
#[derive(Clone, Copy)]
struct Demand {
    memory_bytes: u64,
    code_bytes: u64,
    disk_bytes: u64,
}

/// What a node without replicas and images has for them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Room {
    memory_bytes: u64,
    disk_bytes: u64,
}

impl Room {
    /// `None` for a node of release 0.3.0, and for one that refuses all uploads with a reason of its own.
    fn of(status: &Value) -> Option<Room> {
        let amount = |key: &str| status[key].as_u64().filter(|bytes| *bytes > 0);
        Some(Room { memory_bytes: amount("memory_max_bytes")?, disk_bytes: amount("disk_bytes")? })
    }

    fn has_memory_for(self, demand: Demand) -> bool {
        demand.memory_bytes.saturating_add(demand.code_bytes) <= self.memory_bytes
    }

    fn holds(self, demand: Demand) -> bool {
        self.has_memory_for(demand) && demand.disk_bytes <= self.disk_bytes
    }
}

/// Refuses a container that cannot fit, and warns if it has no room at the moment.
pub(super) fn check(
    nodes: &mut Nodes<'_>,
    name: &Name,
    wanted: &Specification,
    image: &Image,
) -> anyhow::Result<()> {
    // The nodes decide what is a valid program.
    let Ok(translated_bytes) = image.validate() else { return Ok(()) };
    require(nodes, wanted, image, translated_bytes)?;
    if image.bytes.len() <= QUICK_UPLOAD_MAX_BYTES {
        return Ok(());
    }
    let body = settings::shortest(wanted).to_string();
    let forecast = image.suppose(nodes, name.as_str(), &body, Some(translated_bytes))?;
    if let Answer::Document(forecast) = forecast {
        let own = rows(&forecast, "problems").iter().filter(|it| it["container"] == name.as_str());
        for problem in own.filter_map(|row| problem(nodes.cluster(), row)) {
            eprintln!("warning: container '{name}': {problem}");
        }
    }
    Ok(())
}

/// Fails if every node is known to be too small for a replica. The nodes need not have joined the scheduler.
pub(super) fn require(
    nodes: &mut Nodes<'_>,
    wanted: &Specification,
    image: &Image,
    translated_bytes: usize,
) -> anyhow::Result<()> {
    let resources = &wanted.template.resources;
    let mut demand = Demand {
        memory_bytes: resources.memory_bytes,
        code_bytes: containers_service::bytes_to_borrow(translated_bytes, usize::MAX).into(),
        disk_bytes: resources.storage_bytes.saturating_add(image.bytes.len() as u64),
    };
    if wanted.policy.replicas == 0 {
        demand = Demand { memory_bytes: 0, code_bytes: 0, disk_bytes: image.bytes.len() as u64 };
    }
    // Nodes mostly have the same size, so one answer is usually enough.
    if Room::of(&document(nodes.ask(STATUS, None)?)?).is_none_or(|room| room.holds(demand)) {
        return Ok(());
    }
    let cluster = nodes.cluster();
    let ask = |node| Room::of(&client::page(cluster, node, STATUS).ok()?);
    match largest_if_too_small(cluster.nodes().map(ask), demand) {
        Some(room) => {
            bail!("the program cannot fit on any node: {}", explain(cluster, demand, room)?)
        }
        None => Ok(()),
    }
}

/// The largest of the nodes, if none of them holds a replica. A node of unknown size might.
fn largest_if_too_small(rooms: impl Iterator<Item = Option<Room>>, demand: Demand) -> Option<Room> {
    let too_small = rooms.map(|room| room.filter(|it| !it.holds(demand)));
    too_small.collect::<Option<Vec<_>>>()?.into_iter().max()
}

/// What is lacking, and what to do.
fn explain(cluster: &dyn Cluster, demand: Demand, room: Room) -> anyhow::Result<String> {
    if room.has_memory_for(demand) {
        // Images get a fixed part of a disk, which can only grow by at least doubling.
        let factor = demand.disk_bytes.div_ceil(room.disk_bytes).next_power_of_two();
        let disk_mib = factor.saturating_mul(cluster.machine_size()?.disk_mib.into());
        let remedy = match u32::try_from(disk_mib) {
            Ok(mib @ ..=DISK_MIB_MAX) => cluster.advice(Advice::EnlargeDisks(mib)),
            _ => "lower resources.storage_bytes".into(),
        };
        let [needed, there] = [demand.disk_bytes, room.disk_bytes].map(amount);
        return Ok(format!(
            "it needs {needed} on the disk, and a node has {there} for images; {remedy}"
        ));
    }
    let mut text = format!("a replica needs {} of memory", amount(demand.memory_bytes));
    if demand.code_bytes > 0 {
        text += &format!(" and {} for its code", amount(demand.code_bytes));
    }
    let mut remedies = Vec::new();
    if let Some(left @ 1_024..) = room.memory_bytes.checked_sub(demand.code_bytes) {
        remedies.push(format!("lower resources.memory_bytes to at most {}Ki", left >> 10));
    }
    let enough = demand.memory_bytes.saturating_add(demand.code_bytes + SUGGESTED_DATA_BYTES);
    if let mib @ ..=MEMORY_MIB_MAX = memory_for(enough, SMALLEST_MACHINE_MIB..MEMORY_MIB_MAX + 1) {
        remedies.push(cluster.advice(Advice::EnlargeMemory(mib.next_power_of_two())));
    }
    let there = amount(room.memory_bytes);
    Ok(format!("{text}, and a node has at most {there}; {}", remedies.join(", or ")))
}

fn amount(bytes: u64) -> String {
    format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const DEMAND: Demand = Demand { memory_bytes: 6, code_bytes: 4, disk_bytes: 20 };

    fn room(memory_bytes: u64, disk_bytes: u64) -> Option<Room> {
        Room::of(&json!({ "memory_max_bytes": memory_bytes, "disk_bytes": disk_bytes }))
    }

    fn largest(rooms: &[Option<Room>]) -> Option<u64> {
        largest_if_too_small(rooms.iter().copied(), DEMAND).map(|room| room.memory_bytes)
    }

    #[test]
    fn one_node_must_have_both_the_memory_and_the_disk() {
        assert_eq!(largest(&[room(9, 20), room(10, 20)]), None);
        assert_eq!(largest(&[room(8, 20), room(9, 20)]), Some(9));
        assert_eq!(largest(&[room(9, 20), room(10, 19)]), Some(10));
    }

    #[test]
    fn a_node_of_unknown_size_may_have_room() {
        let released = Room::of(&json!({ "disk_free_bytes": 1 }));
        for unknown in [None, released, room(0, 20), room(9, 0)] {
            assert_eq!(largest(&[room(9, 20), unknown]), None);
        }
    }
}
