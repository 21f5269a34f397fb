//! The block device driver (Virtio 1.3, section 5.2), with many concurrent requests that complete in any
//! order.
//!
//! A request is a chain of three segments: a header with the operation, the data in the caller's buffer, and
//! a status byte that the device writes. Headers and status bytes are in memory of the driver.
//!
//! Durability is essential: a disk without flush is rejected, unless the caller accepts the risk. An invalid
//! request is not sent to the device, and completes with an error, like one that the device rejects. If the
//! device violates the protocol it is reset, and all requests complete with [`BlockError::Device`].
//!
//! Behind a SCSI controller the header is a command, and the status a response, which comes before the data
//! of a read.
//!
//! If the sectors of the disk are larger than 512 bytes, all requests pass through [`LargeSectors`].

mod area;
mod configuration;
mod opening;
mod scsi;

use alloc::boxed::Box;
use alloc::collections::VecDeque;

use block::LargeSectors;
use block::{BlockCompletion, BlockDevice, BlockError, BlockRequest, Operation, SECTOR_BYTES};
use pool::{PacketBuffer, Pool};

use crate::device::{Device, Fault};
use crate::queue::{Completion, Direction, Queue, Segment};
use crate::transport::Transport;
use area::{RequestArea, SlotIndex, Status};
pub use configuration::{BlkConfig, WithoutFlush};
pub use opening::Unit;
pub use scsi::SCSI_QUEUE;

/// The index of the request queue.
pub const REQUEST_QUEUE: u16 = 0;

/// Maximum length of a chain: header, data, status.
const SEGMENTS_MAX: u16 = 3;

/// Statistics of a disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct BlkStatistics {
    /// Sectors read.
    pub sectors_read: u64,
    /// Sectors written.
    pub sectors_written: u64,
    /// Completed flushes.
    pub flushes: u64,
    /// Requests that failed.
    pub errors: u64,
    /// Invalid requests, which were not sent to the device.
    pub refused: u64,
    /// Number of times that a request had to wait because the ring was full.
    pub ring_full: u64,
    /// Notifications sent to the device.
    pub kicks: u64,
}

/// A pending request.
#[derive(Debug)]
struct InFlight {
    tag: u64,
    operation: Operation,
    buffer: Option<PacketBuffer>,
    slot: SlotIndex,
    /// How often it was sent before.
    attempts: u8,
}

/// A virtio block device, or a unit of a SCSI controller.
#[derive(Debug)]
pub struct VirtioBlk<T: Transport> {
    device: Device<T>,
    queue: Queue<InFlight>,
    queue_index: u16,
    area: RequestArea,
    /// Requests that were completed without the device: at most as many as the ring has descriptors, plus
    /// those that were pending when the device was given up.
    ended: VecDeque<BlockCompletion>,
    /// Only for a disk with large sectors.
    large: Option<Box<LargeSectors>>,
    bounce: Option<Pool>,
    capacity_sectors: u64,
    request_bytes_max: usize,
    has_flush: bool,
    /// How many of the pending requests are writes.
    writes: u16,
    coalesced_writes: u16,
    fault: Option<Fault>,
    statistics: BlkStatistics,
}

impl<T: Transport> VirtioBlk<T> {
    /// Whether a flush makes writes durable. If not, the caller has accepted that writes may be lost.
    pub fn has_flush(&self) -> bool {
        self.has_flush
    }

    /// Why the disk was given up, if it was.
    pub fn fault(&self) -> Option<Fault> {
        self.fault
    }

    /// The statistics.
    pub fn statistics(&self) -> BlkStatistics {
        BlkStatistics { kicks: self.device.kicks(), ..self.statistics }
    }

    /// Number of pending requests.
    pub fn outstanding(&self) -> u16 {
        self.queue.outstanding()
    }

    /// Submits requests from the front of `requests`, as many as fit in the ring, with at most one
    /// notification. Returns their number.
    pub fn submit_burst(&mut self, requests: &mut VecDeque<BlockRequest>) -> usize {
        let mut taken = 0;
        while let Some(request) = requests.pop_front() {
            if let Err(request) = self.accept(request) {
                requests.push_front(request);
                break;
            }
            taken += 1;
        }
        self.publish();
        taken
    }

    /// Whether [`BlockDevice::poll`] has a completion to process. Only accesses memory: as long as this is
    /// true, interrupts are not needed.
    #[inline(always)]
    pub fn has_completions(&self) -> bool {
        self.fault.is_none() && self.queue.has_completions()
            || !self.ended.is_empty()
            || self.large.as_ref().is_some_and(|large| large.has_completions())
    }

