//! The settings and the disks of machines change, and their owner has nothing but the HTTP ports.

use std::process::Command;

use anyhow::{Result, ensure};
use harness::NODES;
use harness::threads::{self, Stop};
use harness::{program, resp};
use runner::needs::SERVER;

use super::World;
use super::recovery::{await_status, found, run};
use super::routed::{connect, start};
use super::site::Site;

/// Labels, a fixed address, one that leads nowhere, a larger disk, and a new router.
pub fn remotely(world: &mut World) -> Result<()> {
    super::guest::require_uefi()?;
    let mut site = Site::new(world)?;
    found(&mut site, "prod", &["--open", "--disk-size", "32"])?;
    let server = std::fs::canonicalize(SERVER)?.to_string_lossy().into_owned();
    run(&site, &format!("--context prod run {server} --name web"), true, "is running")?;
    without_failed_write(&site, || change_node_2(&site))?;
    enlarge(&mut site)?;
    site.guests.clear();
    for node in NODES {
        site.renumber(node, 30)?;
        start(&mut site, node)?;
    }
    let addresses = NODES.map(|node| site.address(node));
    let files = "--token-file prod/http-token";
    let status = format!("--endpoint {} {files} status", addresses.join(","));
    harness::wait::retry("the advice", super::guest::BOOTS_WITHIN, || {
        run(&site, &status, true, "relocate 10.1.0.30 10.2.0.30 10.3.0.30")
    })?;
    // Before `relocate`, which may restart this node.
    let log = format!("--endpoint {} {files} logs 2 --previous", addresses.join(","));
    run(&site, &log, true, "the machine lost power")?;
    run(
        &site,
        &format!("--context prod relocate {}", addresses.join(" ")),
        true,
        "have found each other",
    )?;
    await_status(&site, "prod", "healthy", NODES.len())?;
    run(&site, "--context prod settings --node 2", true, "rack:b").map(drop)
}

/// Runs an event while a client writes through node 1.
fn without_failed_write(site: &Site, event: impl FnOnce() -> Result<()>) -> Result<()> {
    let write = |(), stop: &Stop| {
        let mut connection = connect(site, 1)?;
        while !stop.is_set() {
            resp::set(&mut connection, "key", "value")?;
            harness::wait::sleep(std::time::Duration::from_millis(20))?;
        }
        Ok(())
    };
    threads::during([()], write, event).map(drop)
}

fn change_node_2(site: &Site) -> Result<()> {
    let set = "--context prod settings set --node 2";
    run(site, &format!("{set} mtu=9"), false, "1280 to 1500")?;
    run(site, &format!("{set} network=10.3.0.10/24"), false, "node 3 has the address")?;
    run(
        site,
        &format!("{set} labels=rack:b network=10.2.0.77/24,10.2.0.1 dns=10.2.0.1"),
        true,
        "changed",
    )?;
    run(site, "--context prod status", true, "10.2.0.77:6379")?;
    run(site, "--context prod sh 1 'schedule nodes'", true, "rack")?;
    run(
        site,
        &format!("{set} network=10.2.0.78/24,10.2.0.99 --timeout 20"),
        false,
        "its earlier settings again",
    )?;
    run(site, "--context prod logs 2 --previous", true, "were not confirmed in time")?;
    run(site, "--context prod settings unset --node 2 network", true, "changed")?;
    run(site, "--context prod status", true, "10.2.0.10:6379").map(drop)
}

fn enlarge(site: &mut Site) -> Result<()> {
    let room = |site: &Site| {
        let printed = run(site, "--context prod sh 3 'schedule status --json'", true, "")?;
        anyhow::Ok(printed.parse::<serde_json::Value>()?["disk_free_bytes"].as_u64())
    };
    let before = room(site)?;
    site.guests.remove(&3);
    program::run(Command::new("qemu-img").args([
        "resize",
        &site.path("machine-3/disk.qcow2"),
        "1G",
    ]))?;
    start(site, 3)?;
    run(site, "--context prod status --wait", true, "")?;
    run(site, "--context prod reboot 3", true, "restarted node 3")?;
    let after = room(site)?;
    ensure!(
        before.is_some() && after > Some(100 << 20),
        "the room for images goes from {before:?} to {after:?}"
    );
    Ok(())
}
