//! One cluster with every kind of data goes through every operation.
//!
//! After each operation, every node must show every [part](parts) as it was before. Then all parts are
//! changed, so that the next operation finds some of each in the snapshot, and some in the log.

mod client;
mod collections;
mod local;
mod parts;
mod remote;
mod services;
mod store;

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::wait;
use serde_json::Value;

use super::{World, require_guests};
use client::{Client, Place};
pub use local::{briefly, on_this_host};
use parts::{Operation, Part};
pub use remote::elsewhere;

/// Nodes take a snapshot after 50 entries, and a node that has missed this many needs one.
const SNAPSHOTS: &str = "coterie.snapshot=50";
const MISSED_WRITES: u32 = 300;
/// A snapshot is only taken when the log is half as long as the data.
const MISSED_WRITE_BYTES: usize = 4_000;
/// A container may have to wait for the lease of its previous node.
const SERVES_WITHIN: Duration = Duration::from_secs(60);

/// The release whose formats a cluster uses.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Release {
    Last,
    Current,
}

/// What the cluster must show.
struct Expected {
    /// For the files of clients.
    folder: PathBuf,
    /// How often the parts have been changed.
    round: u32,
    release: Release,
    views: BTreeMap<&'static str, Value>,
}

impl Expected {
    /// Puts all kinds of data into a new cluster.
    fn fill(world: &World, place: Place<'_>, release: Release) -> Result<Expected> {
        require_guests()?;
        let folder = std::path::absolute(world.folder.join("clients"))?;
        fs::create_dir_all(&folder)?;
        let mut expected = Expected { folder, round: 0, release, views: BTreeMap::new() };
        place.on_client(|| {
            let mut client = Client::new(place, &expected.folder, place.nodes()?[0], 0)?;
            services::create(&mut client)?;
            expected.change(&mut client)
        })?;
        Ok(expected)
    }

    /// Compares all nodes with what is expected, and then changes every part.
    fn check_after(&mut self, operation: Operation, place: Place<'_>) -> Result<()> {
        println!("== after {operation:?}");
        let check = || {
            let nodes = place.nodes()?;
            for &node in &nodes {
                let mut client = Client::new(place, &self.folder, node, self.round)?;
                for part in self.parts() {
                    let compared = self.compare(&part, &mut client, operation);
                    compared.with_context(|| format!("{} at node {node}", part.name))?;
                }
            }
            self.round += 1;
            if operation == Operation::Upgrade {
                self.release = Release::Current;
            }
            // The nodes take turns, so that followers get changes too.
            let node = nodes[self.round as usize % nodes.len()];
            self.change(&mut Client::new(place, &self.folder, node, self.round)?)
        };
        place.on_client(check).with_context(|| format!("after {operation:?}"))
    }

    /// The parts that the cluster can have.
    fn parts(&self) -> Vec<Part> {
        parts::all().filter(|part| !part.is_new || self.release == Release::Current).collect()
    }

    fn compare(&self, part: &Part, client: &mut Client<'_>, operation: Operation) -> Result<()> {
        let (before, found) = (&self.views[part.name], read(part, client)?);
        ensure!((part.holds)(before, &found, operation), "{}", difference(before, &found));
        Ok(())
    }

    fn change(&mut self, client: &mut Client<'_>) -> Result<()> {
        for part in self.parts() {
            (part.change)(client).with_context(|| format!("changing {}", part.name))?;
        }
        for part in self.parts() {
            let view = read(&part, client).with_context(|| format!("reading {}", part.name))?;
            let before = self.views.insert(part.name, view.clone());
            // Otherwise the comparison of this part would prove nothing.
            ensure!(part.is_constant || before != Some(view), "{} has not changed", part.name);
        }
        Ok(())
    }

    /// Writes so much through a node that the log before it is replaced by a snapshot.
    fn write_past_the_log(&self, place: Place<'_>, node: u16) -> Result<()> {
        place.on_client(|| {
            let mut client = Client::new(place, &self.folder, node, self.round)?;
            let write = redis::Cmd::set("filler", "x".repeat(MISSED_WRITE_BYTES));
            (0..MISSED_WRITES).try_for_each(|_| client.query(&write).map(drop))
        })
    }

    /// Checks that a node has caught up from a snapshot since it has started.
    fn expect_snapshot(&self, place: Place<'_>, node: u16) -> Result<()> {
        let metrics =
            || Client::new(place, &self.folder, node, self.round)?.text("GET", "/metrics", "");
        let has_none = place.on_client(metrics)?.contains("\ncoterie_snapshots_installed_total 0");
        ensure!(!has_none, "node {node} has caught up from the log");
        Ok(())
    }
}

/// A request that fails is repeated, but any answer counts.
fn read(part: &Part, client: &mut Client<'_>) -> Result<Value> {
    wait::retry("it answers", SERVES_WITHIN, || (part.read)(client))
}

/// Both values around the first place at which they differ.
fn difference(before: &Value, after: &Value) -> String {
    let [before, after] = [before, after].map(Value::to_string);
    let same = before.chars().zip(after.chars()).take_while(|(old, new)| old == new).count();
    let [before, after] = [before, after]
        .map(|text| String::from_iter(text.chars().skip(same.saturating_sub(100)).take(400)));
    format!("it was … {before}\nand is … {after}")
}
