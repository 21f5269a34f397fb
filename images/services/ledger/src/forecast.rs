//! How many further entries fit on the disk, and how long they will take to arrive.

use base::{Duration, Instant};

use crate::LedgerService;

/// The rate is measured over one to two of these.
const PERIOD: Duration = Duration::from_secs(300);

/// The length of the ledger at two earlier moments.
#[derive(Debug)]
pub(crate) struct Pace([(Instant, u64); 2]);

impl Pace {
    pub(crate) fn new(length: u64, now: Instant) -> Pace {
        Pace([(now, length); 2])
    }

    /// The ledger has this length, and is about to grow.
    pub(crate) fn note(&mut self, length: u64, now: Instant) {
        let [_, later] = self.0;
        if now.since(later.0) >= PERIOD.times(2) {
            *self = Pace::new(length, now);
        } else if now.since(later.0) >= PERIOD {
            self.0 = [later, (now, length)];
        }
    }

    /// The seconds that so many entries take after this length. `None` if the ledger has not grown lately.
    fn seconds_for(&self, entries: u64, length: u64, now: Instant) -> Option<u64> {
        let (since, before) = self.0[0];
        Some(
            entries.saturating_mul(now.since(since).as_millis()).checked_div(length - before)?
                / 1_000,
        )
    }
}

impl LedgerService {
    /// How many entries still fit if they are like the stored ones. `None` while there are none.
    pub(crate) fn entries_left(&self) -> Option<u64> {
        let replica = self.replica.as_ref()?;
        let stored = replica.ledger.length() - replica.history.pruned_entries();
        let status = self.entries.store.status();
        let by_bytes =
            stored.saturating_mul(self.free_bytes()).checked_div(status.body_bytes_used)?;
        let by_slots =
            stored.saturating_mul(self.entries.store.room().0).checked_div(status.slots_used)?;
        (stored > 0).then_some(by_bytes.min(by_slots))
    }

    /// The time until the ledger is full at the present rate.
    pub(crate) fn seconds_left(&self, now: Instant) -> Option<u64> {
        let replica = self.replica.as_ref()?;
        replica.pace.seconds_for(self.entries_left()?, replica.ledger.length(), now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_is_that_of_the_last_minutes() {
        let at = |seconds: u64| Instant::from_millis(1_000 * seconds);
        let mut pace = Pace::new(50, at(0));
        assert_eq!(pace.seconds_for(1_000, 50, at(10)), None);
        (0..1_000).for_each(|second| pace.note(50 + second, at(second)));
        assert_eq!(pace.seconds_for(7_000, 1_050, at(1_000)), Some(7_000));
        pace.note(1_050, at(90_000));
        assert_eq!(pace.seconds_for(7_000, 1_150, at(90_010)), Some(700));
    }
}
