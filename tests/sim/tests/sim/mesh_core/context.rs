//! What all parts of a run share: its time, its chance, and the counts of what has happened.

use std::collections::BTreeSet;
use std::fmt;

use base::{Duration, Instant, Prng};
use simkit::{Counts, counters};

/// Which faults a run has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scenario {
    /// All of them. Any request may fail.
    Chaos,
    /// Instances crash, except for one.
    Crashes,
    /// None, but instances are replaced all the time.
    RollingRestarts,
}

/// A mistake around the mesh, which shows that a checker works.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bug {
    StopWithoutWaiting,
    ServeBeforeCatchingUp,
    RepeatEverything,
    RepeatNothing,
    ForgetCancelledAttempts,
    BlameCancelledAttempts,
    AnswerPreviousRequest,
}

counters! {
    /// A fault or a reaction that the runs must not miss.
    pub enum Count {
        InstanceCrash, InstanceHang, InstanceSlowdown, InstanceErrors, InstanceCutOff, InstanceFlakiness,
        IdleClose, EarlyResponse, MessageLoss, Partition, RegionPartition,
        SpillOver, RegionLost, ServiceDeletion, LeaderChange, NodeRestart, SnapshotInstall,
        ClientCancel, ClientStall, RouteChange, PolicyChange, CanaryStart, CanaryVerdict, Renewal, Expiry,
        MayStop, DrainTimeout, Served, ServedOverHttp2, ServedOverTcp, Refused, RateLimited, Cut, Retry,
        Resent, Hedge, Mirrored, Eviction, Unhealthy, BreakerOpened, BreakerClosed,
    }
}

pub struct Context {
    pub scenario: Scenario,
    pub bug: Option<Bug>,
    pub now: Instant,
    /// The time between two steps.
    pub tick: Duration,
    pub prng: Prng,
    /// Whether the time of faults and changes has not ended yet.
    pub injects_faults: bool,
    pub counts: Counts<Count>,
    /// The `POST` requests that have reached an instance, with its service.
    pub posts: BTreeSet<(u64, &'static str)>,
    last_number: u64,
    is_logging: bool,
}

impl Context {
    pub fn new(scenario: Scenario, bug: Option<Bug>, seed: u64) -> Context {
        let mut prng = Prng::new(seed);
        Context {
            scenario,
            bug,
            now: Instant::ORIGIN,
            tick: Duration::from_millis(prng.between(3, 10)),
            prng,
            injects_faults: true,
            counts: Counts::default(),
            posts: BTreeSet::new(),
            last_number: 0,
            is_logging: std::env::var_os("SIM_LOG").is_some(),
        }
    }

    /// Whether any fault may be injected now.
    pub fn is_chaotic(&self) -> bool {
        self.injects_faults && self.scenario == Scenario::Chaos
    }

    /// A number that the run has not used before.
    pub fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// True once in so many milliseconds, on average, if it is asked in each step.
    pub fn once_in(&mut self, millis: u64) -> bool {
        self.prng.chance(self.tick.as_millis(), millis)
    }

    /// A time in the future.
    pub fn after(&mut self, low_ms: u64, high_ms: u64) -> Instant {
        self.now + Duration::from_millis(self.prng.between(low_ms, high_ms))
    }

    pub fn index(&mut self, count: usize) -> usize {
        self.prng.below(count as u64) as usize
    }

    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.index(choices.len())]
    }

    pub fn count(&mut self, count: Count) {
        self.counts.increment(count);
    }

    pub fn log(&self, line: fmt::Arguments<'_>) {
        if self.is_logging {
            println!("{:>6} ms  {line}", self.now.as_millis());
        }
    }
}