    /// Enables the interrupt for the next completion, or for a later one as [`BlkConfig::coalesced_writes`]
    /// allows. Returns true if there is one already: then poll before halting.
    #[must_use = "a completion that is there already causes no interrupt"]
    pub fn arm_interrupts(&mut self) -> bool {
        if self.fault.is_none() {
            let has_only_writes = self.writes == self.queue.outstanding();
            let awaited = if has_only_writes { self.writes.min(self.coalesced_writes) } else { 1 };
            let is_overtaken = self.queue.arm_after(awaited.saturating_sub(1));
            // Acknowledged before the last check, so that later completions raise the line again. The
            // register access also acts as a fence on hosts where `full_fence` does not.
            self.device.acknowledge_interrupt();
            if is_overtaken {
                return true;
            }
        }
        self.has_completions()
    }

    /// Disables interrupts while the caller polls.
    pub fn disarm_interrupts(&mut self) {
        self.queue.disarm();
    }

    /// Checks the device status, which is a slow register access, to be done occasionally. A disk that needs
    /// a reset is given up. If it has pending requests and has made no progress, it is notified again.
    pub fn check_device(&mut self) -> Option<Fault> {
        if self.fault.is_none() && self.device.needs_reset() {
            self.fail(Fault::NeedsReset);
        }
        if self.fault.is_none() && self.queue.outstanding() > 0 && !self.queue.has_completions() {
            // The first notification may have been missed: see `memory::full_fence`.
            self.device.kick(self.queue_index);
        }
        self.fault
    }

    /// Accepts a request of the caller; the device does not see it before `publish`.
    fn accept(&mut self, request: BlockRequest) -> Result<(), BlockRequest> {
        let Some(mut large) = self.large.take() else { return self.add(request) };
        let accepted = match self.check(&request) {
            Ok(()) => large.submit(request),
            Err(error) => large.refuse(request, error).map(|()| self.statistics.refused += 1),
        };
        large.issue(|request| self.add(request));
        self.large = Some(large);
        accepted
    }

    /// Adds a request to the ring, or completes it immediately; the device does not see it before `publish`.
    fn add(&mut self, request: BlockRequest) -> Result<(), BlockRequest> {
        self.add_again(request, 0)
    }

    fn add_again(&mut self, request: BlockRequest, attempts: u8) -> Result<(), BlockRequest> {
        let refusal = match self.fault {
            Some(_) => Err(BlockError::Device),
            None => self.check(&request),
        };
        let is_without_effect = request.operation == Operation::Flush && !self.has_flush;
        if refusal.is_err() || is_without_effect {
            return self.end(request, refusal);
        }
        let free = self.queue.free();
        let slot = if free < SEGMENTS_MAX { None } else { self.area.take() };
        let Some(slot) = slot else {
            self.statistics.ring_full += 1;
            return Err(request);
        };
        self.area.prepare(&slot, request.operation);
        let header = self.area.header_segment(&slot);
        let status = self.area.status_segment(&slot);
        let BlockRequest { tag, operation, buffer } = request;
        let data = buffer.as_ref().and_then(|buffer| data_segment(operation, buffer));
        let in_flight = InFlight { tag, operation, buffer, slot, attempts };
        // SAFETY: the data lie in the buffer, which the token owns; header and status lie in the area,
        // whose slot the token holds, and which is leaked if the device may still use it.
        let added = unsafe {
            match data {
                Some(data)
                    if self.area.unit.is_some() && data.direction == Direction::DeviceWrites =>
                {
                    self.queue.add(&[header, status, data], in_flight)
                }
                Some(data) => self.queue.add(&[header, data, status], in_flight),
                None => self.queue.add(&[header, status], in_flight),
            }
        };
        self.writes += u16::from(added.is_ok() && matches!(operation, Operation::Write { .. }));
        added.map_err(|InFlight { tag, operation, buffer, slot, .. }| {
            // The device has violated the protocol, which the next `poll` detects.
            self.area.give_back(slot);
            BlockRequest { tag, operation, buffer }
        })
    }

    /// Validates a request.
    fn check(&self, request: &BlockRequest) -> Result<(), BlockError> {
        let (sector, sectors) = match request.operation {
            Operation::Read { sector, sectors } | Operation::Write { sector, sectors } => {
                (sector, sectors)
            }
            Operation::Flush => return Ok(()),
        };
        let end = sector.checked_add(sectors.into()).ok_or(BlockError::OutOfRange)?;
        let bytes = data_bytes(sectors).ok_or(BlockError::OutOfRange)?;
        let room = request.buffer.as_ref().map_or(0, |buffer| buffer.len());
        if sectors == 0 || end > self.capacity_sectors || bytes > room {
            Err(BlockError::OutOfRange)
        } else if bytes > self.request_bytes_max {
            Err(BlockError::Unsupported)
        } else {
            Ok(())
        }
    }

    /// Completes a request without the device.
    fn end(
        &mut self,
        request: BlockRequest,
        result: Result<(), BlockError>,
    ) -> Result<(), BlockRequest> {
        if self.ended.len() >= usize::from(self.queue.size()) {
            return Err(request);
        }
        self.statistics.refused += u64::from(result.is_err());
        let BlockRequest { tag, operation, buffer } = request;
        self.ended.push_back(BlockCompletion { tag, operation, buffer, result });
        Ok(())
    }

