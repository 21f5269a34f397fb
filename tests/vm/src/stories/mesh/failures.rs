//! Instances that die, restart or are worse than their predecessors, and what clients notice of it.

use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use super::backend::{Backend, Kind};
use super::load::Load;
use super::rig::{NODES, Rig};
use crate::stories::{Ending, World};
use crate::{client, clock};

/// A dead instance is noticed within this time, with or without traffic.
const DETECTED_WITHIN: Duration = Duration::from_secs(5);
/// How often each instance is restarted.
const ROUNDS: usize = 20;
/// Several times what the steps of the canary releases take.
const VERDICT_WITHIN: Duration = Duration::from_secs(30);

/// See the module.
pub fn hidden(world: &mut World) -> anyhow::Result<Ending> {
    let rig = Rig::boot(world)?;
    let mut instances = Vec::new();
    for (id, number) in ["a", "b", "c"].into_iter().zip(0..) {
        let backend = rig.backend(id, number, Kind::Http)?;
        rig.add("orders", id, backend.port)?;
        instances.push(backend);
    }
    rolling_restart(&rig, &mut instances).context("a rolling restart")?;
    crash_without_traffic(&rig, &mut instances).context("a crash without traffic")?;
    crash_under_load(&rig, &mut instances).context("a crash under load")?;
    canaries(&rig)?;
    paused_node(&rig, instances[0].id).context("a removal while a node is paused")?;
    Ok(Ending::Good)
}

/// No request fails or is repeated, although a `POST` cannot be retried.
fn rolling_restart(rig: &Rig, instances: &mut Vec<Backend>) -> anyhow::Result<()> {
    let mut received = 0;
    let load = Load::run(rig, "POST", "orders", |load| {
        let count = instances.len();
        for turn in 0..ROUNDS * count {
            let (old, round) = (instances.remove(0), turn / count);
            let (id, port, node) = (old.id, old.port, NODES[(turn + round) % NODES.len()]);
            load.note(&format!("round {round}, instance {id} restarts through node {node}"));
            let answer =
                rig.change(node, "DELETE", &format!("services/orders/instances/{id}"), "")?;
            ensure!(answer["may_stop"] == true, "the removal of {id} is answered with {answer}");
            received += old.requests();
            drop(old);
            let new = Backend::start(id, port, Kind::Http)?;
            rig.register(node, "orders", id, port)?;
            let what = format!("instance {id} gets requests in round {round}");
            clock::wait(&what, client::TIMEOUT, || Ok(new.requests() > 0))?;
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
fn crash_without_traffic(rig: &Rig, instances: &mut Vec<Backend>) -> anyhow::Result<()> {
    let (id, port) = (instances[0].id, instances[0].port);
    rig.wait_for_health("orders", id, "healthy", client::TIMEOUT)?;
    drop(instances.remove(0));
    rig.wait_for_health("orders", id, "unhealthy", DETECTED_WITHIN)?;
    instances.push(Backend::start(id, port, Kind::Http)?);
    rig.wait_for_health("orders", id, "healthy", client::TIMEOUT)
}

/// The requests in progress are retried, and later ones go elsewhere.
fn crash_under_load(rig: &Rig, instances: &mut Vec<Backend>) -> anyhow::Result<()> {
    let load = Load::run(rig, "GET", "orders", |load| {
        load.note("before the crash");
        load.wait_for(60)?;
        let id = instances[0].id;
        load.note(&format!("after the crash of instance {id}"));
        drop(instances.remove(0));
        rig.wait_for_health("orders", id, "unhealthy", DETECTED_WITHIN)?;
        load.wait_for(60)
    })?;
    load.ensure_no_failure()
}

/// A version that fails a third of its requests is rolled back, and its successor is promoted.
fn canaries(rig: &Rig) -> anyhow::Result<()> {
    let baseline = rig.backend("v1", 3, Kind::Http)?;
    rig.add("shop", baseline.id, baseline.port)?;
    let bad = rig.backend("v2", 4, Kind::Faulty)?;
    release(rig, &bad, "rolled_back", &baseline).context("a bad canary")?;
    rig.change(1, "DELETE", "services/shop/instances/v2", "")?;
    rig.change(1, "DELETE", "routes/shop/canary", "")?;
    let good = rig.backend("v3", 5, Kind::Http)?;
    let load = release(rig, &good, "promoted", &good).context("a good canary")?;
    load.ensure_no_failure().context("a good canary")
}

/// Releases a version under load. It must end in this phase, after which the `winner` gets all requests.
fn release(rig: &Rig, new: &Backend, phase: &str, winner: &Backend) -> anyhow::Result<Load> {
    let canary = json!({
        "to": { "metadata": { "version": new.id } },
        "steps": [{ "percent": 30, "seconds": 1 }, { "percent": 50, "seconds": 1 }],
        "requests_min": 40,
        // On a busy host, latencies say nothing about a version.
        "latency_margin_ms": 5_000,
    });
    rig.add("shop", new.id, new.port)?;
    rig.change(2, "POST", "routes/shop/canary", &canary.to_string())?;
    let path = "routes/shop/canary";
    rig.wait_on_all("the release runs", path, client::TIMEOUT, |it| it["phase"] == "running")?;
    let load = Load::run(rig, "GET", "shop", |load| {
        load.note(&format!("during the release of {}", new.id));
        rig.wait_on_all("a verdict", path, VERDICT_WITHIN, |it| it["phase"] != "running")
    })?;
    let outcome = rig.get(1, path)?;
    ensure!(outcome["phase"] == phase, "expected the phase {phase}, but got {outcome}");
    rig.cluster.run(&["sh", "3", "mesh canary"])?;
    for node in NODES {
        let answers = rig.answers(node, "shop", 8)?;
        ensure!(
            answers.iter().all(|id| id == winner.id),
            "{phase}, but node {node} uses {answers:?}"
        );
    }
    Ok(load)
}

/// A node that cannot confirm a removal is named, and no other.
fn paused_node(rig: &Rig, id: &str) -> anyhow::Result<()> {
    let leader = rig.cluster.leader(None)?;
    let paused = leader % 3 + 1;
    rig.cluster.order("pause", paused)?;
    let reply =
        rig.api(leader, "DELETE", &format!("services/orders/instances/{id}?timeout=1"), "")?;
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
