//! The simulated network. Frames may be late, duplicated, reordered, corrupted or lost.

use std::collections::{BTreeMap, BTreeSet};

use base::{Duration, Instant, NodeId, Prng};

use crate::{Counts, counters};

counters! {
    /// What a [`Network`] counts.
    pub enum FrameEvent {
        /// Frames that nodes sent.
        Sent,
        /// Frames that were lost at random.
        Lost,
        /// Frames on links with additional latency.
        Delayed,
        /// Frames that were duplicated.
        Duplicated,
        /// Frames in which a bit was flipped.
        Corrupted,
        /// Frames that were dropped because of a partition or a one-link block.
        Blocked,
        /// Frames that arrived before one that was sent earlier on the same link.
        Overtaking,
    }
}

/// The conditions of the network. Probabilities are per mille of the frames.
#[derive(Clone, Debug)]
pub struct Conditions {
    /// The minimum latency.
    pub delay_min: Duration,
    /// The maximum latency. Frames can overtake each other, because each has its own latency.
    pub delay_max: Duration,
    /// The probability that a frame is lost.
    pub loss_per_mille: u64,
    /// The probability that a frame is duplicated.
    pub duplicate_per_mille: u64,
    /// The probability that a bit of a frame is flipped.
    pub corrupt_per_mille: u64,
}

impl Conditions {
    /// A network without faults, with a latency of less than a millisecond.
    pub const fn calm() -> Conditions {
        Conditions {
            delay_min: Duration::from_micros(100),
            delay_max: Duration::from_micros(500),
            loss_per_mille: 0,
            duplicate_per_mille: 0,
            corrupt_per_mille: 0,
        }
    }

    /// Draws whether a message is lost.
    pub fn draw_loss(&self, prng: &mut Prng) -> bool {
        prng.chance(self.loss_per_mille, 1_000)
    }

    /// Draws how many copies of a message arrive: none, one or two.
    pub fn draw_copies(&self, prng: &mut Prng) -> usize {
        if self.draw_loss(prng) {
            return 0;
        }
        1 + usize::from(prng.chance(self.duplicate_per_mille, 1_000))
    }

    /// Draws the latency of one copy.
    pub fn draw_delay(&self, prng: &mut Prng) -> Duration {
        prng.duration_between(self.delay_min, self.delay_max)
    }
}

/// A link from one node to another, in this direction only.
type Link = (NodeId, NodeId);

/// The network.
#[derive(Debug)]
pub struct Network {
    prng: Prng,
    conditions: Conditions,
    /// Links that are blocked.
    blocked: BTreeSet<Link>,
    /// Links with additional latency.
    slow: BTreeMap<Link, Duration>,
    /// When the last frame arrives on each link.
    latest: BTreeMap<Link, Instant>,
    /// Buffers of delivered frames, for reuse.
    spare: Vec<Vec<u8>>,
    counts: Counts<FrameEvent>,
}

impl Network {
    /// A network with these conditions.
    pub fn new(conditions: Conditions, seed: u64) -> Network {
        Network {
            prng: Prng::new(seed),
            conditions,
            blocked: BTreeSet::new(),
            slow: BTreeMap::new(),
            latest: BTreeMap::new(),
            spare: Vec::new(),
            counts: Counts::default(),
        }
    }

    /// Sends a frame. Calls `arrive` with the time of arrival for each copy that is delivered.
    pub fn send(
        &mut self,
        (from, to): Link,
        bytes: &[u8],
        now: Instant,
        mut arrive: impl FnMut(Instant, Vec<u8>),
    ) {
        self.counts.increment(FrameEvent::Sent);
        if self.blocked.contains(&(from, to)) {
            return self.counts.increment(FrameEvent::Blocked);
        }
        let copies = self.conditions.draw_copies(&mut self.prng);
        if copies == 0 {
            return self.counts.increment(FrameEvent::Lost);
        }
        let extra = self.slow.get(&(from, to)).copied().unwrap_or_default();
        if extra > Duration::ZERO {
            self.counts.increment(FrameEvent::Delayed);
        }
        if copies > 1 {
            self.counts.increment(FrameEvent::Duplicated);
        }
        for _ in 0..copies {
            let delay = self.conditions.draw_delay(&mut self.prng);
            let mut copy = self.spare.pop().unwrap_or_default();
            copy.extend_from_slice(bytes);
            self.perhaps_corrupt(&mut copy);
            let at = now + delay + extra;
            let latest = self.latest.entry((from, to)).or_default();
            if at < *latest {
                self.counts.increment(FrameEvent::Overtaking);
            }
            *latest = at.max(*latest);
            arrive(at, copy);
        }
    }

