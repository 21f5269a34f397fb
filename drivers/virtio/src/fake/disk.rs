//! A disk in memory, whose requests are completed by a test in any order.

use std::vec::Vec;

use block::SECTOR_BYTES;
use virtio_drivers::transport::DeviceType;

use super::{
    Chain, DeviceRing, EVENT_INDEX, FakeDevice, FakeOptions, FakeTransport, InterruptKind,
    VERSION_1, device,
};
use crate::blk::REQUEST_QUEUE;

/// The request was successful.
pub const STATUS_OK: u8 = 0;
/// The request failed.
pub const STATUS_IO_ERROR: u8 = 1;
/// The request is not supported.
pub const STATUS_UNSUPPORTED: u8 = 2;

const FEATURE_BLOCK_SIZE: u64 = 1 << 6;
const FEATURE_FLUSH: u64 = 1 << 9;
const HEADER_BYTES: usize = 16;
const TYPE_READ: u32 = 0;
const TYPE_WRITE: u32 = 1;
const TYPE_FLUSH: u32 = 4;

/// A disk that works correctly.
#[derive(Debug)]
pub struct FakeDisk {
    device: FakeDevice,
    bytes: Vec<u8>,
    /// Requests that were fetched and not completed, in order of arrival.
    pending: Vec<Chain>,
    flushes: u64,
    /// Size of its sectors, to which all requests must be aligned.
    block_bytes: usize,
}

impl FakeDisk {
    /// Options of a typical disk: event indices, flush, 128 descriptors.
    pub fn options(sectors: u64) -> FakeOptions {
        FakeOptions {
            device_type: DeviceType::Block,
            features: VERSION_1 | EVENT_INDEX | FEATURE_FLUSH,
            queue_sizes: std::vec![128],
            configuration: [sectors.to_le_bytes(), 512_u64.to_le_bytes()].concat(),
            interrupts: InterruptKind::Message,
            ignores_reset: false,
            fails_reset: false,
            refuses_features: false,
            refuses_queues: false,
            keeps_queues: false,
            is_restless: false,
        }
    }

    /// Like [`FakeDisk::options`], with sectors of this size; `sectors` still counts in 512 bytes.
    pub fn options_with_blocks(sectors: u64, block_bytes: u32) -> FakeOptions {
        let mut options = FakeDisk::options(sectors);
        options.features |= FEATURE_BLOCK_SIZE;
        options.configuration.extend([0; 4].into_iter().chain(block_bytes.to_le_bytes()));
        options
    }

    /// Creates an empty disk, and the transport for its driver.
    ///
    /// # Panics
    /// If the configuration has no capacity.
    pub fn new(options: FakeOptions) -> (FakeTransport, FakeDisk) {
        let capacity = options.configuration.first_chunk::<8>().expect("a disk has a capacity");
        let bytes = std::vec![0; u64::from_le_bytes(*capacity) as usize * SECTOR_BYTES];
        let block = options.configuration.get(20..).and_then(|rest| rest.first_chunk());
        let block_bytes = block.map_or(SECTOR_BYTES, |bytes| u32::from_le_bytes(*bytes) as usize);
        let (transport, device) = device(options);
        (transport, FakeDisk { device, bytes, pending: Vec::new(), flushes: 0, block_bytes })
    }

    /// The underlying device.
    pub fn device(&self) -> &FakeDevice {
        &self.device
    }

    /// The content of the disk.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Number of completed flushes.
    pub fn flushes(&self) -> u64 {
        self.flushes
    }

    /// Fetches submitted requests without completing them. Returns the number of pending ones.
    pub fn fetch(&mut self) -> usize {
        let pending = &mut self.pending;
        self.device.with_ring(REQUEST_QUEUE, |ring| {
            while let Some(chain) = ring.take() {
                pending.push(chain);
            }
        });
        self.pending.len()
    }

    /// Executes the pending request at `position`, and completes it with `status`; it only has an effect with
    /// [`STATUS_OK`].
    ///
    /// # Panics
    /// If there is no such request, or it is malformed.
    pub fn complete(&mut self, position: usize, status: u8) {
        let chain = self.pending.remove(position);
        let device = self.device.clone();
        device.with_ring(REQUEST_QUEUE, |ring| {
            if status == STATUS_OK {
                self.perform(ring, &chain);
            }
            let written = chain.writable_bytes();
            ring.write(&chain, written - 1, &[status]);
            ring.complete(chain, written as u32);
            ring.announce();
        });
    }

    /// Executes all submitted requests in order. Returns their number.
    pub fn serve(&mut self) -> usize {
        let pending = self.fetch();
        for _ in 0..pending {
            self.complete(0, STATUS_OK);
        }
        pending
    }

    fn perform(&mut self, ring: &DeviceRing, chain: &Chain) {
        let request = ring.read(chain);
        let (header, data) = request.split_at(HEADER_BYTES);
        let word = |at: usize| u32::from_le_bytes(*header[at..].first_chunk().expect("16 bytes"));
        let start = word(8) as usize * SECTOR_BYTES;
        let length = data.len() + chain.writable_bytes() - 1;
        let is_aligned = [start, length].iter().all(|it| it.is_multiple_of(self.block_bytes));
        assert!(is_aligned, "the driver sends a request for a part of a sector");
        match word(0) {
            TYPE_READ => ring.write(chain, 0, &self.bytes[start..start + length]),
            TYPE_WRITE => self.bytes[start..start + data.len()].copy_from_slice(data),
            TYPE_FLUSH => {
                assert_eq!(chain.segments(), (1, 1), "a flush has no data");
                self.flushes += 1;
            }
            other => panic!("the driver sends a request of type {other}"),
        }
    }
}
