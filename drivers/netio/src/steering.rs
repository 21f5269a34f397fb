//! Selects the core that handles a frame: the one given by RSS, or the one whose service consumes the flow.
//!
//! The hash of a flow selects a core in the indirection table, like a NIC with RSS. When a service reads a
//! flow on another core, the flow should move there (receive flow steering) without being reordered. So it
//! only moves when all of its frames that were queued on its old core have been handled, as with
//! `rps_dev_flow` in Linux (`Documentation/networking/scaling.rst`, "RFS: Receive Flow Steering").

use alloc::boxed::Box;
use alloc::vec;

use crate::limits::{CORES_MAX, INDIRECTION_ENTRIES, STEERING_BUCKETS};

/// The number of a core, and of the queue pair that it polls.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Core(pub u8);

/// Counters since the start.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SteeringStatistics {
    /// Frames that were sent to the core selected by RSS.
    pub spread: u64,
    /// Frames that were sent to the core that consumes their flow.
    pub steered: u64,
    /// Number of times that a flow moved to another core.
    pub moved: u64,
    /// Frames that were sent to the old core of their flow, because earlier ones were still queued there.
    pub held_back: u64,
}

/// Flows whose hashes have the same lower bits.
#[derive(Clone, Copy, Debug)]
struct Bucket {
    /// The core that consumes them, if it is known.
    wanted: Option<Core>,
    /// The core that their frames are sent to, if there were any.
    current: Option<Core>,
    /// The number of frames given to that core up to and including the last one of these flows.
    last: u64,
}

/// The number of frames given to a core, and how many of them it has handled.
#[derive(Clone, Copy, Debug, Default)]
struct Backlog {
    given: u64,
    handled: u64,
}

/// The steering table. Every look-up is O(1).
#[derive(Clone, Debug)]
pub struct Steering {
    indirection: [Core; INDIRECTION_ENTRIES],
    buckets: Box<[Bucket]>,
    backlogs: [Backlog; CORES_MAX],
    cores: u8,
    statistics: SteeringStatistics,
}

impl Steering {
    /// Creates a table for the cores `0..cores`, among which flows are spread evenly.
    ///
    /// # Panics
    /// If there is no core, or there are more than [`CORES_MAX`].
    pub fn new(cores: u8) -> Steering {
        Steering::with_buckets(cores, STEERING_BUCKETS)
    }

    /// Like [`Steering::new`], with this number of buckets. Flows in one bucket go to the same core.
    ///
    /// # Panics
    /// Like [`Steering::new`], and if the number is no power of two.
    pub fn with_buckets(cores: u8, buckets: usize) -> Steering {
        assert!(buckets.is_power_of_two(), "the lower bits of a hash select a bucket");
        assert!(
            (1..=CORES_MAX).contains(&usize::from(cores)),
            "the number of cores must be 1 to CORES_MAX"
        );
        let mut steering = Steering {
            indirection: [Core(0); INDIRECTION_ENTRIES],
            buckets: vec![Bucket { wanted: None, current: None, last: 0 }; buckets].into(),
            backlogs: [Backlog::default(); CORES_MAX],
            cores,
            statistics: SteeringStatistics::default(),
        };
        for (entry, core) in steering.indirection.iter_mut().zip((0..cores).cycle()) {
            *entry = Core(core);
        }
        steering
    }

    /// The core that RSS selects for flows with this `hash`.
    pub fn spread(&self, hash: u32) -> Core {
        self.indirection[hash as usize % INDIRECTION_ENTRIES]
    }

    /// The indirection table, as it is written to a NIC.
    pub fn indirection(&self) -> &[Core; INDIRECTION_ENTRIES] {
        &self.indirection
    }

    /// Assigns an entry of the indirection table (modulo its size) to `core`. Known flows only move when
    /// their old core has handled their frames.
    ///
    /// # Panics
    /// If there is no such core.
    pub fn set_indirection(&mut self, entry: usize, core: Core) {
        assert!(core.0 < self.cores, "no such core");
        self.indirection[entry % INDIRECTION_ENTRIES] = core;
    }

