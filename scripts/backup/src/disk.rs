//! Reads the disk of a node, without changing it.

use anyhow::{Context, bail, ensure};
use base::{ClusterId, LogIndex, NodeId, Term};
use block::SECTOR_BYTES;
use crypto::Digest;
use ledger_service::Region;
use node::admission::PeerProgress;
use node::offline::Replay;
use raft::{Configuration, LogEntry, Payload};
use store::{Kind, Record, Recovered, Table};

use crate::device::{Device, Overlay};
use crate::images::Images;
use crate::log::{Location, Log};
use crate::manifest::INDEX_GAP;
use crate::state::State;

/// The last entry of a log. Of two logs, the one with the greater end is more recent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct LogEnd {
    /// The entry's term.
    pub term: Term,
    /// The entry's index.
    pub index: LogIndex,
}

impl LogEnd {
    /// Whether a restore in place has written this log, and no node has added to it since.
    pub fn is_rewritten(self) -> bool {
        self.index > LogIndex(0) && self.index.0.is_multiple_of(INDEX_GAP)
    }

    /// Of several disks, the one with the greatest rank has what the cluster had last. That is the most
    /// recent log, unless only an interrupted restore in place has made it so.
    pub fn rank(self) -> impl Ord {
        (self.index > LogIndex(0) && !self.is_rewritten(), self)
    }
}

/// How far a replica of the ledger has come, according to its signature log.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct LastVote {
    /// The replica's last epoch.
    pub epoch: u64,
    /// The highest batch of that epoch which the replica has voted for, or knows to be decided.
    pub batch: u64,
}

/// The result of replaying a log.
#[derive(Debug)]
pub struct Replayed {
    /// The state.
    pub state: State,
    /// The term of the last entry that the state includes.
    pub term: Term,
    /// The last entry of the snapshot. A disk does not record which later ones are committed.
    pub snapshot: LogIndex,
    /// The end of the log. If all was to be replayed and the state ends earlier, the next entry is damaged.
    pub end: LogEnd,
    /// The latest term that the node has seen.
    pub latest_term: Term,
    /// Whether the other members have rejected the disk.
    pub is_rejected: bool,
    /// The encoded members as of the state; nothing if the log has never named them.
    pub(crate) members: Vec<u8>,
}

impl Replayed {
    /// The last entry that the state includes.
    pub fn reached(&self) -> LogEnd {
        LogEnd { term: self.term, index: self.state.index() }
    }

    /// The state that the cluster had last, and the one of the `disks` that has it. They are given with the
    /// ends of their logs. A log with a damaged entry counts only up to that entry.
    ///
    /// # Errors
    /// If `replay` fails for a disk that may have that state.
    pub fn newest<K: Copy>(
        mut disks: Vec<(K, LogEnd)>,
        mut replay: impl FnMut(K) -> anyhow::Result<Replayed>,
    ) -> anyhow::Result<Option<(K, Replayed)>> {
        disks.sort_by_key(|(_, end)| end.rank());
        let mut best: Option<(K, Replayed)> = None;
        for (disk, end) in disks.into_iter().rev() {
            let is_better =
                |end: LogEnd| best.as_ref().is_none_or(|it| end.rank() > it.1.reached().rank());
            if is_better(end) {
                let replayed = replay(disk)?;
                if is_better(replayed.reached()) {
                    best = Some((disk, replayed));
                }
            }
        }
        Ok(best)
    }

    /// The members as of the state; none if the log has never named them.
    pub fn members(&self) -> Vec<NodeId> {
        Configuration::decode(&self.members).map(|it| it.members().collect()).unwrap_or_default()
    }
}

/// The disk of a node that is off, or a copy of one moment.
pub struct NodeDisk<'a> {
    device: &'a dyn Device,
    table: Table,
    region: Option<Region>,
    /// The size that the disk should have.
    sectors: u64,
}

