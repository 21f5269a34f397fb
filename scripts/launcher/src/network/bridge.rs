//! TAP devices on a Linux bridge, in the cluster's own network namespace.

use std::fs::File;
use std::os::fd::{AsRawFd, OwnedFd};
use std::process::Command;

use anyhow::Context;
use nix::fcntl::{FcntlArg, OFlag, fcntl};

use super::namespace;
use crate::Local;

const BRIDGE: &str = "bridge";
const TUN: &str = "/dev/net/tun";

pub(super) fn start(cluster: &Local) -> anyhow::Result<()> {
    Bridge::make(&namespace::name(cluster)).map(drop)
}

pub(super) fn taps(cluster: &Local, node: u16, queues: usize) -> anyhow::Result<Vec<OwnedFd>> {
    Bridge(namespace::name(cluster)).taps(&format!("node{node}"), queues)
}

pub(super) fn gateway_port(cluster: &Local) -> anyhow::Result<File> {
    namespace::within(&namespace::name(cluster), || {
        let tap = gateway_tap("gateway")?;
        namespace::ip(&["link", "set", "gateway", "master", BRIDGE])?;
        Ok(tap)
    })
}

/// Creates a TAP device for the gateway in the namespace of the calling thread.
pub(super) fn gateway_tap(name: &str) -> anyhow::Result<File> {
    let tap = open(name, 0)?;
    fcntl(&tap, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
    // The kernel should not be a station on this network. This fails if it has no IPv6 anyway.
    let _ = namespace::ip(&["link", "set", name, "addrgenmode", "none"]);
    // The queue takes the replies of all nodes while the gateway waits for a processor.
    namespace::ip(&["link", "set", name, "arp", "off", "txqueuelen", "16384", "up"])?;
    Ok(tap.into())
}

/// A bridge in a network namespace.
#[derive(Debug)]
pub struct Bridge(String);

impl Bridge {
    /// Why this host cannot have one, if so.
    pub fn obstacle() -> Option<String> {
        if !nix::unistd::geteuid().is_root() {
            return Some("TAP devices need root".into());
        }
        if let Err(error) = File::options().read(true).write(true).open(TUN) {
            return Some(format!("cannot open {TUN}: {error}"));
        }
        let is_missing = Command::new("ip").arg("-V").output().is_err();
        is_missing.then(|| "the command 'ip' is not installed".into())
    }

    /// A bridge in the namespace of this name. Both are created if they do not exist.
    ///
    /// # Errors
    /// If they cannot be created.
    pub fn make(name: &str) -> anyhow::Result<Bridge> {
        if namespace::make(name)? {
            namespace::ip(&["-n", name, "link", "add", BRIDGE, "type", "bridge"])?;
            namespace::ip(&["-n", name, "link", "set", BRIDGE, "up"])?;
        }
        Ok(Bridge(name.into()))
    }

    /// Creates a TAP device on the bridge. It exists until it is closed.
    ///
    /// # Errors
    /// If it cannot be created.
    pub fn tap(&self, device: &str) -> anyhow::Result<OwnedFd> {
        self.taps(device, 1)?.pop().context("no queue")
    }

    /// Creates a TAP device on the bridge with several queues, each with a descriptor of its own.
    ///
    /// # Errors
    /// If it cannot be created.
    pub fn taps(&self, device: &str, queues: usize) -> anyhow::Result<Vec<OwnedFd>> {
        let several = if queues > 1 { libc::IFF_MULTI_QUEUE } else { 0 };
        // Each frame has a virtio header, so that QEMU's NIC can pass pending offloads to the kernel.
        let flags = libc::IFF_VNET_HDR | several;
        let open = || (0..queues).map(|_| open(device, flags)).collect::<anyhow::Result<_>>();
        let taps = self.within(open)?;
        namespace::ip(&["-n", &self.0, "link", "set", device, "master", BRIDGE, "up"])?;
        Ok(taps)
    }

    /// Assigns an IP address to the bridge device.
    ///
    /// # Errors
    /// If `ip` fails.
    pub fn add_address(&self, address: &str) -> anyhow::Result<()> {
        namespace::ip(&["-n", &self.0, "address", "add", address, "dev", BRIDGE])
    }

    /// Runs a function in the bridge's namespace. Sockets that it creates stay in the namespace.
    ///
    /// # Errors
    /// If the namespace does not exist, or the function fails.
    pub fn within<T: Send>(
        &self,
        function: impl FnOnce() -> anyhow::Result<T> + Send,
    ) -> anyhow::Result<T> {
        namespace::within(&self.0, function)
    }

    /// Removes the bridge, with its namespace.
    pub fn remove(&self) {
        namespace::remove(&self.0);
    }
}

/// Creates a TAP device, or opens another of its queues.
fn open(name: &str, flags: libc::c_int) -> anyhow::Result<OwnedFd> {
    let device = File::options().read(true).write(true).open(TUN).context(TUN)?;
    // SAFETY: all zeros is a request without a name or flags.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (slot, byte) in request.ifr_name.iter_mut().zip(name.bytes()) {
        *slot = libc::c_char::try_from(byte)?;
    }
    let flags = libc::IFF_TAP | libc::IFF_NO_PI | flags;
    request.ifr_ifru.ifru_flags = libc::c_short::try_from(flags)?;
    // SAFETY: the descriptor is open, and the request a whole one that outlives the call.
    let result = unsafe { libc::ioctl(device.as_raw_fd(), libc::TUNSETIFF, &raw mut request) };
    if result < 0 {
        return Err(std::io::Error::last_os_error()).context(format!("TAP device {name}"));
    }
    Ok(device.into())
}
