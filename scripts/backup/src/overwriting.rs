//! Writes a backup to the disks of a cluster that exists already, but is empty. It keeps its identity, its
//! members and its ledger.

use std::io::{Read, Seek};

use anyhow::{Context, ensure};
use base::{ClusterId, LogIndex, NodeId, Term};
use raft::Configuration;
use store::{Partition, SnapshotMeta};

use crate::device::Device;
use crate::disk::{LogEnd, NodeDisk, Replayed};
use crate::file::Backup;
use crate::founding::Shape;
use crate::log::Location;
use crate::manifest::{Contents, INDEX_GAP};
use crate::state::State;

/// Far more than an empty cluster has, and enough for a state that is restored already. It is only reserved.
const MEMORY_BYTES: usize = 2_304 << 20;

/// A disk has data. None was written.
#[derive(Debug, thiserror::Error)]
#[error("node {0} has data already")]
pub struct NotEmpty(pub(crate) NodeId);

/// What a disk has before it is written.
struct Found {
    end: LogEnd,
    latest_term: Term,
    members: Vec<u8>,
    log: Location,
    images: Vec<Partition>,
    has_ledger: bool,
}

impl<R: Read + Seek> Backup<R> {
    fn first_index(&self) -> LogIndex {
        LogIndex(self.manifest.contents.index + INDEX_GAP)
    }

    /// Whether nothing is lost if this state is replaced: it is empty, or what an interrupted restore of this
    /// backup has written.
    pub fn may_replace(&self, state: &State) -> bool {
        let it = state.contents();
        let security = state.security();
        let is_empty = it.keys + it.services + it.routes + it.containers == 0
            && state.images().is_empty()
            && security.secrets.is_empty()
            && security.certificates.is_empty()
            && security.additions == security::Additions::default()
            && *security.policy.tokens() == acl::Tokens::default()
            && security.policy.users().len() <= acl::Policy::default().users().len();
        is_empty && state.index() < self.first_index()
            || it == Contents { index: self.first_index().0, ..self.state.contents() }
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
        let found = disks.iter().map(|(id, disk)| self.examine(disk, cluster, *id));
        let found = found.collect::<anyhow::Result<Vec<_>>>()?;
        let meta = self.common_snapshot(&found, disks.iter().map(|(id, _)| *id).collect())?;
        self.state.skip_to(meta.index);
        let shares = self.place_images(Shape {
            nodes: disks.len() as u16,
            disk_sectors: disks.iter().map(|(_, disk)| disk.sectors()).min().unwrap_or_default(),
            has_ledger: found.iter().any(|it| it.has_ledger),
            has_images: true,
        })?;
        for (((id, disk), found), share) in disks.iter_mut().zip(found).zip(shares) {
            let name = || format!("the disk of node {id}");
            self.write_images(disk, &found.images, &share).with_context(name)?;
            if found.end.index != meta.index {
                self.write_state(disk, found.log, &meta).with_context(name)?;
            }
        }
        Ok(meta.index)
    }

    fn examine(
        &self,
        device: &dyn Device,
        cluster: ClusterId,
        id: NodeId,
    ) -> anyhow::Result<Found> {
        let disk = NodeDisk::open(device, cluster, id)?;
        let Replayed { state, end, latest_term, members, .. } =
            disk.replay(None, MEMORY_BYTES).with_context(|| format!("the disk of node {id}"))?;
        ensure!(self.may_replace(&state), NotEmpty(id));
        let log = disk.log_location();
        let images = disk.image_partitions();
        let has_ledger = disk.has_ledger();
        Ok(Found { end, latest_term, members, log, images, has_ledger })
    }

    /// What all logs begin with: a new term, unless an interrupted attempt has given one to some disks.
    fn common_snapshot(&self, found: &[Found], nodes: Vec<NodeId>) -> anyhow::Result<SnapshotMeta> {
        let index = self.first_index();
        let seen = found.iter().map(|it| it.latest_term).max().context("there are no nodes")?;
        let term = match found.iter().find(|it| it.end.index == index) {
            Some(written) => written.end.term,
            None => Term(self.manifest.term.max(seen.0 + 1)),
        };
        ensure!(seen <= term, "some nodes have run since an earlier attempt");
        let mut members =
            found.iter().max_by_key(|it| it.end).map(|it| it.members.clone()).unwrap_or_default();
        if members.is_empty() {
            Configuration::of_voters(nodes).encode(&mut members);
        }
        Ok(SnapshotMeta { index, term, configuration: members.into() })
    }
}
