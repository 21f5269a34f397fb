//! Starts a [`VirtioNet`] with further queue pairs, which are for other processors.

use alloc::sync::Arc;
use alloc::vec::Vec;

use pool::{Pool, Region};

use super::VirtioNet;
use super::configuration::{self, NetConfig};
use super::control::{ControlQueue, Rss};
use super::nic::{self, MultiQueueConfig, Spreading, Terms};
use super::nic_pair::NicPair;
use super::pair::QueuePair;
use crate::device::{Device, InitError};
use crate::transport::{DeviceType, Doorbells};

/// The hash types of TCP with IPv4 (section 5.1.6.4.3.1). Frames without a hash go to the first pair.
const HASH_TCP_IPV4: u32 = 1 << 1;

/// A NIC with its first queue pair, and the further ones in order.
pub type WithFurtherPairs<T> = (VirtioNet<T>, Vec<NicPair<<T as Doorbells>::Doorbell>>);

/// What is asked of the further queue pairs of a NIC.
#[derive(Clone, Copy, Debug)]
pub struct FurtherPairs<'a> {
    /// The pool of each.
    pub pools: &'a [Pool],
    /// The configuration of each, apart from offloads.
    pub config: NetConfig,
    /// How TCP with IPv4 is spread over all pairs, if the NIC supports that.
    pub rss: Rss,
}

impl<T: Doorbells> VirtioNet<T> {
    /// Like [`VirtioNet::new`], but also starts the further pairs, if the NIC has enough for all of them.
    /// Such a NIC is given up if it asks for a reset, and the buffers of those pairs are never recovered.
    ///
    /// # Errors
    /// If the NIC cannot be used; it is reset in that case.
    ///
    /// # Panics
    /// If the buffers of a pool are too small for a frame.
    pub fn with_further_pairs(
        transport: T,
        (config, pool): (NetConfig, Pool),
        further: &FurtherPairs<'_>,
        mut allocate: impl FnMut(usize) -> Option<Region>,
    ) -> Result<WithFurtherPairs<T>, InitError> {
        let wanted = 1 + further.pools.len() as u16;
        let whole = MultiQueueConfig { pair: config, rss: Some(further.rss) };
        let mut device = Device::new(transport, DeviceType::Network);
        device.negotiate(|offered| nic::select(offered, &whole, wanted))?;
        let Terms { pairs, spreading, hash_types } = Terms::new(&device, wanted)?;
        if pairs < wanted {
            if !device.reset() {
                return Err(InitError::ResetIgnored);
            }
            return Ok((VirtioNet::start(device, config, pool, allocate)?, Vec::new()));
        }
        let mtu = configuration::mtu(&device, pool.buffer_bytes())?;
        let mut others = Vec::new();
        for (number, pool) in (1..).zip(further.pools) {
            let pair = QueuePair::set_up(
                &mut device,
                number,
                (&further.config, mtu),
                pool,
                &mut allocate,
            )?;
            others.push(NicPair::new(pair, &device, Arc::default()));
        }
        let number = nic::control_queue(&device)?.ok_or(InitError::Configuration)?;
        let mut control = ControlQueue::new(&mut device, number, &mut allocate)?;
        let mut nic = VirtioNet::open(device, config, pool, allocate)?;
        match spreading {
            Spreading::Rss if hash_types & HASH_TCP_IPV4 != 0 => {
                control.set_rss(&mut nic.device, pairs, &further.rss, HASH_TCP_IPV4)?;
                nic.spreading = Spreading::Rss;
            }
            _ => {
                control.set_pairs(&mut nic.device, pairs)?;
                nic.spreading = Spreading::Automatic;
            }
        }
        // The NIC may still read the ring of this queue.
        core::mem::forget(control);
        others.iter_mut().for_each(|it| it.pair.refill(&mut it.bells));
        Ok((nic, others))
    }
}
