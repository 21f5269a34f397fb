//! Backups, and the loss of most disks.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::threads::{self, Stop};
use harness::{Cluster, program, resp, wait};
use serde_json::{Value, json};

use super::audit::audit;
use super::{World, require_guests, upgrade};

const RUNS_WITHIN: Duration = Duration::from_secs(60);

/// A cluster with everything is backed up while clients write, and restored as a smaller one beside it.
pub fn restored(world: &mut World) -> Result<()> {
    require_guests()?;
    let old = world.boot(&["--append", "coterie.snapshot=100"])?;
    fill(&old)?;
    let file = old.folder().join("the backup.tar");
    let acknowledged = back_up_under_load(&old, &file)?;
    check_file(&old, &file)?;
    let config = old.run(&["get"])?;
    let file = file.to_str().context("the path is not UTF-8")?;
    old.fails(&["restore", file], &["never overwritten"])?;

    let new = world.cluster()?;
    let base = new.port_base.to_string();
    old.run(&["down"])?;
    old.fails(&["backup", file], &["the cluster is stopped"])?;
    let no_image = ["--image", "Cargo.toml", "--accel", "tcg", "--port-base", &base];
    let refusal = new.fails(&[&["restore", file], &no_image[..]].concat(), &[])?;
    ensure!(refusal.contains("no cluster was created") && !new.folder().exists());
    let report = new.run_json(&["restore", file, "--nodes", "2", "--port-base", &base])?;
    check_load(&new, acknowledged)?;
    let ttl: i64 = redis::cmd("TTL").arg("lock").query(&mut new.redis(2)?)?;
    ensure!((3_000..=3_600).contains(&ttl), "the lock has {ttl} s left");
    ensure!(new.run(&["get"])? == config, "the mesh has another configuration");
    ensure!(new.run(&["allowed"])? == format!("{}\n", old.spare_port(1)));
    ensure!(new.run(&["exposed"])?.contains(&format!(":{} ", old.spare_port(2))));
    wait::until(
        "the container runs",
        RUNS_WITHIN,
        || Ok(new.proxy(1, "shop", "/")?.status == 200),
    )?;
    ensure!(new.proxy(1, "shop", "/count")?.text == "2\n", "the program does not count on");
    check_ledgers(&new, &report["backup"]["ledgers"][0])
}

