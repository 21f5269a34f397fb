//! Faults that tests inject directly: damaged disks and refused memory.

use base::{LogIndex, NodeId};
use store::anatomy::{DiskImage, DiskOffset, RecordImage};

use super::World;
use crate::disk::Sector;

impl World {
    /// Damages the payload of a committed entry on the disks of all nodes. Returns the index of the entry.
    ///
    /// # Panics
    /// If no entry with a payload is in the logs of all disks.
    pub fn destroy_an_entry(&mut self) -> LogIndex {
        let images = self.inspect_disks();
        let last = self.checkers.committed();
        let payloads = |index: LogIndex| -> Option<Vec<(NodeId, DiskOffset)>> {
            let position = |(id, image): (&NodeId, &DiskImage)| {
                let is_it = |record: &&RecordImage| record.index == index;
                Some((*id, image.records.iter().find(is_it)?.payload?.0))
            };
            images.iter().map(position).collect()
        };
        let found = (1..=last.0).map(LogIndex).find_map(|index| Some((index, payloads(index)?)));
        let (index, positions) = found.expect("an entry is on all disks");
        for (id, position) in positions {
            self.flip_bit(id, position.sector, position.offset);
        }
        index
    }

    /// Refuses a node's memory reservation after this number of further ones.
    pub fn fail_reservation(&self, id: NodeId, after: u64) {
        if let Some(node) = &self.machine(id).node {
            node.faults().fail_after(after);
        }
    }

    /// Whether the refused reservation is still to come. Also true if the node is off.
    pub fn has_reservation_to_fail(&self, id: NodeId) -> bool {
        self.machine(id).node.as_ref().is_none_or(|node| node.faults().are_pending())
    }

    /// The last entry that was committed.
    pub fn committed(&self) -> LogIndex {
        self.checkers.committed()
    }

    /// Damages the payload of a node's last entry, if it has one and the cluster can survive that. Returns
    /// whether it was damaged.
    pub fn damage_tail(&mut self, id: NodeId) -> bool {
        let before = self.inspect_disks();
        let last = before.get(&id).and_then(|image| image.records.last());
        let Some((position, _)) = last.and_then(|record| record.payload) else { return false };
        let undo = self.flip_bit(id, position.sector, position.offset);
        let is_survivable = self.is_survivable(&before);
        if !is_survivable {
            self.inflict(id, &undo);
        }
        is_survivable
    }

    /// Damages all snapshots of a node.
    ///
    /// # Panics
    /// If it has none, or if its log still begins with the first entry.
    pub fn damage_snapshots(&mut self, id: NodeId) {
        let image = self.inspect_disks().remove(&id).expect("it holds a store");
        assert!(image.first > LogIndex(1) && !image.snapshots.is_empty());
        for snapshot in image.snapshots {
            self.flip_bit(id, snapshot.data.start, 0);
        }
    }

    /// Flips the lowest bit of a byte on a disk. Returns what undoes that.
    fn flip_bit(&mut self, id: NodeId, sector: u64, offset: usize) -> Vec<(u64, Sector)> {
        let mut bytes = self.machine(id).disk.stored(sector);
        bytes[offset] ^= 1;
        self.inflict(id, &[(sector, bytes)])
    }
}
