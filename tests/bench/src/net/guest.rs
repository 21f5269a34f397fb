//! The guests of network benchmarks, and how they are connected.

use std::ffi::OsString;

use anyhow::Result;
use hostkit::image;

const IMAGE: &str = "coterie-pktgen";
const LINUX: &str = "peers/linux/kernel";

/// The clock of a machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Pace {
    /// Real time.
    Free,
    /// One nanosecond per instruction, so that times are instruction counts.
    Counted,
}

/// The guest of a machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Guest<'a> {
    /// Our packet generator.
    Ours(Pace),
    /// Our packet generator with this number of processors and queue pairs.
    Several(usize),
    /// Our packet generator with these TCP offloads (`pktgen.offloads`).
    Offloading(&'a str),
    /// Our packet generator with this ring size.
    Ringed(u16),
    /// Our packet generator with packed virtqueues.
    Packed,
    /// Linux, which sends to this address, or counts received frames if there is none.
    Linux(Option<&'a str>),
    /// Linux, which receives a TCP stream and sends its beginning to the sink at this address.
    LinuxTcp(&'a str),
    /// Linux on a NIC without offloads, as the `source` or `sink` of an endless TCP stream.
    LinuxStream(&'a str),
}

/// The backend of a machine's NIC.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Backend {
    /// vhost-user: shared memory.
    VhostUser,
    /// QEMU copies each frame through a Unix socket.
    Stream,
    /// QEMU copies each frame through a TAP device on a Linux bridge.
    Tap,
}

impl Guest<'_> {
    pub(super) fn memory_mib(self) -> usize {
        match self {
            Guest::Ours(_) | Guest::Several(_) | Guest::Offloading(_) | Guest::Packed => 64,
            Guest::Ringed(_) | Guest::Linux(_) | Guest::LinuxTcp(_) | Guest::LinuxStream(_) => 128,
        }
    }

    pub(super) fn processors(self) -> usize {
        match self {
            Guest::Several(processors) => processors,
            _ => 1,
        }
    }
}

impl Backend {
    /// The kind of port on our switch, if the backend uses it.
    pub(super) fn port_kind(self) -> Option<&'static str> {
        match self {
            Backend::VhostUser => Some("vhost-user"),
            Backend::Stream => Some("stream"),
            Backend::Tap => None,
        }
    }
}

/// QEMU's options for the guest.
pub(super) fn kernel(guest: Guest<'_>) -> Result<Vec<OsString>> {
    let target = image::root()?.join("target");
    let linux = "console=ttyS0 quiet net.ifnames=0 mitigations=off";
    let (kernel, line) = match guest {
        Guest::Ours(_) | Guest::Packed | Guest::Several(_) => (IMAGE, None),
        Guest::Offloading(what) => (IMAGE, Some(format!("pktgen.offloads={what}"))),
        Guest::Ringed(size) => (IMAGE, Some(format!("pktgen.ring={size}"))),
        Guest::Linux(None) => (LINUX, Some(linux.into())),
        Guest::Linux(Some(to)) => (LINUX, Some(format!("{linux} to={to}"))),
        Guest::LinuxTcp(sink) => (LINUX, Some(format!("{linux} tcp={sink}"))),
        Guest::LinuxStream(role) => (LINUX, Some(format!("{linux} stream={role}"))),
    };
    let mut words = vec!["-kernel".into(), target.join(kernel).into()];
    if kernel == LINUX {
        words.extend(["-initrd".into(), target.join("peers/linux/initrd").into()]);
    }
    if guest == Guest::Ours(Pace::Counted) {
        words.extend(launcher::machines::machine::COUNT_INSTRUCTIONS.map(Into::into));
    }
    words.extend(line.into_iter().flat_map(|line| ["-append".into(), line.into()]));
    Ok(words)
}

/// The MAC address of a machine.
pub(super) fn mac(number: usize) -> String {
    format!("02:77:00:00:00:{number:02x}")
}