    /// Takes back the buffer of a delivered frame.
    pub fn take_back(&mut self, mut buffer: Vec<u8>) {
        buffer.clear();
        self.spare.push(buffer);
    }

    fn perhaps_corrupt(&mut self, bytes: &mut [u8]) {
        if !bytes.is_empty() && self.prng.chance(self.conditions.corrupt_per_mille, 1_000) {
            self.counts.increment(FrameEvent::Corrupted);
            let position = self.prng.below(bytes.len() as u64) as usize;
            bytes[position] ^= 1 << self.prng.below(8);
        }
    }

    /// Blocks the link from one node to another, but not the opposite direction.
    pub fn block(&mut self, from: NodeId, to: NodeId) {
        self.blocked.insert((from, to));
    }

    /// Blocks both directions between all nodes of different groups.
    pub fn partition(&mut self, groups: &[Vec<NodeId>]) {
        for (index, group) in groups.iter().enumerate() {
            for other in groups.iter().skip(index + 1) {
                for &a in group {
                    for &b in other {
                        self.block(a, b);
                        self.block(b, a);
                    }
                }
            }
        }
    }

    /// Adds latency to a link.
    pub fn slow_down(&mut self, from: NodeId, to: NodeId, extra: Duration) {
        self.slow.insert((from, to), extra);
    }

    /// Whether a link from or to this node is blocked, or has additional latency.
    pub fn is_impaired(&self, id: NodeId) -> bool {
        self.blocked.iter().chain(self.slow.keys()).any(|(from, to)| *from == id || *to == id)
    }

    /// Removes all blocks and additional latency.
    pub fn heal(&mut self) {
        self.blocked.clear();
        self.slow.clear();
    }

    /// Changes the conditions.
    pub fn set_conditions(&mut self, conditions: Conditions) {
        self.conditions = conditions;
    }

    /// What has happened to frames so far.
    pub fn counts(&self) -> &Counts<FrameEvent> {
        &self.counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(number: u16) -> NodeId {
        NodeId::new(number).unwrap()
    }

    fn arrivals(network: &mut Network, from: u16, to: u16) -> Vec<(Instant, Vec<u8>)> {
        let mut arrived = Vec::new();
        let link = (node(from), node(to));
        network.send(link, &[1; 60], Instant::ORIGIN, |at, bytes| arrived.push((at, bytes)));
        arrived
    }

    #[test]
    fn a_block_has_a_direction_and_a_partition_has_two() {
        let mut network = Network::new(Conditions::calm(), 1);
        network.block(node(1), node(2));
        assert_eq!(arrivals(&mut network, 1, 2).len(), 0);
        assert_eq!(arrivals(&mut network, 2, 1).len(), 1);
        network.partition(&[vec![node(1), node(2)], vec![node(3)]]);
        assert_eq!(arrivals(&mut network, 3, 1).len() + arrivals(&mut network, 1, 3).len(), 0);
        network.heal();
        assert_eq!(arrivals(&mut network, 1, 2).len(), 1);
        assert_eq!(network.counts().get(FrameEvent::Blocked), 3);
    }

    #[test]
    fn every_random_fault_occurs() {
        let faulty = Conditions {
            loss_per_mille: 300,
            duplicate_per_mille: 300,
            corrupt_per_mille: 300,
            ..Conditions::calm()
        };
        let mut network = Network::new(faulty, 1);
        network.slow_down(node(1), node(2), Duration::from_millis(50));
        let all: Vec<_> = (0..100).flat_map(|_| arrivals(&mut network, 1, 2)).collect();
        let counts = network.counts();
        let [lost, twice] = [FrameEvent::Lost, FrameEvent::Duplicated].map(|kind| counts.get(kind));
        assert_eq!(all.len() as u64, 100 - lost + twice);
        let corrupted = all.iter().filter(|(_, bytes)| *bytes != [1; 60]).count();
        assert_eq!(corrupted as u64, counts.get(FrameEvent::Corrupted));
        assert!(lost > 10 && twice > 10 && corrupted > 10);
        assert!(all.iter().all(|(at, _)| *at >= Instant::from_millis(50)));
    }
}
