//! What can be wrong with the devices of a machine.

use core::fmt;

use node::Settings;
use platform::devices::DiscoveryError;
use virtio::InitError;
use virtio::transport::Purpose;

/// Why the devices cannot be used.
pub enum DeviceError {
    /// A required device is missing.
    Missing(Purpose, &'static str),
    /// There are two devices of a kind.
    Twice(&'static str),
    /// Two disks have data of this node.
    TwoDisks,
    /// A disk fails to read.
    Unreadable,
    /// A NIC announces this MTU, which is too small.
    Narrow(&'static str, u16),
    /// A device cannot be used.
    Unusable(&'static str, InitError),
    /// A NIC whose MAC address does not identify its network.
    Stranger(virtio::net::MacAddress),
    /// A device could not be set up.
    Unready(DiscoveryError),
}

impl DeviceError {
    /// The kind of device that the machine may have in a model without a driver, if that explains the error.
    pub fn lack(&self) -> Option<Purpose> {
        match self {
            DeviceError::Missing(purpose, _) => Some(*purpose),
            // The only disk in sight may be the one with the user data.
            DeviceError::Unusable(_, InitError::ReadOnly) => Some(Purpose::Disks),
            _ => None,
        }
    }
}

impl From<DiscoveryError> for DeviceError {
    fn from(error: DiscoveryError) -> DeviceError {
        DeviceError::Unready(error)
    }
}

impl fmt::Display for DeviceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DeviceError::Missing(_, device) => write!(f, "there is no {device}"),
            DeviceError::Unready(error) => write!(f, "{error}"),
            DeviceError::Twice(device) => write!(f, "there are two: {device}"),
            DeviceError::Unreadable => f.write_str("the disk reported an I/O error"),
            DeviceError::TwoDisks => {
                f.write_str("two disks have data of this node: detach the older one")
            }
            DeviceError::Narrow(device, mtu) => {
                write!(
                    f,
                    "the {device} has an MTU of {mtu}: it needs {} or more",
                    Settings::MTU_MIN
                )
            }
            DeviceError::Unusable(device, error) => {
                write!(f, "the {device} cannot be used: {error}")
            }
            DeviceError::Stranger(mac) => {
                write!(
                    f,
                    "the NIC {mac} is neither 02:77:00:… (cluster) nor 02:77:01:… (clients)"
                )?;
                f.write_str("; on an ordinary network, set coterie.network")
            }
        }
    }
}
