//! The network driver (Virtio 1.3, section 5.1): bursts of frames, with one descriptor each, and without
//! copying.
//!
//! The 12 bytes of the virtio header are in the headroom of the frame, so that header and frame are
//! contiguous. This also applies to large segments, for which there is a pool of large buffers.
//!
//! Offloads are only negotiated if [`NetConfig::offloads`] requests them: checksums, segmentation, and
//! receiving large segments in several buffers. Use [`VirtioNet::send_packets`] and
//! [`VirtioNet::receive_packets`] to pass packets with their offloads.
//!
//! This loop uses the NIC without missing frames, and without unnecessary interrupts:
//!
//! ```
//! # use std::collections::VecDeque;
//! # use virtio::{VirtioNet, transport::Transport};
//! # fn turn<T: Transport>(nic: &mut VirtioNet<T>, mut serve: impl FnMut(pool::Frame) -> pool::Frame) {
//! # let mut outgoing = VecDeque::new();
//! # let halt = || ();
//! nic.disarm_interrupts();
//! while nic.receive_burst(32, |frame| outgoing.push_back(serve(frame))) > 0 {
//!     nic.send_burst(&mut outgoing);
//! }
//! if !nic.arm_interrupts() {
//!     // Nothing came in the meantime, and what comes from now on interrupts.
//!     halt();
//! }
//! # }
//! ```
//!
//! A [`VirtioNet`] uses one queue pair, and can start [further ones](VirtioNet::with_further_pairs) for other
//! cores. A [`MultiQueueNet`] has several equal pairs, and can restart with them.
//!
//! The buffers of transmitted frames are recovered when the next burst is sent and many are in flight, when
//! the pool is empty while receiving, and in any case by the next [`VirtioNet::check_link`]. A busy loop can
//! recover them earlier with [`VirtioNet::reclaim`]. There is no timer, because a sleeping loop needs no
//! buffers and should not be woken for them. Interrupts for transmitted frames are only enabled while other
//! frames wait for space.

mod configuration;
mod control;
mod further;
mod header;
mod nic;
mod nic_pair;
mod offloads;
mod pair;
mod receive;
mod transmit;

use alloc::collections::VecDeque;

use pool::{Frame, Pool, Region};

use crate::device::{Device, Fault, InitError};
use crate::queue::RingFormat;
use crate::transport::{DeviceType, Transport};
pub use configuration::{FRAME_BYTES_MIN, LinkState, MacAddress, NetConfig};
pub use control::Rss;
pub use further::{FurtherPairs, WithFurtherPairs};
pub use header::{Checksum, HEADER_BYTES, Header, HeaderError};
pub use netio::{
    NetStatistics, OffloadSet, Outgoing, PartialChecksum, SegmentKind, Segmentation,
    TransmitOffload,
};
pub use nic::{MultiQueueConfig, MultiQueueNet, PAIRS_MAX, Spreading, Started};
pub use nic_pair::NicPair;
pub use offloads::{NicOffloads, OffloadCounts, Received};
use pair::{Kick, QueuePair};

/// The index of the receive queue.
pub const RECEIVE_QUEUE: u16 = 0;
/// The index of the transmit queue.
pub const TRANSMIT_QUEUE: u16 = 1;

/// A NIC with one queue pair.
#[derive(Debug)]
pub struct VirtioNet<T: Transport> {
    device: Device<T>,
    pair: QueuePair,
    config: NetConfig,
    mac: MacAddress,
    mtu: u16,
    link: LinkState,
    link_changes: u64,
    restarts: u64,
    fault: Option<Fault>,
    spreading: Spreading,
}

impl<T: Transport> VirtioNet<T> {
    /// Starts the NIC behind `transport`, with receive buffers from `pool`. `allocate` provides memory of at
    /// least the requested size for each of the two rings.
    ///
    /// # Errors
    /// If the NIC cannot be used; it is reset in that case.
    ///
    /// # Panics
    /// If the buffers of the pool are too small for a frame.
    pub fn new(
        transport: T,
        config: NetConfig,
        pool: Pool,
        allocate: impl FnMut(usize) -> Option<Region>,
    ) -> Result<VirtioNet<T>, InitError> {
        VirtioNet::start(Device::new(transport, DeviceType::Network), config, pool, allocate)
    }

    fn start(
        mut device: Device<T>,
        config: NetConfig,
        pool: Pool,
        allocate: impl FnMut(usize) -> Option<Region>,
    ) -> Result<VirtioNet<T>, InitError> {
        device.negotiate(|offered| configuration::select(offered, &config))?;
        VirtioNet::open(device, config, pool, allocate)
    }

