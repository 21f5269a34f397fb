//! The simulated network, which loses, delays and duplicates messages.

use base::{Duration, Instant, Prng};
use simkit::Conditions;

use super::counts::{Counts, Kind};

/// The conditions once the network is stable.
pub const STABLE: Conditions = Conditions {
    delay_min: Duration::from_micros(200),
    delay_max: Duration::from_millis(2),
    ..Conditions::calm()
};

/// The behavior of the network until it is stable.
#[derive(Clone, Debug)]
pub struct Network {
    /// Loss, duplication and latency.
    pub conditions: Conditions,
    /// The group of each copy, by its index. Only copies in the same group are connected.
    pub groups: Vec<u32>,
    /// From this time on, no message is lost, latency is low, and all copies are connected.
    pub stable_from: Instant,
}

impl Network {
    /// A network that is stable from the beginning.
    pub fn calm() -> Network {
        Network { conditions: STABLE, groups: Vec::new(), stable_from: Instant::ORIGIN }
    }

    /// Like a calm network, but partitions and changed conditions apply until this time.
    pub fn stable_from_ms(millis: u64) -> Network {
        Network { stable_from: Instant::from_millis(millis), ..Network::calm() }
    }

    /// A network that loses this number of messages per thousand until it is stable.
    pub fn lossy(lost: u64, stable_from: Instant) -> Network {
        let delay_max = Duration::from_millis(80);
        let conditions =
            Conditions { loss_per_mille: lost, duplicate_per_mille: 50, delay_max, ..STABLE };
        Network { conditions, groups: Vec::new(), stable_from }
    }

    /// When the copies of a message arrive. There may be none, one or two.
    pub fn arrivals(
        &self,
        (from, to): (usize, usize),
        now: Instant,
        prng: &mut Prng,
        counts: &mut Counts,
    ) -> Vec<Instant> {
        if now >= self.stable_from {
            return vec![now + STABLE.draw_delay(prng)];
        }
        let group = |index: usize| self.groups.get(index).copied().unwrap_or(0);
        if group(from) != group(to) {
            counts.increment(Kind::Blocked);
            return Vec::new();
        }
        let copies = self.conditions.draw_copies(prng);
        counts.add(Kind::Lost, u64::from(copies == 0));
        counts.add(Kind::Duplicated, u64::from(copies == 2));
        (0..copies).map(|_| now + self.conditions.draw_delay(prng)).collect()
    }
}
