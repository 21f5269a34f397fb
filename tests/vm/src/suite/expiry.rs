//! Times to live and certificates, when hosts have a wrong date and when all machines are suspended.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::{Cluster, wait};
use hostkit::clock;
use nix::sys::signal::{Signal, kill};

use super::{NODES, World};

const WITHIN: Duration = Duration::from_secs(20);
const SUSPENDED: Duration = Duration::from_secs(25);
/// How far the cluster's date may be from the host's: its clocks show whole seconds.
const DATE_ERROR_MAX_S: u64 = 3;

/// Starts QEMU with a real-time clock that shows the date in `DATE`. It is first in `PATH`, and removes
/// itself.
const QEMU_AT_DATE: &str = r#"#!/bin/sh
PATH=${PATH#*:}
exec qemu-system-x86_64 "$@" -rtc "base=$(date -u -d "$DATE" +%FT%T)"
"#;

/// A key with a time to live.
struct Lock {
    key: &'static str,
    ttl: Duration,
    asked: Instant,
}

impl Lock {
    fn take(cluster: &Cluster, key: &'static str, ttl_s: u64) -> Result<Lock> {
        let asked = clock::now();
        ask::<()>(cluster, 1, &format!("SET {key} held EX {ttl_s}"))?;
        Ok(Lock { key, ttl: Duration::from_secs(ttl_s), asked })
    }

    /// Fails if a node has counted more than the time that has passed, less `suspended`. The clocks of
    /// machines may be 2 % too fast.
    fn check(&self, cluster: &Cluster, suspended: Duration) -> Result<()> {
        for node in NODES {
            let left_ms: i64 = ask(cluster, node, &format!("PTTL {}", self.key))?;
            let passed = (clock::now() - self.asked).saturating_sub(suspended).mul_f64(1.02);
            let left = Duration::from_millis(left_ms.max(0).unsigned_abs() + 1);
            println!("node {node}: PTTL {} is {left_ms} after {passed:?}", self.key);
            ensure!(left_ms != -1 && left + passed >= self.ttl, "'{}' expires early", self.key);
        }
        Ok(())
    }
}

/// A node boots on a host whose clock is 400 days ahead, and becomes the leader.
pub fn wrong_date(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    let lock = Lock::take(&cluster, "lock", 3_600)?;
    cluster.control("kill", 3)?;
    start_ahead(&cluster, 3)?;
    let_lead(&cluster, 3)?;
    cluster.write(3, "written", "by node 3")?;
    lock.check(&cluster, Duration::ZERO)?;
    check_dates(&cluster)?;
    let warning = "the wall clock of node 3 is 400 days ahead";
    for node in NODES {
        wait::until(&format!("node {node} reports the clock"), WITHIN, || {
            Ok(cluster.raft(node)?["clock_skew"] == warning)
        })?;
        ensure!(cluster.metric(node, "coterie_clocks_skewed")? == 1);
        let logged = cluster.run(&["logs", &node.to_string()])?.matches(warning).count();
        ensure!(logged == 1, "node {node} has logged the warning {logged} times");
    }
    wait::until("'status' warns", WITHIN, || Ok(cluster.run(&["status"])?.contains(warning)))?;
    cluster.control("kill", 3)?;
    cluster.control("start", 3)?;
    wait::until("the warning ends", WITHIN, || Ok(cluster.raft(1)?["clock_skew"].is_null()))?;
    Ok(())
}

/// Most hosts have a wrong date. Clients still get in once the cluster is locked, `status` names the cause,
/// and the cluster recovers with the clocks.
pub fn wrong_majority(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    let shows = |text| wait::retry(text, WITHIN, || cluster.prints(&["status"], &[text]));
    cluster.control_each("kill", &[2, 3])?;
    cluster.fails(&["key", "rotate"], &["no node can serve the request", "majority"])?;
    [2, 3].into_iter().try_for_each(|node| start_ahead(&cluster, node))?;
    shows("the cluster's date is 400 days ahead")?;
    cluster.run(&["secure", "--force"])?;
    shows("node 1 is 400 days behind")?;
    cluster.prints(&["doctor"], &["the cluster's date is 400 days ahead"])?;
    // The certificates are valid by the one clock that is right, so other clients get in as well.
    let authority = cluster.folder().join("ca.pem");
    std::fs::write(&authority, cluster.run(&["ca"])?)?;
    let mut curl = std::process::Command::new("curl");
    curl.args(["-fsS", "--noproxy", "*", "--cacert"]).arg(authority);
    let health = harness::program::run(
        curl.arg(format!("https://127.0.0.1:{}/healthz", cluster.http_port(2))),
    )?;
    ensure!(health.contains("warning: the wall clocks of the nodes disagree"), "{health}");
    cluster.control_each("kill", &[2, 3])?;
    cluster.run(&["up"])?;
    wait::until("all nodes are healthy, without a warning", WITHIN, || {
        let status = cluster.run(&["status"])?;
        Ok(status.matches("healthy").count() == NODES.len() && !status.contains("warning"))
    })
}

/// All machines are suspended for 25 s. Then a client takes a lock of 20 s, and a node restarts and leads.
/// The monotonic clock of node 1 jumps, as under KVM. Under emulation those of the others stop.
pub fn suspended(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    let_lead(&cluster, 2)?;
    let before = Lock::take(&cluster, "before", 24)?;
    let first = cluster.pid(1)?;
    cluster.control_each("pause", &[2, 3])?;
    kill(first, Signal::SIGSTOP)?;
    std::thread::sleep(SUSPENDED);
    cluster
        .control_each("resume", &[2, 3])
        .and(kill(first, Signal::SIGCONT).map_err(Into::into))?;
    cluster.write(1, "awake", "again")?;
    let after = Lock::take(&cluster, "after", 20)?;
    cluster.control("kill", 3)?;
    cluster.control("start", 3)?;
    let_lead(&cluster, 3)?;
    cluster.write(3, "written", "by node 3")?;
    after.check(&cluster, Duration::ZERO)?;
    before.check(&cluster, SUSPENDED)?;
    check_dates(&cluster)?;
    ask::<()>(&cluster, 1, "SET short held PX 300")?;
    wait::until("a key expires", WITHIN, || Ok(ask::<u8>(&cluster, 2, "EXISTS short")? == 0))?;
    Ok(())
}

/// A real-time clock that has lost its date is reported as being in the past.
pub fn lost_date(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    cluster.control("kill", 3)?;
    start_at(&cluster, 3, "1970-01-01")?;
    wait::until("the clock is reported", WITHIN, || {
        let warning = cluster.raft(1)?["clock_skew"].to_string();
        ensure!(warning.contains("node 3") && warning.contains("behind"), "{warning}");
        Ok(true)
    })?;
    check_dates(&cluster)
}

fn start_ahead(cluster: &Cluster, node: u16) -> Result<()> {
    start_at(cluster, node, "+400 days")
}

/// `date` is as the program of that name takes it.
fn start_at(cluster: &Cluster, node: u16, date: &str) -> Result<()> {
    let folder = std::path::absolute(cluster.folder().join("ahead"))?;
    fs::create_dir_all(&folder)?;
    let program = folder.join("qemu-system-x86_64");
    fs::write(&program, QEMU_AT_DATE)?;
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755))?;
    let path = format!("{}:{}", folder.display(), std::env::var("PATH")?);
    let status = cluster
        .command(&["start", &node.to_string()])
        .env("PATH", path)
        .env("DATE", date)
        .status()?;
    ensure!(status.success(), "node {node} does not start");
    Ok(fs::remove_dir_all(folder)?)
}

