//! Collects a backup from the disks of a cluster.

use std::time::Duration;

use anyhow::Context;
use api::activity::{self, Watched};
use api::cluster::{Advice, MachineSize};
use api::description::{Description, node_id};
use api::folder::Folder;
use api::{Cluster, client, keys, status};
use backup::{Collector, Device, Keys, NodeDisk, Origin, Replayed};
use base::{ClusterId, LogIndex};
use hostkit::{clock, interrupt};

use super::settings::Settings;
use super::{ledgers, summary};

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
    cluster: &dyn Cluster,
    node: u16,
    file: &'a dyn Device,
) -> anyhow::Result<NodeDisk<'a>> {
    NodeDisk::open(file, cluster.description().cluster_id()?, node_id(node)?)
}

/// Replays the log on a disk: up to an entry that is `committed`, or all of it.
pub(super) fn replay(disk: &NodeDisk<'_>, committed: Option<u64>) -> anyhow::Result<Replayed> {
    disk.replay(committed.map(LogIndex), MEMORY_BYTES)
}

/// What a backup of this cluster says about where it comes from.
pub(super) fn origin_of(cluster: &dyn Cluster, size: MachineSize) -> anyhow::Result<Origin> {
    let public = || keys::read_public(&keys::public_path(cluster.folder().path()));
    let keys = cluster.description().has_keys.then(public).transpose()?;
    origin(cluster.description(), keys, size)
}

/// The origin of a backup that begins now. `keys` are those of the ledger, if there is one.
pub(super) fn origin(
    description: &Description,
    keys: Option<Keys>,
    size: MachineSize,
) -> anyhow::Result<Origin> {
    Ok(Origin {
        name: description.name.clone(),
        cluster: description.cluster_id()?,
        keys,
        created: clock::since_1970().as_secs(),
        settings: serde_json::to_value(Settings::of(description, size))?,
    })
}

/// A backup in the making.
pub(super) struct Collection {
    cluster: ClusterId,
    collector: Collector<Watched>,
    /// The disks that could not be read.
    failures: Vec<String>,
}

impl Collection {
    /// Begins with a state, and the earlier ledgers in the cluster's `folder`, which also takes temporary
    /// files.
    pub(super) fn new(
        origin: Origin,
        folder: &Folder,
        state: Replayed,
    ) -> anyhow::Result<Collection> {
        let cluster = origin.cluster;
        let mut collector = Collector::new(origin, state, Watched(folder.scratch()?));
        activity::announce("verifying the earlier ledgers");
        for ledger in ledgers::all(&folder.join(ledgers::FOLDER)) {
            match ledger.open() {
                Ok((keys, file)) => {
                    collector.add_earlier(&keys, std::io::BufReader::new(Watched(file)))?
                }
                Err(error) => collector.note_missing(format!("an earlier ledger: {error:#}")),
            }
        }
        Ok(Collection { cluster, collector, failures: Vec::new() })
    }

    /// Takes what is needed from a disk. Others may make up for one that cannot be read.
    pub(super) fn add(
        &mut self,
        node: u16,
        file: anyhow::Result<Box<dyn Device>>,
    ) -> anyhow::Result<()> {
        let added = file.and_then(|file| {
            let node = node_id(node)?;
            self.collector.add(node, &NodeDisk::open(&*file, self.cluster, node)?)
        });
        self.failures
            .extend(added.err().map(|error| format!("the disk of node {node}: {error:#}")));
        interrupt::check()
    }

    pub(super) fn note_missing(&mut self, sentence: String) {
        self.collector.note_missing(sentence);
    }

    /// Waits for the batches that the replicas have voted for, while enough of them run to decide them.
    fn await_decisions(&mut self, cluster: &dyn Cluster) -> anyhow::Result<()> {
        let deadline = clock::now() + TIMEOUT;
        while let Some(batch) = self.collector.awaited_batch() {
            activity::announce("waiting for the ledger's latest entries");
            let replicas = cluster.nodes().filter(|node| cluster.description().has_key(*node));
            let ask = |node| Some((node, client::page(cluster, node, "/v1/ledger").ok()?));
            let answers: Vec<_> =
                replicas.filter(|node| cluster.is_running(*node)).filter_map(ask).collect();
            let quorum = answers.first().and_then(|(_, status)| status["quorum"].as_u64());
            let is_last_try =
                clock::now() >= deadline || quorum.is_none_or(|it| it > answers.len() as u64);
            for (node, status) in &answers {
                if status["number"].as_u64() >= Some(batch)
                    && self.collector.awaited_batch().is_some()
                {
                    self.add(*node, cluster.read_disk(*node))?;
                }
            }
            if is_last_try {
                break;
            }
            activity::advance(0)?;
            std::thread::sleep(RETRY_AFTER);
        }
        Ok(())
    }

