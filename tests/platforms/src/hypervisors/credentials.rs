//! The procedures of `docs/operate/credentials.md`, on a locked cluster with bootable disks.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::NODES;
use harness::program;
use runner::needs::require;
use serde_json::Value;

use super::World;
use super::lone::IMAGE;
use super::recovery::{await_status, found, in_production, run};
use super::routed::start;
use super::site::Site;

const UNITS: &str = "docs/examples/systemd";

/// A timer makes backups, the admin's laptop is stolen, and at last the master key is lost.
pub fn replaced(world: &mut World) -> Result<()> {
    require(program::is_installed("systemd-analyze"), "systemd (scripts/setup --hosts)")?;
    let mut site = in_production(world)?;
    fs::write(site.path("value"), "secret")?;
    run(&site, "--context prod secret set password value", true, "")?;
    fs::write(site.path("ca.pem"), run(&site, "--context prod ca", true, "BEGIN")?)?;
    let timer = by_timer(&site)?;
    revoke_laptop(&mut site)?;
    run(&site, &timer, false, "get the right one with")?;
    lose_key(&mut site)
}

/// The disk of node 2 is stolen, and the thief boots it.
pub fn stolen_disk(world: &mut World) -> Result<()> {
    let mut site = in_production(world)?;
    site.guests.remove(&2);
    run(&site, "--context prod remove 2", true, "removed node 2")?;
    run(&site, "--context prod key rotate", true, "the master key")?;
    run(&site, "--context prod key retire", true, "is retired")?;
    let (image, address) = (fs::canonicalize(IMAGE)?, site.address(4));
    let export =
        format!("--context prod export cloud more --node {address} --image {}", image.display());
    run(&site, &export, true, "node-4")?;
    site.install(4, "more", 4)?;
    start(&mut site, 4)?;
    await_status(&site, "prod", "healthy", 3)?;
    run(&site, "--context prod sh 4 'kv set later value'", true, "")?;
    start(&mut site, 2)?;
    site.guests[&2].expect("the address is")?;
    fs::write(site.path("ca.pem"), run(&site, "--context prod ca", true, "BEGIN")?)?;
    run(&site, &format!("{} status", with(&site, "prod/http-token", 2)), false, "authority")?;
    await_status(&site, "prod", "healthy", 3).map(drop)
}

/// Runs the commands of the example's unit, as systemd would. Its files go to `coterie-backup/files`.
fn run_unit(site: &Site) -> Result<()> {
    let [service, timer] = ["service", "timer"].map(|it| format!("{UNITS}/coterie-backup.{it}"));
    program::run(Command::new("systemd-analyze").args(["verify", &service, &timer]))?;
    let unit = fs::read_to_string(service)?.replace("\\\n", " ");
    fs::create_dir_all(site.path("coterie-backup/files"))?;
    std::os::unix::fs::symlink(fs::canonicalize("scripts/cluster")?, site.path("coterie"))?;
    let path = format!("{}:{}", fs::canonicalize(&site.folder)?.display(), std::env::var("PATH")?);
    for line in unit.lines().filter_map(|line| line.strip_prefix("ExecStart")?.split_once('=')) {
        let line =
            line.1.replace("%S", ".").replace("%d", "timer").replace("%%", "%").replace("$$", "$");
        let mut command = Command::new("sh");
        command.args(["-c", &line]).current_dir(&site.folder);
        site.on_laptop(|| {
            program::run(command.env("PATH", &path).env("COTERIE_ENDPOINT", site.address(2)))
        })?;
    }
    ensure!(
        fs::read_dir(site.path("coterie-backup/files"))?.count() == 1,
        "the unit has left no backup"
    );
    Ok(())
}

/// The options for somebody who has only these two files.
fn with(site: &Site, token: &str, node: u16) -> String {
    format!(
        "--state stranger --endpoint {} --token-file {token} --ca-file ca.pem",
        site.address(node)
    )
}

