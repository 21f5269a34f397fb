//! The parts that are collections, each with a packed value and a tree, and the other databases.

use std::ops::Range;

use anyhow::Result;
use serde_json::{Value, json};

use super::client::Client;
use super::parts::Part;
use super::store::{BINARY_KEY, TTL, expires};

/// Each round adds so many elements to the large collections. A packed value has at most 128.
const GROWTH: u32 = 150;

pub const HASHES: Part = Part::new("hashes", change_hashes, |client| {
    read(client, &["HGETALL hash", "HGETALL hash:large", "HGETALL coterie:ready"])
});
pub const SORTED_SETS: Part = Part::new("sorted sets", change_sorted_sets, |client| {
    read(client, &["ZRANGE scores 0 -1 WITHSCORES", "ZRANGE scores:large 0 -1 WITHSCORES"])
});
pub const LISTS: Part = Part::new("lists", change_lists, |client| {
    // The last release has no command that reads a whole list.
    let small = (0..=2 * (client.round + 1)).map(|place| format!("LINDEX list {place}"));
    let large = (0..=client.round).map(|it| format!("LINDEX list:large {}", it * GROWTH));
    read(client, &Vec::from_iter(small.chain(large)))
});
pub const SETS: Part = Part {
    is_new: true,
    ..Part::new("sets", change_sets, |client| {
        read(client, &["SORT set ALPHA", "SORT set:large ALPHA"])
    })
};
pub const QUEUES: Part = Part {
    is_new: true,
    ..Part::new("queues", move_jobs, |client| {
        read(client, &["LRANGE jobs 0 -1", "LRANGE taken 0 -1"])
    })
};
pub const DATABASES: Part =
    Part { is_new: true, ..Part::new("databases", change_databases, read_databases) };

/// For each command: the type of its key, whether that expires, and the reply.
fn read(client: &mut Client<'_>, commands: &[impl AsRef<str>]) -> Result<Value> {
    let view = |command: &str| {
        let key = command.split(' ').nth(1).unwrap_or_default();
        Ok(json!([
            client.redis(&format!("TYPE {key}"))?,
            expires(client, key)?,
            client.redis(command)?
        ]))
    };
    commands.iter().map(AsRef::as_ref).map(view).collect()
}

/// The numbers of this round's elements.
fn numbers(client: &Client<'_>) -> Range<u32> {
    client.round * GROWTH..(client.round + 1) * GROWTH
}

fn members(client: &Client<'_>) -> String {
    Vec::from_iter(numbers(client).map(|it| format!("m{it}"))).join(" ")
}

/// Pairs of numbers, whose order is not that of their insertion.
fn pairs(client: &Client<'_>) -> String {
    Vec::from_iter(numbers(client).map(|it| format!("{} {it}", it * 7_919 % 10_007))).join(" ")
}

fn run(client: &mut Client<'_>, lines: &[&str]) -> Result<()> {
    lines.iter().try_for_each(|line| client.redis(line).map(drop))
}

fn change_hashes(client: &mut Client<'_>) -> Result<()> {
    let round = client.round;
    client.query(redis::cmd("HSET").arg("hash").arg(round).arg(BINARY_KEY).arg("").arg(round))?;
    client.redis(&format!("HSET hash:large {}", pairs(client)))?;
    run(client, &[&format!("EXPIRE hash {TTL}"), &format!("EXPIRE hash:large {TTL}")])?;
    // `coterie` reads this key to find out whether a node serves.
    client.redis("HINCRBY coterie:ready rounds 1").map(drop)
}

fn change_sorted_sets(client: &mut Client<'_>) -> Result<()> {
    let round = client.round;
    client.redis(&format!("ZADD scores -{round}.25 m{round} inf top 1e-300 tiny"))?;
    run(client, &[&format!("ZADD scores:large {}", pairs(client)), "ZPOPMIN scores:large 3"])
}

fn change_lists(client: &mut Client<'_>) -> Result<()> {
    let round = client.round;
    run(
        client,
        &[
            &format!("LPUSH list a{round} b{round}"),
            &format!("LPUSH list:large {}", members(client)),
        ],
    )
}

fn change_sets(client: &mut Client<'_>) -> Result<()> {
    client.redis(&format!("SADD set {}", client.round))?;
    run(client, &[&format!("SADD set:large {}", members(client)), "SPOP set:large 3"])
}

fn move_jobs(client: &mut Client<'_>) -> Result<()> {
    client.redis(&format!("LPUSH jobs {}", members(client)))?;
    run(client, &["BRPOP jobs 1", "BLMOVE jobs taken RIGHT LEFT 1"])
}

/// The keys have the names of keys in database 0.
fn change_databases(client: &mut Client<'_>) -> Result<()> {
    let expiring = format!("SETEX expiring {TTL} other{}", client.round);
    run(client, &["COPY set:large set DB 15 REPLACE", "SELECT 1", &expiring, "SELECT 0"])
}

fn read_databases(client: &mut Client<'_>) -> Result<Value> {
    let mut views = Vec::new();
    for (database, command) in [(1, "GET expiring"), (15, "SORT set ALPHA"), (2, "EXISTS set")] {
        client.redis(&format!("SELECT {database}"))?;
        let view =
            client.redis("KEYS *").and_then(|keys| Ok(json!([keys, read(client, &[command])?])));
        client.redis("SELECT 0")?;
        views.push(view?);
    }
    Ok(views.into())
}