fn fill(cluster: &Cluster) -> Result<()> {
    cluster.run_guest("server", "web", "")?;
    cluster.mesh(1).put("routes/shop", r#"{"rules":[{"backends":[{"service":"web"}]}]}"#)?;
    cluster.mesh(1).put("services/cache", r#"{"protocol":"tcp","port":7000}"#)?;
    cluster.allow(1)?;
    cluster.run(&["expose", "cache", &cluster.spare_port(2).to_string()])?;
    ensure!(cluster.proxy(1, "shop", "/count")?.text == "1\n", "the program does not count");
    Ok(redis::cmd("SETEX").arg(("lock", 3_600, "held")).exec(&mut cluster.redis(1)?)?)
}

/// A client sets `key:N` and appends `entry N`, and none of that may fail. Returns the last N that was
/// acknowledged before the backup.
fn back_up_under_load(cluster: &Cluster, file: &Path) -> Result<u64> {
    let acknowledged = AtomicU64::new(0);
    let write = |node, stop: &Stop| {
        let mut connection = cluster.redis(node)?;
        for number in (1..).take_while(|_| !stop.is_set()) {
            resp::set(&mut connection, &format!("key:{number}"), &number.to_string())?;
            ensure!(resp::append(&mut connection, &format!("entry {number}"))? == number);
            acknowledged.store(number, Ordering::SeqCst);
        }
        Ok(())
    };
    let back_up = || {
        wait::until("some writes", RUNS_WITHIN, || Ok(acknowledged.load(Ordering::SeqCst) >= 110))?;
        let before = acknowledged.load(Ordering::SeqCst);
        cluster.run(&["backup", file.to_str().context("the path is not UTF-8")?])?;
        ensure!(acknowledged.load(Ordering::SeqCst) > before, "nothing was written meanwhile");
        Ok(before)
    };
    Ok(threads::during([1], write, back_up)?.0)
}

/// It is private, has no secret keys, and does not verify if it is changed.
fn check_file(cluster: &Cluster, file: &Path) -> Result<()> {
    ensure!(file.metadata()?.permissions().mode() & 0o777 == 0o600, "others may read the backup");
    let mut bytes = fs::read(file)?;
    for node in 1..=3 {
        let keys = fs::read(cluster.folder().join(format!("keys/node-{node}")))?;
        ensure!(
            bytes.windows(32).all(|it| it != &keys[..32]),
            "it has the secret key of node {node}"
        );
    }
    let folder = cluster.folder().join("unpacked");
    fs::create_dir(&folder)?;
    program::run(Command::new("tar").arg("-xf").arg(file).arg("-C").arg(&folder))?;
    program::run(Command::new("sha256sum").args(["-c", "SHA256SUMS"]).current_dir(&folder))?;

    let copy = cluster.folder().join("copy");
    let path = copy.to_str().context("the path is not UTF-8")?;
    fs::write(&copy, &bytes)?;
    ensure!(cluster.run(&["restore", "--verify", path])?.contains("1 container, 1 image"));
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&copy, &bytes)?;
    cluster.fails(&["backup", "--verify", path], &["is damaged"])?;
    Ok(())
}

fn check_load(cluster: &Cluster, acknowledged: u64) -> Result<()> {
    let mut connection = cluster.redis(2)?;
    for number in 1..=acknowledged {
        let value = resp::get(&mut connection, &format!("key:{number}"))?;
        ensure!(value == Some(number.to_string()), "key:{number} is {value:?}");
    }
    let entry = old_entry(cluster, acknowledged)?;
    ensure!(entry["entry"] == format!("entry {acknowledged}"), "{entry}");
    cluster.write(1, "key:1", "new")?;
    cluster.expect(&[2], "key:1", "new")
}

fn old_entry(cluster: &Cluster, position: u64) -> Result<Value> {
    let files = ["ledgers/1/entries", "ledgers/1/public"];
    let output = audit(cluster, files, &["--entry", &position.to_string()])?;
    serde_json::from_slice(&output.stdout)
        .with_context(|| format!("entry {position} of the old ledger"))
}

/// The new ledger begins with a link to the end of the old one, which an audit follows. Stops the cluster.
fn check_ledgers(cluster: &Cluster, old: &Value) -> Result<()> {
    let first = cluster.json(1, "/v1/ledger/1")?;
    let link: Value = serde_json::from_str(first["entry"].as_str().context("no entry")?)?;
    let last = old_entry(cluster, old["entries"].as_u64().context("no length")?)?;
    let link = &link["previous_ledger"];
    ensure!(link["head"] == last["digest"] && link["entries"] == last["seq"], "{link} for {last}");
    ensure!(cluster.append(1, "new")? == 2, "the new ledger does not continue");
    cluster.run(&["down"])?;
    let audit = || audit(cluster, ["node-1/disk.img", "keys/public"], &["--json"]);
    let verdict: Value = serde_json::from_slice(&audit()?.stdout)?;
    ensure!(verdict["proven"] == true && verdict["earlier"][0]["verified"] == true, "{verdict}");
    fs::write(cluster.folder().join("ledgers/1/entries"), "coterie ledger 1\n")?;
    ensure!(audit()?.status.code() == Some(1), "an old ledger that was cut off counts as valid");
    Ok(())
}

/// Two of three disks are lost for good, and the third is enough.
pub fn recovered(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    let position = cluster.append(3, "paid")?;
    cluster.fails(&["recover", "--from", "3"], &["still serves"])?;
    cluster.control("kill", 1)?;
    cluster.write(3, "key", "value")?;
    cluster.control("kill", 2)?;
    cluster.prints(
        &["recover", "--from", "1", "--dry-run"],
        &["writes that node 3 has: its disk is newer"],
    )?;
    [1, 2].iter().try_for_each(|node| fs::remove_file(cluster.disk(*node)))?;
    cluster.fails(&["recover", "--from", "2"], &["No such file"])?;
    cluster.prints(&["recover", "--from", "3", "--dry-run"], &["What may be missing", "1 key"])?;
    cluster.control("kill", 3)?;
    let before = fs::read(cluster.disk(3))?;
    let report = cluster.run_json(&["recover", "--from", "3"])?;
    cluster.expect(&[1, 2, 3], "key", "value")?;
    let old = cluster.sibling(&format!("{}-old", cluster.name));
    ensure!(report["old_cluster"] == json!(old.name), "{report}");
    ensure!(fs::read(old.disk(3))? == before, "the surviving disk has changed");
    ensure!(old_entry(&cluster, position)?["entry"] == "paid", "the old ledger lacks its entry");

    // A later backup, without one of the nodes, has both ledgers.
    cluster.control("kill", 2)?;
    let file = old.folder().join("backup");
    let file = file.to_str().context("the path is not UTF-8")?;
    let later = cluster.run_json(&["backup", file])?;
    ensure!(
        later["ledgers"][0] == report["backup"]["ledgers"][0]
            && later["ledgers"][1]["entries"] == 1
    );
    check_ledgers(&cluster, &later["ledgers"][0])
}

/// A disk of the first release is recovered. Its node joined later, so the ledger is on another one.
pub fn from_first_release(world: &mut World) -> Result<()> {
    let cluster = world.cluster()?;
    upgrade::unpack(&cluster)?;
    fs::remove_file(cluster.disk(1))?;
    cluster.run(&["recover", "--from", "4", "--nodes", "1"])?;
    upgrade::keys(&cluster, 1)?;
    ensure!(old_entry(&cluster, 5)?["entry"] == "entry 5", "the old ledger lacks its last entry");
    cluster.write(1, "after", "the recovery")
}

/// A cluster goes back to a backup, loses two disks and continues from the third, and then gets larger disks
/// while it serves.
pub fn in_place(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--disk-size", "16"])?;
    let file = cluster.folder().join("backup").to_string_lossy().into_owned();
    cluster.write(1, "key", "old")?;
    cluster.run(&["backup", &file])?;
    ensure!(cluster.metric(2, "coterie_backup_age_seconds")? < 60);
    cluster.write(1, "key", "new")?;
    let position = cluster.append(3, "paid")?;
    // What would be overwritten cannot be saved, which shows only when the nodes have stopped.
    let obstacle = cluster.folder().join("overwritten");
    fs::write(&obstacle, "")?;
    cluster.fails(&["restore", &file, "--in-place", "--yes"], &["no disk was written"])?;
    fs::remove_file(obstacle)?;
    cluster.run(&["status", "--wait"])?;
    cluster.expect(&[1, 2, 3], "key", "new")?;
    cluster.prints(&["restore", &file, "--in-place", "--yes"], &["1 to change back"])?;
    cluster.expect(&[1, 2, 3], "key", "old")?;
    cluster.write(3, "key", "last")?;
    cluster.control_each("kill", &[1, 2])?;
    fs::remove_file(cluster.disk(1))?;
    fs::write(cluster.disk(2), "")?;
    cluster.prints(&["recover", "--in-place", "--yes"], &["recovered and verified"])?;
    cluster.prints(&["up", "--disk-size", "64"], &["enlarged the disks"])?;
    cluster.expect(&[1, 2, 3], "key", "last")?;
    ensure!(cluster.json(1, &format!("/v1/ledger/{position}"))?["entry"] == "paid");
    ensure!(cluster.shell_json(2, "schedule status")?["disk_free_bytes"].as_u64() > Some(7 << 20));
    cluster.prints(&["logs", "1", "--previous"], &["raft: ", "the node was powered off"])?;
    cluster.prints(&["doctor"], &["all are healthy", "The cluster serves"])
}