/// Returns the timer's command.
fn by_timer(site: &Site) -> Result<String> {
    run(site, "--context prod doctor", true, "the cluster knows of none")?;
    run(site, "--context prod user add timer --allow backup --output timer", true, "")?;
    fs::write(
        site.path("timer/public-key"),
        run(site, "--context prod key public", true, "age1")?,
    )?;
    run_unit(site)?;
    let timer = with(site, "timer/token", 1);
    run(site, &format!("{timer} backup nightly"), false, "--public-key")?;
    let line = format!("{timer} backup nightly --public-key timer/public-key");
    run(site, &line, true, "  ledger  ")?;
    run(site, "--state stranger backup nightly --verify", false, "it is encrypted")?;
    run(site, "backup nightly --verify --key prod/keys/master", true, "1 key")?;
    run(site, &format!("{timer} sh 1 'kv get shop:key'"), false, "permission")?;
    run(
        site,
        &format!("{timer} restore nightly --key prod/keys/master --in-place --yes"),
        false,
        "'machine'",
    )?;
    run(site, "--context prod doctor", true, "the latest is less than two days old")?;
    Ok(line)
}

/// The thief has the folder of the export. The owner has a copy of it on a second computer.
fn revoke_laptop(site: &mut Site) -> Result<()> {
    fs::remove_dir_all(site.path("owner"))?;
    let (address, key) = (site.address(1), "--key prod/keys/master");
    let files = format!("--token-file prod/http-token {key}");
    run(site, &format!("context add prod --endpoint {address} {files}"), true, "")?;
    run(site, "--context prod user renew admin --output admin-before", true, "")?;
    run(site, "--context prod backup before", true, "")?;
    run(site, "--context prod token rotate", true, "still valid")?;
    run(
        site,
        &format!("{} token retire", with(site, "prod/http-token", 1)),
        false,
        "with the new token",
    )?;
    run(site, "--context prod doctor", true, "--context prod token retire")?;
    run(site, "--context prod token retire", true, "is retired")?;
    run(site, "--context prod user renew admin --output admin", true, "")?;
    let export = "--context prod --token-file admin/token export cloud more --node 10.4.0.10";
    run(site, export, false, "not the password of a user")?;
    run(site, &format!("--context prod key rotate {key}"), true, "")?;
    run(site, "--context prod key retire", true, "is retired")?;
    fs::write(site.path("ca.pem"), run(site, "--context prod ca", true, "BEGIN")?)?;
    run(site, "--context prod restore before --in-place --yes", true, "restored and verified")?;
    // A node that is alone after a power failure has nobody to ask.
    site.guests.clear();
    start(site, 2)?;
    await_status(site, "prod", "node 2 is isolated", 1)?;
    for stolen in ["prod/http-token", "admin-before/token"] {
        run(
            site,
            &format!("{} sh 2 'raft status'", with(site, stolen, 2)),
            false,
            "token is not that of",
        )?;
    }
    [1, 3].into_iter().try_for_each(|node| start(site, node))?;
    run(site, "--context prod status --wait", true, "").map(drop)
}

fn lose_key(site: &mut Site) -> Result<()> {
    fs::write(site.path("token"), fs::read(site.path("admin/token"))?)?;
    fs::remove_dir_all(site.path("owner"))?;
    let owner = with(site, "token", 1).replace("stranger", "owner");
    run(site, &format!("{owner} backup saved"), false, "master key")?;
    let printed = run(
        site,
        &format!("{owner} backup saved --new-key --json"),
        true,
        "the secret 'password'",
    )?;
    let report: Value = printed.lines().next().unwrap_or_default().parse()?;
    found(site, "next", &["--key", report["key_file"].as_str().context("no key")?])?;
    run(site, "--context next restore saved", true, "restored and verified")?;
    for node in NODES {
        run(site, &format!("--context next sh {node} 'kv get shop:key'"), true, "value")?;
    }
    ensure!(
        !run(site, "--context next secret list", true, "")?.contains("password"),
        "the secret is left"
    );
    run(site, "--context next user list", true, "shop").map(drop)
}
