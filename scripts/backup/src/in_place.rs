//! Writes a backup over the disks of a cluster, whatever they hold. The cluster keeps its identity, its
//! members, its credentials and its ledger.
//!
//! Every disk gets the same snapshot, far behind all that any of them has, and begins a new generation of
//! starts. The members then shut out any other machine with one of their numbers. Nothing is remembered
//! between attempts: the disk with the cluster's latest state is written last, so a second attempt finds it.

use std::io::{Read, Seek};

use anyhow::{Context, ensure};
use base::{ClusterId, LogIndex, NodeId, Term};
use node::admission::{PeerProgress, first_start_of_next_generation};
use store::{Partition, SnapshotMeta};

use crate::device::{Device, Sparse};
use crate::disk::{self, LogEnd, NodeDisk, Replayed};
use crate::file::Backup;
use crate::founding::Shape;
use crate::images::Images;
use crate::log::{Location, Log};
use crate::state::{Occasion, State};

/// The version of the settings from which all members know generations. Release 0.3.0 might admit an old
/// disk.
pub(crate) const GENERATIONS_VERSION: u32 = 11;
/// More than any node has. It is only reserved.
const MEMORY_BYTES: usize = 2_304 << 20;

/// A cluster that is restored in place.
#[derive(Debug)]
pub struct InPlace<'a> {
    /// The cluster's identity.
    pub cluster: ClusterId,
    /// What its audit trail records.
    pub occasion: &'a Occasion,
    /// See [`INDEX_GAP`](crate::INDEX_GAP).
    pub index_gap: u64,
}

/// What a disk has before it is written.
struct Found {
    end: LogEnd,
    latest_term: Term,
    start: u64,
    notes: PeerProgress,
    log: Location,
    images: Vec<Partition>,
}

impl Found {
    fn on(disk: &NodeDisk<'_>) -> anyhow::Result<Found> {
        let found = disk.recovered()?;
        Ok(Found {
            end: disk::end_of(&found),
            latest_term: found.hard_state.term,
            start: found.epoch,
            notes: PeerProgress::decode(&found.notes).ok().context("it is of a later version")?,
            log: disk.log_location(),
            images: disk.image_partitions(),
        })
    }
}

impl<R: Read + Seek> Backup<R> {
    /// Checks that the cluster with this state can take the backup.
    ///
    /// # Errors
    /// If its formats are too old, or it has too little room.
    pub fn check_in_place(&self, present: &State) -> anyhow::Result<()> {
        let [wanted, settings] = [&self.state, present].map(|it| it.store().settings());
        ensure!(
            settings.version >= wanted.version.max(GENERATIONS_VERSION),
            "the cluster's formats are too old for that; upgrade it first, or move its data to new machines"
        );
        ensure!(
            self.state.memory_bytes() <= settings.store_bytes.max(present.memory_bytes()),
            "the data takes {} KiB, and the cluster has room for {} KiB; enlarge it first",
            self.state.memory_bytes() >> 10,
            settings.store_bytes >> 10
        );
        Ok(())
    }

    /// Writes the disks of all members, which do not use them, and reads them back. Blank disks are
    /// formatted. Returns the index after which the log goes on.
    ///
    /// # Errors
    /// If the disk of a member is missing, is too small or fails.
    pub fn restore_in_place<D: Device>(
        &mut self,
        InPlace { cluster, occasion, index_gap }: InPlace<'_>,
        disks: &mut [(NodeId, D)],
    ) -> anyhow::Result<LogIndex> {
        let name = |id: NodeId| format!("the disk of node {id}");
        format_blank(cluster, disks)?;
        let mut found = Vec::new();
        for (id, device) in disks.iter_mut() {
            let disk = NodeDisk::open(&*device, cluster, *id).and_then(|disk| Found::on(&disk));
            found.push((disk.with_context(|| name(*id))?, *id, device));
        }
        found.sort_by_key(|(disk, ..)| disk.end.rank());
        let (latest, id, device) = found.last().context("there are no nodes")?;
        let model = latest.notes.clone();
        let present = NodeDisk::open(&**device, cluster, *id)?
            .replay(None, MEMORY_BYTES)
            .with_context(|| name(*id))?;
        self.check_in_place(&present.state)?;
        let all = || found.iter().map(|(disk, ..)| disk);
        let members = members_of(&present, found.iter().map(|(_, id, _)| *id).collect())?;
        let last = all().map(|it| it.end.index).fold(self.state.index(), Ord::max);
        let meta = SnapshotMeta {
            index: LogIndex((last.0 / index_gap + 2) * index_gap),
            term: Term(all().map(|it| it.latest_term.0).fold(self.manifest.term, Ord::max) + 1),
            configuration: configuration(&present, &members).into(),
        };
        let start = first_start_of_next_generation(all().map(|it| it.start).max().unwrap_or(0))
            .context("the disks were overwritten too often; restore into a new cluster")?;
        self.state.succeed(&present.state, meta.index, occasion)?;
        found.retain(|(_, id, _)| members.contains(id));
        let room = |(disk, _, device): &(Found, _, &mut D)| {
            Ok(Images::open(&mut Sparse::new(device.sectors()), &disk.images)?.room())
        };
        let shares =
            self.share_images(&found.iter().map(room).collect::<anyhow::Result<Vec<_>>>()?)?;
        for ((disk, id, device), share) in found.into_iter().zip(shares) {
            let peers = Vec::from_iter(members.iter().copied().filter(|peer| *peer != id));
            let notes = disk.notes.of_generation(start, &peers, &model).encode();
            // The notes come last, because they let a rejected disk vote again.
            self.write_images(device, &disk.images, &share)
                .and_then(|()| self.write_state(device, disk.log.clone(), &meta))
                .and_then(|()| Log::open(device, disk.log)?.renumber(start.into(), notes))
                .with_context(|| name(id))?;
        }
        Ok(meta.index)
    }
}

/// Formats the disks that are blank, with a ledger if any other disk has one.
fn format_blank<D: Device>(cluster: ClusterId, disks: &mut [(NodeId, D)]) -> anyhow::Result<()> {
    let has_ledger =
        disks.iter().any(|(_, it)| NodeDisk::open_any(it).is_ok_and(|it| it.has_ledger()));
    for (id, device) in disks {
        if disk::front_of(device)?.iter().all(|byte| *byte == 0) {
            let shape =
                Shape { nodes: 1, disk_sectors: device.sectors(), has_ledger, has_images: true };
            shape
                .format(device, (cluster, *id))
                .with_context(|| format!("the disk of node {id}"))?;
        }
    }
    Ok(())
}

/// The members of the cluster, which must all be among the nodes whose disks are at hand.
fn members_of(present: &Replayed, mut at_hand: Vec<NodeId>) -> anyhow::Result<Vec<NodeId>> {
    let members = present.members();
    if let Some(absent) = members.iter().find(|id| !at_hand.contains(id)) {
        anyhow::bail!(
            "node {absent} is a member according to the latest disk, so its machine must run too"
        );
    }
    at_hand.sort_unstable();
    Ok(if members.is_empty() { at_hand } else { members })
}

/// The encoded configuration, which the log of a cluster lacks until its members first change.
fn configuration(present: &Replayed, members: &[NodeId]) -> Vec<u8> {
    let mut bytes = present.members.clone();
    if bytes.is_empty() {
        raft::Configuration::of_voters(members.to_vec()).encode(&mut bytes);
    }
    bytes
}
