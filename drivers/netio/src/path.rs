//! Transports between the NICs of two machines.

use core::fmt;

/// How the host transports the frames of a NIC. A NIC cannot detect this, so it is configured by whoever
/// starts the machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ZeroCopyPath {
    /// Through the kernel of the host: TAP devices and a bridge. One or two system calls per frame.
    Kernel,
    /// Through sockets between programs of the host: QEMU's stream and datagram backends. System calls for
    /// each frame, or for a few frames together.
    Userspace,
    /// Rings in shared memory that are polled by a switch (vhost-user), as in DPDK: no system call per frame.
    Dpdk,
}

impl ZeroCopyPath {
    /// All transports.
    pub const ALL: [ZeroCopyPath; 3] =
        [ZeroCopyPath::Kernel, ZeroCopyPath::Userspace, ZeroCopyPath::Dpdk];

    /// The name of the transport, in lower case.
    pub const fn name(self) -> &'static str {
        match self {
            ZeroCopyPath::Kernel => "kernel",
            ZeroCopyPath::Userspace => "userspace",
            ZeroCopyPath::Dpdk => "dpdk",
        }
    }

    /// The transport with this name, or `None` if there is none.
    pub fn named(name: &str) -> Option<ZeroCopyPath> {
        ZeroCopyPath::ALL.into_iter().find(|path| path.name() == name)
    }
}

impl fmt::Display for ZeroCopyPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
