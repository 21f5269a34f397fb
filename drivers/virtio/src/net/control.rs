//! The control queue of a NIC (Virtio 1.3, section 5.1.6.5): one command at a time, with a blocking
//! wait for the answer.

use core::mem::ManuallyDrop;
use core::sync::atomic::Ordering;

use netio::limits::INDIRECTION_ENTRIES;
use netio::{Core, KEY_BYTES};
use pool::{PAGE_BYTES, Region};

use crate::device::{Device, InitError};
use crate::memory::SharedMemory;
use crate::queue::{Direction, Queue, Segment};
use crate::transport::Transport;

/// The command class for queue pairs, and its commands.
const CLASS_PAIRS: u8 = 4;
const COMMAND_PAIRS_SET: u8 = 0;
const COMMAND_RSS: u8 = 1;

/// The answer of the NIC on success.
const ACK_OK: u8 = 0;
const ACK_NONE: u8 = 0xff;

/// Offsets in the page: class and command, data, and answer.
const DATA_OFFSET: usize = 2;
const ACK_OFFSET: usize = PAGE_BYTES - 8;

/// A chain has two descriptors, and the size must be a power of two.
const QUEUE_SIZE: u16 = 4;

/// Maximum number of polls for the answer. Between two polls a register is read, which takes about a
/// microsecond.
const POLLS_MAX: u32 = 1_000_000;

/// Hash types: IPv4 and IPv6 by address, and also TCP and UDP by port.
const HASH_TYPES: u32 = 0b11_1111;

const CONFIGURATION_BYTES: usize = 8 + 2 * INDIRECTION_ENTRIES + 3 + KEY_BYTES;
const _: () = assert!(DATA_OFFSET + CONFIGURATION_BYTES <= ACK_OFFSET);

/// Configuration of receive-side scaling: the key of the Toeplitz hash and the indirection table, as in
/// [`netio::Steering`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Rss {
    /// The key of the hash.
    pub key: [u8; KEY_BYTES],
    /// The queue pair for each value of the lowest bits of the hash.
    pub table: [Core; INDIRECTION_ENTRIES],
}

impl Rss {
    /// The encoding for the NIC (section 5.1.6.5.7). Flows without a hash go to pair 0.
    fn bytes(&self, pairs: u16, hash_types: u32) -> [u8; CONFIGURATION_BYTES] {
        let mut bytes = [0; CONFIGURATION_BYTES];
        let mut offset = 0;
        let mut put = |field: &[u8]| {
            bytes[offset..offset + field.len()].copy_from_slice(field);
            offset += field.len();
        };
        put(&hash_types.to_le_bytes());
        put(&(INDIRECTION_ENTRIES as u16 - 1).to_le_bytes());
        put(&0_u16.to_le_bytes());
        self.table.iter().for_each(|core| put(&(u16::from(core.0) % pairs).to_le_bytes()));
        put(&pairs.to_le_bytes());
        put(&[KEY_BYTES as u8]);
        put(&self.key);
        bytes
    }
}

/// The control queue, and the page that commands are written to.
#[derive(Debug)]
pub(super) struct ControlQueue {
    number: u16,
    queue: Queue<()>,
    /// Leaked unless the queue was detached, because the NIC may write its answer late.
    memory: ManuallyDrop<SharedMemory>,
    is_attached: bool,
}

impl ControlQueue {
    /// Sets up the control queue with this index.
    pub(super) fn new<T: Transport>(
        device: &mut Device<T>,
        number: u16,
        allocate: &mut impl FnMut(usize) -> Option<Region>,
    ) -> Result<ControlQueue, InitError> {
        let region = allocate(PAGE_BYTES)
            .filter(|region| region.length() >= PAGE_BYTES)
            .ok_or(InitError::NoMemory)?;
        let queue = device.set_up_queue(number, QUEUE_SIZE, allocate)?;
        let memory = ManuallyDrop::new(SharedMemory::new(region));
        Ok(ControlQueue { number, queue, memory, is_attached: true })
    }

    /// Passes the queue to the NIC again after a reset.
    pub(super) fn connect<T: Transport>(
        &mut self,
        device: &mut Device<T>,
    ) -> Result<(), InitError> {
        self.is_attached = true;
        device.connect(self.number, &mut self.queue)
    }

    /// Sets the number of queue pairs. Flows are received on the pair that transmits them.
    ///
    /// # Errors
    /// If the NIC rejects the command, or does not answer.
    pub(super) fn set_pairs<T: Transport>(
        &mut self,
        device: &mut Device<T>,
        pairs: u16,
    ) -> Result<(), InitError> {
        self.execute(device, CLASS_PAIRS, COMMAND_PAIRS_SET, &pairs.to_le_bytes())
    }

    /// Sets the number of queue pairs, and distributes flows among them according to `rss`.
    ///
    /// # Errors
    /// If the NIC rejects the command, or does not answer.
    pub(super) fn set_rss<T: Transport>(
        &mut self,
        device: &mut Device<T>,
        pairs: u16,
        rss: &Rss,
        supported_types: u32,
    ) -> Result<(), InitError> {
        let bytes = rss.bytes(pairs, HASH_TYPES & supported_types);
        self.execute(device, CLASS_PAIRS, COMMAND_RSS, &bytes)
    }

    fn execute<T: Transport>(
        &mut self,
        device: &mut Device<T>,
        class: u8,
        command: u8,
        data: &[u8],
    ) -> Result<(), InitError> {
        for (offset, byte) in [class, command].iter().chain(data).enumerate() {
            self.memory.u8_at(offset).store(*byte, Ordering::Relaxed);
        }
        self.memory.u8_at(ACK_OFFSET).store(ACK_NONE, Ordering::Relaxed);
        let segment = |offset: usize, length: usize, direction| Segment {
            address: self.memory.device_address(offset),
            length: length as u32,
            direction,
        };
        let chain = [
            segment(0, DATA_OFFSET + data.len(), Direction::DeviceReads),
            segment(ACK_OFFSET, 1, Direction::DeviceWrites),
        ];
        // SAFETY: the segments lie in the page, which is leaked if the NIC may still use it.
        let added = unsafe { self.queue.add(&chain, ()) };
        added.map_err(|()| InitError::ControlSilent)?;
        if self.queue.publish() {
            device.kick(self.number);
        }
        for _ in 0..POLLS_MAX {
            match self.queue.pop() {
                Ok(Some(_)) => return self.answer(),
                Ok(None) if !device.needs_reset() => core::hint::spin_loop(),
                Ok(None) | Err(_) => break,
            }
        }
        Err(InitError::ControlSilent)
    }

    fn answer(&self) -> Result<(), InitError> {
        match self.memory.u8_at(ACK_OFFSET).load(Ordering::Relaxed) {
            ACK_OK => Ok(()),
            _ => Err(InitError::ControlRefused),
        }
    }

    /// Recovers the queue.
    ///
    /// # Safety
    /// See [`Queue::detach`].
    pub(super) unsafe fn detach(&mut self) {
        // SAFETY: the caller's promise.
        unsafe { self.queue.detach(drop) };
        self.is_attached = false;
    }
}

impl Drop for ControlQueue {
    fn drop(&mut self) {
        if !self.is_attached {
            // SAFETY: it is not used again, and the NIC does not use it: it was reset.
            unsafe { ManuallyDrop::drop(&mut self.memory) };
        }
    }
}
