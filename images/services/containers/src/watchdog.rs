//! Notices a program that no longer answers, without sending it anything.
//!
//! Most containers have no health check, and a request that nobody has asked for could disturb them. So this
//! only watches whether a program moves any bytes while its clients wait.

use base::{Duration, Instant};
use wasi::Process;

/// A program has stalled if it has neglected a client, and has moved no byte, for this long.
pub(super) const STALL_AFTER: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Default)]
pub(super) enum Watchdog {
    /// No client is waiting.
    #[default]
    Idle,
    /// A client was waiting when the program had moved so many bytes.
    Armed { bytes: u64, due: Instant },
    /// The program has moved nothing since it had moved so many bytes.
    Stalled { bytes: u64 },
}

fn moved_bytes(process: &Process) -> u64 {
    let usage = process.usage();
    usage.bytes_in + usage.bytes_out
}

impl Watchdog {
    pub(super) fn is_stalled(self) -> bool {
        matches!(self, Watchdog::Stalled { .. })
    }

    pub(super) fn poll_timeout(self) -> Option<Instant> {
        if let Watchdog::Armed { due, .. } = self { Some(due) } else { None }
    }

    /// The program could not execute for this long, which does not count against it.
    pub(super) fn postpone(&mut self, pause: Duration) {
        if let Watchdog::Armed { due, .. } = self {
            *due += pause;
        }
    }

    /// Looks at a program. Returns whether it has stalled, if that has changed.
    pub(super) fn advance(&mut self, process: &Process, now: Instant) -> Option<bool> {
        let was_stalled = self.is_stalled();
        *self = match *self {
            Watchdog::Armed { due, .. } if now < due => return None,
            Watchdog::Stalled { bytes } if bytes == moved_bytes(process) => return None,
            _ if !process.streams().has_neglected_client() => Watchdog::Idle,
            Watchdog::Armed { bytes, .. } if bytes == moved_bytes(process) => {
                Watchdog::Stalled { bytes }
            }
            _ => Watchdog::Armed { bytes: moved_bytes(process), due: now + STALL_AFTER },
        };
        (self.is_stalled() != was_stalled).then_some(!was_stalled)
    }
}
