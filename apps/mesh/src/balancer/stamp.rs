//! Points in time in four bytes, because every instance has several.

use base::Instant;

/// Milliseconds that wrap after 49 days. What is that old can look recent for a moment, which at worst
/// repeats one back-off or revives one latency.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Stamp(u32);

impl Stamp {
    pub fn at(now: Instant) -> Stamp {
        Stamp(now.as_millis() as u32)
    }

    pub fn earlier_by(self, millis: u32) -> Stamp {
        Stamp(self.0.wrapping_sub(millis))
    }

    pub fn age_ms(self, now: Instant) -> u32 {
        Stamp::at(now).0.wrapping_sub(self.0)
    }
}

/// The mean age of a changing group, without a list of its members.
#[derive(Clone, Debug, Default)]
pub(super) struct Ages {
    count: u32,
    /// The wrapping sum of their stamps.
    sum: u32,
}

impl Ages {
    #[inline]
    pub fn add(&mut self, started: Instant) {
        self.count += 1;
        self.sum = self.sum.wrapping_add(Stamp::at(started).0);
    }

    #[inline]
    pub fn remove(&mut self, started: Instant) {
        self.count = self.count.saturating_sub(1);
        self.sum = self.sum.wrapping_sub(Stamp::at(started).0);
    }

    pub fn count(&self) -> u32 {
        self.count
    }

    /// 0 for an empty group.
    pub fn mean_ms(&self, now: Instant) -> u32 {
        let total = Stamp::at(now).0.wrapping_mul(self.count).wrapping_sub(self.sum);
        total.checked_div(self.count).unwrap_or(0)
    }
}
