//! Feature negotiation and configuration of NICs (Virtio 1.3, sections 5.1.3 and 5.1.4).

use core::fmt;

use netio::limits::INDIRECTION_ENTRIES;
use netio::{KEY_BYTES, OffloadSet};
use pool::HEADROOM_BYTES;

use super::header::HEADER_BYTES;
use super::offloads;
use crate::device::{Device, FEATURE_RING_RESET, InitError};
use crate::queue::SIZE_MAX;
use crate::transport::Transport;

/// Minimum size of an Ethernet frame without its checksum: shorter ones are padded.
pub const FRAME_BYTES_MIN: usize = 60;

/// Size of the Ethernet header: two addresses and a type; a VLAN tag may follow.
pub(super) const ETHERNET_HEADER_BYTES: usize = 14;
const VLAN_TAG_BYTES: usize = 4;

const FEATURE_MTU: u64 = 1 << 3;
const FEATURE_MAC: u64 = 1 << 5;
const FEATURE_STATUS: u64 = 1 << 16;
/// The NIC has a control queue (`VIRTIO_NET_F_CTRL_VQ`).
pub(super) const FEATURE_CONTROL: u64 = 1 << 17;
/// The NIC has several queue pairs (`VIRTIO_NET_F_MQ`).
const FEATURE_PAIRS: u64 = 1 << 22;
/// The NIC supports receive-side scaling (`VIRTIO_NET_F_RSS`).
const FEATURE_RSS: u64 = 1 << 60;
/// Features of NICs that the driver accepts, in addition to the common ones.
const FEATURES: u64 = FEATURE_MTU | FEATURE_MAC | FEATURE_STATUS;

const OFFSET_MAC: usize = 0;
const OFFSET_STATUS: usize = 6;
const OFFSET_PAIRS: usize = 8;
const OFFSET_MTU: usize = 10;
const OFFSET_HASH_KEY_BYTES: usize = 17;
const OFFSET_HASH_TABLE_ENTRIES: usize = 18;
const OFFSET_HASH_TYPES: usize = 20;

const STATUS_LINK_UP: u16 = 1;

/// Maximum number of queue pairs in the standard (section 5.1.4).
const PAIRS_ALLOWED_MAX: u16 = 0x7fff;

/// The MTU of Ethernet without jumbo frames, and the minimum MTU of IPv4.
const MTU_DEFAULT: u16 = 1500;
const MTU_MIN: u16 = 68;

const _: () = assert!(HEADER_BYTES <= HEADROOM_BYTES);

/// Configuration of a NIC.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NetConfig {
    /// Maximum number of descriptors per ring. The largest power of two is used that neither exceeds this,
    /// nor the limit of the NIC, nor [`SIZE_MAX`].
    pub queue_size_max: u16,
    /// Number of receive buffers, at most the size of the ring. The rest of the pool is for frames that are
    /// transmitted or processed.
    pub receive_buffers: u16,
    /// Offloads to use if the NIC supports them. With offloads for received packets,
    /// [`super::VirtioNet::receive_packets`] must be used.
    pub offloads: OffloadSet,
}

impl NetConfig {
    /// For a pool of 512 buffers: 192 for receiving, and no offloads.
    pub const DEFAULT: NetConfig =
        NetConfig { queue_size_max: 256, receive_buffers: 192, offloads: OffloadSet::NONE };
}

impl Default for NetConfig {
    fn default() -> NetConfig {
        NetConfig::DEFAULT
    }
}

const _: () = assert!(256 <= SIZE_MAX);

/// A MAC address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct MacAddress(pub [u8; 6]);

impl fmt::Display for MacAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [a, b, c, d, e, g] = self.0;
        write!(f, "{a:02x}:{b:02x}:{c:02x}:{d:02x}:{e:02x}:{g:02x}")
    }
}

/// The link state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LinkState {
    /// The link is up, or the NIC does not report it.
    Up,
    /// The link is down, or the NIC was given up.
    Down,
}

