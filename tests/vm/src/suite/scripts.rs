//! Repeated, concurrent, invalid and interrupted calls of `scripts/cluster`.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::leftovers;
use harness::{Cluster, resp, wait};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use super::World;

/// How long a script may take to clean up.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(15);

/// A second `up` reports running nodes, starts missing ones, and changes nothing else.
pub fn up_twice(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--nodes", "2"])?;
    let before = cluster.machines()?;
    let printed = cluster.up(&[])?;
    ensure!(printed.contains("is already running"), "a second 'up' says: {printed}");
    ensure!(cluster.machines()? == before, "a second 'up' has started machines");
    cluster.fails(&["up", "--nodes", "5"], &["has 2 nodes"])?;

    cluster.control("stop", 2)?;
    let status = cluster.status()?;
    ensure!(status["nodes"][1]["state"] == "stopped", "after 'stop': {status}");
    let printed = cluster.up(&[])?;
    ensure!(printed.contains("already running: node 1;"), "'up' with one missing: {printed}");
    let after = cluster.machines()?;
    ensure!(after.len() == 2 && after[0] == before[0], "{before:?} became {after:?}");

    output_and_errors(&cluster)?;
    cluster.run(&["down"])?;
    is_down(&cluster)?;
    let printed = cluster.run(&["status"])?;
    ensure!(printed.matches("stopped").count() == 2, "after 'down': {printed}");
    Ok(())
}

/// The output of `status`, `logs`, `list` and `net`, and error messages.
fn output_and_errors(cluster: &Cluster) -> Result<()> {
    let status = cluster.status()?;
    for field in ["name", "net", "machine", "accel", "leader", "nodes"] {
        ensure!(!status[field].is_null(), "'status --json' lacks {field}: {status}");
    }
    let log = cluster.run(&["logs", "1"])?;
    ensure!(log.contains("raft:") && !log.contains('\r'), "'logs 1' shows: {log}");
    let listed = cluster.run(&["list"])?;
    let line = format!("{}: 2 of 2 nodes running", cluster.name);
    ensure!(listed.lines().any(|listed| listed == line), "'list' shows: {listed}");
    let table = cluster.run(&["net"])?;
    ensure!(table.matches(" up ").count() == 2, "'net' shows: {table}");
    for (words, reason) in [
        (&["kill", "3"] as &[&str], "no node '3'"),
        (&["start", "1"], "already running"),
        (&["dance"], "unknown command 'dance'"),
        (&["partition", "1|9"], "no such port: '9'"),
    ] {
        cluster.fails(words, &[reason])?;
    }
    Ok(())
}

fn is_down(cluster: &Cluster) -> Result<()> {
    let left = leftovers::in_cluster(&cluster.name);
    ensure!(left.is_empty(), "processes are left behind: {left:?}");
    Ok(())
}

/// Two clusters at the same time share neither data nor faults.
pub fn side_by_side(world: &mut World) -> Result<()> {
    let one = world.boot(&["--nodes", "2"])?;
    let other = world.boot(&["--nodes", "2"])?;
    resp::set(&mut one.redis(1)?, "x", "one")?;
    resp::set(&mut other.redis(1)?, "x", "other")?;
    one.expect(&[1, 2], "x", "one")?;
    other.expect(&[1, 2], "x", "other")?;
    one.run(&["partition", "1|2"])?;
    other.write(2, "x", "still other")?;
    one.run(&["down", "--wipe"])?;
    is_down(&one)?;
    other.expect(&[1, 2], "x", "still other")?;
    Ok(())
}

/// `up` is interrupted, and later killed, while machines boot.
pub fn interrupted(world: &mut World) -> Result<()> {
    let cluster = world.cluster()?;
    let mut script = cluster.begin_up()?;
    let group = Pid::from_raw(i32::try_from(script.id())?);
    machines_appear(&cluster)?;
    killpg(group, Signal::SIGINT)?;
    let status = wait::exit("'up' ends after Ctrl-C", CLEANUP_TIMEOUT, &mut script)?;
    ensure!(!status.success(), "'up' was interrupted, and succeeded");
    is_down(&cluster)?;

    // A killed 'up' cannot clean up, but 'down' does.
    let mut script = cluster.begin_up()?;
    let group = Pid::from_raw(i32::try_from(script.id())?);
    machines_appear(&cluster)?;
    killpg(group, Signal::SIGKILL)?;
    script.wait()?;
    let left = leftovers::in_cluster(&cluster.name);
    ensure!(!left.is_empty(), "machines should outlive a script that is killed");
    cluster.run(&["down"])?;
    is_down(&cluster)?;

    // The cluster still works.
    cluster.up(&[])?;
    cluster.write(1, "x", "1")?;
    cluster.expect(&[1, 2, 3], "x", "1")
}

/// Waits until the switch, the supervisor and two machines are running.
fn machines_appear(cluster: &Cluster) -> Result<()> {
    wait::until("machines appear", CLEANUP_TIMEOUT, || {
        Ok(leftovers::in_cluster(&cluster.name).len() >= 4)
    })
}

/// A cluster with an image of its own starts in a checkout that cannot build one.
pub fn own_image(world: &mut World) -> Result<()> {
    let image = std::path::absolute(world.folder.join("own"))?;
    std::fs::copy("target/coterie-node", &image)?;
    let cluster = world.boot(&["--nodes", "1", "--image", &image.to_string_lossy()])?;
    cluster.run(&["down"])?;
    let tools = std::env::var("COTERIE_TOOLS").unwrap_or("target/tools".into());
    let mut up = std::process::Command::new(format!("{tools}/coterie"));
    harness::program::run(
        up.args(["--name", &cluster.name, "up"]).env("COTERIE_ROOT", &world.folder),
    )?;
    cluster.write(1, "key", "value")
}
