//! The speed of the interpreter in the image.
//!
//! Every program is slower there than on the host, most of all under emulation. The integer program shows by
//! how much; what the float programs lose beyond that is the cost of emulated floating-point instructions.

use anyhow::{Result, ensure};
use hostkit::clock;
use serde_json::json;

use crate::Arguments;
use crate::figures::Figures;
use crate::machines::{POLL_EVERY, Testbed, wait_until};
use crate::wasm::run_on_host;

const INTEGER: &str = "zlib";
/// With 64 and 32 bits.
const FLOATS: [&str; 2] = ["orbits", "rays"];
const NATIVE_RUNS: usize = 5;

pub(super) fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    figures.condition(
        "programs",
        format!(
            "one interpreted run of each with a whole processor on one node of 256 MiB, polled every \
             {} ms, with the same output as on the host; to_host divides by the time of the same \
             runtime there, best of {NATIVE_RUNS}; soft_floats divides that by the ratio of {INTEGER}, which \
             has no floats",
            POLL_EVERY.as_millis()
        ),
    );
    let cluster = super::boot(&args.image()?, 1, 256)?;
    let integer = compare(figures, &cluster, INTEGER)?;
    for program in &FLOATS[args.choose(1, 0)..] {
        let ratio = compare(figures, &cluster, program)?;
        figures.add(&format!("{program}_soft_floats"), ratio / integer, "x");
    }
    Ok(())
}

/// Returns how many times longer a program takes in the image.
fn compare(figures: &mut Figures, cluster: &Testbed, program: &str) -> Result<f64> {
    let (mut native_s, expected) = run_on_host(program)?;
    for _ in 1..NATIVE_RUNS {
        native_s = native_s.min(run_on_host(program)?.0);
    }
    let (seconds, log) = run_with(cluster, program, false)?;
    ensure!(log.starts_with(&expected), "{program} prints something else in the image: {log}");
    figures.add(&format!("{program}_in_image_s"), seconds, "s");
    figures.add(&format!("{program}_to_host"), seconds / native_s, "x");
    Ok(seconds / native_s)
}

/// Runs a program to its end on node 1, with a whole processor. Returns the seconds that took, and its log.
pub(crate) fn run(cluster: &Testbed, program: &str) -> Result<(f64, String)> {
    run_with(cluster, program, true)
}

/// As [`run`]. The node may compile the program only if `compiles`.
pub(super) fn run_with(cluster: &Testbed, program: &str, compiles: bool) -> Result<(f64, String)> {
    cluster.run_guest(program, program, "--no-port --replicas 0")?;
    let resources = json!({ "cpu_millis": 1_000, "memory_bytes": 8 << 20 });
    let mut body =
        json!({ "image": program, "ports": [], "restart": "never", "resources": resources });
    // Earlier releases do not know the setting.
    if !compiles {
        body["compile"] = false.into();
    }
    cluster.put_container(program, &body)?;
    wait_until("the program starts", || Ok(!cluster.running(1)?.is_empty()))?;
    let started = clock::now();
    wait_until("the program ends", || Ok(cluster.running(1)?.is_empty()))?;
    let seconds = started.elapsed().as_secs_f64();
    Ok((seconds, cluster.http(1).get(&format!("/v1/containers/{program}/logs"))?.ok()?))
}
