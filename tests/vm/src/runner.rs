//! Runs stories, each in its own process with a time limit, and cleans up after each.

use std::cmp::Reverse;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context;
use nix::sys::prctl;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};

use crate::clock;
use crate::leftovers::{self, CLUSTERS};
use crate::report::{Report, Verdict};
use crate::stories::{BY_DEFAULT, Ending, Story, WITH_ADVERSARY, WITH_GENERATOR, World};

/// The exit status of a skipped story. Its last line contains the reason.
const SKIPPED: u8 = 77;
/// Where logs are kept.
const LOGS: &str = "target/vm-test";
/// The log of a story.
const STORY_LOG: &str = "story.log";
/// How many of its lines are printed when the story fails.
const LINES_SHOWN: usize = 12;

/// How many stories run at the same time, if they can.
pub const LANES: u16 = 2;

/// The options of a run.
#[derive(Default)]
pub struct Options {
    /// Whether the logs of stories that pass are kept as well.
    pub keeps_logs: bool,
    /// The file that lists the stories that have passed.
    pub passed: Option<PathBuf>,
}

/// Runs the stories and prints the result of each.
///
/// # Errors
/// If the tools or images cannot be built, or a story cannot be started.
pub fn run_all(stories: &[&Story], options: &Options) -> anyhow::Result<ExitCode> {
    let mut report = Report::new(options.passed.clone());
    let mut stories = report.resume(stories);
    sweep()?;
    build(&stories)?;
    let signals = Signals::catch()?;
    // The longest ones first, so that both lanes end at about the same time.
    let mut shared: Vec<_> =
        stories.extract_if(.., |story| BY_DEFAULT.contains(&story.name)).collect();
    shared.sort_by_key(|story| Reverse(story.limit));
    let report = Mutex::new(report);
    for (stories, lanes) in [(shared, LANES), (stories, 1)] {
        let queue = Mutex::new(stories.into_iter());
        let run_lane = |lane| {
            let next = || queue.lock().expect("no lane panics").next();
            while let Some(story) = next().filter(|_| !signals.have_come()) {
                let started = clock::now();
                let verdict = run_one(story, lane, options.keeps_logs, &signals)?;
                report.lock().expect("no lane panics").add(
                    story.name,
                    verdict,
                    started.elapsed(),
                )?;
            }
            anyhow::Ok(())
        };
        std::thread::scope(|scope| {
            let lanes: Vec<_> =
                (0..lanes).map(|lane| scope.spawn(move || run_lane(lane))).collect();
            lanes.into_iter().try_for_each(|lane| lane.join().expect("no lane panics"))
        })?;
    }
    let status = report.lock().expect("no lane panics").finish();
    Ok(if signals.have_come() { ExitCode::FAILURE } else { status })
}

/// Builds tools and images before the first time limit starts.
fn build(stories: &[&Story]) -> anyhow::Result<()> {
    let needs = |names: &[&str]| stories.iter().any(|story| names.contains(&story.name));
    let commands: [(bool, &[&str]); 5] = [
        (true, &["scripts/image", "--quietly", "--node"]),
        (true, &["scripts/cluster", "list"]),
        (needs(&WITH_GENERATOR), &["scripts/image", "--quietly"]),
        (needs(&WITH_GENERATOR), &["scripts/bench", "--build"]),
        (needs(&WITH_ADVERSARY), &["scripts/image", "--quietly", "--adversary"]),
    ];
    for (_, words) in commands.iter().filter(|(is_needed, _)| *is_needed) {
        let built = Command::new(words[0]).args(&words[1..]).stdout(Stdio::null()).status();
        let built = built.with_context(|| words[0].to_string())?;
        anyhow::ensure!(built.success(), "{} failed ({built})", words.join(" "));
    }
    Ok(())
}

fn folder(story: &Story) -> PathBuf {
    folder_of(story.name)
}

/// The folder for the files of the story with this name. It is kept if the story fails.
pub fn folder_of(story: &str) -> PathBuf {
    Path::new(LOGS).join(story)
}

/// Removes clusters that a killed run has left behind.
fn sweep() -> anyhow::Result<()> {
    for cluster in leftovers::clusters() {
        if leftovers::process_of(&cluster).is_some_and(|process| !leftovers::is_alive(process)) {
            eprintln!("vm: removing {cluster}, which an interrupted run has left behind");
            take_down(&cluster)?;
        }
    }
    Ok(())
}

fn run_one(story: &Story, lane: u16, keep: bool, signals: &Signals) -> anyhow::Result<Verdict> {
    let folder = folder(story);
    if folder.exists() {
        fs::remove_dir_all(&folder)?;
    }
    fs::create_dir_all(&folder).with_context(|| format!("{}", folder.display()))?;
    let log = folder.join(STORY_LOG);
    let name = format!("{}-{lane}", leftovers::name_of(std::process::id()));
    let file = File::create(&log)?;
    let mut telling = Telling {
        child: Command::new(std::env::current_exe()?)
            .args([story.name, "--inside", &name])
            .envs([leftovers::state_home()?])
            .env(crate::cluster::LANE, lane.to_string())
            .stdin(Stdio::null())
            .stdout(file.try_clone()?)
            .stderr(file)
            .spawn()?,
        name: name.clone(),
        is_over: false,
    };
    let mut verdict = watch(&mut telling.child, story, &log, signals)?;
    let is_good = matches!(verdict, Verdict::Passed | Verdict::Skipped(_));
    if keep || !is_good {
        // The machines are still running, so their logs are complete up to now.
        clusters_of(&name).iter().try_for_each(|cluster| keep_logs(cluster, &folder))?;
    }
    let tidied = telling.end();
    if let (Err(error), true) = (tidied, is_good) {
        verdict = Verdict::Failed(format!("    {error:#}"));
    } else if is_good && !keep {
        fs::remove_dir_all(&folder)?;
    }
    Ok(verdict)
}

