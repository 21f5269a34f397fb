//! A NIC with several queue pairs (Virtio 1.3, section 5.1.6.5.6), one for each core.
//!
//! The NIC itself stays on the core that started it, which handles rare operations: checking the link,
//! stopping and starting. Each queue pair is a separate [`NicPair`], so that cores do not share any lock.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::sync::atomic::{AtomicBool, Ordering};

use pool::{Pool, Region};

use super::configuration::{self, LinkState, MacAddress, NetConfig};
use super::control::{ControlQueue, Rss};
use super::nic_pair::NicPair;
use super::offloads::{self, NicOffloads};
use super::pair::{QueuePair, receive_queue};
use crate::device::{Device, InitError};
use crate::transport::{DeviceType, Doorbells, Transport};

/// Maximum number of queue pairs: one per core, limited by the number of cores in `netio`.
pub const PAIRS_MAX: u16 = netio::limits::CORES_MAX as u16;

/// How flows are distributed among queue pairs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Spreading {
    /// There is only one pair.
    None,
    /// A flow is received on the pair that last transmitted frames of it, or on any.
    Automatic,
    /// According to [`MultiQueueConfig::rss`].
    Rss,
}

/// Configuration of a NIC with several queue pairs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MultiQueueConfig {
    /// Configuration of each pair.
    pub pair: NetConfig,
    /// Receive-side scaling, if the NIC supports it.
    pub rss: Option<Rss>,
}

/// A NIC, and its queue pairs in order.
pub type Started<T> = (MultiQueueNet<T>, Vec<NicPair<<T as Doorbells>::Doorbell>>);

/// The negotiated parameters.
#[derive(Debug)]
pub(super) struct Terms {
    pub(super) pairs: u16,
    pub(super) spreading: Spreading,
    pub(super) hash_types: u32,
}

/// A NIC without its queue pairs.
#[derive(Debug)]
pub struct MultiQueueNet<T: Doorbells> {
    device: Device<T>,
    control: Option<ControlQueue>,
    config: MultiQueueConfig,
    terms: Terms,
    mac: MacAddress,
    mtu: u16,
    is_stopped: Arc<AtomicBool>,
}

impl<T: Doorbells> MultiQueueNet<T> {
    /// Starts the NIC behind `transport` with one queue pair for each of the `pools`, or as many as it
    /// supports. Each pair has a pool of its own. `allocate` provides memory of at least the requested size
    /// for the rings.
    ///
    /// # Errors
    /// If the NIC cannot be used; it is reset in that case.
    ///
    /// # Panics
    /// If there is no pool, there are more than [`PAIRS_MAX`], or the buffers of a pool are too small for a
    /// frame.
    pub fn start(
        transport: T,
        config: MultiQueueConfig,
        pools: &[Pool],
        mut allocate: impl FnMut(usize) -> Option<Region>,
    ) -> Result<Started<T>, InitError> {
        assert!(
            (1..=usize::from(PAIRS_MAX)).contains(&pools.len()),
            "there must be 1 to PAIRS_MAX pools"
        );
        let wanted = pools.len() as u16;
        let mut device = Device::new(transport, DeviceType::Network);
        device.negotiate(|offered| select(offered, &config, wanted))?;
        let terms = Terms::new(&device, wanted)?;
        let mac = configuration::mac(&device)?;
        let shortest =
            pools.iter().map(Pool::buffer_bytes).min().expect("there is at least one pool");
        let mtu = configuration::mtu(&device, shortest)?;
        // If anything fails, the NIC is dropped first, so that the pairs can return their buffers.
        let mut pairs = Vec::with_capacity(usize::from(terms.pairs));
        let is_stopped = Arc::new(AtomicBool::new(false));
        let mut nic = MultiQueueNet { device, control: None, config, terms, mac, mtu, is_stopped };
        nic.set_up(&mut pairs, pools, &mut allocate)?;
        nic.open()?;
        pairs.iter_mut().for_each(|it| it.pair.refill(&mut it.bells));
        Ok((nic, pairs))
    }

    /// Sets up the queues of all pairs, and the control queue.
    fn set_up(
        &mut self,
        pairs: &mut Vec<NicPair<T::Doorbell>>,
        pools: &[Pool],
        allocate: &mut impl FnMut(usize) -> Option<Region>,
    ) -> Result<(), InitError> {
        for (number, pool) in (0..self.terms.pairs).zip(pools) {
            let config = (&self.config.pair, self.mtu);
            let pair = QueuePair::set_up(&mut self.device, number, config, pool, allocate)?;
            pairs.push(NicPair::new(pair, &self.device, Arc::clone(&self.is_stopped)));
        }
        if let Some(number) = control_queue(&self.device)? {
            self.control = Some(ControlQueue::new(&mut self.device, number, allocate)?);
        }
        Ok(())
    }

