//! The work of `up`: starts every node that can start, explains each one that cannot, and waits until the
//! others serve or it is clear that they will not.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::health::Health;
use api::membership::{self, Membership};
use api::patience::Patience;
use api::readiness::READY_TIMEOUT;
use api::{Cluster, client, status};
use hostkit::interrupt;
use hostkit::progress::Progress;
use launcher::Local;
use launcher::disks::{self, Problem};
use launcher::machines::launch::{self, Started};
use launcher::machines::paused;
use launcher::state::moved;

/// How long a node may be isolated or stuck while the cluster serves, before nobody waits for it.
const UNWELL_MAX: Duration = Duration::from_secs(10);
/// How often all nodes that do not serve yet are examined.
const EXAMINE_EVERY: Duration = Duration::from_secs(1);

/// What came of starting the nodes.
pub(crate) struct Outcome {
    /// The first node that serves, or why none does.
    pub(crate) first_serving: anyhow::Result<u16>,
    /// False if machines have stopped while booting, and their options may be the reason.
    pub(crate) have_options_worked: bool,
}

/// Checks that the volume with the disks is mounted, if any node has to be started.
///
/// # Errors
/// If it is not.
pub(crate) fn check_volume(cluster: &Local, running: &[u16]) -> anyhow::Result<()> {
    let Some(node) = cluster.nodes().find(|node| !running.contains(node)) else {
        return Ok(());
    };
    disks::check_mounted(cluster, node)
}

/// Starts the nodes that are not `running`, and waits for all. Healthy nodes keep running even if the cluster
/// does not serve, unless they were started with new options that have stopped others.
///
/// # Errors
/// On an interrupt, or a failure that concerns all nodes. The machines that were started are then stopped.
pub(crate) fn boot(
    cluster: &Local,
    running: &[u16],
    has_new_options: bool,
) -> anyhow::Result<Outcome> {
    let mut boot = Boot {
        cluster,
        children: BTreeMap::new(),
        waiting: running.iter().copied().collect(),
        serving: BTreeSet::new(),
        bad_disks: BTreeSet::new(),
        unwell_since: BTreeMap::new(),
        patience: Patience::new(READY_TIMEOUT),
        progress: Progress::new(),
    };
    let result = boot.start().and_then(|()| boot.wait());
    let survivors = boot.children.keys().filter(|node| cluster.is_running(**node)).count();
    let have_options_worked =
        survivors == boot.children.len() || (survivors > 0 && !boot.serving.is_empty());
    let is_undone = has_new_options && !have_options_worked;
    if is_undone {
        eprintln!("the new options are not kept, and no node keeps running with them");
    }
    if result.is_err() || is_undone {
        launch::kill_nodes(cluster, boot.children.keys().copied())?;
    }
    let is_any_running = cluster.nodes().any(|node| cluster.is_running(node));
    if !is_any_running {
        launch::stop_all(cluster)?;
    }
    result?;
    disks::record_formatted(cluster)?;
    Ok(Outcome {
        first_serving: boot.serving.first().copied().ok_or_else(|| boot.failure()),
        have_options_worked,
    })
}

struct Boot<'a> {
    cluster: &'a Local,
    /// The machines that were started.
    children: BTreeMap<u16, Started>,
    /// The nodes that run, and may yet serve.
    waiting: BTreeSet<u16>,
    serving: BTreeSet<u16>,
    /// The nodes whose disks cannot be used.
    bad_disks: BTreeSet<u16>,
    /// Since when nodes have been isolated or stuck while the cluster serves.
    unwell_since: BTreeMap<u16, Duration>,
    /// One for all nodes, because none serves before a majority has loaded its data.
    patience: Patience,
    progress: Progress,
}

