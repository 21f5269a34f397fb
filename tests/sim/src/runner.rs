//! Runs one seed, or many on several threads. The results do not depend on the number of threads.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use base::Instant;

use crate::bug::Bug;
use crate::clock;
use crate::plan::{Plan, Profile};
use crate::swarm;
use crate::trace::Trace;
use crate::world::{Summary, World};

/// The options of a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// Replaces the profile that the seed draws.
    pub profile: Option<Profile>,
    /// A bug in every node.
    pub bug: Option<Bug>,
    /// Whether to record events as text.
    pub keeps_lines: bool,
    /// Whether to record each step of Raft.
    pub keeps_transitions: bool,
    /// Whether to keep the spans of all nodes.
    pub keeps_spans: bool,
}

/// A successful run.
#[derive(Clone, Debug)]
pub struct Success {
    /// The profile of the run.
    pub profile: Profile,
    /// The number of nodes.
    pub nodes: u16,
    /// The results of the run.
    pub summary: Summary,
    /// The events, if they were recorded.
    pub lines: Vec<String>,
    /// The steps of Raft, if they were recorded.
    pub transitions: Vec<String>,
    /// The spans as an OTLP batch, if they were kept.
    pub spans: Vec<u8>,
}

/// A finished run.
#[derive(Debug)]
pub struct Ran {
    /// The seed.
    pub seed: u64,
    /// The result.
    pub result: Result<Success, Box<Failure>>,
    /// How long the run took on the host.
    pub took: Duration,
    /// The processor time that the run used. The same as `took` if the system does not report it.
    pub worked: Duration,
}

/// A run that violated a property.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The seed.
    pub seed: u64,
    /// The plan, which was derived from the seed.
    pub plan: Plan,
    /// The violated property, and where the violation was detected.
    pub violated: String,
    /// When it was detected, in simulated time.
    pub at: Instant,
    /// The step in which it was detected.
    pub steps: u64,
    /// The events, if they were recorded.
    pub lines: Vec<String>,
    /// The steps of Raft, if they were recorded.
    pub transitions: Vec<String>,
    /// The spans as an OTLP batch, if they were kept.
    pub spans: Vec<u8>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Failure { seed, plan, violated, at, steps, .. } = self;
        writeln!(f, "seed {seed} failed after {} ms, in step {steps}", at.as_millis())?;
        writeln!(f, "violated: {violated}")?;
        writeln!(f, "plan: {plan:#?}")?;
        write!(f, "see it again, event by event: sim --seed {seed} --trace")
    }
}

/// Runs a seed.
///
/// # Errors
/// If a property is violated.
pub fn run(seed: u64, options: &Options) -> Result<Success, Box<Failure>> {
    let plan = Plan::with_profile(seed, options.profile);
    let trace = Trace::new(options.keeps_lines).with_transitions(options.keeps_transitions);
    let mut world = World::of_seed(seed, plan.clone(), options.bug, trace);
    world.spans.batch = options.keeps_spans.then(Vec::new);
    let ran = swarm::caught(|| world.run());
    let spans = world.spans.batch.take().unwrap_or_default();
    let lines = world.trace().lines().to_vec();
    let transitions = world.trace().transitions().to_vec();
    match ran {
        Ok(summary) => {
            let (profile, nodes) = (plan.profile, plan.nodes);
            Ok(Success { profile, nodes, summary, lines, transitions, spans })
        }
        Err(violated) => {
            let (at, steps) = (world.now(), world.steps());
            Err(Box::new(Failure { seed, plan, violated, at, steps, lines, transitions, spans }))
        }
    }
}

/// Runs seeds on this number of threads, and reports the runs in ascending order. After a failure no further
/// seeds are started, unless `wants_all` is set. The first reported failure is always that of the lowest
/// failing seed.
pub fn run_all(
    seeds: Range<u64>,
    options: &Options,
    jobs: usize,
    wants_all: bool,
    tell: impl FnMut(Ran),
) {
    let run = |seed| {
        let (began, had) = (clock::now(), clock::processor_time());
        let result = run(seed, options);
        let took = began.elapsed();
        let worked = clock::processor_time().zip(had).map(|(has, had)| has - had);
        Ran { seed, result, took, worked: worked.unwrap_or(took) }
    };
    swarm::run_all(seeds, (jobs, wants_all), run, |ran| ran.result.is_err(), tell);
}
