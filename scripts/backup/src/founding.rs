//! Writes the disks of a new cluster from a backup. Each gets the state as a snapshot, its share of the
//! images, and the first entry of the new ledger.

use std::cmp::Reverse;
use std::io::{Read, Seek};

use anyhow::{Context, ensure};
use base::limits::SCHED_IMAGE_COPIES;
use base::{ClusterId, LogIndex, NodeId, Term};
use blobs::blocks_for;
use crypto::{Hasher, KEY_BYTES, Keyring, SigningKey};
use ledger_service::Region;
use node::Identity;
use node::offline::data_bytes_on_disk;
use raft::Configuration;
use store::{Partition, SnapshotMeta};

use crate::device::{Device, Overlay, Sparse};
use crate::file::Backup;
use crate::genesis::{self, Logs};
use crate::images::{Images, Room};
use crate::log::{Location, Log};

/// The disks of a new cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Shape {
    /// The number of disks. Nodes are numbered from 1.
    pub nodes: u16,
    /// The size of each disk.
    pub disk_sectors: u64,
    /// Whether the disks have partitions for the ledger.
    pub has_ledger: bool,
    /// Whether the disks have a partition for images.
    pub has_images: bool,
}

/// A new cluster.
pub struct NewCluster<'a> {
    /// The cluster's identity.
    pub cluster: ClusterId,
    /// The cluster's disks.
    pub shape: Shape,
    /// The secret key of each node, if its ledger is to begin with the link to the old one. Without keys, the
    /// ledger stays empty.
    pub secrets: &'a [[u8; KEY_BYTES]],
    /// See [`INDEX_GAP`](crate::INDEX_GAP).
    pub index_gap: u64,
}

/// The images that a disk gets.
struct Share {
    free: Room,
    /// Indices in the manifest.
    images: Vec<usize>,
}

impl Shape {
    pub(crate) fn region(self) -> Option<Region> {
        self.has_ledger.then(|| Region::of(self.disk_sectors))
    }

    pub(crate) fn images(self) -> Vec<Partition> {
        let ledger = Vec::from_iter(self.region().into_iter().flat_map(Region::partitions));
        let found = containers_service::find_partitions(&[], self.disk_sectors, &ledger);
        if self.has_images { found } else { Vec::new() }
    }

    pub(crate) fn log_location(self, owner: (ClusterId, NodeId)) -> Location {
        let ledger = self.region().into_iter().flat_map(Region::partitions);
        Location::of_log(owner, self.disk_sectors, ledger.chain(self.images()).collect())
    }

    /// Formats an empty disk, as a node does at its first start.
    ///
    /// # Errors
    /// If it is not empty, or fails.
    pub fn format(self, disk: &mut dyn Device, owner: (ClusterId, NodeId)) -> anyhow::Result<()> {
        Log::format(disk, self.log_location(owner))?;
        write_ledger(disk, self, owner, &Logs::default())
    }

    fn ids(self) -> Vec<NodeId> {
        (1..=self.nodes).filter_map(NodeId::new).collect()
    }
}

impl<R: Read + Seek> Backup<R> {
    /// Checks that these disks have room for everything.
    ///
    /// # Errors
    /// What does not fit.
    pub fn check_room(&self, shape: Shape) -> anyhow::Result<()> {
        let owner = (ClusterId(1), *shape.ids().first().context("there are no nodes")?);
        let mut disk = Sparse::new(shape.disk_sectors);
        let room =
            Log::format(&mut disk, shape.log_location(owner))?.store().status().snapshot_max_bytes;
        let needed = self.manifest.contents.memory_bytes;
        let available = data_bytes_on_disk(room);
        ensure!(
            needed <= available
                && self.state_bytes + base::limits::CONFIGURATION_MAX_BYTES as u64 <= room,
            "the data takes {} KiB, and a disk has room for {} KiB",
            needed.max(self.state_bytes) >> 10,
            available >> 10
        );
        self.place_images(shape).map(drop)
    }

    /// For each disk, the indices in the manifest of the images that it gets. Every image has one copy before
    /// any has a second.
    pub(crate) fn place_images(&self, shape: Shape) -> anyhow::Result<Vec<Vec<usize>>> {
        let mut empty = Sparse::new(shape.disk_sectors);
        self.share_images(&vec![
            Images::open(&mut empty, &shape.images())?.room();
            shape.nodes.into()
        ])
    }

    /// Like [`Backup::place_images`], for disks with this much room each.
    pub(crate) fn share_images(&self, rooms: &[Room]) -> anyhow::Result<Vec<Vec<usize>>> {
        let mut shares =
            Vec::from_iter(rooms.iter().map(|room| Share { free: *room, images: Vec::new() }));
        let blocks_of = |image: usize| {
            blocks_for(self.manifest.images[image].bytes.try_into().unwrap_or(u32::MAX)) as u64
        };
        let count = self.manifest.images.len();
        let mut largest_first: Vec<usize> = (0..count).collect();
        largest_first.sort_unstable_by_key(|image| Reverse((blocks_of(*image), *image)));
        for copy in 0..SCHED_IMAGE_COPIES {
            for &image in &largest_first {
                let blocks = blocks_of(image);
                let has_room = |share: &&mut Share| {
                    share.free.blocks >= blocks
                        && share.free.slots > 0
                        && !share.images.contains(&image)
                };
                match shares.iter_mut().filter(has_room).max_by_key(|share| share.free.blocks) {
                    Some(share) => {
                        share.free.blocks -= blocks;
                        share.free.slots -= 1;
                        share.images.push(image);
                    }
                    None => ensure!(copy > 0, "the disks have no room for all {count} images"),
                }
            }
        }
        Ok(shares.into_iter().map(|share| share.images).collect())
    }

