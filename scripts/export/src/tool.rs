//! The tools and platforms that an export can be for.

use serde::{Deserialize, Serialize};

/// What manages the machines on the hosts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Tool {
    Libvirt,
    Systemd,
    Nomad,
    Kubevirt,
    Proxmox,
    Firecracker,
    Cloud,
}

impl Tool {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Tool::Libvirt => "libvirt",
            Tool::Systemd => "systemd",
            Tool::Nomad => "nomad",
            Tool::Kubevirt => "kubevirt",
            Tool::Proxmox => "proxmox",
            Tool::Firecracker => "firecracker",
            Tool::Cloud => "cloud",
        }
    }

    /// Whether it can be used with `--host`.
    pub(crate) fn takes_hosts(self) -> bool {
        !matches!(self, Tool::Proxmox | Tool::Firecracker | Tool::Cloud)
    }

    /// Whether it can be used with `--node`.
    pub(crate) fn takes_addresses(self) -> bool {
        self == Tool::Libvirt || !self.takes_hosts()
    }
}
