//! The status of a cluster: its machines and the Raft status of its nodes.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use nix::unistd::Pid;
use serde_json::{Value, json};

use super::mesh::port::{DNS, MESH};
use super::process::{self, Role};
use super::state::Description;
use super::{client, disks, etcd_ports, machine, paused, remote};

/// The status of a node.
#[derive(Clone, Debug)]
pub struct NodeStatus {
    /// Its number.
    pub node: u16,
    /// `running`, `paused` or `stopped`; or `unknown` for a remote node that does not answer.
    pub state: &'static str,
    /// The process of its machine.
    pub pid: Option<Pid>,
    /// Why it is paused, and what to do.
    pub reason: Option<String>,
    /// Its Raft status, if it answers.
    pub raft: Option<Value>,
    /// Whether it is of use to the cluster.
    pub health: Health,
}

/// Whether a node is of use to the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Health {
    /// What a node says of itself in `raft status`; or `unreachable`, `paused`, `stopped` or `cannot_start`.
    pub name: String,
    /// Why it is not healthy.
    pub reason: Option<String>,
}

impl Health {
    /// A health other than `healthy`.
    pub(super) fn new(name: &str, reason: impl Into<String>) -> Health {
        Health { name: name.into(), reason: Some(reason.into()) }
    }

    /// According to a node's Raft status. For earlier versions it is derived from the other fields.
    pub(super) fn of_raft(raft: &Value) -> Health {
        let text = |field: &str| raft[field].as_str().map(String::from);
        match (raft["membership"].as_str(), text("health")) {
            (Some("rejected"), name) if name.as_deref() != Some("rejected") => {
                Health::new("rejected", "it has lost state, and the other members refuse it")
            }
            (_, Some(name)) => Health { name, reason: text("health_reason") },
            (Some("removed"), _) => Health::new("removed", "it is no longer a member"),
            (Some("joining"), _) => Health { name: "joining".into(), reason: text("joining") },
            _ if raft["damage"].is_string() => {
                Health { name: "stuck".into(), reason: text("damage") }
            }
            _ if raft["leader"].is_null() => Health::new("isolated", "it knows no leader"),
            (Some("learner"), _) => Health::new("catching_up", "it does not vote yet"),
            _ => Health { name: "healthy".into(), reason: None },
        }
    }

    /// Of a node whose machine is off.
    fn of_stopped(description: &Description, node: u16) -> Health {
        if let Some(verdict) = super::starts::verdict(description, node) {
            return Health::new("rejected", verdict.to_string());
        }
        match disks::problem(description, node) {
            Ok(Some(problem)) => Health::new("cannot_start", problem.explain(description, node)),
            Err(error) => Health::new("cannot_start", format!("{error:#}")),
            Ok(None) => match std::fs::read_to_string(machine::start_failure(node)) {
                Ok(reason) => Health::new("cannot_start", format!("at the last attempt, {reason}")),
                Err(_) => Health { name: "stopped".into(), reason: None },
            },
        }
    }

    /// Whether the node will never take part again.
    pub(super) fn is_out(&self) -> bool {
        matches!(self.name.as_str(), "rejected" | "removed")
    }

    /// The health of a node in a line.
    pub(super) fn sentence(&self, node: u16) -> String {
        let reason = self.reason.as_deref();
        let what = match self.name.as_str() {
            "paused" => return format!("node {node} is {}", reason.unwrap_or("paused")),
            "cannot_start" => "cannot start".into(),
            name => format!("is {}", name.replace('_', " ")),
        };
        format!("node {node} {what}{}", reason.map(|text| format!(": {text}")).unwrap_or_default())
    }
}

/// The processes of a cluster, also if it belongs to another user.
pub fn processes(folder: &Path, description: &Description) -> BTreeMap<Role, Pid> {
    if remote::current().is_some() {
        return BTreeMap::new();
    }
    let running = process::running(folder);
    if running.is_empty() { process::of_others(&description.id) } else { running }
}

/// Queries all nodes concurrently.
pub fn of(description: &Description) -> Vec<NodeStatus> {
    let running = processes(Path::new("."), description);
    at_once(description.node_numbers(), |node| of_node(description, node, &running))
}

/// Asks these nodes concurrently, and returns their answers in the same order.
pub(super) fn at_once<T: Send>(
    nodes: impl Iterator<Item = u16>,
    ask: impl Fn(u16) -> T + Sync,
) -> Vec<T> {
    let ask = &ask;
    std::thread::scope(|scope| {
        let asked: Vec<_> = nodes.map(|node| scope.spawn(move || ask(node))).collect();
        asked.into_iter().map(|asked| asked.join().expect("asking does not panic")).collect()
    })
}