/// Waits until a story ends, exceeds its time limit, or is interrupted.
fn watch(
    child: &mut Child,
    story: &Story,
    log: &Path,
    signals: &Signals,
) -> anyhow::Result<Verdict> {
    let started = clock::now();
    loop {
        if let Some(status) = child.try_wait()? {
            let said = fs::read_to_string(log).unwrap_or_default();
            return Ok(match status.code() {
                Some(0) => Verdict::Passed,
                Some(code) if code == i32::from(SKIPPED) => {
                    Verdict::Skipped(said.lines().last().unwrap_or_default().to_string())
                }
                _ => Verdict::Failed(last_lines(&said)),
            });
        }
        if signals.have_come() {
            return Ok(Verdict::Interrupted);
        }
        if started.elapsed() >= story.limit {
            let said = last_lines(&fs::read_to_string(log).unwrap_or_default());
            let limit = story.limit.as_secs();
            return Ok(Verdict::Failed(format!("{said}\n    timeout after {limit} s")));
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn last_lines(text: &str) -> String {
    let lines: Vec<_> = text.lines().collect();
    let shown = &lines[lines.len().saturating_sub(LINES_SHOWN)..];
    shown.iter().map(|line| format!("    {line}")).collect::<Vec<_>>().join("\n")
}

/// A running story. Its processes are stopped on drop, even after a panic.
struct Telling {
    child: Child,
    /// The prefix of its clusters.
    name: String,
    is_over: bool,
}

impl Telling {
    /// Ends the story's process and everything that it has started.
    fn end(mut self) -> anyhow::Result<()> {
        self.is_over = true;
        self.tidy_up()
    }

    fn tidy_up(&mut self) -> anyhow::Result<()> {
        // The child has not been waited for, so its process ID is still valid.
        let _ = self.child.kill();
        let session = self.child.id();
        leftovers::end("the story's processes exit", || leftovers::in_session(session))?;
        self.child.wait()?;
        clusters_of(&self.name).iter().try_for_each(|cluster| take_down(cluster))
    }
}

impl Drop for Telling {
    fn drop(&mut self) {
        if !self.is_over {
            // Another error is already being reported.
            let _ = self.tidy_up();
        }
    }
}

fn clusters_of(prefix: &str) -> Vec<String> {
    let is_own = |cluster: &String| {
        cluster.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
    };
    leftovers::clusters().into_iter().filter(is_own).collect()
}

/// Stops and deletes a cluster, and checks that no process is left.
fn take_down(cluster: &str) -> anyhow::Result<()> {
    let mut down = Command::new("scripts/cluster");
    down.args(["--name", cluster, "down", "--wipe"]).envs([leftovers::state_home()?]);
    let output = down.output()?;
    let left = leftovers::in_cluster(cluster);
    leftovers::end("the cluster's processes exit", || leftovers::in_cluster(cluster))?;
    let folder = Path::new(CLUSTERS).join(cluster);
    if folder.exists() {
        fs::remove_dir_all(folder)?;
    }
    let said = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "'down --wipe' failed: {}", said.trim());
    anyhow::ensure!(left.is_empty(), "'down --wipe' left processes behind: {left:?}");
    Ok(())
}

/// Copies the logs of a cluster's machines, switch and supervisor.
fn keep_logs(cluster: &str, folder: &Path) -> anyhow::Result<()> {
    let from = Path::new(CLUSTERS).join(cluster);
    for entry in fs::read_dir(&from)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let logs: &[&str] = match name.as_str() {
            "switch.log" | "supervisor.log" => &[""],
            name if name.starts_with("node-") => &["serial.log", "qemu.log"],
            _ => &[],
        };
        for log in logs {
            let (source, dashed) = match *log {
                "" => (path.clone(), name.clone()),
                log => (path.join(log), format!("{name}-{log}")),
            };
            // A node that was never started has no log.
            let _ = fs::copy(source, folder.join(format!("{cluster}-{dashed}")));
        }
    }
    Ok(())
}

/// Runs one story, in its own process.
///
/// # Errors
/// If the story fails.
pub fn tell(story: &Story, cluster: &str) -> anyhow::Result<ExitCode> {
    // A new session makes all its processes easy to find. If the parent dies, this process ends, too.
    nix::unistd::setsid().context("--inside is an internal option")?;
    prctl::set_pdeathsig(Signal::SIGKILL)?;
    SigSet::all().thread_unblock()?;
    let mut world = World::new(cluster, story.name);
    match (story.tell)(&mut world)? {
        Ending::Good => Ok(ExitCode::SUCCESS),
        Ending::Skipped(reason) => {
            println!("skipped: {reason}");
            Ok(ExitCode::from(SKIPPED))
        }
    }
}

/// Pending SIGINT, SIGTERM and SIGHUP, checked where it is safe to stop.
struct Signals {
    pending: SignalFd,
    has_any_come: AtomicBool,
}

impl Signals {
    fn catch() -> anyhow::Result<Signals> {
        let mut mask = SigSet::empty();
        for signal in [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP] {
            mask.add(signal);
        }
        mask.thread_block()?;
        let pending = SignalFd::with_flags(&mask, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC)?;
        Ok(Signals { pending, has_any_come: AtomicBool::new(false) })
    }

    fn have_come(&self) -> bool {
        let is_new = matches!(self.pending.read_signal(), Ok(Some(_)));
        self.has_any_come.fetch_or(is_new, Ordering::Relaxed) || is_new
    }
}
