//! The parts of a cluster's data, and what operations may do to them.
//!
//! A new kind of value does not compile without a part here, and a new state machine fails a test.

use anyhow::Result;
use keyspace::Kind;
use serde_json::Value;

use super::client::Client;
use super::{collections, services, store};

/// What has happened to the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operation {
    PowerLoss,
    SnapshotTransfer,
    Add,
    Remove,
    HeldUpgrade,
    Rollback,
    Upgrade,
    Secure,
    /// A step of `ca` or `key`.
    Rotation,
    Enlarging,
    /// A new cluster has been created by `restore` or `recover`.
    Restore,
}

/// Whether a part that showed the first value before an operation may show the second after it.
type Holds = fn(&Value, &Value, Operation) -> bool;

pub struct Part {
    /// For the state machine of a service, this is the name of that service.
    pub name: &'static str,
    /// Writes something that depends on the client's round.
    pub change: fn(&mut Client<'_>) -> Result<()>,
    /// Everything that clients can see of it.
    pub read: fn(&mut Client<'_>) -> Result<Value>,
    pub holds: Holds,
    /// Whether only operations change it.
    pub is_constant: bool,
    /// Whether the last release lacks it.
    pub is_new: bool,
}

impl Part {
    /// A part that no operation may change.
    pub const fn new(
        name: &'static str,
        change: fn(&mut Client<'_>) -> Result<()>,
        read: fn(&mut Client<'_>) -> Result<Value>,
    ) -> Part {
        Part {
            name,
            change,
            read,
            holds: |before, after, _| before == after,
            is_constant: false,
            is_new: false,
        }
    }
}

pub fn all() -> impl Iterator<Item = Part> {
    let of_kind = |kind| match kind {
        Kind::String => store::STRINGS,
        Kind::Hash => collections::HASHES,
        Kind::SortedSet => collections::SORTED_SETS,
        Kind::List => collections::LISTS,
        Kind::Set => collections::SETS,
        Kind::Lease => store::LEASES,
    };
    let kinds = (0..).map_while(Kind::of).map(of_kind);
    kinds
        .chain([collections::QUEUES, collections::DATABASES])
        .chain(store::OTHERS)
        .chain(services::ALL)
}

#[cfg(test)]
mod tests {
    /// The example of docs/develop/adding-a-service.md, which no image has.
    const EXAMPLE: &str = "visits";

    #[test]
    fn every_state_machine_has_a_part() {
        for service in node::offline::state_machines().filter(|name| *name != EXAMPLE) {
            assert!(super::all().any(|part| part.name == service), "add a part for '{service}'");
        }
    }
}
