//! Software that needs a consensus store: etcd's clients, and Redis libraries that use scripts. The tests
//! themselves are in `tests/vm/clients/store`.

pub mod key_space;

use std::process::Command;

use anyhow::{Result, ensure};
use harness::Cluster;

use super::locked::add_shop;
use super::snapshots::EVERY;
use super::{NODES, SKIPPED, World, require};

/// The script that installs and runs client programs.
pub const RUN: &str = "tests/vm/clients/run";

/// Runs `NAME.py` against three default nodes.
pub fn program(world: &mut World, name: &str) -> Result<()> {
    let cluster = world.boot(&[])?;
    run(world, &cluster, Command::new(RUN).args(["store", name]))
}

/// Random requests get the same answers as from etcd.
pub fn differential(world: &mut World) -> Result<()> {
    let (cluster, count) = (world.boot(&[])?, world.soak(6_000, 100_000).to_string());
    run(world, &cluster, Command::new(RUN).args(["store", "differential", "--count", &count]))
}

/// Connections and calls are left in every way.
pub fn abandoned(world: &mut World) -> Result<()> {
    let (cluster, count) = (world.boot(&[])?, world.soak(2_000, 10_000).to_string());
    run(world, &cluster, Command::new(RUN).args(["store", "abandoned", &count]))
}

/// The most costly requests, on nodes with so many MiB.
pub fn overload(world: &mut World, memory: &str) -> Result<()> {
    let cluster = world.boot(&["--memory", memory])?;
    run(world, &cluster, Command::new(RUN).args(["store", "overload"]))
}

/// Traefik with this back end, on a node that catches up by snapshot.
pub fn traefik(world: &mut World, back_end: &str) -> Result<()> {
    let cluster = world.boot(&["--append", EVERY])?;
    run(world, &cluster, Command::new(RUN).args(["store", "traefik", back_end]))
}

/// `etcdctl` on a locked cluster, as the user of one prefix.
pub fn locked(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--secure"])?;
    let shop = add_shop(world, &cluster)?;
    let line = format!(r#". "$0/env"; exec {RUN} store etcdctl_locked"#);
    run(world, &cluster, Command::new("sh").args(["-c", &line]).arg(shop))
}

/// Runs `apps/FOLDER/NAME.py` against three nodes that were started with these options.
pub fn application(world: &mut World, path: &str, options: &[&str]) -> Result<()> {
    let cluster = world.boot(options)?;
    run(world, &cluster, Command::new(RUN).args(["apps", path]))
}

/// Runs a program with the addresses of the cluster in its environment.
pub fn run(world: &World, cluster: &Cluster, command: &mut Command) -> Result<()> {
    let endpoints = |port: fn(&Cluster, u16) -> u16| {
        NODES.map(|node| format!("127.0.0.1:{}", port(cluster, node))).join(",")
    };
    let status = command
        .env("COTERIE_CLUSTER", &cluster.name)
        .env("ETCD_ENDPOINTS", endpoints(Cluster::etcd_port))
        .env("REDIS_ENDPOINTS", endpoints(Cluster::resp_port))
        .env("HTTP_ENDPOINTS", endpoints(Cluster::http_port))
        .env("LOGS", std::path::absolute(&world.folder)?)
        .status()?;
    require(status.code() != Some(SKIPPED), "scripts/setup --clients, Node.js 20 and micromamba")?;
    ensure!(status.success(), "the program has failed: {status}");
    Ok(())
}