/// Queries one node.
pub fn of_one(description: &Description, node: u16) -> NodeStatus {
    of_node(description, node, &processes(Path::new("."), description))
}

fn of_node(description: &Description, node: u16, running: &BTreeMap<Role, Pid>) -> NodeStatus {
    if let Some(remote) = remote::current() {
        let status = ask(description, node, None);
        let health = match status.health.name.as_str() {
            "unreachable" => status.health,
            _ if status.raft.is_none() || remote.answers(node) => return status,
            _ => Health::new("unreachable", "another machine answers at its address"),
        };
        return NodeStatus { node, state: "unknown", pid: None, reason: None, raft: None, health };
    }
    let Some(pid) = running.get(&Role::Node(node)).copied() else {
        let health = Health::of_stopped(description, node);
        return NodeStatus { node, state: "stopped", pid: None, reason: None, raft: None, health };
    };
    if let Some(cause) = paused::cause(node) {
        let health = Health::new("paused", cause.describe(node));
        let reason = health.reason.clone();
        return NodeStatus { node, state: "paused", pid: Some(pid), reason, raft: None, health };
    }
    ask(description, node, Some(pid))
}

fn ask(description: &Description, node: u16, pid: Option<Pid>) -> NodeStatus {
    let raft = client::raft_status(description.http(node));
    let health = match raft.as_ref().map_err(ToString::to_string) {
        Ok(raft) => Health::of_raft(raft),
        Err(text) if text.contains("reading its disk") => {
            Health::new("starting", "it reads its disk")
        }
        Err(text) => Health::new("unreachable", text),
    };
    NodeStatus { node, state: "running", pid, reason: None, raft: raft.ok(), health }
}

/// How long a node may take to answer whether the cluster serves.
const READY_TIMEOUT: Duration = Duration::from_secs(2);

/// Whether the cluster serves: a running node answers a linearizable read, for which it needs a majority.
pub(super) fn serves(description: &Description, nodes: &[NodeStatus]) -> bool {
    let running = nodes.iter().filter(|status| status.state == "running").map(|status| status.node);
    at_once(running, |node| node_serves(description, node, READY_TIMEOUT)).contains(&true)
}

/// Whether a node answers a linearizable read. Of a remote one, only the HTTP port need be reachable.
pub(super) fn node_serves(description: &Description, node: u16, timeout: Duration) -> bool {
    if remote::current().is_none() {
        return client::serves(description, node, timeout);
    }
    let answer = client::request(description.http(node), "/v1/kv/coterie:ready", None, timeout);
    matches!(answer, Ok((200 | 404, _)))
}

/// Where a node serves Redis, HTTP, etcd, the mesh and DNS, as far as that is known.
fn addresses(description: &Description, node: u16) -> [Option<String>; 5] {
    let redis =
        remote::current().map_or(Some(description.resp(node)), |it| it.port(node, node::RESP_PORT));
    let [mesh, dns] = [MESH, DNS].map(|kind| kind.address(description, node));
    [redis, Some(description.http(node)), etcd_ports::address(node), mesh, dns]
        .map(|it| it.and_then(remote::shown))
}

/// The status as JSON.
pub fn to_json(description: &Description, nodes: &[NodeStatus]) -> Value {
    let node = |status: &NodeStatus| node_to_json(description, status);
    let local = remote::current().is_none().then_some(description);
    json!({
        "name": description.name,
        "net": local.map(|it| it.net),
        "machine": local.map(|it| it.machine),
        "accel": local.map(|it| it.accel),
        "leader": leader(nodes),
        "nodes": nodes.iter().map(node).collect::<Vec<_>>(),
    })
}

/// The status of one node as JSON.
pub fn node_to_json(description: &Description, status: &NodeStatus) -> Value {
    let [resp, http, etcd, mesh, dns] = addresses(description, status.node);
    json!({
        "id": status.node,
        "state": status.state,
        "pid": status.pid.map(Pid::as_raw),
        "resp": resp,
        "http": http,
    "etcd": etcd,
        "mesh": mesh,
        "dns": dns,
        "reason": status.reason,
        "health": status.health.name,
        "health_reason": status.health.reason,
        "raft": status.raft,
    })
}

/// The leader in the highest term that any node knows.
pub fn leader(nodes: &[NodeStatus]) -> Option<u16> {
    let known = nodes.iter().filter_map(|status| status.raft.as_ref());
    let newest = known.max_by_key(|raft| (raft["term"].as_u64(), raft["leader"].as_u64()))?;
    u16::try_from(newest["leader"].as_u64()?).ok()
}