fn let_lead(cluster: &Cluster, node: u16) -> Result<()> {
    wait::until(&format!("node {node} leads"), WITHIN, || {
        let leader = cluster.leader(None)?;
        if leader != node {
            cluster.attempt(&["sh", &leader.to_string(), &format!("raft transfer {node}")])?;
        }
        Ok(leader == node)
    })
}

/// All nodes must show the host's date, and convert it to the right time to live.
fn check_dates(cluster: &Cluster) -> Result<()> {
    for node in NODES {
        wait::until(&format!("node {node} has the right date"), WITHIN, || {
            let (shown_s, _): (u64, u64) = ask(cluster, node, "TIME")?;
            Ok(shown_s.abs_diff(unix_s()) <= DATE_ERROR_MAX_S)
        })?;
    }
    let date_s = unix_s() + 1_000;
    ask::<()>(cluster, 1, &format!("SET dated held EXAT {date_s}"))?;
    let ttl_s: u64 = ask(cluster, 2, "TTL dated")?;
    let right = date_s - unix_s() - 1..=1_000 + DATE_ERROR_MAX_S;
    ensure!(right.contains(&ttl_s), "a key that expires in 1,000 s has a TTL of {ttl_s}");
    Ok(())
}

/// Sends a command until it is answered: on a busy host there may be elections.
fn ask<T: redis::FromRedisValue>(cluster: &Cluster, node: u16, line: &str) -> Result<T> {
    let mut command = redis::Cmd::new();
    command.arg(line.split(' ').collect::<Vec<_>>());
    wait::retry(line, WITHIN, || Ok(command.query(&mut cluster.redis(node)?)?))
}

fn unix_s() -> u64 {
    clock::since_1970().as_secs()
}
