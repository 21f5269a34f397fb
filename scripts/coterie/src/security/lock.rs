//! `secure`.

use anyhow::ensure;
use launcher::cluster::{client, remote, status, trust};
use launcher::script;
use serde_json::{Value, json};

use super::{Cluster, print, rows, table};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Lock it even if that keeps out clients or containers
    #[arg(long)]
    force: bool,
    /// Unlock it: clients without a user are 'default' again, and need no TLS
    #[arg(long, conflicts_with = "force")]
    undo: bool,
    /// Print the result as JSON
    #[arg(long = "json")]
    is_json: bool,
}

const LOCK: &str = "/v1/security/lock";

pub(super) fn run(cluster: &Cluster, options: &Options) -> anyhow::Result<()> {
    let command = script::on_this_cluster;
    if options.undo {
        let mut report = cluster.change("DELETE", LOCK, &[])?;
        trust::forget()?;
        report["is_locked"] = false.into();
        return print(options.is_json, &report, "clients no longer need TLS or a user");
    }
    let is_locked = cluster.get("/v1/security")?["is_locked"] == true;
    let (clients, problems) = if is_locked { Default::default() } else { survey(cluster)? };
    ensure!(
        problems.is_empty() || options.force,
        "the cluster was not locked.\n\n{problems}Give them users with '{}', or lock them out with '{}'",
        command("user add"),
        command("secure --force")
    );
    eprint!("{problems}");
    let mut report = cluster.change("PUT", LOCK, &[])?;
    trust::remember(&cluster.anchors)?;
    (report["is_locked"], report["locked_out"]) = (true.into(), clients.into());
    let mut text = format!(
        "clients {} need TLS and a user; '{}' reverts that",
        if is_locked { "already" } else { "now" },
        command("secure --undo")
    );
    if remote::current().is_some_and(|it| !it.has_context()) && !trust::is_remembered() {
        text += &format!(
            "\nFurther commands need --ca-file, with this:\n{}",
            trust::to_pem(&cluster.anchors)
        );
    }
    print(options.is_json, &report, &text)
}

/// The clients that a lock keeps out, and paragraphs about all that it would break.
fn survey(cluster: &Cluster) -> anyhow::Result<(Vec<Value>, String)> {
    let (mut clients, mut problems) = (Vec::new(), String::new());
    for node in status::of(&cluster.description) {
        let number = node.node;
        ensure!(
            node.raft.as_ref().is_none_or(|it| it["links"] == "encrypted"),
            "node {number} still accepts frames in clear, so a lock would protect nothing; see '{}'",
            script::on_this_cluster("status")
        );
        match client::page(cluster.description.http(number), "/v1/security/clients") {
            Ok(listing) => clients.extend(rows(&listing).iter().cloned().map(|mut row| {
                row["node"] = number.into();
                row
            })),
            Err(_) => {
                problems +=
                    &format!("Node {number} does not answer, so its clients are unknown.\n\n")
            }
        }
    }
    if !clients.is_empty() {
        let columns = ["node", "protocol", "address", "user", "has_tls", "seconds_ago"];
        problems += &format!(
            "These clients have no user, or no TLS:\n{}\n",
            table(&json!(clients), &columns)
        );
    }
    let mut anonymous = Vec::new();
    let report = cluster.get("/v1/containers")?;
    for name in rows(&report["containers"]).iter().filter_map(|row| row["name"].as_str()) {
        let container = cluster.get(&format!("/v1/containers/{name}"))?;
        anonymous.extend(container["user"].is_null().then(|| name.to_owned()));
    }
    if !anonymous.is_empty() {
        problems += &format!(
            "These containers have no --user, and lose the store: {}.\n\n",
            anonymous.join(", ")
        );
    }
    Ok((clients, problems))
}
