//! Collects a backup from the disks of a cluster.

use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use backup::{Collector, Device, NodeDisk, Origin, Replayed};
use base::{ClusterId, LogIndex, NodeId};

use super::files::{self, Watched};
use super::settings::Settings;
use super::{copying, ledgers};
use crate::cluster::keys;
use crate::cluster::state::Description;
use crate::cluster::{client, is_running, status};
use crate::{clock, interrupt, script};

/// How long a cluster may be without a leader, a disk behind the log, or a batch of the ledger undecided.
const TIMEOUT: Duration = Duration::from_secs(10);
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_AFTER: Duration = Duration::from_millis(50);
/// How often a disk is read whose node overwrites the log or the snapshot meanwhile.
const LIVE_ATTEMPTS: usize = 5;
/// More than any node has. It is only reserved.
const MEMORY_BYTES: usize = 2_304 << 20;

/// The partitions of the disk of this node.
pub(super) fn open<'a>(
    description: &Description,
    node: u16,
    file: &'a dyn Device,
) -> anyhow::Result<NodeDisk<'a>> {
    NodeDisk::open(file, cluster_id(description)?, node_id(node)?)
}

/// The cluster's identity as a number.
pub fn cluster_id(description: &Description) -> anyhow::Result<ClusterId> {
    Ok(ClusterId(u64::from_str_radix(&description.id, 16).context("invalid cluster ID")?))
}

pub(super) fn node_id(node: u16) -> anyhow::Result<NodeId> {
    NodeId::new(node).context("invalid node number")
}

/// Replays the log on a disk: up to an entry that is `committed`, or all of it.
pub(super) fn replay(disk: &NodeDisk<'_>, committed: Option<u64>) -> anyhow::Result<Replayed> {
    disk.replay(committed.map(LogIndex), MEMORY_BYTES)
}

/// A backup in the making, in the cluster's folder.
pub(super) struct Collection<'a> {
    description: &'a Description,
    collector: Collector<Watched>,
    /// The disks that could not be read.
    failures: Vec<String>,
}

impl<'a> Collection<'a> {
    pub(super) fn new(
        description: &'a Description,
        state: Replayed,
    ) -> anyhow::Result<Collection<'a>> {
        let public =
            description.has_keys.then(|| keys::read_public(&keys::public_path(Path::new("."))));
        let origin = Origin {
            name: description.name.clone(),
            cluster: cluster_id(description)?,
            keys: public.transpose()?,
            created: clock::since_1970().as_secs(),
            settings: serde_json::to_value(Settings::of(description))?,
        };
        let mut collector = Collector::new(origin, state, Watched(files::scratch()?));
        files::announce("verifying the earlier ledgers");
        for ledger in ledgers::all(Path::new(ledgers::FOLDER)) {
            match ledger.open() {
                Ok((keys, file)) => {
                    collector.add_earlier(&keys, std::io::BufReader::new(Watched(file)))?
                }
                Err(error) => collector.note_missing(format!("an earlier ledger: {error:#}")),
            }
        }
        Ok(Collection { description, collector, failures: Vec::new() })
    }

    /// Takes what is needed from a disk. Others may make up for one that cannot be read.
    pub(super) fn add(
        &mut self,
        node: u16,
        file: anyhow::Result<Box<dyn Device>>,
    ) -> anyhow::Result<()> {
        let added = file.and_then(|file| {
            self.collector.add(node_id(node)?, &open(self.description, node, &*file)?)
        });
        self.failures
            .extend(added.err().map(|error| format!("the disk of node {node}: {error:#}")));
        interrupt::check()
    }

    pub(super) fn note_missing(&mut self, sentence: String) {
        self.collector.note_missing(sentence);
    }

    /// Waits for the batches that the replicas have voted for, while enough of them run to decide them.
    fn await_decisions(&mut self) -> anyhow::Result<()> {
        let (description, deadline) = (self.description, clock::now() + TIMEOUT);
        while let Some(batch) = self.collector.awaited_batch() {
            files::announce("waiting for the ledger's latest entries");
            let replicas = description.node_numbers().filter(|node| description.has_key(*node));
            let ask = |node| Some((node, client::page(description.http(node), "/v1/ledger").ok()?));
            let answers: Vec<_> =
                replicas.filter(|node| is_running(*node)).filter_map(ask).collect();
            let quorum = answers.first().and_then(|(_, status)| status["quorum"].as_u64());
            let is_last_try =
                clock::now() >= deadline || quorum.is_none_or(|it| it > answers.len() as u64);
            for (node, status) in &answers {
                if status["number"].as_u64() >= Some(batch)
                    && self.collector.awaited_batch().is_some()
                {
                    self.add(*node, copying::disk_of(description, *node))?;
                }
            }
            if is_last_try {
                break;
            }
            files::advance(0)?;
            std::thread::sleep(RETRY_AFTER);
        }
        Ok(())
    }

    /// What was collected, and the disks that could not be read.
    pub(super) fn finish(self) -> (Collector<Watched>, Vec<String>) {
        (self.collector, self.failures)
    }
}