impl<'a> NodeDisk<'a> {
    /// Finds the partitions.
    ///
    /// # Errors
    /// If it is not the disk of this node of this cluster.
    pub fn open(
        device: &'a dyn Device,
        cluster: ClusterId,
        node: NodeId,
    ) -> anyhow::Result<NodeDisk<'a>> {
        let disk = NodeDisk::open_any(device)?;
        let table = &disk.table;
        ensure!(
            disk.owner() == (cluster, node),
            "the disk belongs to node {} of cluster {}",
            table.node,
            table.cluster
        );
        Ok(disk)
    }

    /// Finds the partitions, whichever node the disk belongs to.
    ///
    /// # Errors
    /// If it is not the disk of a node.
    pub fn open_any(device: &'a dyn Device) -> anyhow::Result<NodeDisk<'a>> {
        let front = front_of(device)?;
        let Some(table) = Table::find(&front) else {
            ensure!(front.iter().any(|byte| *byte != 0), "the disk is empty");
            bail!(
                "this is not the disk of a node, or both copies of its partition table are damaged"
            );
        };
        let region = Region::find(&front, device.sectors(), false);
        // With the size of the file, the store would move into space that was added since its last start.
        let ends =
            region.clone().into_iter().flat_map(Region::partitions).take(2).map(|part| part.end());
        let sectors = ends.fold(table.disk_sectors, u64::max);
        Ok(NodeDisk { device, table, region, sectors })
    }

    /// The size that the disk should have.
    pub fn sectors(&self) -> u64 {
        self.sectors
    }

    /// Whether the disk is shorter than when it was formatted.
    pub fn is_truncated(&self) -> bool {
        self.device.sectors() < self.sectors
    }

    /// The cluster and the node that the disk belongs to.
    pub fn owner(&self) -> (ClusterId, NodeId) {
        (self.table.cluster, self.table.node)
    }

    fn overlay(&self) -> Overlay<'a> {
        Overlay::new(self.device, self.sectors.max(self.device.sectors()))
    }

    pub(crate) fn log_location(&self) -> Location {
        let others = self.region.clone().into_iter().flat_map(Region::partitions);
        Location::of_log(self.owner(), self.sectors, others.collect())
    }

    /// The end of the replicated log.
    ///
    /// # Errors
    /// If the log cannot be recovered.
    pub fn log_end(&self) -> anyhow::Result<LogEnd> {
        Ok(end_of(&self.recovered()?))
    }

    /// What a start would find in the replicated log.
    pub(crate) fn recovered(&self) -> anyhow::Result<Recovered> {
        Ok(Log::open(&mut self.overlay(), self.log_location())?.found)
    }

    /// Replays the snapshot and the log, with at most this much memory for data: up to an entry that is known
    /// to be `committed`, or else as far as the log is intact.
    ///
    /// # Errors
    /// If the disk has no state, or none that includes the committed entry.
    pub fn replay(
        &self,
        committed: Option<LogIndex>,
        memory_bytes: usize,
    ) -> anyhow::Result<Replayed> {
        let mut overlay = self.overlay();
        let mut log = Log::open(&mut overlay, self.log_location())?;
        let end = end_of(&log.found);
        let (mut replay, mut reached) = load_snapshot(&mut log, memory_bytes)?;
        let snapshot = reached.index;
        let last = committed.unwrap_or(end.index);
        ensure!(last <= end.index, "the log ends at entry {}, before entry {last}", end.index);
        let mut members =
            Vec::from_iter(log.found.snapshot.iter().flat_map(|it| it.meta.configuration.to_vec()));
        while reached.index < last {
            let records = log.read(reached.index.next(), last)?;
            if records.is_empty() {
                ensure!(committed.is_none(), "entry {} is damaged", reached.index.next());
                break;
            }
            for Record { index, term, kind, payload } in records {
                if kind == Payload::CONFIGURATION {
                    members = payload.to_vec();
                }
                let payload = Payload::from_parts(kind, payload).ok();
                let payload =
                    payload.with_context(|| format!("entry {index} has an unknown type"))?;
                replay.apply(LogEntry { index, term, payload }).map_err(anyhow::Error::msg)?;
                reached = LogEnd { term, index };
            }
        }
        ensure!(reached.index > LogIndex(0), "the disk has no intact entry of the log");
        let latest_term = log.found.hard_state.term;
        let is_rejected =
            PeerProgress::decode(&log.found.notes).is_ok_and(|it| it.verdict.is_some());
        let state = State::of(replay)?;
        Ok(Replayed { state, term: reached.term, snapshot, end, latest_term, is_rejected, members })
    }

    pub(crate) fn image_partitions(&self) -> Vec<store::Partition> {
        self.table.partitions.iter().copied().filter(|it| it.kind == Kind::IMAGES).collect()
    }

    /// Whether the disk has partitions for the ledger.
    pub fn has_ledger(&self) -> bool {
        self.region.is_some()
    }

    /// Visits the intact records of the ledger's entry log.
    pub(crate) fn visit_entries(
        &self,
        visit: impl FnMut(Record) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        Log::open(&mut self.overlay(), self.entries_location()?)?.visit(visit)
    }

    pub(crate) fn entries_location(&self) -> anyhow::Result<Location> {
        let [_, entries] = self.region.clone().context("the disk has no ledger")?.parts();
        Ok(Location::of_part(self.owner(), entries))
    }

    /// The node's last vote in the ledger.
    ///
    /// # Errors
    /// If the disk has no ledger, or its signature log cannot be recovered.
    pub fn last_vote(&self) -> anyhow::Result<LastVote> {
        let [signed, _] = self.region.clone().context("the disk has no ledger")?.parts();
        let mut last = LastVote::default();
        let mut overlay = self.overlay();
        Log::open(&mut overlay, Location::of_part(self.owner(), signed))?.visit(|record| {
            if let Some(epoch) = ledger_service::marked_epoch(&record)
                && epoch > last.epoch
            {
                last = LastVote { epoch, batch: 0 };
            }
            last.batch = last.batch.max(batch_of(&record));
            Ok(())
        })?;
        Ok(last)
    }

    /// Visits those of these images of which it has an intact copy.
    pub(crate) fn visit_images(
        &self,
        wanted: &[Digest],
        mut visit: impl FnMut(Digest, &[u8]) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        if wanted.is_empty() {
            return Ok(());
        }
        let mut overlay = self.overlay();
        let mut images = Images::open(&mut overlay, &self.image_partitions())?;
        for digest in wanted {
            if let Some(image) = images.read(*digest)? {
                visit(*digest, &image)?;
            }
        }
        Ok(())
    }
}

