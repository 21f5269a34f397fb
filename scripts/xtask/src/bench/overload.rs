//! `scripts/bench overload`: clusters that get less processor time than they could use.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context;

use super::figures::Target::AtMost;
use super::figures::{Figures, percentile};
use super::mesh::{backend::Backend, nodes};
use super::{load, machines};
use launcher::cluster::state::Description;
use launcher::cluster::up::Options;
use launcher::cluster::{client, launch};
use launcher::{clock, interrupt};

const TIMEOUT: Duration = Duration::from_secs(10);
/// The pause of a client after an error.
const RETRY_AFTER: Duration = Duration::from_millis(10);
/// How long clients run before anything is measured, and after a failover.
const SETTLE: Duration = Duration::from_secs(2);

/// What a client does again and again, each time as soon as it has its answer.
#[derive(Clone, Copy, Debug)]
enum Work {
    Store,
    Ledger,
    Mesh,
}

/// When the requests of one client were answered with success.
type Successes = Vec<Instant>;

/// All figures of `scripts/bench overload`.
///
/// # Errors
/// If a cluster does not start. All machines are stopped.
pub fn measure(is_quick: bool, image: std::path::PathBuf) -> anyhow::Result<Figures> {
    let (span, kills) = if is_quick { (20, 5) } else { (300, 20) };
    let span = Duration::from_secs(span);
    machines::measured(|figures| {
        figures.condition(
            "load",
            format!("{} s; one client each of store, ledger and mesh", span.as_secs()),
        );
        figures.condition("failovers", format!("{kills}, beside three clients of the store"));
        let backend = Backend::start(0)?;
        let boot = |nodes| {
            machines::forget()?;
            let options =
                Options { nodes: Some(nodes), image: Some(image.clone()), ..Options::default() };
            nodes::boot_with_service(&options, "web", &backend)
        };
        let small = boot(3)?;
        beside_busy_threads(8, || steady(figures, "3_busy", &small, span))?;
        let large = boot(32)?;
        failovers(figures, &large, kills)?;
        steady(figures, "32", &large, span)
    })
}

/// Runs `work` while so many threads use all the processor time that they get.
fn beside_busy_threads<T>(count: usize, work: impl FnOnce() -> T) -> T {
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for _ in 0..count {
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            });
        }
        let result = work();
        is_over.store(true, Ordering::Relaxed);
        result
    })
}

/// Counts the elections under a mixed load, and then kills the leader under the same load.
fn steady(
    figures: &mut Figures,
    name: &str,
    description: &Description,
    span: Duration,
) -> anyhow::Result<()> {
    let leader = machines::leader(description)?;
    let node = followers(description, leader).next().context("no follower")?;
    let work = [Work::Store, Work::Ledger, Work::Mesh];
    let ((elections, started, killed), clients) =
        beside_clients(description, &work.map(|it| (it, node)), || {
            std::thread::sleep(SETTLE);
            let (before, started) = (term(description, node)?, clock::now());
            while started.elapsed() < span {
                interrupt::check()?;
                std::thread::sleep(machines::POLL_EVERY * 10);
            }
            let elections = term(description, node)? - before;
            let leader = machines::leader(description)?;
            let killed = clock::now();
            launch::kill_nodes([leader].into_iter())?;
            std::thread::sleep(2 * SETTLE);
            Ok((elections, started, killed))
        })?;
    figures.add(&format!("elections_{name}"), elections as f64, "", Some(AtMost(0.0)));
    for (work, successes) in work.iter().zip(&clients) {
        let prefix = format!("{work:?}_{name}").to_lowercase();
        let count = successes.iter().filter(|at| (started..killed).contains(at)).count();
        let rate = count as f64 / (killed - started).as_secs_f64();
        figures.add(&format!("{prefix}_per_second"), rate, "1/s", None);
        let gap = longest_gap_ms(successes, started, killed);
        figures.add(&format!("{prefix}_longest_gap_ms"), gap, "ms", Some(AtMost(1_000.0)));
    }
    let gap = longest_gap_ms(&clients[0], killed, killed + 2 * SETTLE);
    figures.add(&format!("failover_{name}_ms"), gap, "ms", Some(AtMost(2_000.0)));
    Ok(())
}

