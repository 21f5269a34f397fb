//! `status` and `list`: what runs on this host.

use std::collections::BTreeSet;
use std::io::{Write, stdout};
use std::time::Duration;

use api::cluster::Advice;
use api::health::{MachineState, NodeStatus};
use api::{Cluster, status};
use hostkit::progress::Progress;
use hostkit::state_dir::StateDir;
use launcher::Local;
use launcher::state::{self, strays};
use remote::NoEndpoint;

use crate::ledger::replicas::Replicas;
use crate::members::removal;
use crate::{Target, report};

/// How often `status --wait` asks the nodes.
const ASK_EVERY: Duration = Duration::from_millis(250);

/// Prints the status of all nodes.
///
/// # Errors
/// With `is_check`, if the cluster does not serve.
pub fn show_status(cluster: &dyn Cluster, is_json: bool, is_check: bool) -> anyhow::Result<()> {
    let nodes = removal::statuses(cluster);
    let replicas = Replicas::of(cluster, &nodes);
    if is_json {
        let mut report = report::to_json(cluster, &nodes);
        report["ledger"] = replicas.map(|replicas| replicas.to_json()).into();
        writeln!(stdout(), "{report}")?;
    } else {
        write!(stdout(), "{}", report::to_table(cluster, &nodes))?;
        // That a stopped cluster has no quorum is no news.
        let is_on = nodes.iter().any(|status| status.pid.is_some() || status.raft.is_some());
        if let Some(note) = rejected_majority(cluster, &nodes) {
            writeln!(stdout(), "{note}")?;
        } else if let Some(note) = separated(cluster, &nodes) {
            writeln!(stdout(), "{note}")?;
        } else if let Some(replicas) = replicas.filter(|it| is_on || !it.has_quorum()) {
            let notes = [replicas.problem(), replicas.shortage()];
            notes.iter().flatten().try_for_each(|note| writeln!(stdout(), "{note}"))?;
        }
    }
    for notice in cluster.notices() {
        eprintln!("{notice}");
    }
    anyhow::ensure!(!is_check || status::serves(cluster, &nodes), "the cluster does not serve");
    Ok(())
}

/// What to do if so many nodes are rejected that the others are no majority.
pub(crate) fn rejected_majority(cluster: &dyn Cluster, nodes: &[NodeStatus]) -> Option<String> {
    let (rejected, others): (Vec<_>, Vec<_>) =
        nodes.iter().partition(|it| it.health.name == "rejected");
    let survivor =
        others.first().or(rejected.first()).filter(|_| rejected.len() >= others.len())?;
    Some(format!(
        "The other nodes are no majority, so the cluster can neither serve nor replace nodes. This happens \
         when machines are rebuilt, or restored from the hypervisor's backups. Keep all disks. Continue \
         from the newest with '{}', or move the data to new machines with '{}'",
        cluster.command("recover --in-place"),
        cluster.advice(Advice::RecoverFrom(survivor.node))
    ))
}

/// What to do if several nodes answer, each at an address of its own, and none of them has a leader.
pub(crate) fn separated(cluster: &dyn Cluster, nodes: &[NodeStatus]) -> Option<String> {
    let answering = Vec::from_iter(nodes.iter().filter(|it| it.raft.is_some()));
    let addresses =
        BTreeSet::from_iter(answering.iter().map(|it| cluster.http(it.node).ip().to_string()));
    let is_separated = 2 * addresses.len() > nodes.len().max(2)
        && answering.iter().all(|it| it.health.name == "isolated");
    is_separated.then(|| {
        format!(
            "The nodes do not find each other. If their addresses have changed, run '{}'. Otherwise let them \
             reach each other on UDP port 7077",
            cluster.command(&format!("relocate {}", Vec::from_iter(addresses).join(" ")))
        )
    })
}

/// Waits until all nodes are healthy, and prints their status.
///
/// # Errors
/// If that has not happened after `timeout`, or cannot happen without the operator.
pub fn await_health(target: &Target, timeout: Duration, is_json: bool) -> anyhow::Result<()> {
    let mut progress = Progress::new();
    loop {
        let is_late = progress.elapsed() >= timeout;
        let problem = match target.open_anew() {
            Ok(cluster) => {
                let nodes = status::of(&*cluster);
                let unwell = nodes.iter().find(|it| it.health.name != "healthy");
                let problem = unwell.map(|it| it.health.sentence(it.node));
                let is_stuck =
                    |it: &NodeStatus| it.health.is_out() || it.state == MachineState::Stopped;
                if problem.is_none() || is_late || nodes.iter().any(is_stuck) {
                    show_status(&*cluster, is_json, problem.is_none())?;
                    anyhow::ensure!(problem.is_none(), "not all nodes are healthy");
                    return Ok(());
                }
                problem.unwrap_or_default()
            }
            Err(error) if error.is::<NoEndpoint>() && !is_late => "no node answers yet".into(),
            Err(error) => return Err(error),
        };
        progress.show(&problem);
        std::thread::sleep(ASK_EVERY);
    }
}

/// Prints a line for each cluster, and for machines that belong to none.
///
/// # Errors
/// If the user has no state directory.
pub fn list(state: &StateDir) -> anyhow::Result<()> {
    let folders = state::all(state)?;
    let mut last = None;
    for folder in &folders {
        let Ok(Some(description)) = state::load(folder) else { continue };
        let all = description.nodes.len();
        let running = Local::new(folder.clone(), description).running_for_any_user();
        let nodes = running.keys().filter(|role| role.is_node()).count();
        let is_hidden = last.replace(folder.name()) == Some(folder.name());
        let note = match is_hidden {
            true => format!(" in {}, hidden by the one above", folder.path().display()),
            false => String::new(),
        };
        writeln!(stdout(), "{}: {nodes} of {all} nodes running{note}", folder.name())?;
    }
    for stray in strays::find(state, &folders) {
        writeln!(stdout(), "{}", stray.describe())?;
    }
    Ok(())
}
