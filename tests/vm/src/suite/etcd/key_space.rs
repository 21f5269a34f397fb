//! Clients of etcd's JSON gateway, of Redis and of HTTP share one key space, which survives a power failure.

use std::io::{BufRead, BufReader};

use anyhow::{Context, Result, ensure};
use api::transport::Credentials;
use base64ct::{Base64, Encoding};
use harness::http::Client;
use harness::leftovers;
use harness::{Cluster, ELECTION_WITHIN, TIMEOUT, resp};
use serde_json::{Value, json};

use crate::suite::snapshots::EVERY;
use crate::suite::{NODES, World};

const SCRIPT: &str = "redis.call('SET', KEYS[1], ARGV[1]) \
    return redis.call('HINCRBY', KEYS[2], 'runs', 1)";
const LONG_LEASE: u64 = 1;
const SHORT_LEASE: u64 = 2;
/// The keys and values of all events. A deletion has no value.
const CHANGES: [(&str, Option<&str>); 7] = [
    ("k/a", Some("etcd")),
    ("k/a", Some("redis")),
    ("k/a", Some("http")),
    ("k/a", Some("script")),
    ("k/long", Some("leased")),
    ("k/short", Some("leased")),
    ("k/short", None),
];

fn encoded(text: &str) -> String {
    Base64::encode_string(text.as_bytes())
}

fn call(cluster: &Cluster, node: u16, path: &str, request: &Value) -> Result<Value> {
    let client = Client::new(cluster.etcd_port(node), TIMEOUT);
    client.call("POST", &format!("/v3/{path}"), &request.to_string())
}

/// Returns the revision of the write.
fn put(cluster: &Cluster, key: &str, value: &str, lease: u64) -> Result<Value> {
    let request = json!({"key": encoded(key), "value": encoded(value), "lease": lease});
    Ok(call(cluster, 1, "kv/put", &request)?["header"]["revision"].take())
}

fn run_script(cluster: &Cluster) -> Result<u64> {
    let words = [SCRIPT, "2", "k/a", "hash", "script"];
    Ok(redis::cmd("EVAL").arg(&words).query(&mut cluster.redis(2)?)?)
}

/// Watches the prefix `k/`.
fn watch(cluster: &Cluster, node: u16, start: &Value) -> Result<impl BufRead> {
    let range = json!({"key": encoded("k/"), "range_end": encoded("k0"), "start_revision": start});
    let url = format!("http://127.0.0.1:{}/v3/watch", cluster.etcd_port(node));
    let response = Credentials::default()
        .agent(ELECTION_WITHIN)
        .post(url)
        .send(json!({"create_request": range}).to_string())?;
    Ok(BufReader::new(response.into_body().into_reader()))
}

/// Reads the events of [`CHANGES`].
fn read_changes(watch: impl BufRead) -> Result<Vec<Value>> {
    let (mut lines, mut events) = (watch.lines(), Vec::new());
    while events.len() < CHANGES.len() {
        let response: Value = serde_json::from_str(&lines.next().context("the watch has ended")??)?;
        println!("{response}");
        events.extend(response["result"]["events"].as_array().into_iter().flatten().cloned());
    }
    let found = events.iter().map(|it| json!([it["kv"]["key"], it["kv"]["value"]]));
    let wanted = CHANGES.map(|(key, value)| json!([encoded(key), value.map(encoded)]));
    ensure!(found.eq(wanted), "the events are not {CHANGES:?}");
    Ok(events)
}

/// All three protocols return this value, and its `mod_revision` is its `ETag`.
fn expect_everywhere(cluster: &Cluster, node: u16, key: &str, value: &str) -> Result<()> {
    cluster.expect(&[node], key, value)?;
    let item = &call(cluster, node, "kv/range", &json!({"key": encoded(key)}))?["kvs"][0];
    ensure!(item["value"] == encoded(value), "{key} is {item}");
    let url = format!("http://127.0.0.1:{}/v1/kv/{key}", cluster.http_port(node));
    let mut response = Credentials::default().agent(TIMEOUT).get(url).call()?;
    ensure!(response.body_mut().read_to_string()? == value, "HTTP has another value of {key}");
    let tag = response.headers().get("etag").context("no ETag")?.to_str()?;
    ensure!(item["mod_revision"] == tag.trim_matches('"'), "{item} has the ETag {tag}");
    Ok(())
}

