//! Writes a backup over the disks of a cluster, whatever they hold. The cluster keeps its identity, its
//! members, its credentials and its ledger.
//!
//! Every disk gets the same snapshot, far behind all that any of them has, and begins a new generation of
//! starts. The members then shut out any other machine with one of their numbers. Nothing is remembered
//! between attempts: the disk with the cluster's latest state is written last, so a second attempt finds it.

use std::collections::BTreeMap;
use std::io::{Read, Seek};

use anyhow::{Context, ensure};
use base::{ClusterId, LogIndex, NodeId, Term};
use node::admission::{PeerProgress, first_start_of_next_generation};
use serde::{Deserialize, Serialize};
use store::{Partition, SnapshotMeta, Table};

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
    /// The latest restore that is known. The disks may be older, if they were rolled back since.
    pub after: Beginning,
}

/// Where a restore lets the cluster begin.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Beginning {
    /// The index after which the log goes on.
    pub index: u64,
    /// The number of the first start.
    pub start: u32,
}

/// What [`Backup::write_in_place`] will write.
pub struct Plan {
    /// The last entry of the state that is overwritten.
    pub present: LogEnd,
    /// Where the cluster will begin.
    pub beginning: Beginning,
    meta: SnapshotMeta,
    /// The notes of the disk that has the present state.
    model: PeerProgress,
    /// The members in the order of writing, with the indices of the images that each gets.
    disks: Vec<(NodeId, Found, Vec<usize>)>,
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

    /// Prepares to overwrite the disks of all members, which do not use them. This only formats blank disks.
    ///
    /// # Errors
    /// If the disk of a member is missing, is too small or fails.
    pub fn plan_in_place<D: Device>(
        &mut self,
        InPlace { cluster, occasion, index_gap, after }: InPlace<'_>,
        disks: &mut BTreeMap<NodeId, D>,
    ) -> anyhow::Result<Plan> {
        format_blank(cluster, disks)?;
        let open = |id| NodeDisk::open(&disks[&id], cluster, id);
        let find = |id: &NodeId| {
            Ok((*id, open(*id).and_then(|it| Found::on(&it)).with_context(|| name(*id))?))
        };
        let mut found = disks.keys().map(find).collect::<anyhow::Result<Vec<_>>>()?;
        let ends = found.iter().map(|(id, disk)| (*id, disk.end)).collect();
        let replay = |id| open(id)?.replay(None, MEMORY_BYTES).with_context(|| name(id));
        let (latest, present) = Replayed::newest(ends, replay)?.context("there are no nodes")?;
        self.check_in_place(&present.state)?;
        found.sort_by_key(|(id, disk)| (*id == latest, disk.end.rank()));
        let all = || found.iter().map(|(_, disk)| disk);
        let model = all().next_back().map(|it| it.notes.clone()).unwrap_or_default();
        let members = members_of(&present, disks.keys().copied().collect())?;
        let last =
            all().map(|it| it.end.index).fold(self.state.index(), Ord::max).0.max(after.index);
        let meta = SnapshotMeta {
            index: LogIndex((last / index_gap + 2) * index_gap),
            term: Term(all().map(|it| it.latest_term.0).fold(self.manifest.term, Ord::max) + 1),
            configuration: configuration(&present, &members).into(),
        };
        let start = first_start_of_next_generation(
            all().map(|it| it.start).fold(after.start.into(), u64::max),
        )
        .context("the disks were overwritten too often; restore into a new cluster")?;
        self.state.succeed(&present.state, meta.index, occasion)?;
        found.retain(|(id, _)| members.contains(id));
        let room = |(id, disk): &(NodeId, Found)| {
            Ok(Images::open(&mut Sparse::new(disks[id].sectors()), &disk.images)?.room())
        };
        let shares =
            self.share_images(&found.iter().map(room).collect::<anyhow::Result<Vec<_>>>()?)?;
        let disks =
            found.into_iter().zip(shares).map(|((id, disk), share)| (id, disk, share)).collect();
        let beginning = Beginning { index: meta.index.0, start };
        Ok(Plan { present: present.reached(), beginning, meta, model, disks })
    }

    /// Writes the disks for which the plan was made, and reads them back.
    ///
    /// # Errors
    /// If a disk is missing or fails.
    pub fn write_in_place<D: Device>(
        &mut self,
        plan: Plan,
        disks: &mut BTreeMap<NodeId, D>,
    ) -> anyhow::Result<()> {
        let mut members = Vec::from_iter(plan.disks.iter().map(|(id, ..)| *id));
        members.sort_unstable();
        let start = plan.beginning.start;
        for (id, disk, share) in plan.disks {
            let device = disks.get_mut(&id).with_context(|| name(id))?;
            let peers = Vec::from_iter(members.iter().copied().filter(|peer| *peer != id));
            let notes = disk.notes.of_generation(start, &peers, &plan.model).encode();
            // The notes come last, because they let a rejected disk vote again.
            self.write_images(device, &disk.images, &share)
                .and_then(|()| self.write_state(device, disk.log.clone(), &plan.meta))
                .and_then(|()| Log::open(device, disk.log)?.renumber(start.into(), notes))
                .with_context(|| name(id))?;
        }
        Ok(())
    }
}

fn name(id: NodeId) -> String {
    format!("the disk of node {id}")
}

/// Formats the disks that are blank, with a ledger if any other disk has one.
fn format_blank<D: Device>(
    cluster: ClusterId,
    disks: &mut BTreeMap<NodeId, D>,
) -> anyhow::Result<()> {
    let has_ledger =
        disks.values().any(|it| NodeDisk::open_any(it).is_ok_and(|it| it.has_ledger()));
    for (id, device) in disks {
        if disk::front_of(device)?.iter().all(|byte| *byte == 0) {
            let shape =
                Shape { nodes: 1, disk_sectors: device.sectors(), has_ledger, has_images: true };
            let mut formatted = Sparse::new(device.sectors());
            shape.format(&mut formatted, (cluster, *id))?;
            copy_front_last(&formatted, device).with_context(|| name(*id))?;
        }
    }
    Ok(())
}

/// Until the last write, the target still counts as blank. So an interrupted copy is simply repeated.
fn copy_front_last(source: &Sparse, target: &mut dyn Device) -> anyhow::Result<()> {
    let rest = Vec::from_iter(source.written.range(Table::FRONT_SECTORS..));
    for run in rest.chunk_by(|one, next| one.0 + 1 == *next.0) {
        target.write(*run[0].0, &Vec::from_iter(run.iter().flat_map(|(_, bytes)| **bytes)))?;
    }
    Ok(target.write(0, &disk::front_of(source)?)?)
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
