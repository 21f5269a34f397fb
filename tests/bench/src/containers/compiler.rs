//! Programs in a node, compiled and interpreted by turns.

use anyhow::{Result, ensure};
use harness::threads;
use hostkit::clock;

use super::programs;
use crate::figures::{Figures, median};
use crate::machines::Testbed;
use crate::{Arguments, wasm};

/// Each with how much faster it is to become.
const PROGRAMS: [(&str, f64); 2] = [("zlib", 4.0), ("orbits", 2.5)];
const FIRST_REQUESTS: usize = 100;
const CLIENTS: usize = 16;
const LATER_REQUESTS: usize = 500;

pub(super) fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    let (rounds, skipped) = args.choose((1, 1_000), (5, 3_000));
    figures.condition(
        "compiler",
        format!(
            "one node of 256 MiB, started for each run, which includes compiling; x is the time with \
             --no-compile divided by that without, medians of {rounds} pairs; go: one client asks the \
             example server back to back, {FIRST_REQUESTS} times from its start, and {LATER_REQUESTS} times \
             after {skipped} more; cpu counts only the server's slices; crowd has {CLIENTS} clients"
        ),
    );
    let boot = || super::boot(&args.image()?, 1, 256);
    for (program, target) in PROGRAMS {
        let [ratio] =
            compare(rounds, |compiles| Ok([programs::run_with(&boot()?, program, compiles)?.0]))?;
        figures.add(&format!("{program}_compiled_in_image"), ratio, "x").at_least(target);
    }
    let server = wasm::build_server("go")?;
    let [first, first_cpu, later, later_cpu, crowd] = compare(rounds, |compiles| {
        let cluster = &boot()?;
        let words = ["run", &server, "--cpu-limit", "0", "--no-compile"];
        cluster.run(&words[..words.len() - usize::from(compiles)])?;
        let first = ask(cluster, 1, FIRST_REQUESTS)?;
        ask(cluster, CLIENTS, skipped)?;
        let later = ask(cluster, 1, LATER_REQUESTS)?;
        let crowd = ask(cluster, CLIENTS, 2 * LATER_REQUESTS)?;
        Ok([first[0], first[1], later[0], later[1], crowd[0]])
    })?;
    figures.add("go_first_requests", first, "x").at_least(1.0 / 1.05);
    figures.add("go_first_requests_cpu", first_cpu, "x");
    figures.add("go_later_requests", later, "x").at_least(2.0);
    figures.add("go_later_requests_cpu", later_cpu, "x");
    figures.add("go_later_requests_crowd", crowd, "x").at_least(2.0);
    Ok(())
}

/// The median ratios of some times without compiling and with it. The two take turns at going first.
fn compare<const N: usize>(
    rounds: usize,
    run: impl Fn(bool) -> Result<[f64; N]>,
) -> Result<[f64; N]> {
    let mut ratios = [const { Vec::new() }; N];
    for round in 0..rounds {
        let mut times = [[0.0; N]; 2];
        for compiles in [round % 2, 1 - round % 2] {
            times[compiles] = run(compiles == 1)?;
        }
        ratios.iter_mut().enumerate().for_each(|(at, all)| all.push(times[0][at] / times[1][at]));
    }
    Ok(ratios.map(|all| median(&all)))
}

/// The seconds that so many requests take, and those that the server has computed for them.
fn ask(cluster: &Testbed, clients: usize, requests: usize) -> Result<[f64; 2]> {
    let cpu_us = || harness::number(&cluster.json(1, "/v1/containers/go/usage")?, "cpu_us");
    let (before, started) = (cpu_us()?, clock::now());
    threads::map(0..clients, |_| {
        let client = cluster.service(1, "go");
        for _ in 0..requests / clients {
            ensure!(
                client.get("/")?.ok()?.starts_with("request"),
                "the server gives a wrong answer"
            );
        }
        Ok(())
    })?;
    Ok([started.elapsed().as_secs_f64(), (cpu_us()? - before) / 1e6])
}
