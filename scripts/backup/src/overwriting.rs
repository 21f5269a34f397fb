//! Writes a backup to the disks of a cluster that exists already, but is empty. It keeps its identity, its
//! members and its ledger.

use std::io::{Read, Seek};

use anyhow::{Context, ensure};
use base::{ClusterId, LogIndex, NodeId, Term};
use raft::Configuration;
use store::SnapshotMeta;

use crate::device::Device;
use crate::disk::NodeDisk;
use crate::file::Backup;
use crate::founding::{INDEX_GAP, Shape};
use crate::state::State;

/// Far more than an empty cluster has, and enough for a state that is restored already. It is only reserved.
const MEMORY_BYTES: usize = 2_304 << 20;

/// A disk has data. None was written.
#[derive(Debug, thiserror::Error)]
#[error("node {0} has data already")]
pub struct NotEmpty(NodeId);

impl<R: Read + Seek> Backup<R> {
    fn first_index(&self) -> LogIndex {
        LogIndex(self.manifest.contents.index + INDEX_GAP)
    }

    /// Whether nothing is lost if this state is replaced: it is empty, or what an interrupted restore of this
    /// backup has written.
    pub fn may_replace(&self, state: &State) -> bool {
        let it = state.contents();
        let is_empty =
            it.keys + it.services + it.routes + it.containers == 0 && state.images().is_empty();
        is_empty && state.index() < self.first_index() || state.index() == self.first_index()
    }

    /// Writes the disks of all members, which do not use them, and reads them back. Returns the index after
    /// which the log goes on.
    ///
    /// # Errors
    /// [`NotEmpty`], or if a disk is too small or fails.
    pub fn restore_over<D: Device>(
        &mut self,
        cluster: ClusterId,
        disks: &mut [(NodeId, D)],
    ) -> anyhow::Result<LogIndex> {
        let (mut places, mut term, mut latest) = (Vec::new(), Term(self.manifest.term), None);
        let mut shape = Shape {
            nodes: disks.len() as u16,
            disk_sectors: u64::MAX,
            has_ledger: false,
            has_images: true,
        };
        for (id, device) in &*disks {
            let disk = NodeDisk::open(device, cluster, *id)?;
            let found = disk
                .replay(None, MEMORY_BYTES)
                .with_context(|| format!("the disk of node {id}"))?;
            ensure!(self.may_replace(&found.state), NotEmpty(*id));
            let is_written = found.end.index == self.first_index();
            // All get the same term, also if some have it from an interrupted attempt.
            term = term.max(if is_written { found.term } else { Term(found.latest_term.0 + 1) });
            latest = latest.max(Some((found.end, found.members)));
            shape.disk_sectors = shape.disk_sectors.min(device.sectors());
            shape.has_ledger |= disk.has_ledger();
            places.push((
                disk.log_location(),
                disk.images_partition(),
                is_written.then_some(found.term),
            ));
        }
        ensure!(
            places.iter().all(|(.., written)| written.is_none_or(|it| it == term)),
            "some nodes have run since an earlier attempt"
        );
        let mut members = latest.context("there are no nodes")?.1;
        if members.is_empty() {
            Configuration::of_voters(disks.iter().map(|(id, _)| *id).collect())
                .encode(&mut members);
        }
        self.state.skip_to(self.first_index());
        let meta = SnapshotMeta { index: self.state.index(), term, configuration: members.into() };
        let shares = self.place_images(shape)?;
        for (((id, disk), (location, images, written)), share) in
            disks.iter_mut().zip(places).zip(shares)
        {
            self.write_images(disk, images, &share)
                .and_then(|()| {
                    if written.is_some() { Ok(()) } else { self.write_state(disk, location, &meta) }
                })
                .with_context(|| format!("the disk of node {id}"))?;
        }
        Ok(meta.index)
    }
}
