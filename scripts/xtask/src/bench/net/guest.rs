//! The guests of network benchmarks, and how they are connected.

use std::ffi::OsString;

use launcher::image;

/// The packet generator for machines with several processors; `scripts/image --smp` builds it.
pub(super) const SMP_IMAGE: &str = "coterie-pktgen-smp";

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
    /// The SMP packet generator, with this number of processors and queue pairs.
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
}

/// The backend of a machine's network card.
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
            Guest::Ringed(_) | Guest::Linux(_) | Guest::LinuxTcp(_) => 128,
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
pub(super) fn kernel(guest: Guest<'_>) -> anyhow::Result<Vec<OsString>> {
    let root = image::root()?;
    let file = |name: &str| root.join("target").join(name).into_os_string();
    Ok(match guest {
        Guest::Ours(pace) => {
            let mut words = vec!["-kernel".into(), file("coterie-pktgen")];
            if pace == Pace::Counted {
                words.extend(["-icount".into(), "shift=0".into()]);
            }
            words
        }
        Guest::Packed => vec!["-kernel".into(), file("coterie-pktgen")],
        Guest::Several(_) => vec!["-kernel".into(), file(SMP_IMAGE)],
        Guest::Offloading(what) => {
            let line = format!("pktgen.offloads={what}");
            vec!["-kernel".into(), file("coterie-pktgen"), "-append".into(), line.into()]
        }
        Guest::Ringed(size) => {
            let line = format!("pktgen.ring={size}");
            vec!["-kernel".into(), file("coterie-pktgen"), "-append".into(), line.into()]
        }
        Guest::Linux(_) | Guest::LinuxTcp(_) => {
            let word = match guest {
                Guest::Linux(Some(to)) => format!(" to={to}"),
                Guest::LinuxTcp(sink) => format!(" tcp={sink}"),
                _ => String::new(),
            };
            let line = format!("console=ttyS0 quiet net.ifnames=0 mitigations=off{word}");
            let kernel = ["-kernel".into(), file("peers/linux/kernel")];
            let rest =
                ["-initrd".into(), file("peers/linux/initrd"), "-append".into(), line.into()];
            kernel.into_iter().chain(rest).collect()
        }
    })
}

/// The MAC address of a machine.
pub(super) fn mac(number: usize) -> String {
    format!("02:77:00:00:00:{number:02x}")
}
