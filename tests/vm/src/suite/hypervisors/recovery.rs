//! A locked cluster on bootable disks loses its majority, and its owner follows the manual.

use std::fs;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{program, wait};

use super::World;
use super::guest::{BOOTS_WITHIN, require_uefi};
use super::lone::IMAGE;
use super::routed::start;
use super::site::Site;
use crate::suite::{NODES, SERVER, require_guests};

/// Longer than a start waits for silent members, and than an election takes.
const WOULD_BEGIN_WITHIN: Duration = Duration::from_secs(4);

/// Two machines are rebuilt while the third is off. Then the third is all that is left.
pub fn from_survivor(world: &mut World) -> Result<()> {
    require_uefi()?;
    require_guests()?;
    let mut site = Site::new(world)?;
    found(&mut site, "prod", &[])?;
    fill(&site)?;
    run(&site, "--context prod recover --output saved", false, "still serves")?;
    rebuild_majority(&mut site)?;
    site.guests.retain(|node, _| *node == 3);
    run(&site, "--context prod backup backup", false, "--context prod recover --output FILE")?;
    run(&site, "--context prod recover --from 3", false, "recover --output FILE")?;
    run(&site, "--context prod recover --from 3 --dry-run", true, "Nothing was changed")?;
    run(&site, "--context prod recover --output saved", true, "Found on the disk of node 3")?;
    recover_from_files(&mut site)?;
    found(&mut site, "next", &["--key", "prod/keys/master"])?;
    run(&site, "--context next restore saved", true, "restored and verified")?;
    check(&site, "next")?;
    rebuild_all(&mut site, "next")
}

/// Runs a command in the owner's folder. It must succeed or fail, and print this text.
fn run(site: &Site, line: &str, is_success: bool, text: &str) -> Result<String> {
    run_words(site, &Vec::from_iter(line.split(' ')), is_success, text)
}

fn run_words(site: &Site, words: &[&str], is_success: bool, text: &str) -> Result<String> {
    println!("$ coterie {}", words.join(" "));
    let mut command = Command::new(fs::canonicalize("scripts/cluster")?);
    command.args(["--state", "owner"]).args(words);
    command.current_dir(&site.folder).stdin(Stdio::null());
    let output = site.on_laptop(|| Ok(command.output()?))?;
    let printed = program::text(&output);
    print!("{printed}");
    ensure!(
        output.status.success() == is_success && printed.contains(text),
        "it has ended with {}, or not printed '{text}'",
        output.status
    );
    Ok(printed)
}

/// Exports a cluster, and replaces the machines with its nodes.
fn found(site: &mut Site, name: &str, options: &[&str]) -> Result<()> {
    let image = fs::canonicalize(IMAGE)?.to_string_lossy().into_owned();
    let nodes = NODES.map(|node| format!("--node={}", site.address(node)));
    let nodes = nodes.each_ref().map(String::as_str);
    let words = [&["export", "cloud", name, "--image", &image][..], &nodes, options].concat();
    run_words(site, &words, true, "status --wait")?;
    rebuild(site, name, &NODES)?;
    run(site, &format!("--context {name} status --wait"), true, "founded cluster").map(drop)
}

/// Switches all machines off, and starts these with new disks.
fn rebuild(site: &mut Site, export: &str, nodes: &[u16]) -> Result<()> {
    site.guests.clear();
    for node in nodes {
        site.install(*node, export, *node)?;
        start(site, *node)?;
    }
    Ok(())
}

fn fill(site: &Site) -> Result<()> {
    let server = fs::canonicalize(SERVER)?.to_string_lossy().into_owned();
    run(site, "--context prod user add shop --keys shop:* --output shop", true, "")?;
    run_words(site, &["--context", "prod", "run", &server, "--name", "web"], true, "is running")?;
    // Through node 3, so that its disk has them.
    for line in ["ledger append entry", "kv set shop:key value"] {
        run_words(site, &["--context", "prod", "sh", "3", line], true, "")?;
    }
    wait::sleep(Duration::from_secs(2))
}

fn check(site: &Site, context: &str) -> Result<()> {
    for node in ["1", "2", "3"] {
        run_words(site, &["--context", context, "sh", node, "kv get shop:key"], true, "value")?;
    }
    run(site, &format!("--context {context} user list"), true, "shop")?;
    wait::retry("the container runs", BOOTS_WITHIN, || {
        wait::sleep(Duration::from_millis(500))?;
        run(site, &format!("--context {context} ps"), true, "ready")
    })
    .map(drop)
}

/// Waits until `status` prints this text so many times.
fn await_status(site: &Site, context: &str, text: &str, count: usize) -> Result<String> {
    wait::retry(text, BOOTS_WITHIN, || {
        wait::sleep(Duration::from_millis(500))?;
        let printed = run(site, &format!("--context {context} status"), true, text)?;
        ensure!(printed.matches(text).count() == count, "not all nodes say so");
        Ok(printed)
    })
}

fn rebuild_majority(site: &mut Site) -> Result<()> {
    rebuild(site, "prod", &[1, 2])?;
    await_status(site, "prod", "waits for node 3", 2)?;
    wait::sleep(WOULD_BEGIN_WITHIN)?;
    run_words(site, &["--context", "prod", "sh", "1", "raft found"], false, "waits for node 3")?;
    run(site, "--context prod status --check", false, "does not serve")?;
    start(site, 3)?;
    await_status(site, "prod", "is rejected", 2)?;
    run(site, "--context prod status", true, "--context prod recover --output FILE")?;
    run(site, "--context prod status --wait", false, "not all nodes are healthy")?;
    // Of the three disks, only one has a log.
    run(site, "--context prod recover --dry-run", true, "Found on the disk of node 3").map(drop)
}

/// The survivor's disk gives the backup too, on a computer that has nothing but the export's folder.
fn recover_from_files(site: &mut Site) -> Result<()> {
    let recover = "recover --disk machine-3/disk.qcow2 --output copied";
    run(site, recover, false, "a running machine is using this disk")?;
    site.guests.clear();
    fs::remove_dir_all(site.path("owner"))?;
    run(site, recover, false, "--keys")?;
    run(site, &format!("{recover} --keys prod/keys/public"), false, "master key")?;
    let more = "--disk machine-1/disk.qcow2 --key prod/keys/master";
    run(site, &format!("{recover} {more}"), true, "wrote and verified")?;
    run(site, "audit machine-3/disk.qcow2 --keys prod/keys/public", true, "")?;
    program::run(Command::new("gzip").arg(site.path("copied")))?;
    let contents = |file| {
        let printed = run(site, &format!("backup {file} --verify"), true, "1 key")?;
        let is_content = |line: &&str| line.starts_with("  ") && !line.contains("  cluster ");
        anyhow::Ok(String::from_iter(printed.lines().filter(is_content)))
    };
    ensure!(contents("copied.gz")? == contents("saved")?, "the two backups differ");
    Ok(())
}

/// The context has founded its cluster once, and does not do it again.
fn rebuild_all(site: &mut Site, context: &str) -> Result<()> {
    rebuild(site, context, &NODES)?;
    await_status(site, context, "all first nodes have empty disks", NODES.len())?;
    let wait = format!("--context {context} status --wait --timeout 4");
    run(site, &wait, false, "second, empty cluster").map(drop)
}
