//! How soon a change of the registry reaches the data planes of 32 nodes.
//!
//! Nothing is polled. A node answers a watch once its data plane has the change, so the time from sending the
//! change to the last answer is an upper bound. It includes the work of answering, for which all nodes share
//! the host's processors. The figures with one watch show how much that adds.

use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use serde_json::json;

use super::Effort;
use super::nodes::Api;
use crate::bench::figures::Target::AtMost;
use crate::bench::figures::{Figures, percentile};
use crate::bench::machines;
use crate::cluster::state::Services;
use crate::cluster::up::Options;
use crate::{clock, interrupt};

/// The time for each watch to be set up before the change, and some for all of them.
const SET_UP_EACH: Duration = Duration::from_millis(3);
const SET_UP_ALL: Duration = Duration::from_millis(30);

pub(super) fn measure(figures: &mut Figures, effort: Effort) -> anyhow::Result<()> {
    let (nodes, changes) = effort.choose((5, 10), (32, 100));
    eprintln!("booting {nodes} nodes");
    let options =
        Options { nodes: Some(nodes), services: Some(Services::Raft), ..Options::default() };
    let description = machines::boot(machines::NAME, &options)?;
    eprintln!("timing changes of the registry");
    figures.condition(
        "change",
        format!(
            "{nodes} nodes without a ledger, {changes} changes of an instance; from sending the PUT to the \
             leader until the last answer to long polls, one on every node, or one on each node in turn"
        ),
    );
    let writer = Api::of(&description, machines::leader(&description)?);
    let watchers: Vec<_> =
        description.node_numbers().map(|node| Api::of(&description, node)).collect();
    let created = writer.put("services/orders", &json!({ "check": { "enabled": false } }))?;
    let mut version = created["version"].as_u64().context("no version")?;
    // This opens the connections, and lets QEMU translate the code.
    for _ in 0..3 {
        time_change(&writer, &watchers, &mut version)?;
    }
    let (mut all_ms, mut one_ms) = (Vec::new(), Vec::new());
    for one in watchers.chunks(1).cycle().take(changes) {
        interrupt::check()?;
        all_ms.push(time_change(&writer, &watchers, &mut version)?);
        one_ms.push(time_change(&writer, one, &mut version)?);
    }
    figures.add("change_on_all_nodes_p50_ms", percentile(&mut all_ms, 50.0), "ms", None);
    figures.add(
        "change_on_all_nodes_p99_ms",
        percentile(&mut all_ms, 99.0),
        "ms",
        Some(AtMost(100.0)),
    );
    figures.add("change_on_one_node_p50_ms", percentile(&mut one_ms, 50.0), "ms", None);
    figures.add("change_on_one_node_p99_ms", percentile(&mut one_ms, 99.0), "ms", None);
    Ok(())
}

/// Changes the registry, which has this version. Returns the milliseconds until all watchers know it.
fn time_change(writer: &Api, watchers: &[Api], version: &mut u64) -> anyhow::Result<f64> {
    let seen = *version;
    let watch = |watcher: &Api| {
        let answer = watcher.get(&format!("services/orders?watch={seen}&timeout=10"))?;
        ensure!(answer["version"].as_u64() > Some(seen), "a change has not arrived within 10 s");
        Ok(clock::now())
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> =
            watchers.iter().map(|watcher| scope.spawn(move || watch(watcher))).collect();
        std::thread::sleep(SET_UP_ALL + SET_UP_EACH * watchers.len() as u32);
        let sent = clock::now();
        let changed = writer.register("orders", "a", 3_000 + (seen % 2) as u16)?;
        *version = changed["version"].as_u64().context("no version")?;
        let mut last = sent;
        for thread in threads {
            last = last.max(thread.join().map_err(|_| anyhow!("a watcher has panicked"))??);
        }
        Ok((last - sent).as_secs_f64() * 1e3)
    })
}