    /// Writes the empty disks of a new cluster, and reads them back. Returns the index after which its log
    /// begins.
    ///
    /// # Errors
    /// If a disk is too small, not empty, or fails.
    pub fn restore<D: Device>(
        &mut self,
        new: &NewCluster<'_>,
        disks: &mut [D],
    ) -> anyhow::Result<LogIndex> {
        let ids = new.shape.ids();
        ensure!(ids.len() == disks.len(), "every node needs a disk");
        self.check_room(new.shape)?;
        let index = LogIndex(self.manifest.contents.index + new.index_gap);
        self.state.skip_to(index);
        let mut members = Vec::new();
        Configuration::of_voters(ids.clone()).encode(&mut members);
        let term = Term(self.manifest.term);
        let meta = SnapshotMeta { index: self.state.index(), term, configuration: members.into() };
        let shares = self.place_images(new.shape)?.into_iter().zip(self.first_entry(new)?);
        for ((id, disk), (images, logs)) in ids.into_iter().zip(disks).zip(shares) {
            let owner = (new.cluster, id);
            let location = new.shape.log_location(owner);
            Log::format(disk, location.clone())
                .map(drop)
                .and_then(|()| self.write_state(disk, location, &meta))
                .and_then(|()| self.write_images(disk, &new.shape.images(), &images))
                .and_then(|()| write_ledger(disk, new.shape, owner, &logs))
                .with_context(|| format!("the disk of node {id}"))?;
        }
        Ok(meta.index)
    }

    /// The ledger's logs for each node. They are empty unless there is a ledger to link to.
    fn first_entry(&self, new: &NewCluster<'_>) -> anyhow::Result<Vec<Logs>> {
        let ids = new.shape.ids();
        let Some(last) = self
            .manifest
            .ledgers
            .last()
            .filter(|_| new.shape.has_ledger && !new.secrets.is_empty())
        else {
            return Ok(ids.iter().map(|_| Logs::default()).collect());
        };
        ensure!(ids.len() == new.secrets.len(), "every node needs a key");
        let public = new.secrets.iter().map(|it| SigningKey::take(&mut it.clone()).verifying_key());
        let keyring =
            Keyring::new(new.cluster, Identity::EPOCH, ids.into_iter().zip(public).collect())?;
        genesis::decide(&keyring, new.secrets, &last.end)
    }

    /// Replaces what the log on a disk has.
    pub(crate) fn write_state(
        &mut self,
        disk: &mut dyn Device,
        location: Location,
        meta: &SnapshotMeta,
    ) -> anyhow::Result<()> {
        let mut written = Hasher::new();
        let mut read = Hasher::new();
        let parts =
            self.state.snapshot(&meta.configuration).inspect(|part| _ = written.update(part));
        Log::open(disk, location.clone())?.install(meta.clone(), parts)?;
        let mut overlay = Overlay::new(disk, disk.sectors());
        let mut log = Log::open(&mut overlay, location)?;
        let is_intact = log.visit_snapshot(|part| {
            read.update(part);
            Ok(())
        })?;
        ensure!(
            is_intact && log.found.last_index == meta.index && read.finish() == written.finish(),
            "the state differs from what was written"
        );
        Ok(())
    }

    /// Adds the images at these indices of the manifest. Other images are only removed if they are in the
    /// way.
    pub(crate) fn write_images(
        &mut self,
        disk: &mut dyn Device,
        partitions: &[Partition],
        indices: &[usize],
    ) -> anyhow::Result<()> {
        if indices.is_empty() {
            return Ok(());
        }
        ensure!(!partitions.is_empty(), "it has no partition for images");
        let mut images = Images::open(disk, partitions)?;
        if !images
            .has_room_for(&Vec::from_iter(indices.iter().map(|it| self.manifest.images[*it].bytes)))
        {
            let digests = indices.iter().map(|index| self.digest_of_image(*index));
            images.retain(&digests.collect::<anyhow::Result<Vec<_>>>()?)?;
        }
        indices.iter().try_for_each(|index| {
            let (digest, image) = self.image(*index)?;
            if images.read(digest)?.is_some() { Ok(()) } else { images.write(digest, &image) }
        })
    }
}

fn write_ledger(
    disk: &mut dyn Device,
    shape: Shape,
    owner: (ClusterId, NodeId),
    logs: &Logs,
) -> anyhow::Result<()> {
    let parts = shape.region().into_iter().flat_map(Region::parts);
    for (part, records) in parts.zip([&logs.signed, &logs.entries]) {
        Log::format(disk, Location::of_part(owner, part.clone()))?.fill(records)?;
        let mut overlay = Overlay::new(disk, shape.disk_sectors);
        let mut read = Vec::new();
        Log::open(&mut overlay, Location::of_part(owner, part))?.visit(|record| {
            read.push((record.kind, record.payload));
            Ok(())
        })?;
        ensure!(read == *records, "the ledger differs from what was written");
    }
    Ok(())
}
