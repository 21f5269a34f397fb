//! Weighted choices among a fixed group of instances: in turn, at random, or the better of two.

use alloc::boxed::Box;

use base::{Instant, Prng};

use super::fleet::Fleet;
use super::hashing::scale;
use super::set::Set;
use crate::config::LoadBalancingPolicy;

/// 2^32 divided by the golden ratio.
const GOLDEN_SECTION: u32 = 0x9e37_79b9;

/// An instance and its weight.
#[derive(Clone, Copy, Debug)]
pub(super) struct Contender {
    pub index: u8,
    pub weight: u32,
}

/// The positions of an instance: from the end of the sector before it.
#[derive(Clone, Copy, Debug)]
struct Sector {
    end: u32,
    index: u8,
}

/// A circle on which each instance has a sector as long as its weight.
///
/// The cursor advances by a stride that is coprime to the length, so a round visits each position once and
/// the proportions are exact. The stride is near the golden section, which spreads the visits to each sector
/// most evenly. Unlike a credit for each instance, this needs no pass over all of them.
#[derive(Debug, Default)]
pub(super) struct Wheel {
    /// None in the usual case, in which each position is the index of its instance.
    sectors: Box<[Sector]>,
    length: u32,
    stride: u32,
    cursor: u32,
}

impl Wheel {
    /// A wheel for at least one instance, none with weight 0. It starts at a `random` position.
    pub fn new(fleet: &Fleet, members: &Set, random: u32, now: Instant) -> Wheel {
        let unit = members.iter().map(|index| fleet.effective_weight(index, now)).fold(0, gcd);
        let mut length = 0;
        let to_sector = |index| {
            length += fleet.effective_weight(index, now) / unit;
            Sector { end: length, index }
        };
        let mut sectors: Box<[Sector]> = members.iter().map(to_sector).collect();
        if sectors
            .iter()
            .zip(0..)
            .all(|(it, position)| (it.end, it.index.into()) == (position + 1, position))
        {
            sectors = Box::default();
        }
        let ideal = if length == members.len() { 1 } else { scale(GOLDEN_SECTION, length) };
        let stride = (ideal..length).find(|&stride| gcd(stride, length) == 1).unwrap_or(1);
        Wheel { sectors, length, stride, cursor: scale(random, length) }
    }

    /// Chooses by any policy but consistent hashing.
    #[inline]
    pub fn choose(&mut self, fleet: &Fleet, prng: &mut Prng, now: Instant) -> u8 {
        match fleet.settings.balancing {
            LoadBalancingPolicy::LeastConnection | LoadBalancingPolicy::PeakEwma => {
                let (first, second) = self.draw_two(prng.next_u64());
                better(fleet, first, second, now)
            }
            _ => self.turn(),
        }
    }

    /// The next instance in turn.
    #[inline]
    fn turn(&mut self) -> u8 {
        // A branch would be mispredicted once in each round.
        let next = self.cursor + self.stride;
        self.cursor = next.min(next.wrapping_sub(self.length));
        self.contender(self.sector_at(self.cursor)).index
    }

    /// Two distinct instances, if there are two. The first is drawn by weight and wins a tie, so that an idle
    /// service follows the weights too.
    fn draw_two(&self, random: u64) -> (Contender, Contender) {
        let count = self.count();
        let first = self.sector_at(scale(random as u32, self.length));
        let second = first + 1 + scale((random >> 32) as u32, count as u32 - 1) as usize;
        (
            self.contender(first),
            self.contender(if second < count { second } else { second - count }),
        )
    }

    pub fn heap_bytes(&self) -> usize {
        size_of_val(&*self.sectors)
    }

    pub fn members(&self) -> Set {
        (0..self.count()).map(|sector| self.contender(sector).index).collect()
    }

    #[inline]
    fn count(&self) -> usize {
        if self.sectors.is_empty() { self.length as usize } else { self.sectors.len() }
    }

    #[inline]
    fn sector_at(&self, position: u32) -> usize {
        if self.length as usize == self.count() {
            return position as usize;
        }
        self.sectors.partition_point(|sector| sector.end <= position)
    }

    #[inline]
    fn contender(&self, sector: usize) -> Contender {
        let Some(&Sector { end, index }) = self.sectors.get(sector) else {
            return Contender { index: sector as u8, weight: 1 };
        };
        let start = sector.checked_sub(1).map_or(0, |before| self.sectors[before].end);
        Contender { index, weight: end - start }
    }
}

/// One of the instances, drawn by weight. It needs no wheel, and so no memory, but two passes.
pub(super) fn draw(fleet: &Fleet, instances: &Set, random: u32, now: Instant) -> Option<Contender> {
    let contender = |index| Contender { index, weight: fleet.effective_weight(index, now) };
    let position = scale(random, instances.iter().map(|index| contender(index).weight).sum());
    let mut end = 0;
    instances.iter().map(contender).find(|contender| {
        end += contender.weight;
        position < end
    })
}

/// The better of two instances by the policy, or the first.
pub(super) fn better(fleet: &Fleet, first: Contender, second: Contender, now: Instant) -> u8 {
    let (one, other) = (&fleet[first.index], &fleet[second.index]);
    // The attempts in progress per weight, multiplied by both weights.
    let first_load = u64::from(one.in_progress) * u64::from(second.weight);
    let second_load = u64::from(other.in_progress) * u64::from(first.weight);
    let is_second_better = match fleet.settings.balancing {
        LoadBalancingPolicy::LeastConnection => second_load < first_load,
        LoadBalancingPolicy::PeakEwma => {
            // An instance without samples is taken to be like its rival: it is neither flooded nor starved.
            let (first_micros, second_micros) =
                (one.latency.micros(now), other.latency.micros(now));
            let first_latency =
                first_micros.or(second_micros).unwrap_or(1).max(one.pending_micros(now));
            let second_latency =
                second_micros.or(first_micros).unwrap_or(1).max(other.pending_micros(now));
            let this_attempt = u64::from(first.weight.min(second.weight));
            cost(second_latency, second_load + this_attempt)
                < cost(first_latency, first_load + this_attempt)
        }
        _ => false,
    };
    if is_second_better { second.index } else { first.index }
}

/// The latency is cubed. In the plain product, an instance that is ten times slower than the others wins
/// whenever they have ten attempts in progress, which is normal for a busy service.
fn cost(latency_micros: u32, load: u64) -> u128 {
    u128::from(latency_micros).pow(3).saturating_mul(load.into())
}

fn gcd(mut a: u32, mut b: u32) -> u32 {
    while b > 0 {
        (a, b) = (b, a % b);
    }
    a
}