    /// Starts the NIC, and sets the number of queue pairs.
    fn open(&mut self) -> Result<(), InitError> {
        self.device.start();
        let Terms { pairs, spreading, hash_types } = self.terms;
        match (&mut self.control, spreading, &self.config.rss) {
            (Some(control), Spreading::Rss, Some(rss)) => {
                control.set_rss(&mut self.device, pairs, rss, hash_types)
            }
            (Some(control), Spreading::Automatic, _) => control.set_pairs(&mut self.device, pairs),
            _ => Ok(()),
        }
    }

    /// The MAC address of the NIC.
    pub fn mac(&self) -> MacAddress {
        self.mac
    }

    /// The MTU of the network: the maximum size of a packet without the Ethernet header, in bytes.
    pub fn mtu(&self) -> u16 {
        self.mtu
    }

    /// How flows are distributed among the pairs.
    pub fn spreading(&self) -> Spreading {
        self.terms.spreading
    }

    /// The offered and negotiated offloads; the counters are in each pair.
    pub fn offloads(&self) -> NicOffloads {
        NicOffloads {
            offered: offloads::set_of(self.device.offered()),
            negotiated: offloads::set_of(self.device.features()),
            ..NicOffloads::default()
        }
    }

    /// Reads the link state, which is a slow register access, to be done occasionally.
    pub fn link(&self) -> LinkState {
        configuration::link(&self.device)
    }

    /// Acknowledges the interrupt line of a NIC without MSI-X, and returns whether it was high: then one or
    /// more pairs have work. Call this before waiting for the line to rise.
    pub fn acknowledge_interrupt(&mut self) -> bool {
        self.device.acknowledge_interrupt()
    }

    /// Whether the NIC needs to be restarted.
    pub fn needs_reset(&self) -> bool {
        self.device.needs_reset()
    }

    /// Resets the NIC, and restarts it with the same configuration. Frames in the rings are lost, and their
    /// buffers are recovered.
    ///
    /// # Errors
    /// If the NIC does not start. If it does not even confirm its reset, the buffers are leaked.
    ///
    /// # Panics
    /// Unless all pairs are passed, in order.
    pub fn restart(&mut self, pairs: &mut [NicPair<T::Doorbell>]) -> Result<(), InitError> {
        let numbers = pairs.iter().map(NicPair::number);
        assert!(numbers.eq(0..self.terms.pairs), "a NIC is restarted with all of its pairs");
        if !self.device.reset() {
            return Err(InitError::ResetIgnored);
        }
        for it in &mut *pairs {
            // SAFETY: the NIC has just confirmed its reset.
            unsafe { it.pair.detach() };
        }
        if let Some(control) = &mut self.control {
            // SAFETY: as above.
            unsafe { control.detach() };
        }
        let features = self.device.features();
        self.device.negotiate(|offered| offered & features)?;
        if self.device.features() != features {
            return Err(InitError::FeaturesRefused);
        }
        for it in &mut *pairs {
            let receive = receive_queue(it.number());
            self.device.connect(receive, it.pair.receiver.queue())?;
            self.device.connect(receive + 1, it.pair.transmitter.queue())?;
        }
        if let Some(control) = &mut self.control {
            control.connect(&mut self.device)?;
        }
        self.open()?;
        pairs.iter_mut().for_each(|it| it.pair.refill(&mut it.bells));
        Ok(())
    }
}

impl<T: Doorbells> Drop for MultiQueueNet<T> {
    /// Stops the NIC. The buffers of a pair are recovered when that is dropped afterwards.
    fn drop(&mut self) {
        if !self.device.reset() {
            return;
        }
        self.is_stopped.store(true, Ordering::Release);
        if let Some(control) = &mut self.control {
            // SAFETY: the NIC has just confirmed its reset.
            unsafe { control.detach() };
        }
    }
}

impl Terms {
    pub(super) fn new<T: Transport>(device: &Device<T>, wanted: u16) -> Result<Terms, InitError> {
        let there = configuration::pairs(device)?;
        let pairs = wanted.min(there);
        let (spreading, hash_types) = match configuration::hash_types(device)? {
            _ if pairs == 1 => (Spreading::None, 0),
            None => (Spreading::Automatic, 0),
            Some(types) => (Spreading::Rss, types),
        };
        Ok(Terms { pairs, spreading, hash_types })
    }
}

/// Selects the features to accept for this number of queue pairs.
pub(super) fn select(offered: u64, config: &MultiQueueConfig, wanted: u16) -> u64 {
    let mut features = configuration::select(offered, &config.pair);
    if wanted > 1 {
        features |= configuration::select_pairs(offered, config.rss.is_some());
    }
    features
}

/// The index of the control queue, which follows those of all pairs of the NIC, whether used or not.
pub(super) fn control_queue<T: Transport>(device: &Device<T>) -> Result<Option<u16>, InitError> {
    if !device.has(configuration::FEATURE_CONTROL) {
        return Ok(None);
    }
    Ok(Some(receive_queue(configuration::pairs(device)?)))
}