    /// Sets up the first pair of a NIC whose features are negotiated, and lets the NIC begin.
    fn open(
        mut device: Device<T>,
        config: NetConfig,
        pool: Pool,
        mut allocate: impl FnMut(usize) -> Option<Region>,
    ) -> Result<VirtioNet<T>, InitError> {
        let mac = configuration::mac(&device)?;
        let mtu = configuration::mtu(&device, pool.buffer_bytes())?;
        let pair = QueuePair::set_up(&mut device, 0, (&config, mtu), &pool, &mut allocate)?;
        let mut nic = VirtioNet {
            link: configuration::link(&device),
            device,
            pair,
            config,
            mac,
            mtu,
            link_changes: 0,
            restarts: 0,
            fault: None,
            spreading: Spreading::None,
        };
        nic.device.start();
        nic.pair.refill(&mut nic.device);
        Ok(nic)
    }

    /// The MAC address of the NIC.
    pub fn mac(&self) -> MacAddress {
        self.mac
    }

    /// The MTU of the network: the maximum size of a packet without the Ethernet header, in bytes.
    pub fn mtu(&self) -> u16 {
        self.mtu
    }

    /// How flows are distributed among this pair and [further ones](VirtioNet::with_further_pairs).
    pub fn spreading(&self) -> Spreading {
        self.spreading
    }

    /// The ring format.
    pub fn ring_format(&self) -> RingFormat {
        self.device.ring_format()
    }

    /// Why the NIC was given up, if it was.
    pub fn fault(&self) -> Option<Fault> {
        self.fault
    }

    /// The statistics.
    pub fn statistics(&self) -> NetStatistics {
        NetStatistics {
            kicks: self.device.kicks(),
            restarts: self.restarts,
            link_changes: self.link_changes,
            link_up: self.link == LinkState::Up && self.fault.is_none(),
            ..self.pair.statistics()
        }
    }

    /// The offloads: offered, negotiated and used.
    pub fn offloads(&self) -> NicOffloads {
        NicOffloads {
            offered: offloads::set_of(self.device.offered()),
            negotiated: offloads::set_of(self.device.features()),
            used: self.pair.used(),
        }
    }

    /// Passes at most `frames_max` received frames to `receive`, and refills the ring. Returns the number of
    /// frames.
    ///
    /// # Panics
    /// If offloads for received packets were negotiated ([`NetConfig::offloads`]).
    pub fn receive_burst(&mut self, frames_max: usize, receive: impl FnMut(Frame)) -> usize {
        let received = self.pair.receive_burst(&mut self.device, frames_max, receive);
        self.notice_fault();
        received
    }

    /// Like [`VirtioNet::receive_burst`], with the metadata of each packet.
    pub fn receive_packets(&mut self, packets_max: usize, receive: impl FnMut(Received)) -> usize {
        let received = self.pair.receive_packets(&mut self.device, packets_max, receive);
        self.notice_fault();
        received
    }

    /// Transmits frames from the front of `frames`, as many as fit in the ring; the others stay. Returns the
    /// number of frames removed. Short frames are padded with zeros. Frames that are empty, too long, or have
    /// no headroom for the virtio header are dropped and counted.
    pub fn send_burst(&mut self, frames: &mut VecDeque<Frame>) -> usize {
        let sent = self.pair.send_burst(&mut self.device, frames);
        self.notice_fault();
        sent
    }

    /// Number of frames in the transmit ring; see [`VirtioNet::reclaim`].
    pub fn in_flight(&self) -> u16 {
        self.pair.transmitter.in_flight()
    }

    /// The caller holds back frames although there is space in the ring, and must be woken when others have
    /// been transmitted, as if the ring were full. Valid until the next burst is sent.
    pub fn await_departures(&mut self) {
        self.pair.transmitter.await_departures();
    }

    /// Like [`VirtioNet::send_burst`], with offloads for each packet. A packet that needs an offload which
    /// was not negotiated is dropped and counted.
    pub fn send_packets(&mut self, packets: &mut VecDeque<Outgoing>) -> usize {
        let sent = self.pair.send_packets(&mut self.device, packets);
        self.notice_fault();
        sent
    }

    /// Returns the buffers of transmitted frames to the pool, and returns their number.
    pub fn reclaim(&mut self) -> usize {
        let reclaimed = self.pair.reclaim();
        self.notice_fault();
        reclaimed
    }

    /// Whether there are received frames, or space in the ring that frames are waiting for. Only accesses
    /// memory: as long as this is true, interrupts are not needed.
    pub fn has_input(&self) -> bool {
        self.pair.has_input()
    }