    /// A service on `core` reads the flow with this `hash`: its frames should go there from now on.
    ///
    /// # Panics
    /// If there is no such core.
    pub fn consumed_on(&mut self, hash: u32, core: Core) {
        assert!(core.0 < self.cores, "no such core");
        self.position_of(hash).wanted = Some(core);
    }

    /// Nobody reads the flow with this `hash` any more: RSS decides again.
    pub fn forget(&mut self, hash: u32) {
        self.position_of(hash).wanted = None;
    }

    /// The core that the flow with this `hash` could leave once it has handled all frames given to it: the
    /// caller can check whether that is the case by now.
    pub fn holder(&self, hash: u32) -> Option<Core> {
        let bucket = self.buckets[hash as usize & (self.buckets.len() - 1)];
        let goal = bucket.wanted.unwrap_or(self.spread(hash));
        bucket.current.filter(|core| *core != goal && !self.has_handled(*core, bucket.last))
    }

    /// Selects the core for the next frame of the flow with this `hash`, and counts the frame as given to it.
    /// The frame must be appended to the queue of that core.
    pub fn steer(&mut self, hash: u32) -> Core {
        let spread = self.spread(hash);
        let bucket = *self.position_of(hash);
        let goal = bucket.wanted.unwrap_or(spread);
        let core = match bucket.current {
            Some(current) if current != goal && !self.has_handled(current, bucket.last) => {
                self.statistics.held_back += 1;
                current
            }
            Some(current) => {
                self.statistics.moved += u64::from(current != goal);
                goal
            }
            None => goal,
        };
        match bucket.wanted {
            Some(wanted) if wanted == core => self.statistics.steered += 1,
            _ => self.statistics.spread += 1,
        }
        let backlog = &mut self.backlogs[usize::from(core.0)];
        backlog.given += 1;
        let last = backlog.given;
        *self.position_of(hash) = Bucket { current: Some(core), last, ..bucket };
        core
    }

    /// `core` has handled or dropped the first `frames` frames in its queue.
    ///
    /// # Panics
    /// If there is no such core, or its queue is shorter.
    pub fn handled(&mut self, core: Core, frames: u64) {
        assert!(core.0 < self.cores, "no such core");
        let backlog = &mut self.backlogs[usize::from(core.0)];
        assert!(frames <= backlog.given - backlog.handled, "more frames were handled than queued");
        backlog.handled += frames;
    }

    /// Number of frames in the queue of `core`; zero for a core that does not exist.
    pub fn backlog(&self, core: Core) -> u64 {
        self.backlogs.get(usize::from(core.0)).map_or(0, |queue| queue.given - queue.handled)
    }

    /// The counters.
    pub fn statistics(&self) -> SteeringStatistics {
        self.statistics
    }

    fn has_handled(&self, core: Core, last: u64) -> bool {
        self.backlogs[usize::from(core.0)].handled >= last
    }

    fn position_of(&mut self, hash: u32) -> &mut Bucket {
        let mask = self.buckets.len() - 1;
        &mut self.buckets[hash as usize & mask]
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, VecDeque};

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn flows_are_spread_over_all_cores() {
        let steering = Steering::new(3);
        let shares = steering.indirection().iter().fold([0; 3], |mut shares, core| {
            shares[usize::from(core.0)] += 1;
            shares
        });
        assert_eq!(shares, [43, 43, 42]);
    }

    #[test]
    fn a_flow_moves_to_its_consumer_when_its_old_queue_has_drained() {
        let mut steering = Steering::new(2);
        assert_eq!([steering.steer(4), steering.steer(4)], [Core(0); 2]);

        steering.consumed_on(4, Core(1));
        assert_eq!(steering.steer(4), Core(0), "two frames wait on the old core");
        assert_eq!((steering.holder(4), steering.holder(5)), (Some(Core(0)), None));
        steering.handled(Core(0), 2);
        assert_eq!(steering.steer(4), Core(0), "the third waits");
        steering.handled(Core(0), 2);
        assert_eq!(steering.holder(4), None);
        assert_eq!(steering.steer(4), Core(1));

        let expected = SteeringStatistics { spread: 4, steered: 1, moved: 1, held_back: 2 };
        assert_eq!(steering.statistics(), expected);
        assert_eq!([steering.backlog(Core(0)), steering.backlog(Core(1))], [0, 1]);
    }

