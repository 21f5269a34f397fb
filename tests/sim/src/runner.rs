//! Runs one seed, and collects its result and recordings.

use std::time::Duration;

use simkit::seeds;

use crate::bug::Bug;
use crate::clock;
use crate::plan::{Plan, Profile};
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

/// A finished run.
#[derive(Debug)]
pub struct Run {
    /// The seed.
    pub seed: u64,
    /// The plan, which was derived from the seed.
    pub plan: Plan,
    /// The results, or a report of the violated property.
    pub result: Result<Summary, String>,
    /// What was recorded of the events.
    pub trace: Trace,
    /// The spans as an OTLP batch, if they were kept.
    pub spans: Vec<u8>,
    /// How long the run took on the host.
    pub elapsed: Duration,
    /// The processor time that the run used. The same as `elapsed` if the system does not report it.
    pub cpu_time: Duration,
}

impl Run {
    /// The results of a run that must have passed.
    ///
    /// # Panics
    /// If a property was violated.
    #[track_caller]
    pub fn passed(&self) -> &Summary {
        self.result.as_ref().unwrap_or_else(|report| panic!("{report}"))
    }
}

/// Runs a seed.
pub fn run(seed: u64, options: &Options) -> Run {
    let (began, cpu_before) = (clock::now(), clock::processor_time());
    let plan = Plan::with_profile(seed, options.profile);
    let trace = Trace::new(options.keeps_lines).with_transitions(options.keeps_transitions);
    let mut world = World::of_seed(seed, plan.clone(), options.bug, trace);
    world.spans.batch = options.keeps_spans.then(Vec::new);
    let result = seeds::caught(|| world.run()).map_err(|violated| {
        let (millis, steps) = (world.now().as_millis(), world.steps());
        let profile = options.profile.map(|it| format!(" --profile {it:?}").to_lowercase());
        format!(
            "seed {seed} failed after {millis} ms, in step {steps}\nviolated: {violated}\n\
             plan: {plan:#?}\nsee it again, event by event: sim --seed {seed}{} --trace",
            profile.unwrap_or_default()
        )
    });
    let spans = world.spans.batch.take().unwrap_or_default();
    let trace = world.into_trace();
    let elapsed = began.elapsed();
    let cpu_time = clock::processor_time().zip(cpu_before).map(|(after, before)| after - before);
    Run { seed, plan, result, trace, spans, elapsed, cpu_time: cpu_time.unwrap_or(elapsed) }
}
