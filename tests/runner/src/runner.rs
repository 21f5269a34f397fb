//! Runs tests, each in its own process with a time limit, and cleans up after each.

use std::cmp::Reverse;
use std::fs::{self, File};
use std::os::unix::process::{CommandExt, parent_id};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use harness::leftovers::{self, CLUSTERS};
use harness::{program, wait};
use hostkit::{clock, interrupt};
use libtest_mimic::{Completion, Trial};
use nix::sys::prctl;
use nix::sys::signal::Signal;

use crate::Options;
use crate::results::Results;
use crate::selection::{Resource, Test, Tier};
use crate::world::{SKIPPED, Skip, World};

/// Where logs are kept.
const LOGS: &str = "target/vm-test";
/// How many lines of its log are printed when the test fails.
const LINES_SHOWN: usize = 12;

/// How many tests run at the same time, if they can.
pub const LANES: u16 = 2;

/// The lanes in which no test runs. Each has its own ports and names of clusters.
static FREE_LANES: Mutex<Vec<u16>> = Mutex::new(Vec::new());

/// The result of a test that has not failed.
enum Outcome {
    Passed,
    Skipped(String),
}

/// What all tests of one call share.
struct Run {
    options: Options,
    results: Option<Results>,
}

/// Runs the tests and prints the result of each.
///
/// # Errors
/// If the tools or images cannot be built, and after Ctrl-C.
pub fn run_all(
    mut tests: Vec<&'static Test>,
    common: &Resource,
    options: Options,
) -> Result<ExitCode> {
    let mut results = None;
    if !options.libtest.list {
        sweep()?;
        build(&tests, common)?;
        let open = |folder| Results::open(folder, &tests, common, options.tier());
        results = options.results.clone().map(open).transpose()?;
    }
    if let Some(results) = &results {
        for test in tests.extract_if(.., |test| results.has_passed(test)) {
            println!("test {} ... unchanged since it passed", test.name);
        }
    }
    interrupt::watch()?;
    FREE_LANES.lock().expect("no lane panics").extend(0..LANES);
    let (alone, mut shared): (Vec<&Test>, _) = tests.into_iter().partition(|test| test.is_alone);
    // The longest ones first, so that both lanes end at about the same time.
    let duration = |test: &Test| results.as_ref().and_then(|results| results.duration(test));
    shared.sort_by_cached_key(|test| Reverse(duration(test).unwrap_or(test.limit / 4)));
    let mut libtest = options.libtest.clone();
    let lanes = libtest.test_threads.unwrap_or(usize::MAX).clamp(1, LANES.into());
    let (run, mut has_failed) = (Arc::new(Run { options, results }), false);
    for (tests, lanes) in [(shared, lanes), (alone, 1)].into_iter().filter(|it| !it.0.is_empty()) {
        libtest.test_threads = Some(lanes);
        let trials = tests.into_iter().map(|test| trial(test, run.clone())).collect();
        has_failed |= libtest_mimic::run(&libtest, trials).has_failed();
        interrupt::check()?;
    }
    Ok(if has_failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

fn trial(test: &'static Test, run: Arc<Run>) -> Trial {
    Trial::ignorable_test(test.name, move || match run_in_a_lane(test, &run) {
        Ok(Outcome::Passed) => Ok(Completion::Completed),
        Ok(Outcome::Skipped(reason)) => Ok(Completion::ignored_with(reason)),
        Err(error) => Err(format!("{error:#}\nlogs: {LOGS}/{}", test.name).into()),
    })
}

fn run_in_a_lane(test: &Test, run: &Run) -> Result<Outcome> {
    if interrupt::check().is_err() {
        return Ok(Outcome::Skipped("interrupted".into()));
    }
    let lane = FREE_LANES.lock().expect("no lane panics").pop().context("no lane is free")?;
    let started = clock::now();
    let outcome = run_one(test, lane, &run.options);
    FREE_LANES.lock().expect("no lane panics").push(lane);
    if let (Ok(Outcome::Passed), Some(results)) = (&outcome, &run.results) {
        results.record(test, started.elapsed())?;
    }
    outcome
}

/// Builds what the tests use, before the first time limit starts.
fn build(tests: &[&Test], common: &Resource) -> Result<()> {
    let mut done = Vec::new();
    let resources = [common].into_iter().chain(tests.iter().flat_map(|test| test.resources));
    for line in resources.flat_map(|resource| resource.build) {
        if done.contains(line) {
            continue;
        }
        done.push(line);
        let words: Vec<_> = line.split(' ').collect();
        let status = Command::new(words[0]).args(&words[1..]).stdout(Stdio::null()).status();
        let status = status.context(*line)?;
        // If the host lacks something, the tests that need it are skipped.
        ensure!(
            status.success() || status.code() == Some(SKIPPED),
            "'{line}' has failed: {status}"
        );
    }
    Ok(())
}

/// Removes clusters that a killed run has left behind.
fn sweep() -> Result<()> {
    for cluster in leftovers::clusters() {
        if leftovers::process_of(&cluster).is_some_and(|process| !leftovers::is_alive(process)) {
            eprintln!("vm: removing {cluster}, which an interrupted run has left behind");
            take_down(&cluster)?;
        }
    }
    Ok(())
}

fn run_one(test: &Test, lane: u16, options: &Options) -> Result<Outcome> {
    let folder = Path::new(LOGS).join(test.name);
    if folder.exists() {
        fs::remove_dir_all(&folder)?;
    }
    fs::create_dir_all(&folder).with_context(|| format!("{}", folder.display()))?;
    let mut running = RunningTest::start(test, lane, options.tier(), folder.join("test.log"))?;
    let outcome = running.wait(test.limit);
    // Stopping the clusters deletes their logs.
    clusters_of(&running.prefix).iter().for_each(|cluster| copy_logs(cluster, &folder));
    let stopped = running.stop();
    let outcome = outcome?;
    stopped?;
    if !options.keep {
        fs::remove_dir_all(&folder)?;
    }
    Ok(outcome)
}

/// The process of a test.
struct RunningTest {
    child: Child,
    /// How the names of its clusters begin.
    prefix: String,
    log: PathBuf,
}

impl RunningTest {
    fn start(test: &Test, lane: u16, tier: Tier, log: PathBuf) -> Result<RunningTest> {
        let file = File::create(&log)?;
        let mut command = Command::new(std::env::current_exe()?);
        command.args([test.name, "--inside", &lane.to_string()]).envs([leftovers::state_home()?]);
        command.args((tier == Tier::Release).then_some("--release"));
        // Only the last lines of a log are shown, and they must have the message of a panic.
        command.env("RUST_BACKTRACE", "0");
        let prefix = leftovers::name_of(std::process::id(), lane);
        command.envs([leftovers::mark(&prefix)]);
        let child = command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file).spawn()?;
        Ok(RunningTest { child, prefix, log })
    }

    /// Waits until the test ends, exceeds its time limit, or is interrupted.
    fn wait(&mut self, limit: Duration) -> Result<Outcome> {
        let has_ended = || Ok(self.child.try_wait()?.is_some());
        let ended = wait::poll("the test ends", limit, Duration::from_millis(20), has_ended);
        let log = String::from_utf8_lossy(&fs::read(&self.log)?).into_owned();
        let lines: Vec<_> = log.lines().collect();
        let last = |count| lines[lines.len().saturating_sub(count)..].join("\n");
        match ended.and_then(|()| Ok(self.child.wait()?.code())) {
            Ok(Some(0)) => Ok(Outcome::Passed),
            Ok(Some(SKIPPED)) => Ok(Outcome::Skipped(last(1))),
            Ok(_) => bail!("{}", last(LINES_SHOWN)),
            Err(error) => bail!("{}\n{error}", last(LINES_SHOWN)),
        }
    }

    /// Ends the process and everything that it has started.
    fn stop(mut self) -> Result<()> {
        // It may have exited already.
        let _ = self.child.kill();
        leftovers::end("the test's processes exit", || leftovers::in_session(self.child.id()))?;
        self.child.wait()?;
        let taken_down = clusters_of(&self.prefix).iter().try_for_each(|it| take_down(it));
        // The machines have the mark too, and `down` must stop them without help.
        leftovers::end("detached servers exit", || leftovers::with_mark(&self.prefix))?;
        taken_down
    }
}

fn clusters_of(prefix: &str) -> Vec<String> {
    let is_own = |cluster: &String| {
        cluster.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
    };
    leftovers::clusters().into_iter().filter(is_own).collect()
}

/// Stops and deletes a cluster, and checks that no process is left.
fn take_down(cluster: &str) -> Result<()> {
    let mut down = Command::new("scripts/cluster");
    down.args(["--name", cluster, "down", "--wipe"]).envs([leftovers::state_home()?]);
    // In a group of its own, Ctrl-C does not reach it.
    let result = program::run(down.process_group(0));
    let left = leftovers::in_cluster(cluster);
    leftovers::end("the cluster's processes exit", || leftovers::in_cluster(cluster))?;
    let folder = Path::new(CLUSTERS).join(cluster);
    if folder.exists() {
        fs::remove_dir_all(folder)?;
    }
    result?;
    ensure!(left.is_empty(), "'down --wipe' left processes behind: {left:?}");
    Ok(())
}

/// Copies the logs of a cluster's machines, switch and supervisor.
fn copy_logs(cluster: &str, folder: &Path) {
    let from = Path::new(CLUSTERS).join(cluster);
    let nodes = fs::read_dir(&from).into_iter().flatten().flatten().map(|entry| entry.file_name());
    let logs =
        nodes.flat_map(|node| ["serial", "qemu"].map(|it| format!("{}/{it}.log", node.display())));
    for log in logs.chain(["switch.log".into(), "supervisor.log".into()]) {
        // Only nodes that were started have logs.
        let _ =
            fs::copy(from.join(&log), folder.join(format!("{cluster}-{}", log.replace('/', "-"))));
    }
}

/// Runs one test, in its own process.
///
/// # Errors
/// If the process cannot be set up.
pub fn run_inside(test: &Test, lane: u16, tier: Tier) -> Result<ExitCode> {
    // A new session makes all its processes easy to find. If the parent dies, this process ends, too.
    nix::unistd::setsid().context("--inside is an internal option")?;
    prctl::set_pdeathsig(Signal::SIGKILL)?;
    let prefix = leftovers::name_of(parent_id(), lane);
    let is_full_size = test.is_soak && tier == Tier::Release;
    let mut world = World::new(Path::new(LOGS).join(test.name), prefix, lane, is_full_size);
    let Err(error) = (test.run)(&mut world) else { return Ok(ExitCode::SUCCESS) };
    println!("{error:#}");
    Ok(if error.is::<Skip>() { ExitCode::from(SKIPPED as u8) } else { ExitCode::FAILURE })
}