    /// Whether the NIC has signalled a configuration change through its interrupt line, so that
    /// [`VirtioNet::check_link`] should be called immediately. A NIC with MSI-X uses a separate interrupt
    /// for that (see [`crate::transport::InterruptSource`]), and this function returns false.
    pub fn is_changed(&self) -> bool {
        self.device.is_changed()
    }

    /// Enables the interrupt for the next received frame, and, if frames wait for space, for space in the
    /// transmit ring. Returns true if there is work already: then poll again before halting.
    #[must_use = "what is there already causes no interrupt"]
    pub fn arm_interrupts(&mut self) -> bool {
        if self.fault.is_some() {
            return false;
        }
        let is_overtaken =
            self.pair.arm_interrupts(&mut self.device, |device| _ = device.acknowledge_interrupt());
        self.notice_fault();
        is_overtaken || self.is_changed()
    }

    /// Disables interrupts while the caller polls.
    pub fn disarm_interrupts(&mut self) {
        self.pair.disarm_interrupts();
    }

    /// Checks the device status and the link state, which are slow register accesses, to be done
    /// occasionally. A NIC that needs a reset is restarted: frames in the transmit ring are lost, and all
    /// buffers are recovered first. If it does not start it is given up.
    ///
    /// When the link goes down, the transmit queue is reset if the NIC supports that for a single queue: its
    /// frames would be outdated when they are sent, and their buffers are needed.
    ///
    /// If the NIC has made no progress since the last call, it is notified again. The buffers of transmitted
    /// frames are recovered.
    pub fn check_link(&mut self) -> LinkState {
        // Cleared first, so that later changes are noticed.
        self.device.forget_change();
        if self.fault.is_none() && self.device.needs_reset() {
            match self.restart() {
                Ok(()) => self.restarts += 1,
                Err(_) => self.fail(Fault::NeedsReset),
            }
        }
        let link = match self.fault {
            Some(_) => LinkState::Down,
            None => configuration::link(&self.device),
        };
        if link != self.link {
            self.link_changes += 1;
            if link == LinkState::Down && self.fault.is_none() {
                self.recall_sent();
            }
        }
        self.link = link;
        self.pair.remind(&mut self.device);
        self.notice_fault();
        self.link
    }

    /// Recovers the frames that were not transmitted yet.
    fn recall_sent(&mut self) {
        if self.statistics().transmit_buffers == 0 || !self.device.reset_queue(TRANSMIT_QUEUE) {
            return;
        }
        // SAFETY: the NIC has just confirmed that the queue is reset.
        unsafe { self.pair.transmitter.detach() };
        if self.device.connect(TRANSMIT_QUEUE, self.pair.transmitter.queue()).is_err() {
            self.fail(Fault::NeedsReset);
        }
    }

    /// Resets and restarts the NIC with the same rings.
    fn restart(&mut self) -> Result<(), InitError> {
        // Other processors have the further pairs, so those cannot be connected again.
        if self.spreading != Spreading::None {
            return Err(InitError::Configuration);
        } else if !self.stop() {
            return Err(InitError::ResetIgnored);
        }
        let features = self.device.features();
        self.device.negotiate(|offered| configuration::select(offered, &self.config))?;
        if self.device.features() != features {
            return Err(InitError::FeaturesRefused);
        }
        self.device.connect(RECEIVE_QUEUE, self.pair.receiver.queue())?;
        self.device.connect(TRANSMIT_QUEUE, self.pair.transmitter.queue())?;
        self.device.start();
        self.pair.refill(&mut self.device);
        Ok(())
    }

    fn notice_fault(&mut self) {
        if let Some(error) = self.pair.fault() {
            self.fail(Fault::Queue(error));
        }
    }

    /// Gives up the NIC: resets it, and returns its buffers to the pool.
    fn fail(&mut self, fault: Fault) {
        if self.fault.is_none() {
            self.fault = Some(fault);
            self.pair.close();
            self.stop();
        }
    }

    /// Resets the NIC, and returns whether it has confirmed that. If not, its buffers are leaked, because it
    /// may still write to them.
    fn stop(&mut self) -> bool {
        let is_reset = self.device.reset();
        if is_reset {
            // SAFETY: the NIC has just confirmed its reset.
            unsafe { self.pair.detach() };
        }
        is_reset
    }
}

impl<T: Transport> Kick for Device<T> {
    fn kick(&mut self, queue: u16) {
        Device::kick(self, queue);
    }
}

impl<T: Transport> Drop for VirtioNet<T> {
    fn drop(&mut self) {
        self.stop();
    }
}