/// The first sectors of a disk, which have its partition table.
pub(crate) fn front_of(device: &dyn Device) -> anyhow::Result<Vec<u8>> {
    let mut front = vec![0; Table::FRONT_SECTORS as usize * SECTOR_BYTES];
    Overlay::new(device, Table::FRONT_SECTORS).read(0, &mut front)?;
    Ok(front)
}

/// The batch that a record of a signature log is about, or 0.
fn batch_of(record: &Record) -> u64 {
    match bft::Record::decode(&record.payload) {
        Ok(bft::Record::Accepted { sequence, .. } | bft::Record::Voted { sequence, .. }) => {
            sequence.0
        }
        Ok(bft::Record::Prepared(proof) | bft::Record::Stable(proof)) => proof.sequence.0,
        _ => 0,
    }
}

pub(crate) fn end_of(found: &Recovered) -> LogEnd {
    let term = found.terms.last().map_or(found.front_term, |(_, term)| *term);
    LogEnd { term, index: found.last_index }
}

/// The state of the newest intact snapshot that the log reaches back to, and its last entry.
fn load_snapshot(log: &mut Log<'_>, memory_bytes: usize) -> anyhow::Result<(Replay, LogEnd)> {
    let mut snapshot = log.found.snapshot.clone();
    loop {
        let mut replay = Replay::new(memory_bytes).map_err(anyhow::Error::msg)?;
        let Some(meta) = snapshot.map(|stored| stored.meta) else {
            return Ok((replay, LogEnd { term: Term(0), index: LogIndex(0) }));
        };
        if log.visit_snapshot(|part| Ok(replay.restore(part)?))? {
            ensure!(replay.finish_restore()? == meta.index, "the snapshot is of another entry");
            return Ok((replay, LogEnd { term: meta.term, index: meta.index }));
        }
        snapshot = log.store().fall_back().ok().with_context(|| {
            format!(
                "the snapshot of entry {} is damaged, and the log before it is gone",
                meta.index
            )
        })?;
    }
}
