//! Full stores.

use anyhow::{Result, bail, ensure};
use harness::{Cluster, resp};
use redis::{Connection, RedisResult};

use super::World;

/// The smallest disk size. It limits the store, because a snapshot of everything that fits in memory would
/// not fit on the disk.
const SMALLEST: [&str; 2] = ["--disk-size", "16"];
/// The lengths of the values, in turn.
const VALUE_BYTES: [usize; 4] = [100, 1_000, 30_000, 300_000];
/// More writes than fit in the log on such a disk.
const WRITES_MAX: usize = 2_000;

/// A full store refuses writes. It loses nothing, neither when all nodes lose power nor when all keys are
/// rewritten many times. Deleting keys makes room.
pub fn full(world: &mut World) -> Result<()> {
    let cluster = world.boot(&SMALLEST)?;
    let connection = &mut cluster.redis(1)?;
    let count = fill(connection, 0)?;
    ensure!(count > VALUE_BYTES.len(), "refused after {count} writes");
    for round in 1..WRITES_MAX / count + 2 {
        rewrite(connection, count, round)?;
    }
    let last = WRITES_MAX / count + 1;
    check(&cluster, count, last)?;
    cluster.control_each("kill", &[1, 2, 3])?;
    cluster.up(&[])?;
    check(&cluster, count, last)?;

    let connection = &mut cluster.redis(2)?;
    let refused = set(connection, "more", &value(3, 0));
    let code = refused.as_ref().err().map(resp::code);
    ensure!(code.as_deref() == Some("OOM"), "a full store answers {code:?}");
    let removed: usize = redis::cmd("DEL").arg(key(3)).query(connection)?;
    ensure!(removed == 1, "a full store removes nothing");
    set(connection, "more", &value(3, 0))?;
    redis::cmd("FLUSHALL").query::<()>(connection)?;
    let again = fill(connection, last)?;
    ensure!(again == count, "an empty store takes {again} writes, and took {count}");
    Ok(())
}

fn key(number: usize) -> String {
    format!("key-{number}")
}

fn value(number: usize, round: usize) -> String {
    format!("{round}:{}", "x".repeat(VALUE_BYTES[number % VALUE_BYTES.len()]))
}

fn set(connection: &mut Connection, key: &str, value: &str) -> RedisResult<()> {
    redis::cmd("SET").arg(key).arg(value).query(connection)
}

/// Writes until a write is refused because the store is full. Returns the number of acknowledged writes.
fn fill(connection: &mut Connection, round: usize) -> Result<usize> {
    for number in 0..WRITES_MAX {
        if let Err(error) = set(connection, &key(number), &value(number, round)) {
            println!("write {number} is refused: {error}");
            ensure!(resp::code(&error) == "OOM", "refused with {error}");
            return Ok(number);
        }
    }
    bail!("more than a snapshot can hold was acknowledged")
}

/// Rewrites all keys with values of the same length. Deletes each key first, because there may be no room for
/// both values.
fn rewrite(connection: &mut Connection, count: usize, round: usize) -> Result<()> {
    for number in 0..count {
        redis::cmd("DEL").arg(key(number)).query::<()>(connection)?;
        set(connection, &key(number), &value(number, round))?;
    }
    Ok(())
}

/// Checks that every node has all keys.
fn check(cluster: &Cluster, count: usize, round: usize) -> Result<()> {
    for node in [1, 2, 3] {
        let mut connection = cluster.redis(node)?;
        for number in 0..count {
            let found = resp::get(&mut connection, &key(number))?;
            let is_right = found.as_ref() == Some(&value(number, round));
            ensure!(is_right, "node {node} does not have write {round} of key-{number}");
        }
    }
    Ok(())
}
