//! Restarts the nodes of a cluster one at a time, so that it keeps serving.

use std::io::{Write, stdout};
use std::time::Duration;

use anyhow::ensure;
use api::cluster::upgrade::Before;
use api::readiness::{OTHERS_TIMEOUT, READY_TIMEOUT, Readiness};
use api::{Cluster, client, status};
use hostkit::arguments::timeout;
use hostkit::interrupt;
use hostkit::progress::Progress;
use serde_json::{Value, json};

use crate::drain::{self, DrainPolicy};

/// A transfer of leadership is requested again after this time.
const TRANSFER_AGAIN: Duration = Duration::from_secs(1);

/// The options of the commands that restart nodes.
#[derive(Debug, Default, clap::Args)]
pub struct Options {
    /// Give up if a node is not healthy after this time (default 120)
    #[arg(long = "timeout", value_name = "SECONDS", value_parser = timeout())]
    timeout_s: Option<u64>,
    #[command(flatten)]
    policy: DrainPolicy,
    /// Print the result as JSON
    #[arg(long = "json")]
    pub is_json: bool,
}

impl Options {
    pub(crate) fn for_cluster<'a>(&self, cluster: &'a dyn Cluster) -> Restarts<'a> {
        let timeout = self.timeout_s.map_or(READY_TIMEOUT, Duration::from_secs);
        Restarts { readiness: Readiness { cluster, timeout }, policy: self.policy }
    }
}

/// `reboot`: restarts these nodes, or all if there are none.
///
/// # Errors
/// If the cluster cannot spare a node, or one does not come back.
pub fn run(cluster: &dyn Cluster, nodes: &[String], options: &Options) -> anyhow::Result<()> {
    let _lock = cluster.lock()?;
    let nodes = select(cluster, nodes)?;
    interrupt::watch()?;
    options.for_cluster(cluster).restart(&nodes)?;
    match options.is_json {
        true => writeln!(stdout(), "{}", json!({ "restarted": nodes }))?,
        false => writeln!(stdout(), "restarted {}", api::membership::names(nodes.into_iter()))?,
    }
    Ok(())
}

/// The nodes that the user has named, or all if there are none.
pub(crate) fn select(cluster: &dyn Cluster, names: &[String]) -> anyhow::Result<Vec<u16>> {
    let named = names.iter().map(|name| cluster.description().parse_node(name));
    let named = named.collect::<anyhow::Result<Vec<_>>>()?;
    Ok(cluster.nodes().filter(|node| named.is_empty() || named.contains(node)).collect())
}

/// Takes nodes out of service, so that they can restart.
#[derive(Clone, Copy)]
pub(crate) struct Restarts<'a> {
    pub(crate) readiness: Readiness<'a>,
    /// How replicas are moved off a node.
    pub(crate) policy: DrainPolicy,
}

impl Restarts<'_> {
    /// Restarts these nodes, and changes nothing else.
    pub(crate) fn restart(&self, nodes: &[u16]) -> anyhow::Result<()> {
        self.in_turn(nodes, &mut |node, before| {
            // Nodes of release 0.3.0 do not tell. They are gone before they have proved healthy.
            let start = || self.raft(node).map(|raft| raft["start"].as_u64());
            let last = start().flatten();
            self.readiness.cluster.restart(node)?;
            self.wait(
                node,
                before,
                &mut || Ok(start().is_some_and(|it| it.is_none() || it != last)),
            )
        })
    }

    /// Calls `restart` for each of these nodes when the cluster can spare it, the leader last. The function
    /// gets what the node had before, unless the node was of no use to the cluster.
    pub(crate) fn in_turn(
        &self,
        nodes: &[u16],
        restart: &mut dyn FnMut(u16, Option<Before>) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let cluster = self.readiness.cluster;
        drain::end_after_restarts(cluster);
        let mut left = nodes.to_vec();
        while !left.is_empty() {
            let node = left.remove(left.iter().position(|node| !self.leads(*node)).unwrap_or(0));
            eprintln!("restarting node {node}");
            match status::of_one(cluster, node).health.name.as_str() {
                "isolated" | "starting" | "joining" | "stuck" | "rejected" | "stopped" => {
                    restart(node, None)?
                }
                _ => {
                    self.readiness.check_all()?;
                    let successor = cluster.nodes().find(|other| *other != node);
                    self.gracefully(node, successor, &mut |before| restart(node, Some(before)))?;
                }
            }
        }
        Ok(())
    }

    /// Waits until a node `has_started`. If it was of use `before`, it must also prove healthy.
    pub(crate) fn wait(
        &self,
        node: u16,
        before: Option<Before>,
        has_started: &mut dyn FnMut() -> anyhow::Result<bool>,
    ) -> anyhow::Result<()> {
        if let Some(before) = before {
            return self.readiness.wait_until(node, before, has_started);
        }
        let (mut progress, timeout) = (Progress::new(), self.readiness.timeout);
        while !has_started()? {
            ensure!(
                progress.elapsed() < timeout,
                "after {} s, node {node} has not started",
                timeout.as_secs()
            );
            progress.pause(&format!("waiting for node {node} to start"))?;
        }
        Ok(())
    }

    fn raft(&self, node: u16) -> Option<Value> {
        client::raft_status(self.readiness.cluster, node).ok()
    }

    pub(crate) fn leads(&self, node: u16) -> bool {
        self.readiness.cluster.is_running(node)
            && self.raft(node).is_some_and(|raft| raft["role"] == "leader")
    }

    /// Takes a healthy node out of service while `restart` runs. If the node leads, the `successor` takes
    /// over.
    pub(crate) fn gracefully<T>(
        &self,
        node: u16,
        successor: Option<u16>,
        restart: &mut dyn FnMut(Before) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let had_ledger = self.readiness.keeps_ledger(node);
        drain::during(self.readiness.cluster, node, self.policy, &mut || {
            if let Some(successor) = successor {
                self.hand_over(node, successor)?;
            }
            let committed = self.raft(node).and_then(|raft| raft["commit_index"].as_u64());
            interrupt::check()?;
            restart(Before { committed, had_ledger })
        })
    }

    fn hand_over(&self, node: u16, successor: u16) -> anyhow::Result<()> {
        let mut progress = Progress::new();
        let mut asked_at = None;
        while self.leads(node) {
            let now = progress.elapsed();
            anyhow::ensure!(
                now < OTHERS_TIMEOUT,
                "node {successor} does not take over from node {node}"
            );
            if asked_at.is_none_or(|at| now - at >= TRANSFER_AGAIN) {
                // It is refused while another transfer is in progress, and the loop asks again.
                self.readiness.cluster.run(node, &format!("raft transfer {successor}"))?;
                asked_at = Some(now);
            }
            progress.pause(&format!("node {node} hands over leadership to node {successor}"))?;
        }
        // The successor's election has to end before the cluster can spare a node.
        if asked_at.is_some() { self.readiness.check_all() } else { Ok(()) }
    }
}
