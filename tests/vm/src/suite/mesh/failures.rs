//! Instances that die, restart or are worse than their predecessors, and what clients notice of it.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::backend::{Backend, Kind};
use harness::traffic::Load;
use harness::{Cluster, TIMEOUT, wait};
use serde_json::{Value, json};

use super::registry::{add_instance, register, wait_for_health, wait_on_all};
use crate::suite::{NODES, World};

/// A dead instance is noticed within this time, with or without traffic.
const DETECTED_WITHIN: Duration = Duration::from_secs(5);
/// How often each instance is restarted.
const ROUNDS: usize = 20;
/// Several times what the steps of the canary releases take.
const VERDICT_WITHIN: Duration = Duration::from_secs(30);

/// Instances die, restart or fail as canaries.
pub fn hidden(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    let mut instances = Vec::new();
    for (id, number) in ["a", "b", "c"].into_iter().zip(0..) {
        let backend = cluster.backend(id, number, Kind::Http)?;
        add_instance(&cluster, "orders", id, backend.port)?;
        instances.push(backend);
    }
    rolling_restart(&cluster, &mut instances).context("a rolling restart")?;
    crash_without_traffic(&cluster, &mut instances).context("a crash without traffic")?;
    crash_under_load(&cluster, &mut instances).context("a crash under load")?;
    canaries(&cluster)?;
    paused_node(&cluster, instances[0].id).context("a removal while a node is paused")
}

/// No request fails or is repeated, although a `POST` cannot be retried.
fn rolling_restart(cluster: &Cluster, instances: &mut Vec<Backend>) -> Result<()> {
    let mut received = 0;
    let load = Load::run(cluster, "POST", "orders", |load| {
        let count = instances.len();
        for turn in 0..ROUNDS * count {
            let (old, round) = (instances.remove(0), turn / count);
            let (id, port, node) = (old.id, old.port, NODES[(turn + round) % NODES.len()]);
            load.note(&format!("round {round}, instance {id} restarts through node {node}"));
            let answer = cluster.mesh(node).delete(&format!("services/orders/instances/{id}"))?;
            ensure!(answer["may_stop"] == true, "the removal of {id} is answered with {answer}");
            received += old.requests();
            drop(old);
            let new = Backend::start(id, port, Kind::Http)?;
            register(cluster, node, "orders", id, port)?;
            let what = format!("instance {id} gets requests in round {round}");
            wait::until(&what, TIMEOUT, || Ok(new.requests() > 0))?;
            instances.push(new);
        }
        Ok(())
    })?;
    load.ensure_no_failure()?;
    received += instances.iter().map(Backend::requests).sum::<u64>();
    let sent = load.successes();
    println!("{sent} requests during {ROUNDS} rounds");
    ensure!(
        received == sent,
        "clients have sent {sent} requests, and instances have received {received}"
    );
    Ok(())
}

/// The checks notice the crash, and the return.
fn crash_without_traffic(cluster: &Cluster, instances: &mut Vec<Backend>) -> Result<()> {
    let (id, port) = (instances[0].id, instances[0].port);
    wait_for_health(cluster, "orders", id, "healthy", TIMEOUT)?;
    drop(instances.remove(0));
    wait_for_health(cluster, "orders", id, "unhealthy", DETECTED_WITHIN)?;
    instances.push(Backend::start(id, port, Kind::Http)?);
    wait_for_health(cluster, "orders", id, "healthy", TIMEOUT)
}

/// The requests in progress are retried, and later ones go elsewhere.
fn crash_under_load(cluster: &Cluster, instances: &mut Vec<Backend>) -> Result<()> {
    let load = Load::run(cluster, "GET", "orders", |load| {
        load.note("before the crash");
        load.wait_for(60)?;
        let id = instances[0].id;
        load.note(&format!("after the crash of instance {id}"));
        drop(instances.remove(0));
        wait_for_health(cluster, "orders", id, "unhealthy", DETECTED_WITHIN)?;
        load.wait_for(60)
    })?;
    load.ensure_no_failure()
}

/// A version that fails a third of its requests is rolled back, and its successor is promoted.
fn canaries(cluster: &Cluster) -> Result<()> {
    let baseline = cluster.backend("v1", 3, Kind::Http)?;
    add_instance(cluster, "shop", baseline.id, baseline.port)?;
    let bad = cluster.backend("v2", 4, Kind::Faulty)?;
    release(cluster, &bad, "rolled_back", &baseline).context("a bad canary")?;
    cluster.mesh(1).delete("services/shop/instances/v2")?;
    cluster.mesh(1).delete("routes/shop/canary")?;
    let good = cluster.backend("v3", 5, Kind::Http)?;
    let load = release(cluster, &good, "promoted", &good).context("a good canary")?;
    load.ensure_no_failure().context("a good canary")
}

/// Releases a version under load. It must end in this phase, after which the `winner` gets all requests.
fn release(cluster: &Cluster, new: &Backend, phase: &str, winner: &Backend) -> Result<Load> {
    let canary = json!({
        "to": { "metadata": { "version": new.id } },
        "steps": [{ "percent": 30, "seconds": 1 }, { "percent": 50, "seconds": 1 }],
        "requests_min": 40,
        // On a busy host, latencies say nothing about a version.
        "latency_margin_ms": 5_000,
    });
    add_instance(cluster, "shop", new.id, new.port)?;
    cluster.mesh(2).change("POST", "routes/shop/canary", &canary.to_string())?;
    let path = "routes/shop/canary";
    wait_on_all(cluster, "the release runs", path, TIMEOUT, |it| it["phase"] == "running")?;
    let load = Load::run(cluster, "GET", "shop", |load| {
        load.note(&format!("during the release of {}", new.id));
        wait_on_all(cluster, "a verdict", path, VERDICT_WITHIN, |it| it["phase"] != "running")
    })?;
    let outcome = cluster.mesh(1).get(path)?;
    ensure!(outcome["phase"] == phase, "expected the phase {phase}, but got {outcome}");
    cluster.shell(3, "mesh canary")?;
    for node in NODES {
        let answers = cluster.answers(node, "shop", 8)?;
        ensure!(
            answers.iter().all(|id| id == winner.id),
            "{phase}, but node {node} uses {answers:?}"
        );
    }
    Ok(load)
}

/// A node that cannot confirm a removal is named, and no other.
fn paused_node(cluster: &Cluster, id: &str) -> Result<()> {
    let leader = cluster.leader(None)?;
    let paused = leader % 3 + 1;
    cluster.control("pause", paused)?;
    let reply = cluster.mesh(leader).request(
        "DELETE",
        &format!("services/orders/instances/{id}?timeout=1"),
        "",
    )?;
    ensure!(reply.status == 504, "node {paused} is paused, but the answer is {reply}");
    let answer: Value =
        serde_json::from_str(&reply.text).with_context(|| format!("not JSON: {reply}"))?;
    let named: Vec<_> =
        answer["waiting_for"].as_array().into_iter().flatten().map(|it| &it["node"]).collect();
    ensure!(
        answer["may_stop"] == false && named == [&json!(paused)],
        "node {paused} is paused: {answer}"
    );
    Ok(())
}
