//! Settings on the kernel command line.

use core::fmt;

use base::limits::{RING_SIZE, RING_SIZE_MAX, is_ring_size};
use netio::OffloadSet;

/// The settings of a worker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Settings {
    /// The offloads for TCP.
    pub offloading: Offloading,
    /// Number of descriptors per ring, if the NIC supports it.
    pub ring_size: u16,
}

/// Which TCP offloads are used, if the NIC supports them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Offloading {
    /// None: all frames are complete, which is fastest.
    #[default]
    None,
    /// Checksums in both directions.
    Checksums,
    /// Checksums, and segments of up to 64 KiB in both directions; they are split in software if the NIC
    /// does not support it.
    All,
}

/// An unknown or invalid setting.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnknownWord<'a>(pub &'a str);

impl fmt::Display for UnknownWord<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = self.0;
        write!(
            f,
            "unknown or invalid setting '{word}': expected pktgen.offloads=none, checksums or \
             all, or pktgen.ring=N, a power of two up to {RING_SIZE_MAX}"
        )
    }
}

impl Settings {
    /// Parses `pktgen.offloads=WHAT` and `pktgen.ring=N`. Words that do not start with `pktgen.` are ignored.
    ///
    /// # Errors
    /// The first invalid setting.
    pub fn parse(line: &str) -> Result<Settings, UnknownWord<'_>> {
        let mut settings = Settings { offloading: Offloading::default(), ring_size: RING_SIZE };
        for word in line.split_whitespace().filter(|word| word.starts_with("pktgen.")) {
            match word.split_once('=') {
                Some(("pktgen.offloads", what)) => {
                    settings.offloading = Offloading::named(what).ok_or(UnknownWord(word))?;
                }
                Some(("pktgen.ring", size)) => {
                    let size = size.parse().ok().filter(|size| is_ring_size(*size));
                    settings.ring_size = size.ok_or(UnknownWord(word))?;
                }
                Some(_) | None => return Err(UnknownWord(word)),
            }
        }
        Ok(settings)
    }
}

impl Offloading {
    fn named(name: &str) -> Option<Offloading> {
        match name {
            "none" => Some(Offloading::None),
            "checksums" => Some(Offloading::Checksums),
            "all" => Some(Offloading::All),
            _ => None,
        }
    }

    /// The offloads to request from the NIC.
    pub fn wanted(self) -> OffloadSet {
        let (checksums, large) = match self {
            Offloading::None => (false, false),
            Offloading::Checksums => (true, false),
            Offloading::All => (true, true),
        };
        OffloadSet {
            transmit_checksum: checksums,
            receive_checksum: checksums,
            transmit_tso_ipv4: large,
            transmit_tso_ipv6: large,
            receive_tso_ipv4: large,
            receive_tso_ipv6: large,
            mergeable_buffers: large,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_words_are_read() {
        let parse = |line| Settings::parse(line).map(|it| (it.offloading, it.ring_size));
        assert_eq!(parse("virtio_mmio.device=512@0xfeb00000:5"), Ok((Offloading::None, 256)));
        assert_eq!(parse(" a pktgen.offloads=all  b"), Ok((Offloading::All, 256)));
        let both = "pktgen.ring=1024 pktgen.offloads=checksums";
        assert_eq!(parse(both), Ok((Offloading::Checksums, 1024)));
        assert_eq!(parse("pktgen.ring=1"), Ok((Offloading::None, 1)));
        for wrong in [
            "pktgen.offloads=some",
            "pktgen.offloads",
            "pktgen.mtu=9000",
            "pktgen.ring=0",
            "pktgen.ring=1000",
            "pktgen.ring=2048",
            "pktgen.ring=65536",
        ] {
            assert_eq!(parse(wrong), Err(UnknownWord(wrong)));
        }
    }
}
