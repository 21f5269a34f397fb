//! A queue pair of a NIC, for use on a core of its own.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use core::sync::atomic::{AtomicBool, Ordering};

use pool::Frame;

use super::Outgoing;
use super::offloads::{OffloadCounts, Received};
use super::pair::{Kick, QueuePair, receive_queue};
use crate::device::Device;
use crate::queue::QueueError;
use crate::transport::{Doorbell, Doorbells};
use netio::NetStatistics;

/// The doorbells of a queue pair.
#[derive(Debug)]
pub(super) struct Bells<B> {
    pub(super) receive: B,
    pub(super) transmit: B,
    pub(super) rung: u64,
}

impl<B: Doorbell> Kick for Bells<B> {
    fn kick(&mut self, queue: u16) {
        self.rung += 1;
        if queue.is_multiple_of(2) { self.receive.ring() } else { self.transmit.ring() }
    }
}

/// A queue pair of a NIC with several, which can be moved to the core that uses it. Its methods are
/// those of [`super::VirtioNet`].
///
/// Its buffers are recovered if the NIC is stopped or dropped first. If the pair is dropped before the NIC,
/// they are leaked, because the NIC may still write to them.
#[derive(Debug)]
pub struct NicPair<B: Doorbell> {
    pub(super) pair: QueuePair,
    pub(super) bells: Bells<B>,
    /// Whether the NIC has confirmed its reset, and will not be started again.
    pub(super) is_stopped: Arc<AtomicBool>,
}

impl<B: Doorbell> NicPair<B> {
    pub(super) fn new<T: Doorbells<Doorbell = B>>(
        pair: QueuePair,
        device: &Device<T>,
        is_stopped: Arc<AtomicBool>,
    ) -> NicPair<B> {
        let bell = |offset| device.transport().doorbell(receive_queue(pair.number()) + offset);
        let bells = Bells { receive: bell(0), transmit: bell(1), rung: 0 };
        NicPair { pair, bells, is_stopped }
    }

    /// The index of the pair, from 0 on.
    pub fn number(&self) -> u16 {
        self.pair.number()
    }

    /// The protocol violation on one of its queues, if there was one. From then on the pair does nothing, and
    /// the NIC must be restarted.
    pub fn fault(&self) -> Option<QueueError> {
        self.pair.fault()
    }

    /// The statistics.
    pub fn statistics(&self) -> NetStatistics {
        NetStatistics { kicks: self.bells.rung, ..self.pair.statistics() }
    }

    /// Use of the negotiated offloads.
    pub fn used(&self) -> OffloadCounts {
        self.pair.used()
    }

    /// See [`super::VirtioNet::receive_burst`].
    ///
    /// # Panics
    /// See [`super::VirtioNet::receive_burst`].
    pub fn receive_burst(&mut self, frames_max: usize, receive: impl FnMut(Frame)) -> usize {
        self.pair.receive_burst(&mut self.bells, frames_max, receive)
    }

    /// See [`super::VirtioNet::receive_packets`].
    pub fn receive_packets(&mut self, packets_max: usize, receive: impl FnMut(Received)) -> usize {
        self.pair.receive_packets(&mut self.bells, packets_max, receive)
    }

    /// See [`super::VirtioNet::send_burst`].
    pub fn send_burst(&mut self, frames: &mut VecDeque<Frame>) -> usize {
        self.pair.send_burst(&mut self.bells, frames)
    }

    /// See [`super::VirtioNet::send_packets`].
    pub fn send_packets(&mut self, packets: &mut VecDeque<Outgoing>) -> usize {
        self.pair.send_packets(&mut self.bells, packets)
    }

    /// See [`super::VirtioNet::in_flight`].
    pub fn in_flight(&self) -> u16 {
        self.pair.transmitter.in_flight()
    }

    /// See [`super::VirtioNet::reclaim`].
    pub fn reclaim(&mut self) -> usize {
        self.pair.reclaim()
    }

    /// See [`super::VirtioNet::has_input`].
    pub fn has_input(&self) -> bool {
        self.pair.has_input()
    }

    /// See [`super::VirtioNet::arm_interrupts`]. For a NIC with an interrupt line, also call
    /// [`super::MultiQueueNet::acknowledge_interrupt`].
    #[must_use = "what is there already causes no interrupt"]
    pub fn arm_interrupts(&mut self) -> bool {
        self.pair.arm_interrupts(&mut self.bells, |_| ())
    }

    /// Notifies the NIC again if it has made no progress since the last call, because a notification may
    /// have been missed (see [`crate::memory::full_fence`]). To be called occasionally. Also recovers the
    /// buffers of transmitted frames.
    pub fn remind(&mut self) {
        self.pair.remind(&mut self.bells);
    }

    /// See [`super::VirtioNet::disarm_interrupts`].
    pub fn disarm_interrupts(&mut self) {
        self.pair.disarm_interrupts();
    }
}

impl<B: Doorbell> Drop for NicPair<B> {
    fn drop(&mut self) {
        if self.is_stopped.load(Ordering::Acquire) {
            // SAFETY: the NIC has confirmed its reset, and was not started since.
            unsafe { self.pair.detach() };
        }
    }
}