/// Kills the leader so often, while three clients write through other nodes.
fn failovers(figures: &mut Figures, description: &Description, kills: usize) -> anyhow::Result<()> {
    let (mut gaps, mut elections) = (Vec::new(), Vec::new());
    for _ in 0..kills {
        interrupt::check()?;
        let leader = machines::leader(description)?;
        let clients: Vec<_> =
            followers(description, leader).take(3).map(|node| (Work::Store, node)).collect();
        let (killed, clients) = beside_clients(description, &clients, || {
            std::thread::sleep(SETTLE / 2);
            let killed = clock::now();
            launch::kill_nodes([leader].into_iter())?;
            std::thread::sleep(SETTLE);
            Ok(killed)
        })?;
        let mut successes = clients.concat();
        successes.sort_unstable();
        gaps.push(longest_gap_ms(&successes, killed, killed + SETTLE));
        elections.push(machines::last_election_ms(description, machines::leader(description)?)?);
        eprintln!(
            "gap {:.0} ms, election {:.0} ms",
            gaps[gaps.len() - 1],
            elections[gaps.len() - 1]
        );
        machines::restart(description, leader)?;
    }
    figures.add("gap_32_p50_ms", percentile(&mut gaps, 50.0), "ms", Some(AtMost(200.0)));
    figures.add("gap_32_max_ms", percentile(&mut gaps, 100.0), "ms", Some(AtMost(500.0)));
    figures.add("election_32_p50_ms", percentile(&mut elections, 50.0), "ms", None);
    figures.add("election_32_p99_ms", percentile(&mut elections, 99.0), "ms", Some(AtMost(100.0)));
    Ok(())
}

fn followers(description: &Description, leader: u16) -> impl Iterator<Item = u16> {
    description.node_numbers().filter(move |node| *node != leader)
}

fn term(description: &Description, node: u16) -> anyhow::Result<u64> {
    client::raft_status(description.http_port(node))?["term"].as_u64().context("no term")
}

/// The longest time without a success between two instants.
fn longest_gap_ms(successes: &[Instant], from: Instant, to: Instant) -> f64 {
    let between = successes.iter().copied().filter(|at| (from..to).contains(at));
    let instants: Vec<_> = [from].into_iter().chain(between).chain([to]).collect();
    let longest = instants.windows(2).map(|pair| pair[1] - pair[0]).max();
    longest.unwrap_or_default().as_secs_f64() * 1_000.0
}

/// Runs `event` while clients work, each with its own node.
fn beside_clients<T>(
    description: &Description,
    clients: &[(Work, u16)],
    event: impl FnOnce() -> anyhow::Result<T>,
) -> anyhow::Result<(T, Vec<Successes>)> {
    let is_over = &AtomicBool::new(false);
    std::thread::scope(|scope| {
        let start = |&(work, node): &(Work, u16)| {
            scope.spawn(move || run_client(description, work, node, is_over))
        };
        let clients: Vec<_> = clients.iter().map(start).collect();
        let result = event();
        is_over.store(true, Ordering::Relaxed);
        let clients = clients.into_iter().map(|it| it.join().expect("a client does not panic"));
        Ok((result?, clients.collect::<anyhow::Result<_>>()?))
    })
}

fn run_client(
    description: &Description,
    work: Work,
    node: u16,
    is_over: &AtomicBool,
) -> anyhow::Result<Successes> {
    let mut connection = load::open(description.resp_port(node), TIMEOUT)?;
    let (agent, url) =
        (client::agent(TIMEOUT), format!("http://127.0.0.1:{}/", description.mesh_port(node)));
    let (mut successes, mut last_error) = (Vec::new(), String::new());
    while !is_over.load(Ordering::Relaxed) {
        let outcome = match work {
            Work::Store => {
                redis::Cmd::set(node, successes.len()).exec(&mut connection).map_err(Into::into)
            }
            Work::Ledger => super::bft::append(&mut connection).map(drop),
            Work::Mesh => client::status_and_text(agent.get(&url).header("Host", "web").call())
                .and_then(|(status, text)| {
                    anyhow::ensure!(status == 200, "{status} {text}");
                    Ok(())
                }),
        };
        match outcome {
            Ok(()) => successes.push(clock::now()),
            Err(error) => {
                let error = format!("{error:#}");
                if error != last_error {
                    eprintln!("{work:?} through node {node}: {error}");
                }
                last_error = error;
                std::thread::sleep(RETRY_AFTER);
            }
        }
    }
    Ok(successes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_include_the_time_before_the_first_success_and_after_the_last() {
        let start = clock::now();
        let at = |millis| start + Duration::from_millis(millis);
        let successes = [0, 300, 350, 450].map(at);
        assert_eq!(longest_gap_ms(&successes, at(100), at(500)), 200.0);
        assert_eq!(longest_gap_ms(&successes, at(290), at(500)), 100.0);
        assert_eq!(longest_gap_ms(&successes, at(290), at(950)), 500.0);
        assert_eq!(longest_gap_ms(&[], at(0), at(250)), 250.0);
    }
}
