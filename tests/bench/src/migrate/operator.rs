//! Starts `churn.wasm`, and moves it.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::machines::{Testbed, wait_until};

pub(super) const NODES: [u16; 3] = [1, 2, 3];
/// The share of its memory that a program rewrites each second.
pub(super) const REWRITTEN_PERCENT: u64 = 20;

/// What a container of `churn.wasm` holds, and what it asks for.
#[derive(Clone, Copy)]
pub(super) struct Size {
    pub(super) filled_kib: u64,
    pub(super) memory_kib: u64,
    pub(super) cpu_millis: u64,
}

/// Uploads the image, and waits until there is a running container for each name.
pub(super) fn start(cluster: &Testbed, names: &[&str], size: Size) -> Result<()> {
    cluster.run_guest("churn", names[0], "--replicas 0")?;
    let body = json!({
        "image": names[0],
        "arguments": [size.filled_kib.to_string(), REWRITTEN_PERCENT.to_string()],
        "resources": { "cpu_millis": size.cpu_millis, "memory_bytes": size.memory_kib << 10 },
    });
    for name in names {
        cluster.put_container(name, &body)?;
    }
    wait_until("all containers are ready", || {
        let all = cluster.json(1, "/v1/containers")?;
        Ok(rows(&all, "containers")?.iter().all(|it| it["ready"] == 1))
    })
}

/// Asks a node to move a container, and returns its report when the container has arrived.
pub(super) fn migrate(cluster: &Testbed, through: u16, name: &str, to: u16) -> Result<Value> {
    let report = cluster.migrate(through, name, to)?;
    ensure!(report["result"] == "moved" && report["to"] == to, "{report}");
    Ok(report)
}

/// Waits until no migration is in progress, and returns those that have ended, the latest first.
pub(super) fn history(cluster: &Testbed, node: u16) -> Result<Vec<Value>> {
    let mut all = Value::Null;
    wait_until("all migrations have ended", || {
        all = cluster.json(node, "/v1/schedule/migrations")?;
        Ok(rows(&all, "in_progress")?.is_empty())
    })?;
    rows(&all, "ended").cloned()
}

/// Drains a node, or lets it have replicas again.
pub(super) fn set_drained(cluster: &Testbed, node: u16, is_drained: bool) -> Result<()> {
    let method = if is_drained { "PUT" } else { "DELETE" };
    cluster.http(node).call(method, &format!("/v1/schedule/nodes/{node}/drain"), "").map(drop)
}

/// The node that is neither of these two.
pub(super) fn third(one: u16, other: u16) -> u16 {
    NODES.iter().sum::<u16>() - one - other
}

fn rows<'a>(report: &'a Value, table: &str) -> Result<&'a Vec<Value>> {
    report[table].as_array().with_context(|| format!("there are no {table} in {report}"))
}
