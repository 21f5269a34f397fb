//! Restarts one node of a cluster that keeps serving.

use std::process::Child;
use std::time::Duration;

use anyhow::Context;
use serde_json::Value;

use crate::cluster::containers::{DrainPolicy, drain};
use crate::cluster::launch::{self, Progress};
use crate::cluster::state::Description;
use crate::cluster::{client, console, is_running, network, starts, status};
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

/// What a node has had before a restart, and must have again.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Before {
    /// Its commit index.
    committed: Option<u64>,
    /// Whether it has voted in the ledger.
    had_ledger: bool,
}

impl Restarts<'_> {
    fn raft(&self, node: u16) -> Option<Value> {
        client::raft_status(self.description.http(node)).ok()
    }

    pub(super) fn leads(&self, node: u16) -> bool {
        is_running(node) && self.raft(node).is_some_and(|raft| raft["role"] == "leader")
    }

    /// Whether the node votes in the ledger.
    fn keeps_ledger(&self, node: u16) -> bool {
        let ledger = client::page(self.description.http(node), "/v1/ledger");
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
                "{problem}\nAll nodes must be healthy. Start them {}, or remove one that is lost \
                 with '{}'",
                script::starting(),
                script::on_this_cluster(&format!("remove {node}"))
            );
            pause(&mut progress, &problem)?;
        }
    }

    /// Takes a healthy node out of service, and calls `restart`. If it leads, the `successor` takes over.
    ///
    /// # Errors
    /// If it cannot be stopped safely. The inner result says whether it has come back.
    pub(super) fn roll(
        &self,
        node: u16,
        successor: Option<u16>,
        restart: &mut dyn FnMut(Before) -> anyhow::Result<anyhow::Result<()>>,
    ) -> anyhow::Result<anyhow::Result<()>> {
        let had_ledger = self.keeps_ledger(node);
        drain::during(self.description, node, self.policy, &mut || {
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
                console::on_node(node, &format!("raft transfer {successor}"))?;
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

    /// Waits until a node whose machine is this process has proved healthy.
    pub(super) fn wait(&self, node: u16, child: Child, before: Before) -> anyhow::Result<()> {
        let mut children = [(node, child)];
        self.wait_until(node, before, &mut || launch::check_machines(&mut children).map(|()| true))
    }

    /// Waits until a node `has_started`, has proved healthy, and has what it had before.
    pub(super) fn wait_until(
        &self,
        node: u16,
        Before { committed, had_ledger }: Before,
        has_started: &mut dyn FnMut() -> anyhow::Result<bool>,
    ) -> anyhow::Result<()> {
        let (mut progress, mut healthy_since) = (Progress::new(), None);
        loop {
            let has_started = has_started()?;
            let status = status::of_one(self.description, node);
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
        let answer = console::on_node(node, command)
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