/// Collects everything that the running cluster has acknowledged so far. Also returns warnings.
pub(super) fn from_running(
    description: &Description,
) -> anyhow::Result<(Collector<Watched>, Vec<String>)> {
    let (first, file, state) = committed_state(description)?;
    let mut collection = Collection::new(description, state)?;
    collection.add(first, Ok(file))?;
    for node in followers_first(description).into_iter().filter(|node| *node != first) {
        if collection.collector.wants_more() {
            collection.add(node, copying::disk_of(description, node))?;
        }
    }
    collection.await_decisions()?;
    let (collector, mut warnings) = collection.finish();
    warnings.extend(collector.doubts().iter().map(|doubt| format!("the backup may lack {doubt}")));
    Ok((collector, warnings))
}

/// All nodes. The leader is last, because every write waits for it.
fn followers_first(description: &Description) -> Vec<u16> {
    let leader = status::leader(&status::of(description));
    let mut nodes: Vec<_> = description.node_numbers().collect();
    nodes.sort_by_key(|node| Some(*node) == leader);
    nodes
}

/// The state with all writes that were acknowledged before this call, and the node and the copy that it is
/// from.
pub(super) fn committed_state(
    description: &Description,
) -> anyhow::Result<(u16, Box<dyn Device>, Replayed)> {
    let mut nodes = followers_first(description);
    nodes.retain(|node| is_running(*node));
    let starting = script::starting();
    anyhow::ensure!(
        !nodes.is_empty(),
        "the cluster is stopped; start it {starting}, and try again"
    );
    let (mut failures, deadline) = (Vec::new(), clock::now() + TIMEOUT);
    let survivor = nodes[0];
    while !nodes.is_empty() && clock::now() < deadline {
        for node in nodes.clone() {
            files::announce("waiting for a node that serves");
            files::advance(0)?;
            if !status::node_serves(description, node, REPLY_TIMEOUT) {
                continue;
            }
            match state_of(description, node) {
                Ok((file, state)) => return Ok((node, file, state)),
                Err(error) => failures.push(format!("node {node}: {error:#}")),
            }
            nodes.retain(|other| *other != node);
        }
        interrupt::check()?;
        std::thread::sleep(RETRY_AFTER);
    }
    anyhow::ensure!(
        failures.is_empty(),
        "no disk could be read:\n{}",
        super::report::list(&failures)
    );
    anyhow::bail!(
        "no majority of the nodes answers, so it is unknown what is committed. Start the others {starting}; \
         if their disks are lost, create a new cluster with '{}'",
        script::on_this_cluster(&format!("recover --from {survivor}"))
    )
}

/// The node has just answered a linearizable read, so its commit index covers all earlier writes.
fn state_of(description: &Description, node: u16) -> anyhow::Result<(Box<dyn Device>, Replayed)> {
    let index = |name: &str| {
        client::raft_status(description.http(node))?[name].as_u64().context("no Raft status")
    };
    let (commit, deadline) = (index("commit_index")?, clock::now() + TIMEOUT);
    while index("persisted_index")? < commit {
        anyhow::ensure!(clock::now() < deadline, "its disk stays behind entry {commit}");
        files::advance(0)?;
        std::thread::sleep(RETRY_AFTER);
    }
    let mut attempts_left = LIVE_ATTEMPTS;
    loop {
        let file = copying::disk_of(description, node)?;
        attempts_left -= 1;
        match open(description, node, &*file).and_then(|disk| replay(&disk, Some(commit))) {
            Err(_) if file.is_in_use() && attempts_left > 0 => interrupt::check()?,
            state => return Ok((file, state?)),
        }
    }
}
