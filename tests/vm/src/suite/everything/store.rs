//! The parts that are in the store: strings, etcd's leases and revisions, scripts and settings.

use anyhow::{Context, Result};
use base64ct::{Base64, Encoding};
use serde_json::{Value, json};

use super::client::Client;
use super::parts::{Operation, Part};

/// Longer than the test, in seconds.
pub const TTL: u64 = 100_000;
pub const BINARY_KEY: &[u8] = b"binary \0\xff\r\n";

pub const STRINGS: Part = Part::new("strings", change_strings, read_strings);
pub const LEASES: Part = Part::new("leases", grant_lease, read_leases);
pub const OTHERS: [Part; 4] = [
    Part::new("revisions", put_twice, |client| Ok(range(client, "etcd/")?["kvs"].take())),
    Part {
        // A backup has no history, and a client that asks for it must be told so.
        holds: |before, after, operation| match operation {
            Operation::Restore => after == "compacted",
            _ => before == after,
        },
        ..Part::new("history", |_| Ok(()), read_history)
    },
    Part::new("scripts", load_script, run_scripts),
    Part::new("notifications", change_notifications, |client| {
        client.redis("CONFIG GET notify-keyspace-events")
    }),
];

fn change_strings(client: &mut Client<'_>) -> Result<()> {
    let round = client.round;
    client.query(&redis::Cmd::set(BINARY_KEY, [&[0, 0xff][..], &round.to_le_bytes()].concat()))?;
    client.query(&redis::Cmd::set("long", format!("{round:08}").repeat(25_000)))?;
    client.query(&redis::Cmd::set("empty", ""))?;
    for line in ["INCR counter", "APPEND log x", &format!("SETEX expiring {TTL} {round}")] {
        client.redis(line)?;
    }
    client.redis("SET deleted x")?;
    client.redis("DEL deleted").map(drop)
}

fn read_strings(client: &mut Client<'_>) -> Result<Value> {
    let mut keys = client.redis("KEYS *")?;
    keys.as_array_mut().context("no keys")?.sort_by_key(Value::to_string);
    let values = client.redis("MGET empty counter log expiring deleted long")?;
    let expiry = [expires(client, "expiring")?, expires(client, "counter")?];
    Ok(json!([keys, client.query(&redis::Cmd::get(BINARY_KEY))?, expiry, values]))
}

/// Whether a key has nearly all of [`TTL`] left.
pub fn expires(client: &mut Client<'_>, key: &str) -> Result<bool> {
    Ok(has_most_left(client.redis(&format!("TTL {key}"))?.as_u64()))
}

fn has_most_left(seconds: Option<u64>) -> bool {
    seconds.is_some_and(|seconds| (TTL - 3_600..=TTL).contains(&seconds))
}

fn encoded(text: &str) -> String {
    Base64::encode_string(text.as_bytes())
}

/// The keys below a prefix that ends with a slash.
fn range(client: &Client<'_>, prefix: &str) -> Result<Value> {
    let end = prefix.replace('/', "0");
    client.etcd("kv/range", &json!({"key": encoded(prefix), "range_end": encoded(&end)}))
}

fn grant_lease(client: &mut Client<'_>) -> Result<()> {
    let (id, key) = (client.round + 1, encoded(&format!("leased/{}", client.round)));
    client.etcd("lease/grant", &json!({"ID": id, "TTL": TTL}))?;
    client.etcd("kv/put", &json!({"key": key, "value": key, "lease": id}))?;
    // From the third round on, revoking must take a key along that has been through an operation.
    if id > 2 {
        client.etcd("lease/revoke", &json!({"ID": id - 1}))?;
    }
    Ok(())
}

fn read_leases(client: &mut Client<'_>) -> Result<Value> {
    let first = client.etcd("lease/timetolive", &json!({"ID": 1, "keys": true}))?;
    let is_alive = has_most_left(first["TTL"].as_str().and_then(|it| it.parse().ok()));
    let mut leases = client.etcd("lease/leases", &json!({}))?["leases"].take();
    leases.as_array_mut().context("no leases")?.sort_by_key(Value::to_string);
    let keys = range(client, "leased/")?["kvs"].take();
    let counts = [&keys, &leases].map(|it| it.as_array().map(Vec::len));
    anyhow::ensure!(is_alive && counts[0] == counts[1], "{first}, {leases}, {keys}");
    Ok(json!([first["grantedTTL"], first["keys"], leases, keys]))
}

fn put_twice(client: &mut Client<'_>) -> Result<()> {
    let key = encoded(&format!("etcd/{}", client.round));
    for value in ["first", "second"] {
        client.etcd("kv/put", &json!({"key": key, "value": encoded(value)}))?;
    }
    Ok(())
}

/// The first value of the latest key of [`put_twice`].
fn read_history(client: &mut Client<'_>) -> Result<Value> {
    let key = encoded(&format!("etcd/{}", client.round));
    let created =
        client.etcd("kv/range", &json!({"key": key}))?["kvs"][0]["create_revision"].take();
    match client.etcd("kv/range", &json!({"key": key, "revision": created})) {
        Err(error) if error.to_string().contains("has been compacted") => Ok("compacted".into()),
        past => Ok(past?["kvs"].take()),
    }
}

fn load_script(client: &mut Client<'_>) -> Result<()> {
    let source = format!("return {{{}, redis.call('HLEN', KEYS[1])}}", client.round);
    let digest = client.query(redis::cmd("SCRIPT").arg("LOAD").arg(source))?;
    let digest = digest.as_str().context("no digest")?;
    client.redis(&format!("HSET scripts {} {digest}", client.round)).map(drop)
}

fn run_scripts(client: &mut Client<'_>) -> Result<Value> {
    let digests: Vec<String> = serde_json::from_value(client.redis("HVALS scripts")?)?;
    digests.iter().map(|digest| client.redis(&format!("EVALSHA {digest} 1 scripts"))).collect()
}

fn change_notifications(client: &mut Client<'_>) -> Result<()> {
    let events = ["Kg", "Ex"][client.round as usize % 2];
    client.redis(&format!("CONFIG SET notify-keyspace-events {events}")).map(drop)
}
