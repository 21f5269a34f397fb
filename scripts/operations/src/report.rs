//! The status of a cluster as a table, and as JSON.

use api::cluster::{MachineKind, Protocol};
use api::health::NodeStatus;
use api::{Cluster, status};
use hostkit::{clock, text};
use nix::unistd::Pid;
use serde_json::{Value, json};

use crate::links;

/// Where a node serves Redis, HTTP, etcd, the mesh and DNS, as far as that is known.
fn addresses(cluster: &dyn Cluster, node: u16) -> [Option<String>; 5] {
    let protocols =
        [Protocol::Redis, Protocol::Http, Protocol::Etcd, Protocol::Mesh, Protocol::Dns];
    protocols.map(|protocol| Some(cluster.address(node, protocol)?.to_string()))
}

/// The status as JSON.
pub fn to_json(cluster: &dyn Cluster, nodes: &[NodeStatus]) -> Value {
    let node = |status: &NodeStatus| node_to_json(cluster, status);
    let MachineKind { net, machine, accel } = cluster.machine_kind();
    json!({
        "name": cluster.description().name,
        "net": net,
        "machine": machine,
        "accel": accel,
        "leader": status::leader(nodes),
        "nodes": nodes.iter().map(node).collect::<Vec<_>>(),
    })
}

/// The status of one node as JSON.
pub fn node_to_json(cluster: &dyn Cluster, status: &NodeStatus) -> Value {
    let [resp, http, etcd, mesh, dns] = addresses(cluster, status.node);
    json!({
        "id": status.node,
        "state": status.state.name(),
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

/// The status as a table.
pub fn to_table(cluster: &dyn Cluster, nodes: &[NodeStatus]) -> String {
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
            addresses(cluster, status.node).map(|it| it.unwrap_or("-".into()));
        rows.push([
            status.node.to_string(),
            status.state.name().into(),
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
    text::align(&rows)
        + &reasons.chain(nodes.iter().filter_map(warnings)).collect::<String>()
        + &clock_warning(nodes, clock::since_1970().as_secs()).unwrap_or_default()
        + &links::warning(nodes).unwrap_or_default()
}

/// What a node has run out of lately, as lines.
pub(crate) fn warnings(status: &NodeStatus) -> Option<String> {
    let texts = status.raft.as_ref()?["warnings"].as_str()?.split(" | ");
    // `clock_warning` says it once, and knows more.
    let texts = texts.filter(|text| !text.starts_with("the wall clocks"));
    Some(texts.map(|text| format!("warning: node {}: {text}\n", status.node)).collect())
}

/// A smaller difference between dates may be the time that the slowest node has taken to answer.
const DATE_ERROR_MAX_S: u64 = 60;

/// A line about wall clocks that disagree. If most of them are wrong, the leader blames those that are right,
/// so the cluster's date is first compared with `own_s`, this computer's in seconds since 1970.
pub(crate) fn clock_warning(nodes: &[NodeStatus], own_s: u64) -> Option<String> {
    let leader = status::leader(nodes)?;
    let raft = nodes.iter().find(|status| status.node == leader)?.raft.as_ref()?;
    let date = raft["unix_seconds"].as_i64();
    let ahead_s = date.map_or(0, |date| date.saturating_sub_unsigned(own_s));
    if ahead_s.unsigned_abs() > DATE_ERROR_MAX_S {
        let minority =
            raft["clock_skew"].as_str().map(|it| format!(". Compared with the majority, {it}"));
        return Some(format!(
            "warning: by this computer's clock, the cluster's date is {}, so clients may refuse its \
             certificates: check the clocks here and on the nodes' hosts{}\n",
            node::clock_difference(ahead_s.saturating_mul(1_000)),
            minority.unwrap_or_default()
        ));
    }
    Some(format!("warning: {}: set the clock of its host\n", raft["clock_skew"].as_str()?))
}

#[cfg(test)]
mod tests {
    use api::health::{Health, MachineState};
    use launcher::Local;

    use super::*;

    #[test]
    fn warnings_follow_the_table() {
        let raft = json!({ "health": "healthy", "links": "encrypted", "warnings": "a is full | b is full" });
        let health = Health::of_raft(&raft);
        let raft = Some(raft);
        let status = NodeStatus {
            node: 1,
            state: MachineState::Running,
            pid: None,
            reason: None,
            raft,
            health,
        };
        let table = to_table(&Local::example("a"), &[status]);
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
            let health = Health::of_raft(&raft);
            let raft = Some(raft);
            let status = NodeStatus {
                node: 1,
                state: MachineState::Running,
                pid: None,
                reason: None,
                raft,
                health,
            };
            let warning = clock_warning(&[status], 1_000).unwrap();
            assert!(warning.contains(expected), "{date:?}: {warning}");
        }
    }
}