impl Boot<'_> {
    fn start(&mut self) -> anyhow::Result<()> {
        let cluster = self.cluster;
        let mut problems = BTreeMap::new();
        let mut startable = Vec::new();
        for node in cluster.nodes().filter(|node| !self.waiting.contains(node)) {
            match disks::problem(cluster, node)? {
                Some(problem) => drop(problems.insert(node, problem)),
                None => startable.push(node),
            }
        }
        self.bad_disks = problems.keys().copied().collect();
        for (node, problem) in &problems {
            // Replacing a node takes a majority.
            match self.has_enough_disks() || !problem.is_lost() {
                true => eprintln!("{}", problem.explain(cluster, *node)),
                false => eprintln!("{}", problem.describe(cluster, *node)),
            }
        }
        if !startable.is_empty() {
            moved::ensure_image(cluster)?;
        }
        launch::start_network(cluster)?;
        for node in startable {
            interrupt::check()?;
            match launch::start_node(cluster, node) {
                Ok(machine) => {
                    self.children.insert(node, machine);
                    self.waiting.insert(node);
                }
                Err(error) => eprintln!("node {node} cannot start: {error:#}"),
            }
        }
        Ok(())
    }

    fn has_enough_disks(&self) -> bool {
        membership::is_majority(&self.cluster.description.nodes, |node| {
            !self.bad_disks.contains(&node)
        })
    }

    /// Waits until each node serves or is given up, or the rest cannot be a majority.
    fn wait(&mut self) -> anyhow::Result<()> {
        let mut examined_at = self.progress.elapsed();
        let mut last = 0;
        while let Some(next) = self.waiting.range(last + 1..).chain(&self.waiting).next().copied() {
            interrupt::check()?;
            last = next;
            // One node at a time until the cluster serves, to leave the processor to the machines.
            let is_hopeless = self.is_hopeless();
            if !is_hopeless && self.is_ready(next) {
                self.waiting.remove(&next);
                self.serving.insert(next);
                if self.serving.len() == 1 {
                    self.ask_all();
                }
                continue;
            }
            let is_due = self.progress.elapsed() - examined_at >= EXAMINE_EVERY;
            for node in self.waiting.clone() {
                if let Err(error) = self.examine(node, is_due, node == next) {
                    eprintln!("{error:#}");
                    self.waiting.remove(&node);
                }
            }
            if is_due {
                examined_at = self.progress.elapsed();
            }
            if is_hopeless {
                break;
            }
            let ready = self.serving.len();
            let all = self.serving.len() + self.waiting.len();
            let stage = self.patience.stage().map(|it| format!("; {it}")).unwrap_or_default();
            self.progress.show(&format!("{ready} of {all} nodes are ready{stage}"));
            std::thread::sleep(Duration::from_millis(20));
        }
        interrupt::check()
    }

    /// Finds out at once which nodes are ready. A node's first answers are slow under emulation, and their
    /// reads share the leader's rounds.
    fn ask_all(&mut self) {
        let ask = |node| self.is_ready(node).then_some(node);
        let answers = status::at_once(self.waiting.iter().copied(), ask);
        let ready: Vec<u16> = answers.into_iter().flatten().collect();
        self.waiting.retain(|node| !ready.contains(node));
        self.serving.extend(ready);
    }

    /// Whether a node serves, and has noticed that: its health follows a moment later.
    fn is_ready(&self, node: u16) -> bool {
        let is_unaware =
            |raft| ["starting", "isolated"].contains(&Health::of_raft(&raft).name.as_str());
        self.cluster.serves(node, launch::REQUEST_TIMEOUT)
            && !client::raft_status(self.cluster, node).is_ok_and(is_unaware)
    }

    /// Whether too few nodes are left for a majority, and all of them have booted. They are asked, because
    /// the description may list nodes that do not vote.
    fn is_hopeless(&self) -> bool {
        let is_left = |node| self.waiting.contains(&node);
        let is_short = |node: &u16| {
            client::raft_status(self.cluster, *node).is_ok_and(|raft| {
                let membership = Membership::ask(self.cluster, *node);
                membership.map_or(raft["leader"].is_null(), |it| {
                    !membership::is_majority(&it.voters, is_left)
                })
            })
        };
        self.serving.is_empty()
            && !membership::is_majority(&self.cluster.description.nodes, is_left)
            && self.waiting.iter().all(is_short)
    }

    /// Fails with the reason if there is no point in waiting for a node. Its machine is only asked if that
    /// `is_due`, and the node itself if it `was_asked` in vain.
    fn examine(&mut self, node: u16, is_due: bool, was_asked: bool) -> anyhow::Result<()> {
        if let Some(child) = self.children.get_mut(&node) {
            launch::check_machines(self.cluster, std::slice::from_mut(child))?;
        } else if is_due {
            anyhow::ensure!(
                self.cluster.is_running(node),
                "node {node} stopped: {}",
                launch::last_log_line(self.cluster, node)
            );
        }
        if is_due {
            paused::check(self.cluster, node)?;
        }
        let now = self.progress.elapsed();
        anyhow::ensure!(
            !self.patience.has_run_out(self.cluster, self.waiting.iter().copied()),
            "node {node} is not ready after {} s; see '{}'",
            READY_TIMEOUT.as_secs(),
            self.cluster.command(&format!("logs {node}"))
        );
        let ask = || client::raft_status(self.cluster, node).ok();
        let Some(raft) = was_asked.then(ask).flatten() else { return Ok(()) };
        let health = Health::of_raft(&raft);
        let is_given_up = match health.name.as_str() {
            _ if health.is_out() => true,
            "isolated" | "stuck" if !self.serving.is_empty() => {
                now - *self.unwell_since.entry(node).or_insert(now) >= UNWELL_MAX
            }
            _ => {
                self.unwell_since.remove(&node);
                false
            }
        };
        anyhow::ensure!(!is_given_up, health.sentence(node));
        Ok(())
    }

    /// Why the cluster does not serve.
    fn failure(&self) -> anyhow::Error {
        let nodes = &self.cluster.description.nodes;
        let all = nodes.len();
        let needed = nodes.len() / 2 + 1;
        let running =
            membership::names(self.cluster.nodes().filter(|node| self.cluster.is_running(*node)));
        if self.has_enough_disks() {
            return anyhow::anyhow!(
                "the cluster does not serve: it needs {needed} of its {all} nodes (running: {running})"
            );
        }
        let usable: Vec<_> = nodes.difference(&self.bad_disks).collect();
        let is_old = |node: &&u16| {
            matches!(disks::problem(self.cluster, **node), Ok(Some(Problem::OldCopy { .. })))
        };
        let way_out = match usable.first().copied().or_else(|| nodes.iter().find(is_old)) {
            Some(node) => format!(
                "create a new cluster from a remaining disk with '{}', or restore a backup",
                self.cluster.command(&format!("recover --from {node}"))
            ),
            None => {
                format!(
                    "restore a backup with '{}'",
                    self.cluster.folder.state_dir().command_for("NEW", "restore FILE")
                )
            }
        };
        anyhow::anyhow!(
            "the cluster does not serve: no majority of its disks is usable, only {} of {all} (running: \
             {running}). If the others are gone for good, {way_out}",
            usable.len()
        )
    }
}