    /// Ends the collection. The warnings name the disks that could not be read.
    pub(super) fn finish(self) -> Collected {
        Collected { collector: self.collector, warnings: self.failures }
    }
}

/// The contents of a backup that has yet to be written.
pub(super) struct Collected {
    pub(super) collector: Collector<Watched>,
    pub(super) warnings: Vec<String>,
}

/// The state of a cluster with all writes that were acknowledged up to some moment.
pub(super) struct Committed {
    /// The node from whose disk the state was read.
    node: u16,
    disk: Box<dyn Device>,
    pub(super) replayed: Replayed,
}

/// Collects everything that the running cluster has acknowledged so far.
pub(super) fn from_running(cluster: &dyn Cluster, size: MachineSize) -> anyhow::Result<Collected> {
    let Committed { node: first, disk, replayed } = committed_state(cluster)?;
    let mut collection = Collection::new(origin_of(cluster, size)?, cluster.folder(), replayed)?;
    if !cluster.description().has_keys && open(cluster, first, &*disk)?.has_ledger() {
        collection.note_missing(
            "the ledger: no node tells its keys to this user, who needs the right ledger-read"
                .into(),
        );
    }
    collection.add(first, Ok(disk))?;
    for node in followers_first(cluster).into_iter().filter(|node| *node != first) {
        if collection.collector.wants_more() {
            collection.add(node, cluster.read_disk(node))?;
        }
    }
    collection.await_decisions(cluster)?;
    let Collected { collector, mut warnings } = collection.finish();
    warnings.extend(collector.doubts().iter().map(|doubt| format!("the backup may lack {doubt}")));
    Ok(Collected { collector, warnings })
}

/// All nodes. The leader is last, because every write waits for it.
fn followers_first(cluster: &dyn Cluster) -> Vec<u16> {
    let leader = status::leader(&status::of(cluster));
    let mut nodes: Vec<_> = cluster.nodes().collect();
    nodes.sort_by_key(|node| Some(*node) == leader);
    nodes
}

/// Reads the state with all writes that were acknowledged before this call.
pub(super) fn committed_state(cluster: &dyn Cluster) -> anyhow::Result<Committed> {
    let mut nodes = followers_first(cluster);
    nodes.retain(|node| cluster.is_running(*node));
    let starting = cluster.advice(Advice::StartNodes);
    anyhow::ensure!(
        !nodes.is_empty(),
        "the cluster is stopped; start it {starting}, and try again"
    );
    let mut failures = Vec::new();
    let deadline = clock::now() + TIMEOUT;
    let survivor = nodes[0];
    while !nodes.is_empty() && clock::now() < deadline {
        for node in nodes.clone() {
            activity::announce("waiting for a node that serves");
            activity::advance(0)?;
            if !cluster.serves(node, REPLY_TIMEOUT) {
                continue;
            }
            match state_of(cluster, node) {
                Ok(committed) => return Ok(committed),
                Err(error) => failures.push(format!("node {node}: {error:#}")),
            }
            nodes.retain(|other| *other != node);
        }
        interrupt::check()?;
        std::thread::sleep(RETRY_AFTER);
    }
    anyhow::ensure!(failures.is_empty(), "no disk could be read:\n{}", summary::list(&failures));
    anyhow::bail!(
        "no majority of the nodes answers, so it is unknown what is committed. Start the others {starting}; \
         if their disks are lost, save what is left with '{}'",
        cluster.advice(Advice::RecoverFrom(survivor))
    )
}

/// The node has just answered a linearizable read, so its commit index covers all earlier writes.
fn state_of(cluster: &dyn Cluster, node: u16) -> anyhow::Result<Committed> {
    let index =
        |name: &str| client::raft_status(cluster, node)?[name].as_u64().context("no Raft status");
    let commit = index("commit_index")?;
    let deadline = clock::now() + TIMEOUT;
    while index("persisted_index")? < commit {
        anyhow::ensure!(clock::now() < deadline, "its disk stays behind entry {commit}");
        activity::advance(0)?;
        std::thread::sleep(RETRY_AFTER);
    }
    let mut attempts_left = LIVE_ATTEMPTS;
    loop {
        let file = cluster.read_disk(node)?;
        attempts_left -= 1;
        match open(cluster, node, &*file).and_then(|disk| replay(&disk, Some(commit))) {
            Err(_) if file.is_in_use() && attempts_left > 0 => interrupt::check()?,
            replayed => return Ok(Committed { node, disk: file, replayed: replayed? }),
        }
    }
}
