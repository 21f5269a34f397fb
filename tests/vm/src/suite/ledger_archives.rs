//! A ledger that outgrows its disks, because the owner archives and prunes it.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result, ensure};
use harness::{Cluster, TIMEOUT, program, resp, wait};
use serde_json::Value;

use super::World;
use super::audit::verdict;

fn text(path: &Path) -> String {
    path.display().to_string()
}

fn shelf(cluster: &Cluster) -> PathBuf {
    cluster.folder().join("old entries")
}

/// Archives and prunes, and returns the number of pruned entries.
fn prune(cluster: &Cluster, more: &[&str]) -> Result<u64> {
    let folder = text(&shelf(cluster));
    let result: Value =
        cluster.run(&[&["archive", &folder, "--prune", "--json"], more].concat())?.parse()?;
    result["pruned"].as_u64().context("the result lacks a field")
}

/// Has the example program verify the proof of an entry, and returns what it prints.
fn prove(cluster: &Cluster, node: u16, position: u64, earlier: Option<&Path>) -> Result<String> {
    let [proof, members] = ["proof.json", "members.json"].map(|it| cluster.folder().join(it));
    std::fs::write(
        &proof,
        cluster.run(&["prove", &position.to_string(), "--archive", &text(&shelf(cluster))])?,
    )?;
    std::fs::write(&members, cluster.json(node, "/v1/ledger/members")?.to_string())?;
    let mut command = Command::new("python3");
    command.arg("docs/examples/verify_proof.py").arg(shelf(cluster).join("public")).arg(proof);
    command.arg("--members").arg(members).args(earlier.map(|it| format!("--earlier={}", text(it))));
    program::run(&mut command)
}

/// What was pruned can be proven against later heads, also by a new replica. Audits and backups still work.
pub fn pruned(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    let append = |positions: std::ops::RangeInclusive<u64>| {
        positions.into_iter().try_for_each(|at| cluster.append(1, &format!("entry {at}")).map(drop))
    };
    let folder = text(&shelf(&cluster));
    append(1..=10)?;
    let earlier = cluster.folder().join("earlier.json");
    std::fs::write(&earlier, cluster.run(&["prove", "10"])?)?;
    ensure!(prune(&cluster, &[])? == 0, "there is no checkpoint yet");
    append(11..=50)?;
    cluster.run(&["archive", &folder])?;
    ensure!(
        cluster.json(2, "/v1/ledger")?["pruned"] == 0
            && !shelf(&cluster).join("entries-1-10").exists()
    );
    ensure!(prune(&cluster, &["--keep", "25"])? == 25);
    append(51..=110)?;
    let last = prune(&cluster, &["--place", "the vault"])?;
    let (status, answer) = cluster.page(3, "/v1/ledger/7")?;
    ensure!(
        last > 80 && status == 410 && answer.contains("the vault"),
        "{last}: {status} {answer}"
    );
    let status = cluster.json(3, "/v1/ledger")?;
    ensure!(
        status["entries_left"].as_u64() > Some(10_000) && status["seconds_left"].is_u64(),
        "{status}"
    );

    cluster.run(&["add"])?;
    ensure!(cluster.json(4, "/v1/ledger")?["pruned"] == last);
    for position in [1, 25, 26, last, last + 1] {
        ensure!(prove(&cluster, 4, position, None)?.ends_with(&format!("b'entry {position}'\n")));
    }
    prove(&cluster, 4, 10, Some(&earlier))?;
    cluster.fails(&["prove", "7"], &["--archive", "the vault"])?;
    cluster.fails(&["prove", "1000"], &["no entry 1000"])?;
    damaged_archives(&cluster)?;

    let backup = text(&cluster.folder().join("backup.tar"));
    ensure!(
        cluster.run(&["backup", &backup])?.contains(&format!("up to {last} only in an archive"))
    );
    cluster.run(&["backup", &backup, "--verify"])?;
    cluster.control_each("kill", &[1, 2, 3, 4])?;
    for node in [1, 4] {
        let found = verdict(&cluster, node, 0)?;
        ensure!(found["entries"] == 110 && found["pruned"] == last, "{found}");
    }
    cluster.up(&[])?;
    ensure!(cluster.append_retrying(4, "it goes on")? > 110);
    Ok(())
}

