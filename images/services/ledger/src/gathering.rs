//! Group commit. Clients that were just answered usually send their next entries at once. The first of them
//! would get a request of its own, and the others would wait for all of that. So the gateway waits for them,
//! but only for a part of the time that the last request took. A single client never waits.

use base::{Duration, Instant};

const WAIT_MAX: Duration = Duration::from_millis(10);
const WAIT_SHARE: u64 = 3;

/// When the gateway sends its next request.
#[derive(Debug, Default)]
pub(crate) struct Gathering {
    sent_at: Option<Instant>,
    /// How many entries it waits for, and until when.
    awaited: Option<(usize, Instant)>,
}

impl Gathering {
    pub(crate) fn note_sent(&mut self, now: Instant) {
        self.sent_at = Some(now);
    }

    /// A request was answered. So many `clients` were in it or have come since.
    pub(crate) fn note_answered(&mut self, clients: usize, now: Instant) {
        let wait = |sent_at| {
            Duration::from_nanos(now.since(sent_at).as_nanos() / WAIT_SHARE).min(WAIT_MAX)
        };
        self.awaited =
            self.sent_at.filter(|_| clients > 1).map(|sent_at| (clients, now + wait(sent_at)));
    }

    pub(crate) fn is_waiting(&mut self, queued: usize, now: Instant) -> bool {
        self.awaited.take_if(|(count, until)| queued >= *count || now >= *until);
        self.awaited.is_some()
    }

    pub(crate) fn due(&self) -> Option<Instant> {
        self.awaited.map(|(_, until)| until)
    }
}