/// Selects the features to accept.
pub(super) fn select(offered: u64, config: &NetConfig) -> u64 {
    offered & (FEATURES | FEATURE_RING_RESET) | offloads::select(offered, config.offloads)
}

/// Selects the features for several queue pairs; none if there is no control queue.
pub(super) fn select_pairs(offered: u64, is_rss_wanted: bool) -> u64 {
    let basic = FEATURE_CONTROL | FEATURE_PAIRS;
    let rss = if is_rss_wanted { FEATURE_RSS } else { 0 };
    if offered & basic == basic { basic | offered & rss } else { 0 }
}

/// Number of queue pairs of the NIC.
pub(super) fn pairs<T: Transport>(device: &Device<T>) -> Result<u16, InitError> {
    if !device.has(FEATURE_PAIRS) {
        return Ok(1);
    }
    match device.configuration(OFFSET_PAIRS)? {
        pairs @ 1..=PAIRS_ALLOWED_MAX => Ok(pairs),
        _ => Err(InitError::Configuration),
    }
}

/// The hash types that the NIC supports for receive-side scaling.
pub(super) fn hash_types<T: Transport>(device: &Device<T>) -> Result<Option<u32>, InitError> {
    if !device.has(FEATURE_RSS) {
        return Ok(None);
    }
    let key_bytes: u8 = device.configuration(OFFSET_HASH_KEY_BYTES)?;
    let entries: u16 = device.configuration(OFFSET_HASH_TABLE_ENTRIES)?;
    if usize::from(key_bytes) < KEY_BYTES || usize::from(entries) < INDIRECTION_ENTRIES {
        return Err(InitError::Configuration);
    }
    device.configuration(OFFSET_HASH_TYPES).map(Some)
}

/// The MAC address of the NIC, which must be a unicast address.
pub(super) fn mac<T: Transport>(device: &Device<T>) -> Result<MacAddress, InitError> {
    if !device.has(FEATURE_MAC) {
        return Err(InitError::NoMacAddress);
    }
    let mut mac = [0; 6];
    for (index, byte) in mac.iter_mut().enumerate() {
        *byte = device.configuration(OFFSET_MAC + index)?;
    }
    let is_group = mac[0] & 1 != 0;
    if is_group || mac == [0; 6] { Err(InitError::NoMacAddress) } else { Ok(MacAddress(mac)) }
}

/// The MTU: the one reported by the NIC, limited by the size of the buffers.
///
/// # Panics
/// If the buffers are too small for the minimum MTU.
pub(super) fn mtu<T: Transport>(device: &Device<T>, buffer_bytes: usize) -> Result<u16, InitError> {
    let around = HEADROOM_BYTES + ETHERNET_HEADER_BYTES + VLAN_TAG_BYTES;
    let room = buffer_bytes.checked_sub(around).expect("buffers are at least a page");
    let room = u16::try_from(room).unwrap_or(u16::MAX);
    assert!(room >= MTU_DEFAULT, "the buffers are too small for a frame");
    let offered =
        if device.has(FEATURE_MTU) { device.configuration(OFFSET_MTU)? } else { MTU_DEFAULT };
    if offered < MTU_MIN { Err(InitError::Configuration) } else { Ok(offered.min(room)) }
}

/// Maximum frame size for this MTU.
pub(super) fn frame_bytes_max(mtu: u16) -> usize {
    usize::from(mtu) + ETHERNET_HEADER_BYTES + VLAN_TAG_BYTES
}

/// The link state reported by the NIC.
pub(super) fn link<T: Transport>(device: &Device<T>) -> LinkState {
    if !device.has(FEATURE_STATUS) {
        return LinkState::Up;
    }
    match device.configuration::<u16>(OFFSET_STATUS) {
        Ok(status) if status & STATUS_LINK_UP != 0 => LinkState::Up,
        Ok(_) | Err(_) => LinkState::Down,
    }
}
