//! For tests of services and nodes.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use base::NodeId;
use block::{BlockCompletion, BlockRequest, Operation, SECTOR_BYTES};
use crypto::{KEY_BYTES, SigningKey};
use store::Partition;

/// The node with this number.
///
/// # Panics
/// If it is not a valid one.
pub fn id(number: u16) -> NodeId {
    NodeId::new(number).expect("it is a node's number")
}

/// The identity file of node `own` in a group of `count` nodes.
pub fn identity_file(own: u8, count: u8) -> Vec<u8> {
    let mut file = alloc::vec![own; KEY_BYTES];
    file.extend(u16::from(count).to_le_bytes());
    for number in 1..=count {
        file.extend(u16::from(number).to_le_bytes());
        file.extend(SigningKey::take(&mut [number; KEY_BYTES]).verifying_key().to_bytes());
    }
    file
}

/// A disk whose writes become durable with the next flush.
#[derive(Default)]
pub struct Disk {
    durable: BTreeMap<u64, [u8; SECTOR_BYTES]>,
    written: BTreeMap<u64, [u8; SECTOR_BYTES]>,
    /// The requests that it has not completed.
    pub requests: VecDeque<BlockRequest>,
}

impl Disk {
    /// A copy of what is durable.
    pub fn copy(&self) -> Disk {
        Disk { durable: self.durable.clone(), ..Disk::default() }
    }

    /// The power fails.
    pub fn crash(&mut self) {
        self.written.clear();
        self.requests.clear();
    }

    /// Completes the oldest request.
    pub fn finish(&mut self) -> Option<BlockCompletion> {
        let BlockRequest { tag, operation, mut buffer } = self.requests.pop_front()?;
        let bytes = buffer.as_deref_mut().unwrap_or_default();
        match operation {
            Operation::Read { sector, sectors } => {
                let rooms = bytes.chunks_exact_mut(SECTOR_BYTES).take(sectors as usize);
                for (at, room) in (sector..).zip(rooms) {
                    let found = self.written.get(&at).or_else(|| self.durable.get(&at));
                    room.copy_from_slice(found.unwrap_or(&[0; SECTOR_BYTES]));
                }
            }
            Operation::Write { sector, sectors } => {
                let (sectors, []) = bytes[..sectors as usize * SECTOR_BYTES].as_chunks() else {
                    panic!("whole sectors are written");
                };
                self.written.extend((sector..).zip(sectors.iter().copied()));
            }
            Operation::Flush => self.durable.extend(core::mem::take(&mut self.written)),
        }
        Some(BlockCompletion { tag, operation, buffer, result: Ok(()) })
    }

    /// The durable content of a sector.
    pub fn sector(&mut self, at: u64) -> &mut [u8; SECTOR_BYTES] {
        self.durable.entry(at).or_insert([0; SECTOR_BYTES])
    }

    /// Corrupts all sectors of a partition that contain these bytes, and returns their number.
    pub fn corrupt(&mut self, partition: Partition, bytes: &[u8]) -> usize {
        let index =
            |sector: &[u8; SECTOR_BYTES]| sector.windows(bytes.len()).position(|at| at == bytes);
        let sectors = self.durable.range_mut(partition.first..partition.end());
        let held = sectors.filter_map(|(_, sector)| Some((index(sector)?, sector)));
        held.map(|(at, sector)| sector[at] ^= 1).count()
    }
}