    #[test]
    fn frames_of_others_that_came_later_hold_nothing_back() {
        let mut steering = Steering::new(2);
        steering.steer(4);
        steering.steer(8);
        steering.consumed_on(4, Core(1));
        steering.handled(Core(0), 1);
        assert_eq!(steering.steer(4), Core(1), "only the other flow's frame still waits");
    }

    #[test]
    fn a_flow_that_nobody_reads_goes_back_to_where_it_is_spread() {
        let mut steering = Steering::new(2);
        steering.consumed_on(4, Core(1));
        assert_eq!(steering.steer(4), Core(1));
        steering.forget(4);
        steering.handled(Core(1), 1);
        assert_eq!(steering.steer(4), Core(0));
    }

    #[derive(Clone, Debug)]
    enum Step {
        Arrive(u32),
        Handle(u8, usize),
        Consume(u32, u8),
        Forget(u32),
        Respread(usize, u8),
    }

    fn step() -> impl Strategy<Value = Step> {
        // Some of these flows share an entry of the steering table, and all of them use few entries of the
        // indirection table.
        let hash =
            || (0..4_u32, 0..2_u32).prop_map(|(low, high)| low + high * STEERING_BUCKETS as u32);
        prop_oneof![
            6 => hash().prop_map(Step::Arrive),
            4 => (0..3_u8, 1..4_usize).prop_map(|(core, frames)| Step::Handle(core, frames)),
            2 => (hash(), 0..3_u8).prop_map(|(hash, core)| Step::Consume(hash, core)),
            1 => hash().prop_map(Step::Forget),
            1 => (0..4_usize, 0..3_u8).prop_map(|(entry, core)| Step::Respread(entry, core)),
        ]
    }

    /// Cores with queues, and the handled frames of each flow.
    #[derive(Default)]
    struct Model {
        queues: [VecDeque<(u32, u64)>; 3],
        arrived: BTreeMap<u32, u64>,
        handled: BTreeMap<u32, u64>,
    }

    impl Model {
        fn arrive(&mut self, hash: u32, core: Core) {
            let number = self.arrived.entry(hash).or_default();
            *number += 1;
            self.queues[usize::from(core.0)].push_back((hash, *number));
        }

        /// Handles frames, each of which must be the next one of its flow; returns how many there were.
        fn handle(&mut self, core: u8, frames: usize) -> Result<u64, TestCaseError> {
            let mut count = 0;
            for _ in 0..frames {
                let Some((hash, number)) = self.queues[usize::from(core)].pop_front() else {
                    break;
                };
                let handled = self.handled.entry(hash).or_default();
                *handled += 1;
                prop_assert_eq!(*handled, number, "flow {} was overtaken by itself", hash);
                count += 1;
            }
            Ok(count)
        }
    }

    proptest! {
        #[test]
        fn no_flow_is_reordered(steps in proptest::collection::vec(step(), 1..300)) {
            let mut steering = Steering::new(3);
            let mut model = Model::default();
            for step in steps {
                match step {
                    Step::Arrive(hash) => model.arrive(hash, steering.steer(hash)),
                    Step::Handle(core, frames) => {
                        steering.handled(Core(core), model.handle(core, frames)?);
                    }
                    Step::Consume(hash, core) => steering.consumed_on(hash, Core(core)),
                    Step::Forget(hash) => steering.forget(hash),
                    Step::Respread(entry, core) => steering.set_indirection(entry, Core(core)),
                }
                for (core, queue) in (0..).zip(&model.queues) {
                    prop_assert_eq!(steering.backlog(Core(core)), queue.len() as u64);
                }
            }
        }
    }
}
