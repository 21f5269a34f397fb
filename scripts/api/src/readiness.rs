//! Judges the health of nodes that restart while their cluster keeps serving.

use std::time::Duration;

use hostkit::progress::Progress;

use crate::cluster::upgrade::Before;
use crate::cluster::{Advice, Cluster};
use crate::patience::Patience;
use crate::{client, status};

/// How long nodes may take until they serve, unless they get ahead with loading their data.
pub const READY_TIMEOUT: Duration = Duration::from_secs(120);
/// How long the other nodes may take to become healthy, for example during an election.
pub const OTHERS_TIMEOUT: Duration = Duration::from_secs(10);
/// A restarted node has proved healthy when it has been so for this long.
const HEALTHY_FOR: Duration = Duration::from_secs(1);

/// Watches the nodes of a cluster.
#[derive(Clone, Copy)]
pub struct Readiness<'a> {
    /// The cluster of the nodes.
    pub cluster: &'a dyn Cluster,
    /// How long a node may take to come back.
    pub timeout: Duration,
}

impl Readiness<'_> {
    /// Whether a node votes in the ledger.
    pub fn keeps_ledger(&self, node: u16) -> bool {
        let ledger = client::page(self.cluster, node, "/v1/ledger");
        ledger.is_ok_and(|ledger| ledger["state"] == "primary" || ledger["state"] == "backup")
    }

    /// What is wrong with a node, if anything.
    pub fn problem(&self, node: u16) -> Option<String> {
        let health = status::of_one(self.cluster, node).health;
        (health.name != "healthy").then(|| health.sentence(node))
    }

    /// Waits a little until all nodes are healthy, so that the cluster can spare one.
    ///
    /// # Errors
    /// If one is not.
    pub fn check_all(&self) -> anyhow::Result<()> {
        let mut progress = Progress::new();
        loop {
            let unhealthy = |node| Some((node, self.problem(node)?));
            let Some((node, problem)) = self.cluster.nodes().find_map(unhealthy) else {
                return Ok(());
            };
            anyhow::ensure!(
                self.cluster.is_running(node) && progress.elapsed() < OTHERS_TIMEOUT,
                "{problem}\nAll nodes must be healthy. Start them {}, or remove one that is lost \
                 with '{}'",
                self.cluster.advice(Advice::StartNodes),
                self.cluster.command(&format!("remove {node}"))
            );
            progress.pause(&problem)?;
        }
    }

    /// Waits until a node `has_started`, has proved healthy, and has what it had before.
    ///
    /// # Errors
    /// If it makes no progress within the timeout, or the node is out for good.
    pub fn wait_until(
        &self,
        node: u16,
        Before { committed, had_ledger }: Before,
        has_started: &mut dyn FnMut() -> anyhow::Result<bool>,
    ) -> anyhow::Result<()> {
        let mut progress = Progress::new();
        let mut patience = Patience::new(self.timeout);
        let mut healthy_since = None;
        loop {
            let has_started = has_started()?;
            let status = status::of_one(self.cluster, node);
            anyhow::ensure!(!status.health.is_out(), status.health.sentence(node));
            let applied = status.raft.and_then(|raft| raft["last_applied"].as_u64());
            let problem = match status.health.name.as_str() {
                _ if !has_started => format!("node {node} has not started"),
                "healthy" if applied < committed => format!("node {node} is catching up"),
                "healthy" if had_ledger && !self.keeps_ledger(node) => {
                    format!("node {node} does not vote in the ledger")
                }
                "healthy" => {
                    let now = progress.elapsed();
                    if now - *healthy_since.get_or_insert(now) >= HEALTHY_FOR {
                        return Ok(());
                    }
                    progress.pause(&format!("checking that node {node} stays healthy"))?;
                    continue;
                }
                _ => status.health.sentence(node),
            };
            healthy_since = None;
            let seconds = self.timeout.as_secs();
            let is_late = patience.has_run_out(self.cluster, [node].into_iter());
            anyhow::ensure!(!is_late, "after {seconds} s, {problem}");
            progress.pause(&problem)?;
        }
    }
}
