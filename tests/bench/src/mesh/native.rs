//! The figures of `tests/bench/native/examples/mesh`, which needs no machines.

use anyhow::Result;

use crate::figures::Figures;
use crate::figures::Target::{self, AtLeast, AtMost};
use crate::{Arguments, checkout};

const LOOKUP: [(&str, &str, Option<Target>); 10] = [
    ("lookup_p50_ns", "ns", None),
    ("lookup_p99_ns", "ns", None),
    ("lookup_p999_ns", "ns", Some(AtMost(50.0))),
    ("one_service_lookup_p50_ns", "ns", None),
    ("one_service_lookup_p999_ns", "ns", None),
    ("decision_p50_ns", "ns", None),
    ("decision_p999_ns", "ns", None),
    ("clock_p999_ns", "ns", None),
    ("counter_p999_ns", "ns", None),
    ("tables_bytes", "bytes", None),
];
const SLOW_INSTANCE: [(&str, &str, Option<Target>); 3] = [
    ("timely_peak_ewma_percent", "%", Some(AtLeast(99.9))),
    ("timely_two_choices_percent", "%", Some(AtLeast(99.0))),
    ("timely_round_robin_percent", "%", Some(AtLeast(95.0))),
];
const SCENARIOS: [&str; 6] = ["1_node", "3_crashing", "3_starved", "3_both", "5_both", "32_both"];
const DETECTOR: [(&str, &str, Option<Target>); 3] = [
    ("detector_failures", "", None),
    ("detector_p50_ms", "ms", None),
    ("detector_max_ms", "ms", None),
];

pub(super) fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    let printed =
        checkout::native(&format!("--example mesh -- {}", args.choose("--quick", "--full")))?;
    let (rounds, seeds) = (&printed["rounds"], &printed["seeds"]);
    figures.condition(
        "lookup",
        format!(
            "on the host, a random one of 256 services with 16 instances, default policy; lookup is find, \
             pick and release; decision adds routing, a response and accounting; each is timed alone, minus \
             the median of an empty one, whose own p99.9 is clock; counter only increments a number of a \
             random instance; medians of {rounds} rounds of 200,000"
        ),
    );
    figures.add_printed(&printed, &LOOKUP)?;
    figures.condition(
        "timely",
        format!(
            "simulated time, real balancer; responses within 1 s; 11 instances, log-normal with median 167 \
             ms and p99 500 ms; 1,000 requests/s for 60 s, one instance takes 2 s for 30 s; worst of {seeds} \
             seeds"
        ),
    );
    figures.add_printed(&printed, &SLOW_INSTANCE)?;
    figures.condition(
        "detector",
        format!(
            "simulated, {seeds} seeds of 600 s for each number of nodes and their faults (crashing, starved \
             or both at once); 24 instances that crash or hang, 5 % loss, no traffic; false is the time that \
             working instances are unhealthy; a miss is a failed one that a node finds healthy after 5 s"
        ),
    );
    for scenario in SCENARIOS {
        for (kind, unit, limit) in [("false_percent", "%", 0.1), ("misses", "", 0.0)] {
            let name = format!("detector_{scenario}_{kind}");
            figures.add_printed(&printed, &[(&name, unit, Some(AtMost(limit)))])?;
        }
    }
    figures.add_printed(&printed, &DETECTOR)
}
