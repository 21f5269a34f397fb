//! A locked cluster on bootable disks loses its majority, and its owner follows the manual.

use std::fs;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::NODES;
use harness::{program, wait};
use runner::needs::{SERVER, require_guests};
use serde_json::Value;

use super::World;
use super::guest::{BOOTS_WITHIN, require_uefi};
use super::lone::IMAGE;
use super::routed::start;
use super::site::Site;

/// Longer than a start waits for silent members, and than an election takes.
const WOULD_BEGIN_WITHIN: Duration = Duration::from_secs(4);

/// Two machines are rebuilt while the third is off. Then the third is all that is left.
pub fn from_survivor(world: &mut World) -> Result<()> {
    let mut site = in_production(world)?;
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

/// Somebody deletes the data. Then all machines are restored from the hypervisor's backups, and then two of
/// them are rebuilt. Each time, one command brings the cluster back on the same machines.
pub fn in_place(world: &mut World) -> Result<()> {
    let mut site = in_production(world)?;
    undo_mistakes(&site)?;
    for node in NODES {
        run(&site, &format!("--context prod sh {node} 'ledger append before-{node}'"), true, "")?;
        run(&site, &format!("--context prod sh {node} 'kv set copied {node}'"), true, "")?;
        wait::sleep(Duration::from_secs(1))?;
        site.copy_disk(node)?;
    }
    site.guests.clear();
    NODES
        .into_iter()
        .try_for_each(|node| site.roll_back(node).and_then(|()| start(&mut site, node)))?;
    await_status(&site, "prod", "--context prod recover --in-place", 1)?;
    run(&site, "--context prod doctor", false, "recover --in-place")?;
    run(&site, "--context prod recover --in-place --yes", true, "Found on the disk of node 3")?;
    run(&site, "--context prod sh 1 'kv get copied'", true, "3")?;
    check_ledger(&site, "before-3")?;
    site.guests.retain(|node, _| *node == 3);
    run(&site, "--context prod recover --in-place --yes", false, "every member must be running")?;
    site.copy_disk(1)?;
    for node in [1, 2] {
        site.install(node, "prod", node)?;
        start(&mut site, node)?;
    }
    await_status(&site, "prod", "is rejected", 2)?;
    run(&site, "--context prod recover --in-place --yes", true, "recovered and verified")?;
    check_ledger(&site, "before-3")?;
    check(&site, "prod")?;
    // The machine that was believed lost turns up.
    site.guests.remove(&1);
    site.roll_back(1).and_then(|()| start(&mut site, 1))?;
    await_status(&site, "prod", "is rejected", 1)?;
    run(&site, "--context prod sh 2 'kv set last value'", true, "").map(drop)
}

fn undo_mistakes(site: &Site) -> Result<()> {
    run(site, "--context prod user add former --keys * --output former", true, "")?;
    run(site, "--context prod backup backup", true, "")?;
    run(site, "--context prod user remove former", true, "")?;
    let mut flush = Command::new("redis-cli");
    flush.args([
        "-h",
        &site.address(1),
        "--tls",
        "--cacert",
        &site.path("shop/ca.pem"),
        "flushall",
    ]);
    flush.env("REDISCLI_AUTH", fs::read_to_string(site.path("prod/http-token"))?.trim());
    site.on_laptop(|| program::run(&mut flush))?;
    run(site, "--context prod sh 1 'kv set later value'", true, "")?;
    run(site, "--context prod rm web", true, "")?;
    run(site, "--context prod restore backup", false, "add --in-place")?;
    let losses = "1 to delete, 0 to change back, 1 to bring back";
    run(site, "--context prod restore backup --in-place", false, losses)?;
    run(site, "--context prod sh 2 'kv get later'", true, "value")?;
    let printed = run(site, "--context prod restore backup --in-place --yes --json", true, "")?;
    let report: Value = printed.lines().next().unwrap_or_default().parse()?;
    run(
        site,
        &format!("backup --verify {}", report["overwritten"].as_str().unwrap_or("?")),
        true,
        "1 key",
    )?;
    check(site, "prod")?;
    run(site, "--context prod --token-file former/token status", false, "token")?;
    run(site, "--context prod audit-trail", true, "restore the backup of cluster")?;
    check_ledger(site, "restore the backup of cluster")
}

/// All nodes have the same ledger, with this text in an entry.
fn check_ledger(site: &Site, text: &str) -> Result<()> {
    let printed = run(site, "--context prod sh 3 'ledger append latest --json'", true, "")?;
    let last = printed.parse::<Value>()?[0].as_u64().context("no position")?;
    let read = |node| {
        let entry =
            |at| run(site, &format!("--context prod sh {node} 'ledger get {at}'"), true, "");
        (1..=last).map(entry).collect::<Result<String>>()
    };
    let [first, second, third] = [read(1)?, read(2)?, read(3)?];
    ensure!(
        first == second && first == third && first.contains(text),
        "the ledger lacks '{text}', or differs"
    );
    Ok(())
}

/// A locked cluster with the context `prod`, a user, a container, a key and an entry.
pub(super) fn in_production(world: &mut World) -> Result<Site> {
    require_uefi()?;
    require_guests()?;
    let mut site = Site::new(world)?;
    found(&mut site, "prod", &[])?;
    fill(&site).map(|()| site)
}

/// Runs a command in the owner's folder. It must succeed or fail, and print this text. The last word of the
/// line may be in single quotes.
pub(super) fn run(site: &Site, line: &str, is_success: bool, text: &str) -> Result<String> {
    let (words, last) = line
        .split_once(" '")
        .map_or((line, None), |(words, last)| (words, last.strip_suffix('\'')));
    run_words(site, &Vec::from_iter(words.split(' ').chain(last)), is_success, text)
}

fn run_words(site: &Site, words: &[&str], is_success: bool, text: &str) -> Result<String> {
    println!("$ coterie {}", words.join(" "));
    let tool = fs::canonicalize("scripts/cluster")?;
    let mut command = Command::new(&tool);
    command.args(["--state", "owner"]).args(words);
    command.current_dir(&site.folder).stdin(Stdio::null());
    let output = site.on_laptop(|| Ok(command.output()?))?;
    let printed = program::text(&output);
    print!("{printed}");
    super::manual::check_output(&printed, &tool.to_string_lossy())?;
    ensure!(
        output.status.success() == is_success && printed.contains(text),
        "it has ended with {}, or not printed '{text}'",
        output.status
    );
    Ok(printed)
}

/// Exports a cluster, and replaces the machines with its nodes.
pub(super) fn found(site: &mut Site, name: &str, options: &[&str]) -> Result<()> {
    let image = fs::canonicalize(IMAGE)?.to_string_lossy().into_owned();
    let nodes = NODES.map(|node| format!("--node={}", site.address(node)));
    let nodes = nodes.each_ref().map(String::as_str);
    let words = [&["export", "cloud", name, "--image", &image][..], &nodes, options].concat();
    run_words(site, &words, true, "status --wait")?;
    rebuild(site, name, &NODES)?;
    run(site, &format!("--context {name} status --wait"), true, "founded cluster").map(drop)
}

/// Switches all machines off, and starts these with new disks.
pub(super) fn rebuild(site: &mut Site, export: &str, nodes: &[u16]) -> Result<()> {
    site.guests.clear();
    for node in nodes {
        site.install(*node, export, *node)?;
        start(site, *node)?;
    }
    Ok(())
}

pub(super) fn fill(site: &Site) -> Result<()> {
    let server = fs::canonicalize(SERVER)?.to_string_lossy().into_owned();
    run(site, "--context prod user add shop --keys shop:* --output shop", true, "")?;
    run_words(site, &["--context", "prod", "run", &server, "--name", "web"], true, "is running")?;
    // Through node 3, so that its disk has them.
    for line in ["ledger append entry", "kv set shop:key value"] {
        run_words(site, &["--context", "prod", "sh", "3", line], true, "")?;
    }
    wait::sleep(Duration::from_secs(2))
}

pub(super) fn check(site: &Site, context: &str) -> Result<()> {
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
pub(super) fn await_status(site: &Site, context: &str, text: &str, count: usize) -> Result<String> {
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
