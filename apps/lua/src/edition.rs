//! The editions of the engine, and their limits.

use crate::Exceeded;

const KIB: usize = 1024;

/// Decides what scripts can do, and how their steps and bytes are counted. A log must always replay with the
/// same results, so a released edition never changes.
#[repr(C)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Edition {
    /// That of release 0.3.0.
    First,
    /// Has higher limits, garbage collection, and the libraries `cmsgpack` and `struct`.
    Second,
}

/// A limit on a size.
#[derive(Clone, Copy, Debug)]
pub struct Limit {
    /// The largest size that is allowed.
    pub bytes: usize,
    /// The error for a larger one.
    pub exceeded: Exceeded,
}

impl Limit {
    const fn new(bytes: usize, error: &'static str) -> Limit {
        Limit { bytes, exceeded: Exceeded(error) }
    }
}

impl Edition {
    /// The most steps that a run may take. A simple instruction of Lua takes one.
    pub const fn steps_max(self) -> u32 {
        match self {
            Edition::First => 250_000,
            Edition::Second => 1_500_000,
        }
    }

    /// The memory of a run. In the first edition, garbage counts too.
    pub const fn memory(self) -> Limit {
        match self {
            Edition::First => Limit::new(
                768 * KIB,
                "ERR the script allocates more than 768 KiB of memory; nothing was changed",
            ),
            Edition::Second => Limit::new(
                1536 * KIB,
                "ERR the script needs more than 1.5 MiB of memory; nothing was changed",
            ),
        }
    }

    /// Each command that a script calls, and its own reply. Each of their parts counts 64 bytes more.
    pub const fn message(self) -> Limit {
        match self {
            Edition::First => Limit::new(
                256 * KIB,
                "ERR a command or the reply of the script exceeds 256 KiB; nothing was changed",
            ),
            Edition::Second => Limit::new(
                1280 * KIB,
                "ERR a command or the reply of the script exceeds 1.25 MiB; nothing was changed",
            ),
        }
    }

    /// The length of a script.
    pub const fn source(self) -> Limit {
        match self {
            Edition::First => Limit::new(16 * KIB, "ERR the script is longer than 16 KiB"),
            Edition::Second => Limit::new(64 * KIB, "ERR the script is longer than 64 KiB"),
        }
    }
}