/// Each protocol and a script write a key while it is watched. Then all machines are killed.
pub fn is_shared(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    cluster.write(1, "early", "before etcd's first request")?;
    let first = put(&cluster, "k/a", "etcd", 0)?;
    expect_everywhere(&cluster, 2, "early", "before etcd's first request")?;
    expect_everywhere(&cluster, 2, "k/a", "etcd")?;
    let live = watch(&cluster, 3, &first)?;
    resp::set(&mut cluster.redis(2)?, "k/a", "redis")?;
    cluster.http(3).request("PUT", "/v1/kv/k/a", "http")?.ok()?;
    ensure!(run_script(&cluster)? == 1, "the script has not counted to 1");
    for (key, lease, ttl_s) in [("k/long", LONG_LEASE, 600), ("k/short", SHORT_LEASE, 2)] {
        call(&cluster, 2, "lease/grant", &json!({"ID": lease, "TTL": ttl_s}))?;
        put(&cluster, key, "leased", lease)?;
    }
    let events = read_changes(live)?;

    leftovers::kill_all(&Vec::from_iter(cluster.machines()?.into_iter().map(|(_, pid)| pid)))?;
    cluster.control_each("start", &NODES)?;
    for node in NODES {
        cluster.write(node, "restarted", "yes")?;
        expect_everywhere(&cluster, node, "k/a", "script")?;
        expect_everywhere(&cluster, node, "k/long", "leased")?;
        ensure!(read_changes(watch(&cluster, node, &first)?)? == events, "the history has changed");
    }
    let old = call(&cluster, 3, "kv/range", &json!({"key": encoded("k/a"), "revision": first}))?;
    ensure!(old["kvs"][0] == events[0]["kv"], "the first revision is now {old}");
    ensure!(run_script(&cluster)? == 2, "the hash is lost");
    call(&cluster, 3, "lease/revoke", &json!({"ID": LONG_LEASE}))?;
    for key in ["k/long", "k/short"] {
        ensure!(resp::get(&mut cluster.redis(1)?, key)?.is_none(), "{key} has outlived its lease");
    }
    Ok(())
}

/// Revisions that an import has skipped, the history and a lease reach a new member and a restored cluster.
pub fn outlasts_operations(world: &mut World) -> Result<()> {
    const SKIPPED: u64 = 5_000_000_000_000;
    let old = world.boot(&["--append", EVERY])?;
    call(&old, 1, "kv/compaction", &json!({"revision": SKIPPED, "coterie_skip": true}))?;
    call(&old, 1, "lease/grant", &json!({"ID": LONG_LEASE, "TTL": 600}))?;
    let first = json!({"key": encoded("k"), "revision": put(&old, "k", "first", 0)?});
    (0..700).try_for_each(|_| put(&old, "k", "later", LONG_LEASE).map(drop))?;
    old.run(&["add"])?;
    old.run(&["remove", "3"])?;
    let last = put(&old, "k", "last", LONG_LEASE)?;
    expect_everywhere(&old, 4, "k", "last")?;
    let past = call(&old, 4, "kv/range", &first)?;
    ensure!(
        past["kvs"][0]["value"] == encoded("first") && past["header"]["revision"] == last,
        "{past}"
    );
    let members = call(&old, 4, "cluster/member/list", &json!({}))?;
    let ids = members["members"].as_array().into_iter().flatten().map(|it| &it["ID"]);
    ensure!(ids.eq(&["1", "2", "4"].map(Value::from)), "{members}");

    let (file, new) = (old.folder().join("backup.tar").display().to_string(), world.cluster()?);
    old.run(&["backup", &file])?;
    let lost = put(&old, "k", "lost", 0)?;
    old.run(&["down"])?;
    new.restore(&file)?;
    expect_everywhere(&new, 2, "k", "last")?;
    let resumed = watch(&new, 2, &lost)?.lines().nth(1).context("the watch has ended")??;
    ensure!(resumed.contains("compact_revision"), "{resumed}");
    call(&new, 2, "lease/revoke", &json!({"ID": LONG_LEASE}))?;
    ensure!(resp::get(&mut new.redis(1)?, "k")?.is_none(), "the key has outlived its lease");
    Ok(())
}

/// The longest key and the largest value reach a restored cluster.
pub fn largest_are_backed_up(world: &mut World) -> Result<()> {
    let key = "k".repeat(base::limits::STORED_KEY_MAX_BYTES);
    let value = "v".repeat(base::limits::STORED_VALUE_MAX_BYTES);
    let old = world.boot(&[])?;
    for key in ["k", &key] {
        put(&old, key, &value, 0)?;
    }
    let (file, new) = (old.folder().join("backup.tar").display().to_string(), world.cluster()?);
    old.run(&["backup", &file])?;
    old.run(&["down"])?;
    new.restore(&file)?;
    for key in ["k", &key] {
        let found = call(&new, 2, "kv/range", &json!({"key": encoded(key)}))?;
        ensure!(found["kvs"][0]["value"] == encoded(&value), "a value is not restored");
    }
    Ok(())
}
