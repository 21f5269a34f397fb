//! A power failure of all nodes at once, under load.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::leftovers;
use harness::threads::{self, Stop};
use harness::{Cluster, resp};
use redis::Connection;

use super::World;

/// The number of clients, two per node.
const WRITERS: u16 = 6;
/// How long they write before the power failure.
const LOAD: Duration = Duration::from_secs(2);
/// With fewer acknowledged writes, the test would prove little.
const ACKNOWLEDGED_MIN: usize = 30;

/// What a client knows about its writes.
#[derive(Debug, Default)]
struct History {
    /// The acknowledged keys with their values.
    written: BTreeMap<String, String>,
    /// The value that the last acknowledged increment returned.
    counted: u64,
    /// Increments that failed, but may have been executed.
    uncertain: u64,
}

/// All machines are killed at once. After their restart, every acknowledged write must be there.
pub fn all_at_once(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    let machines = cluster.machines()?;
    ensure!(machines.len() == 3, "three machines should run: {machines:?}");
    let pids: Vec<_> = machines.iter().map(|(_, pid)| *pid).collect();

    let write = |writer, stop: &Stop| write_until(&cluster, writer, stop);
    let ((), hitests) = threads::during(0..WRITERS, write, || {
        std::thread::sleep(LOAD);
        leftovers::kill_all(&pids)
    })?;
    let acknowledged: usize = hitests.iter().map(|history| history.written.len()).sum();
    println!("{acknowledged} writes were acknowledged when the power failed");
    ensure!(acknowledged >= ACKNOWLEDGED_MIN, "only {acknowledged} were acknowledged");

    cluster.control_each("start", &[1, 2, 3])?;
    cluster.leader(None)?;
    cluster.write(1, "light", "again")?;
    for (writer, history) in (0..).zip(&hitests) {
        // Each client's writes are read through a different node than the one that it used.
        check(&mut cluster.redis(node_of(writer + 1))?, writer, history)?;
    }
    Ok(())
}

fn node_of(writer: u16) -> u16 {
    writer % 3 + 1
}

fn counter(writer: u16) -> String {
    format!("counter:{writer}")
}

/// Writes until `stop` is set or the node is gone. Keys and values are unique.
fn write_until(cluster: &Cluster, writer: u16, stop: &Stop) -> Result<History> {
    let mut connection = cluster.redis(node_of(writer))?;
    let mut history = History::default();
    for number in (0..).take_while(|_| !stop.is_set()) {
        let (key, value) = (format!("w{writer}:{number}"), format!("{writer}/{number}"));
        match resp::set(&mut connection, &key, &value) {
            Ok(()) => history.written.insert(key, value),
            Err(_) => break,
        };
        match redis::cmd("INCR").arg(counter(writer)).query::<u64>(&mut connection) {
            Ok(value) => {
                ensure!(
                    value == history.counted + 1,
                    "{} was incremented once, from {} to {value}",
                    counter(writer),
                    history.counted
                );
                history.counted = value;
            }
            Err(_) => {
                history.uncertain += 1;
                break;
            }
        }
    }
    Ok(history)
}

/// Checks that all acknowledged writes are there, and that the counter has a possible value.
fn check(connection: &mut Connection, writer: u16, history: &History) -> Result<()> {
    let entries: Vec<_> = history.written.iter().collect();
    for some in entries.chunks(100) {
        let keys: Vec<_> = some.iter().map(|(key, _)| key).collect();
        let found: Vec<Option<String>> = redis::cmd("MGET").arg(keys).query(connection)?;
        for ((key, value), found) in some.iter().zip(&found) {
            ensure!(
                found.as_ref() == Some(*value),
                "{key} was acknowledged as '{value}' and is {found:?}"
            );
        }
    }
    let value = resp::get(connection, &counter(writer))?;
    let value: u64 = value.context("no counter")?.parse()?;
    let range = history.counted..=history.counted + history.uncertain;
    ensure!(range.contains(&value), "{} is {value}, not in {range:?}", counter(writer));
    Ok(())
}
