//! Starts `churn.wasm`, and moves it.

use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use crate::bench::containers::rig::Rig;
use crate::bench::machines::wait_until;
use launcher::cluster::client;

pub(super) const NODES: [u16; 3] = [1, 2, 3];
/// The share of its memory that a program rewrites each second.
pub(super) const REWRITTEN_PERCENT: u64 = 20;
const TIMEOUT: Duration = Duration::from_secs(60);

/// What a container of `churn.wasm` holds, and what it asks for.
#[derive(Clone, Copy)]
pub(super) struct Size {
    pub(super) filled_kib: u64,
    pub(super) memory_kib: u64,
    pub(super) cpu_millis: u64,
}

/// Uploads the image, and waits until there is a running container for each name.
pub(super) fn start(rig: &Rig, names: &[&str], size: Size) -> anyhow::Result<()> {
    rig.run("churn", names[0], &["--replicas", "0"])?;
    let body = json!({
        "image": names[0],
        "arguments": [size.filled_kib.to_string(), REWRITTEN_PERCENT.to_string()],
        "resources": { "cpu_millis": size.cpu_millis, "memory_bytes": size.memory_kib << 10 },
    });
    for name in names {
        rig.request(1, &format!("/v1/containers/{name}"), Some(&body))?;
    }
    wait_until("all containers are ready", || {
        let all = rig.get(1, "/v1/containers")?;
        Ok(rows(&all, "containers")?.iter().all(|it| it["ready"] == 1))
    })
}

/// Asks a node to move a container, and returns its report when the container has arrived.
pub(super) fn migrate(rig: &Rig, through: u16, name: &str, to: u16) -> anyhow::Result<Value> {
    let port = rig.description.http_port(through);
    let url = format!("http://127.0.0.1:{port}/v1/containers/{name}/migrate?node={to}");
    let (status, text) = client::status_and_text(client::agent(TIMEOUT).post(url).send_empty())?;
    ensure!(status == 200, "status {status}: {}", text.trim_end());
    let report: Value = serde_json::from_str(&text)?;
    ensure!(report["result"] == "moved" && report["to"] == to, "{report}");
    Ok(report)
}

/// Waits until no migration is in progress, and returns those that have ended, the latest first.
pub(super) fn history(rig: &Rig, node: u16) -> anyhow::Result<Vec<Value>> {
    let mut all = Value::Null;
    wait_until("all migrations have ended", || {
        all = rig.get(node, "/v1/schedule/migrations")?;
        Ok(rows(&all, "in_progress")?.is_empty())
    })?;
    rows(&all, "ended").cloned()
}

/// Drains a node, or lets it have replicas again.
pub(super) fn set_drained(rig: &Rig, node: u16, is_drained: bool) -> anyhow::Result<()> {
    let (agent, port) = (client::agent(TIMEOUT), rig.description.http_port(node));
    let url = format!("http://127.0.0.1:{port}/v1/schedule/nodes/{node}/drain");
    let response = if is_drained { agent.put(url).send_empty() } else { agent.delete(url).call() };
    let (status, text) = client::status_and_text(response)?;
    ensure!((200..300).contains(&status), "drain: status {status}: {}", text.trim_end());
    Ok(())
}

/// Whether a node has a lease, without which it takes no replica.
pub(super) fn has_lease(rig: &Rig, node: u16) -> anyhow::Result<bool> {
    Ok(rig.get(node, "/v1/schedule")?["lease_left_ms"].as_u64() > Some(0))
}

/// The node that is neither of these two.
pub(super) fn third(one: u16, other: u16) -> u16 {
    NODES.iter().sum::<u16>() - one - other
}

fn rows<'a>(report: &'a Value, table: &str) -> anyhow::Result<&'a Vec<Value>> {
    report[table].as_array().with_context(|| format!("there are no {table} in {report}"))
}