    fn publish(&mut self) {
        if self.queue.publish() {
            self.device.kick(self.queue_index);
        }
    }

    /// The next completion of a request from `add`.
    fn next_completion(&mut self) -> Option<BlockCompletion> {
        if let Some(ended) = self.ended.pop_front() {
            return Some(ended);
        }
        if self.fault.is_some() {
            return None;
        }
        match self.queue.pop() {
            Ok(completion) => self.complete(completion?).or_else(|| self.next_completion()),
            Err(error) => {
                self.fail(Fault::Queue(error));
                self.ended.pop_front()
            }
        }
    }

    /// `None` if the request is sent again.
    fn complete(&mut self, completion: Completion<InFlight>) -> Option<BlockCompletion> {
        let InFlight { tag, operation, mut buffer, slot, attempts } = completion.token;
        let status = self.area.status(&slot);
        self.area.give_back(slot);
        self.writes -= u16::from(matches!(operation, Operation::Write { .. }));
        if status == Status::Again && attempts < scsi::ATTEMPTS_MAX {
            let added = self.add_again(BlockRequest { tag, operation, buffer }, attempts + 1);
            self.publish();
            buffer = added.err()?.buffer;
        }
        let mut result =
            if let Status::Done(result) = status { result } else { Err(BlockError::Device) };
        match operation {
            Operation::Read { sectors, .. } => {
                // A device that reports success without filling the buffer is faulty.
                let is_whole =
                    data_bytes(sectors).is_some_and(|bytes| completion.written as usize >= bytes);
                result = result.and(if is_whole { Ok(()) } else { Err(BlockError::Device) });
                self.statistics.sectors_read += result.map_or(0, |()| u64::from(sectors));
            }
            Operation::Write { sectors, .. } => {
                self.statistics.sectors_written += result.map_or(0, |()| u64::from(sectors));
            }
            Operation::Flush => self.statistics.flushes += u64::from(result.is_ok()),
        }
        self.statistics.errors += u64::from(result.is_err());
        Some(BlockCompletion { tag, operation, buffer, result })
    }

    /// Gives up the disk: resets it, and completes all pending requests with an error. If it does not confirm
    /// the reset, the buffers are leaked, because it may still write to them.
    fn fail(&mut self, fault: Fault) {
        self.fault = Some(fault);
        self.statistics.errors += u64::from(self.queue.outstanding());
        let ended = &mut self.ended;
        let mut end = |tag, operation, buffer| {
            let result = Err(BlockError::Device);
            ended.push_back(BlockCompletion { tag, operation, buffer, result });
        };
        if self.device.reset() {
            let give_back = |request: InFlight| end(request.tag, request.operation, request.buffer);
            // SAFETY: the disk has just confirmed its reset.
            unsafe { self.queue.detach(give_back) };
            self.area.release();
        } else {
            self.queue.for_each_token(|request| end(request.tag, request.operation, None));
        }
    }
}

impl<T: Transport> BlockDevice for VirtioBlk<T> {
    fn capacity_sectors(&self) -> u64 {
        self.capacity_sectors
    }

    fn submit(&mut self, request: BlockRequest) -> Result<(), BlockRequest> {
        self.accept(request)?;
        self.publish();
        Ok(())
    }

    fn poll(&mut self) -> Option<BlockCompletion> {
        let Some(mut large) = self.large.take() else { return self.next_completion() };
        while let Some(completion) = self.next_completion() {
            large.handle_completion(completion);
            large.issue(|request| self.add(request));
        }
        self.publish();
        self.large.insert(large).poll_completion()
    }
}

impl<T: Transport> Drop for VirtioBlk<T> {
    fn drop(&mut self) {
        if self.device.reset() {
            // SAFETY: the disk has just confirmed its reset.
            unsafe { self.queue.detach(drop) };
            self.area.release();
        }
    }
}

/// Size of this many sectors, if it fits in a segment.
fn data_bytes(sectors: u32) -> Option<usize> {
    let bytes = sectors.checked_mul(SECTOR_BYTES as u32)?;
    usize::try_from(bytes).ok()
}

/// The part of a buffer that a request uses; none for a flush.
fn data_segment(operation: Operation, buffer: &PacketBuffer) -> Option<Segment> {
    let (sectors, direction) = match operation {
        Operation::Read { sectors, .. } => (sectors, Direction::DeviceWrites),
        Operation::Write { sectors, .. } => (sectors, Direction::DeviceReads),
        Operation::Flush => return None,
    };
    let length = u32::try_from(data_bytes(sectors)?).ok()?;
    Some(Segment { address: buffer.device_address(), length, direction })
}
