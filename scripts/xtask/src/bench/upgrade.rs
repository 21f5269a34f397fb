//! What clients notice of `upgrade`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::ensure;
use launcher::cluster::state::Description;
use launcher::cluster::up::Options;
use launcher::{clock, image};
use redis::{Connection, RedisResult};

use super::figures::{Figures, Target, percentile};
use super::{load, machines};

const CLIENTS: usize = 6;
/// A write without a reply for this long has failed.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Clients write for this long before the upgrade.
const WARM_UP: Duration = Duration::from_secs(1);

/// All figures of `scripts/bench upgrade`.
///
/// # Errors
/// If an upgrade fails. All machines are stopped.
pub fn measure(is_quick: bool, against: Option<PathBuf>) -> anyhow::Result<Figures> {
    let old = against.map_or_else(released_image, Ok)?;
    machines::measured(|figures| add_figures(&old, if is_quick { 1 } else { 5 }, figures))
}

fn released_image() -> anyhow::Result<PathBuf> {
    let root = image::root()?;
    let status = Command::new(root.join("scripts/peers/release")).status()?;
    ensure!(status.success(), "cannot build the image of the last release");
    Ok(root.join("target/peers/coterie-7b64c7b"))
}

/// Upgrades so many clusters from this image.
pub(super) fn add_figures(old: &Path, runs: usize, figures: &mut Figures) -> anyhow::Result<()> {
    let name = old.file_name().unwrap_or_default().to_string_lossy();
    figures.condition("upgrade", format!("3 nodes from {name}, {runs} times"));
    figures.condition(
        "clients",
        format!("{CLIENTS}; each goes to the next node if its connection ends"),
    );
    let (mut all, mut gaps_ms, mut seconds) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..runs {
        let (tallies, took) = run(old)?;
        let gap = tallies.iter().map(|tally| tally.longest_gap).max().unwrap_or_default();
        gaps_ms.push(gap.as_secs_f64() * 1e3);
        seconds.push(took.as_secs_f64());
        all.extend(tallies);
    }
    let sum = |count: fn(&Tally) -> u64| all.iter().map(count).sum::<u64>() as f64;
    let none = || Some(Target::AtMost(0.0));
    figures.add("upgrade_writes_acknowledged", sum(|it| it.acknowledged), "", None);
    figures.add("upgrade_writes_failed", sum(|it| it.failed), "", none());
    figures.add("upgrade_writes_lost", sum(|it| it.lost), "", none());
    figures.add("upgrade_reconnections", sum(|it| it.reconnections), "", None);
    figures.add("upgrade_writes_executed_twice", sum(|it| it.twice), "", None);
    figures.add("upgrade_longest_gap_median", percentile(&mut gaps_ms, 50.0), "ms", None);
    let longest = percentile(&mut gaps_ms, 100.0);
    figures.add("upgrade_longest_gap", longest, "ms", Some(Target::AtMost(300.0)));
    figures.add("upgrade_duration_median", percentile(&mut seconds, 50.0), "s", None);
    Ok(())
}

fn run(old: &Path) -> anyhow::Result<(Vec<Tally>, Duration)> {
    machines::forget()?;
    let options = Options { image: Some(old.into()), ..Options::default() };
    let description = machines::boot(machines::NAME, &options)?;
    let new = image::path(false)?.to_string_lossy().into_owned();
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let (description, is_over) = (&description, &is_over);
        let start = |client| scope.spawn(move || count(description, client, is_over));
        let clients: Vec<_> = (0..CLIENTS).map(start).collect();
        std::thread::sleep(WARM_UP);
        let took = machines::command(machines::NAME, &["upgrade", "--image", &new]);
        is_over.store(true, Ordering::Relaxed);
        let tallies = clients.into_iter().map(|it| it.join().expect("counting does not panic"));
        Ok((tallies.collect(), took?))
    })
}

/// What one client has seen.
#[derive(Default)]
struct Tally {
    acknowledged: u64,
    /// Answered with an error, or not in time.
    failed: u64,
    lost: u64,
    reconnections: u64,
    /// Executed although the connection ended before the reply, and again when the client repeated them.
    twice: u64,
    longest_gap: Duration,
}

/// Increments a counter, whose value shows every write that is lost or executed twice.
fn count(description: &Description, client: usize, is_over: &AtomicBool) -> Tally {
    let ports: Vec<_> =
        description.node_numbers().map(|node| description.resp_port(node)).collect();
    let mut ports = ports.into_iter().cycle().skip(client);
    let (mut tally, mut value, mut last_at) = (Tally::default(), 0, None);
    let mut connection = None;
    while !is_over.load(Ordering::Relaxed) {
        let Some(open) = &mut connection else {
            connection = ports.next().and_then(|port| load::open(port, TIMEOUT).ok());
            continue;
        };
        match increment(open, client) {
            Ok(next) => {
                let now = clock::now();
                let gap = now - last_at.replace(now).unwrap_or(now);
                tally.longest_gap = tally.longest_gap.max(gap);
                tally.acknowledged += 1;
                tally.lost += (value + 1_u64).saturating_sub(next);
                tally.twice += next.saturating_sub(value + 1);
                value = next;
            }
            Err(error) if error.is_io_error() && !error.is_timeout() => {
                (connection, tally.reconnections) = (None, tally.reconnections + 1);
            }
            Err(error) => {
                eprintln!("a write has failed: {error}");
                (connection, tally.failed) = (None, tally.failed + 1);
            }
        }
    }
    let silence = last_at.map_or(Duration::MAX, |at| clock::now() - at);
    Tally { longest_gap: tally.longest_gap.max(silence), ..tally }
}

fn increment(connection: &mut Connection, client: usize) -> RedisResult<u64> {
    redis::cmd("INCR").arg(format!("counter:{client}")).query(connection)
}
