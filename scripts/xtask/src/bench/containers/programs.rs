//! The speed of programs in the image.
//!
//! Every program is slower there than on the host, most of all under emulation. The integer program shows by
//! how much; what the float programs lose beyond that is the cost of emulated floating-point instructions.

use anyhow::ensure;
use serde_json::json;

use super::Setup;
use super::rig::Rig;
use crate::bench::figures::Figures;
use crate::bench::machines::{POLL_EVERY, wait_until};
use launcher::clock;

const INTEGER: &str = "zlib";
/// With 64 and 32 bits.
const FLOATS: [&str; 2] = ["orbits", "rays"];
const NATIVE_RUNS: usize = 5;

pub(super) fn measure(figures: &mut Figures, setup: &Setup) -> anyhow::Result<()> {
    figures.condition(
        "programs",
        format!(
            "one run of each with a whole processor on one node of 256 MiB, polled every {} ms, with the \
             same output as on the host; to_host divides by the time of the same runtime there, best of \
             {NATIVE_RUNS}; soft_floats divides that by the ratio of {INTEGER}, which has no floats",
            POLL_EVERY.as_millis()
        ),
    );
    let rig = Rig::boot(setup, 1, 256)?;
    let integer = compare(figures, setup, &rig, INTEGER)?;
    for program in &FLOATS[setup.choose(1, 0)..] {
        let ratio = compare(figures, setup, &rig, program)?;
        figures.add(&format!("{program}_soft_floats"), ratio / integer, "x", None);
    }
    Ok(())
}

/// Returns how many times longer a program takes in the image.
fn compare(figures: &mut Figures, setup: &Setup, rig: &Rig, program: &str) -> anyhow::Result<f64> {
    let (mut native_s, expected) = setup.native.run(program)?;
    for _ in 1..NATIVE_RUNS {
        native_s = native_s.min(setup.native.run(program)?.0);
    }
    let (seconds, log) = run(rig, program)?;
    ensure!(log.starts_with(&expected), "{program} prints something else in the image: {log}");
    figures.add(&format!("{program}_in_image_s"), seconds, "s", None);
    figures.add(&format!("{program}_to_host"), seconds / native_s, "x", None);
    Ok(seconds / native_s)
}

/// Runs a program to its end on node 1, with a whole processor. Returns the seconds that took, and its log.
pub(crate) fn run(rig: &Rig, program: &str) -> anyhow::Result<(f64, String)> {
    rig.run(program, program, &["--no-port", "--replicas", "0"])?;
    let resources = json!({ "cpu_millis": 1_000, "memory_bytes": 8 << 20 });
    let body = json!({ "image": program, "ports": [], "restart": "never", "resources": resources });
    let path = format!("/v1/containers/{program}");
    rig.request(1, &path, Some(&body))?;
    wait_until("the program starts", || Ok(!rig.running(1)?.is_empty()))?;
    let started = clock::now();
    wait_until("the program ends", || Ok(rig.running(1)?.is_empty()))?;
    let seconds = started.elapsed().as_secs_f64();
    Ok((seconds, rig.request(1, &format!("{path}/logs"), None)?))
}
