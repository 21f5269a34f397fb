//! The write latency of a steady client during heavy work on a large store.

use std::time::Duration;

use anyhow::Context;
use redis::Connection;

use super::{Size, boot};
use crate::bench::figures::{Figures, Target};
use crate::bench::steady::{self, during};
use crate::bench::{load, machines};
use launcher::cluster::state::Folder;
use launcher::cluster::{client, members};
use launcher::{clock, interrupt};

const TIMEOUT: Duration = Duration::from_secs(30);
const VALUE_BYTES: usize = 1024;
/// The memory of one value with its key.
const STORED_BYTES: usize = 1152;
/// How much of the store is filled, in percent: 1 GiB of values in machines of 2 GiB.
const FILLED_PERCENT: usize = 72;
const BATCH: usize = 100;
/// How long to wait for a snapshot to start.
const BEGINS_WITHIN: Duration = Duration::from_secs(600);

pub(super) fn measure(size: &Size, calm: Duration, figures: &mut Figures) -> anyhow::Result<()> {
    let description = boot(size.memory_mib, size.disk_mib, None)?;
    let leader = machines::leader(&description)?;
    let port = description.resp_port(leader);
    let mut connection = load::open(port, TIMEOUT)?;
    let count = capacity(&mut connection)? / 100 * FILLED_PERCENT / STORED_BYTES;
    figures.condition("large store", format!("{count} values of 1 KiB, {}", steady::describe()));
    write_all(&mut connection, count)?;

    let (_, before) = during(port, || pause(calm))?;
    figures.add("write_p99_before_ms", before, "ms", None);
    let mut note =
        |name, p99: f64| figures.add(name, p99 - before, "ms", Some(Target::AtMost(50.0)));
    let (joined, p99) = during(port, join)?;
    note("write_p99_more_while_a_node_catches_up_ms", p99);
    // Rewrite data until a snapshot is due.
    let http = description.http_port(leader);
    write_until_snapshot(&mut connection, http, count)?;
    let (_, p99) = during(port, || {
        while is_snapshot_under_way(http)? {
            pause(Duration::from_millis(100))?;
        }
        Ok(())
    })?;
    note("write_p99_more_during_a_snapshot_ms", p99);
    let (_, p99) = during(port, || {
        redis::cmd("FLUSHALL").query::<()>(&mut connection)?;
        pause(Duration::from_secs(10))
    })?;
    note("write_p99_more_during_flushall_ms", p99);
    figures.add("new_node_votes_after_s", joined, "s", Some(Target::AtMost(90.0)));
    Ok(())
}

/// The capacity of the cluster in bytes.
fn capacity(connection: &mut Connection) -> anyhow::Result<usize> {
    let info: String = redis::cmd("INFO").arg("memory").query(connection)?;
    let bytes = info.lines().find_map(|line| line.strip_prefix("maxmemory:"));
    Ok(bytes.context("no maxmemory in the answer to INFO")?.trim().parse()?)
}

fn pause(span: Duration) -> anyhow::Result<()> {
    std::thread::sleep(span);
    interrupt::check()
}

fn write_some(connection: &mut Connection, numbers: std::ops::Range<usize>) -> anyhow::Result<()> {
    let value = [b'v'; VALUE_BYTES];
    let mut command = redis::cmd("MSET");
    for number in numbers {
        command.arg(format!("{number:08}")).arg(&value[..]);
    }
    Ok(command.query(connection)?)
}

fn write_all(connection: &mut Connection, count: usize) -> anyhow::Result<()> {
    for first in (0..count).step_by(BATCH) {
        interrupt::check()?;
        write_some(connection, first..count.min(first + BATCH))?;
        if first % (count / 10 / BATCH * BATCH).max(BATCH) == 0 {
            eprintln!("wrote {first} of {count} values");
        }
    }
    Ok(())
}

fn is_snapshot_under_way(http_port: u16) -> anyhow::Result<bool> {
    let text = client::text(http_port, "/metrics")?;
    let line = text.lines().find_map(|line| line.strip_prefix("coterie_snapshot_is_under_way "));
    Ok(line.context("no coterie_snapshot_is_under_way in the metrics")? != "0")
}

fn write_until_snapshot(
    connection: &mut Connection,
    http_port: u16,
    count: usize,
) -> anyhow::Result<()> {
    let deadline = clock::now() + BEGINS_WITHIN;
    for first in (0..count).step_by(BATCH).cycle() {
        write_some(connection, first..count.min(first + BATCH))?;
        if first % (50 * BATCH) == 0 && is_snapshot_under_way(http_port)? {
            return Ok(());
        }
        anyhow::ensure!(clock::now() < deadline, "no snapshot was started");
        interrupt::check()?;
    }
    Ok(())
}

/// Adds a node. Returns the time until it is a voting member, in seconds.
fn join() -> anyhow::Result<f64> {
    let started = clock::now();
    members::add_one(Folder::of(machines::NAME)?)?;
    Ok((clock::now() - started).as_secs_f64())
}