/// The status as a table.
pub fn to_table(description: &Description, nodes: &[NodeStatus]) -> String {
    let mut rows = vec![
        [
            "NODE", "STATE", "ROLE", "TERM", "COMMIT", "REDIS", "HTTP", "ETCD", "MESH", "DNS",
            "HEALTH",
        ]
        .map(String::from),
    ];
    for status in nodes {
        let of = |field: &str| match status.raft.as_ref().map(|raft| &raft[field]) {
            Some(Value::String(text)) => text.clone(),
            Some(Value::Number(number)) => number.to_string(),
            _ => "-".into(),
        };
        let [resp, http, etcd, mesh, dns] =
            addresses(description, status.node).map(|it| it.unwrap_or("-".into()));
        rows.push([
            status.node.to_string(),
            status.state.into(),
            // Learners and removed nodes have no interesting role.
            match of("membership").as_str() {
                "voter" => of("role"),
                _ => of("membership"),
            },
            of("term"),
            of("commit_index"),
            resp,
            http,
            etcd,
            mesh,
            dns,
            if status.health.name == "stopped" { "-".into() } else { status.health.name.clone() },
        ]);
    }
    let unwell = nodes.iter().filter(|status| status.health.reason.is_some());
    let reasons = unwell.map(|status| status.health.sentence(status.node) + "\n");
    align(&rows)
        + &reasons.chain(nodes.iter().filter_map(warnings)).collect::<String>()
        + &clock_warning(nodes, crate::clock::since_1970().as_secs()).unwrap_or_default()
        + &super::link_keys::warning(nodes).unwrap_or_default()
}

/// What a node has run out of lately, as lines.
fn warnings(status: &NodeStatus) -> Option<String> {
    let texts = status.raft.as_ref()?["warnings"].as_str()?.split(" | ");
    Some(texts.map(|text| format!("warning: node {}: {text}\n", status.node)).collect())
}

/// A smaller difference between dates may be the time that the slowest node has taken to answer.
const DATE_ERROR_MAX_S: u64 = 60;

/// A line about wall clocks that disagree. If most of them are wrong, the leader blames those that are right,
/// so the cluster's date is first compared with `own_s`, this computer's in seconds since 1970.
fn clock_warning(nodes: &[NodeStatus], own_s: u64) -> Option<String> {
    let leader = leader(nodes)?;
    let raft = nodes.iter().find(|status| status.node == leader)?.raft.as_ref()?;
    let date = raft["unix_seconds"].as_i64();
    let ahead_s = date.map_or(0, |date| date.saturating_sub_unsigned(own_s));
    if ahead_s.unsigned_abs() > DATE_ERROR_MAX_S {
        return Some(format!(
            "warning: by this computer's clock, the cluster's date is {}, so clients may refuse its \
             certificates: check the clocks here and on the nodes' hosts\n",
            node::clock_difference(ahead_s.saturating_mul(1_000))
        ));
    }
    Some(format!("warning: {}: set the clock of its host\n", raft["clock_skew"].as_str()?))
}

/// Rows of equal length as lines, in columns.
pub fn align(rows: &[impl AsRef<[String]>]) -> String {
    let width =
        |column: usize| rows.iter().map(|row| row.as_ref()[column].len()).max().unwrap_or(0);
    let widths: Vec<_> = (0..rows.first().map_or(0, |row| row.as_ref().len())).map(width).collect();
    let line = |row: &[String]| {
        let cells: Vec<_> =
            row.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}")).collect();
        cells.join("  ").trim_end().to_string() + "\n"
    };
    rows.iter().map(|row| line(row.as_ref())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_follow_the_table() {
        let raft = json!({ "health": "healthy", "links": "encrypted", "warnings": "a is full | b is full" });
        let (health, raft) = (Health::of_raft(&raft), Some(raft));
        let status =
            NodeStatus { node: 1, state: "running", pid: None, reason: None, raft, health };
        let table = to_table(&Description::example("a"), &[status]);
        let end =
            "127.0.0.1:10101  healthy\nwarning: node 1: a is full\nwarning: node 1: b is full\n";
        assert!(table.ends_with(end), "{table}");
    }

    #[test]
    fn a_wrong_date_of_the_cluster_is_not_blamed_on_a_node_that_disagrees() {
        for (date, expected) in [
            (None, "node 3"),
            (Some(940), "node 3"),
            (Some(1_060), "node 3"),
            (Some(939), "date is 61 s behind"),
            (Some(1_061), "date is 61 s ahead"),
            (Some(i64::MAX), "days ahead"),
            (Some(i64::MIN), "days behind"),
        ] {
            let raft = json!({ "leader": 1, "clock_skew": "node 3", "unix_seconds": date });
            let (health, raft) = (Health::of_raft(&raft), Some(raft));
            let status =
                NodeStatus { node: 1, state: "running", pid: None, reason: None, raft, health };
            let warning = clock_warning(&[status], 1_000).unwrap();
            assert!(warning.contains(expected), "{date:?}: {warning}");
        }
    }
}
