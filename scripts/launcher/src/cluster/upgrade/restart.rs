//! Restarts one node of a cluster that keeps serving.

use std::process::Child;
use std::time::Duration;

use anyhow::Context;
use serde_json::Value;

use crate::cluster::containers::{DrainPolicy, drain};
use crate::cluster::launch::{self, Progress};
use crate::cluster::state::Description;
use crate::cluster::{client, console, is_running, machine, network, starts, status};
use crate::{interrupt, script};

/// A restarted node has proved healthy when it has been so for this long.
const HEALTHY_FOR: Duration = Duration::from_secs(1);
/// How long the other nodes may take to become healthy, for example during an election.
const OTHERS_TIMEOUT: Duration = Duration::from_secs(10);
/// A transfer of leadership is requested again after this time.
const TRANSFER_AGAIN: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(100);

/// A cluster whose nodes are restarted.
pub(super) struct Restarts<'a> {
    pub(super) description: &'a Description,
    /// For moving replicas off a node.
    pub(super) policy: DrainPolicy,
    /// How long a node may take to come back.
    pub(super) timeout: Duration,
}

impl Restarts<'_> {
    fn raft(&self, node: u16) -> Option<Value> {
        client::raft_status(self.description.http_port(node)).ok()
    }

    pub(super) fn leads(&self, node: u16) -> bool {
        is_running(node) && self.raft(node).is_some_and(|raft| raft["role"] == "leader")
    }

    /// Whether the node votes in the ledger.
    fn keeps_ledger(&self, node: u16) -> bool {
        let ledger = client::page(self.description.http_port(node), "/v1/ledger");
        ledger.is_ok_and(|ledger| ledger["state"] == "primary" || ledger["state"] == "backup")
    }

    /// What is wrong with a node, if anything.
    pub(super) fn problem(&self, node: u16) -> Option<String> {
        let health = status::of_one(self.description, node).health;
        (health.name != "healthy").then(|| health.sentence(node))
    }

    /// Waits a little until all nodes are healthy, so that the cluster can spare one.
    ///
    /// # Errors
    /// If one is not.
    pub(super) fn check_all(&self) -> anyhow::Result<()> {
        let mut progress = Progress::new();
        loop {
            let unhealthy = |node| Some((node, self.problem(node)?));
            let Some((node, problem)) = self.description.node_numbers().find_map(unhealthy) else {
                return Ok(());
            };
            anyhow::ensure!(
                is_running(node) && progress.elapsed() < OTHERS_TIMEOUT,
                "{problem}\nAll nodes must be healthy. Start them with '{}', or remove one that is lost \
                 with '{}'",
                script::on_this_cluster("up"),
                script::on_this_cluster(&format!("remove {node}"))
            );
            pause(&mut progress, &problem)?;
        }
    }

    /// Takes a healthy node out of service, calls `replace` while it is stopped, and brings it back. If it
    /// leads, the `successor` takes over.
    ///
    /// # Errors
    /// If it cannot be stopped safely. The inner result says whether it has come back.
    pub(super) fn roll(
        &self,
        node: u16,
        successor: Option<u16>,
        replace: &mut dyn FnMut() -> anyhow::Result<()>,
    ) -> anyhow::Result<anyhow::Result<()>> {
        let had_ledger = self.keeps_ledger(node);
        drain::during(self.description, node, self.policy, &mut || {
            if let Some(successor) = successor {
                self.hand_over(node, successor)?;
            }
            let committed = self.raft(node).and_then(|raft| raft["commit_index"].as_u64());
            interrupt::check()?;
            self.stop(node)?;
            replace()?;
            let started = self.start(node);
            Ok(started.and_then(|child| self.wait(node, child, committed, had_ledger)))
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
                console::run(&machine::serial_socket(node), &format!("raft transfer {successor}"))?;
                asked_at = Some(now);
            }
            pause(
                &mut progress,
                &format!("node {node} hands over leadership to node {successor}"),
            )?;
        }
        // The successor's election has to end before the cluster can spare a node.
        if asked_at.is_some() { self.check_all() } else { Ok(()) }
    }

    /// Stops a node, if it is running.
    pub(super) fn stop(&self, node: u16) -> anyhow::Result<()> {
        if is_running(node) {
            launch::stop_node(node)?;
        }
        starts::record(self.description, node);
        Ok(())
    }

    pub(super) fn start(&self, node: u16) -> anyhow::Result<Child> {
        network::start(self.description)?;
        launch::start_node(self.description, node)
    }

    /// Waits until a node that was started has proved healthy, has applied the entries that were `committed`,
    /// and votes in the ledger if it did before.
    pub(super) fn wait(
        &self,
        node: u16,
        child: Child,
        committed: Option<u64>,
        had_ledger: bool,
    ) -> anyhow::Result<()> {
        let (mut progress, mut children) = (Progress::new(), [(node, child)]);
        let mut healthy_since = None;
        loop {
            launch::check_machines(&mut children)?;
            let status = status::of_one(self.description, node);
            anyhow::ensure!(!status.health.is_out(), status.health.sentence(node));
            let applied = status.raft.and_then(|raft| raft["last_applied"].as_u64());
            let problem = match status.health.name.as_str() {
                "healthy" if applied < committed => format!("node {node} is catching up"),
                "healthy" if had_ledger && !self.keeps_ledger(node) => {
                    format!("node {node} does not vote in the ledger")
                }
                "healthy" => {
                    let now = progress.elapsed();
                    if now - *healthy_since.get_or_insert(now) >= HEALTHY_FOR {
                        return Ok(());
                    }
                    pause(&mut progress, &format!("checking that node {node} stays healthy"))?;
                    continue;
                }
                _ => status.health.sentence(node),
            };
            healthy_since = None;
            let seconds = self.timeout.as_secs();
            anyhow::ensure!(progress.elapsed() < self.timeout, "after {seconds} s, {problem}");
            pause(&mut progress, &problem)?;
        }
    }

    /// Runs a shell command on a node.
    pub(super) fn ask(&self, node: u16, command: &str) -> anyhow::Result<String> {
        let answer = console::run(&machine::serial_socket(node), command)
            .with_context(|| format!("node {node} does not answer '{command}'"))?;
        anyhow::ensure!(answer.status == 0, "node {node}: {}", answer.output.trim());
        Ok(answer.output)
    }
}

/// Waits before the next attempt.
///
/// # Errors
/// On an interrupt.
pub(super) fn pause(progress: &mut Progress, text: &str) -> anyhow::Result<()> {
    progress.show(text);
    std::thread::sleep(PAUSE);
    interrupt::check()
}