/// An archive verifies on its own, and no proof is made from one that is changed or missing.
fn damaged_archives(cluster: &Cluster) -> Result<()> {
    let (folder, file) = (text(&shelf(cluster)), shelf(cluster).join("entries-26-110"));
    let audit = ["audit", &text(&file), "--keys", &format!("{folder}/public")];
    ensure!(cluster.run(&audit)?.contains("valid: 110 entries"));
    let mut bytes = std::fs::read(&file)?;
    let at = bytes.windows(8).position(|it| it == b"entry 60").context("an entry is missing")?;
    bytes[at] ^= 1;
    std::fs::write(&file, bytes)?;
    cluster.fails(&audit, &[])?;
    cluster.fails(&["prove", "7", "--archive", &folder], &[])?;
    std::fs::remove_file(&file)?;
    cluster.fails(&["prove", "7", "--archive", &folder], &["no archive with entry 51"]).map(drop)
}

/// The audit trail of a locked cluster stays readable when its anchor is pruned.
pub fn anchor_pruned(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--nodes", "1"])?;
    cluster.run(&["secure", "--force"])?;
    let is_checked = || Ok(cluster.run_json(&["audit-trail"])?["is_anchor_checked"] == true);
    wait::until("the trail is anchored", TIMEOUT, is_checked)?;
    (0..40).try_for_each(|_| cluster.run(&["sh", "1", "ledger append entry"]).map(drop))?;
    ensure!(prune(&cluster, &[])? > 30 && !is_checked()?);
    cluster.prints(&["audit-trail"], &["NOT checked"]).map(drop)
}

/// Ten times the capacity is appended while a job archives. A node is killed, and another is replaced.
pub fn endless(world: &mut World) -> Result<()> {
    const ENTRY_BYTES: u64 = 1_000;
    let cluster = world.boot(&["--nodes", "4", "--disk-size", "32"])?;
    let total = 10 * harness::number(&cluster.json(4, "/v1/ledger")?, "disk_bytes_free")? as u64
        / ENTRY_BYTES;
    let is_done = AtomicBool::new(false);
    let length =
        || cluster.json(4, "/v1/ledger").and_then(|it| it["entries"].as_u64().context("no length"));
    let write = || -> Result<()> {
        let (mut connection, entry) = (cluster.redis(4)?, "x".repeat(ENTRY_BYTES as usize));
        while !is_done.load(Ordering::Relaxed) {
            resp::append(&mut connection, &entry)?;
        }
        Ok(())
    };
    let archive = || -> Result<()> {
        let mut steps = [&["kill", "1"][..], &["start", "1"], &["add"], &["remove", "2"]]
            .into_iter()
            .zip(2..)
            .peekable();
        while length()? < total {
            prune(&cluster, &[])?;
            if let Some((words, _)) =
                steps.next_if(|(_, part)| length().is_ok_and(|it| it > part * total / 8))
            {
                cluster.run(words)?;
            }
            wait::sleep(std::time::Duration::from_secs(1))?;
        }
        ensure!(steps.next().is_none(), "the ledger has grown too fast for the faults");
        Ok(())
    };
    std::thread::scope(|scope| {
        let writers = Vec::from_iter((0..4).map(|_| scope.spawn(write)));
        let result = archive();
        is_done.store(true, Ordering::Relaxed);
        writers.into_iter().try_for_each(|it| it.join().expect("it does not panic")).and(result)
    })?;
    let last = length()?;
    wait::until("the new replica has all", TIMEOUT, || {
        Ok(cluster.json(5, "/v1/ledger")?["entries"] == last)
    })?;
    // The proof of the first entry hashes all others into the last head.
    [1, last / 2, last]
        .into_iter()
        .try_for_each(|position| prove(&cluster, 5, position, None).map(drop))
}
