//! The members of a cluster according to its nodes. The description follows them, and may be behind.

use std::collections::BTreeSet;

use serde_json::Value;

use super::client;
use super::state::Description;

/// The members according to one node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Roster {
    /// The nodes that vote.
    pub(super) voters: BTreeSet<u16>,
    /// The nodes whose removal is committed.
    pub(super) removed: BTreeSet<u16>,
}

impl Roster {
    /// Asks a node. Those of earlier versions do not tell.
    pub(super) fn ask(description: &Description, node: u16) -> Option<Roster> {
        let rows = client::page(description.http_port(node), "/v1/raft/nodes").ok()?;
        let with = |memberships: &[&str]| {
            let is_such = |row: &&Value| memberships.iter().any(|it| row["membership"] == *it);
            let rows = rows.as_array().into_iter().flatten().filter(is_such);
            rows.filter_map(|row| u16::try_from(row["id"].as_u64()?).ok()).collect()
        };
        Some(Roster {
            voters: with(&["voter", "incoming", "outgoing"]),
            removed: with(&["retired"]),
        })
    }
}

/// Whether those that are present are more than half of the voters.
pub(super) fn is_majority(voters: &BTreeSet<u16>, is_present: impl Fn(u16) -> bool) -> bool {
    2 * voters.iter().filter(|node| is_present(**node)).count() > voters.len()
}

/// "node 1", or "nodes 1, 2".
pub(super) fn names(nodes: impl IntoIterator<Item = u16>) -> String {
    let numbers: Vec<_> = nodes.into_iter().map(|node| node.to_string()).collect();
    match numbers.len() {
        0 => "no node".into(),
        1 => format!("node {}", numbers[0]),
        _ => format!("nodes {}", numbers.join(", ")),
    }
}
