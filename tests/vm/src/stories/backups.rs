//! Backups, and the loss of most disks.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use super::mesh::rig::Rig;
use super::{Ending, World, upgrade};
use crate::cluster::Cluster;
use crate::{client, clock};

const SERVER: &str = "target/guests/server.wasm";
const RUNS_WITHIN: Duration = Duration::from_secs(60);

/// A cluster with everything is backed up while clients write, and restored as a smaller one beside it.
pub fn restored(world: &mut World) -> anyhow::Result<Ending> {
    if !Path::new(SERVER).exists() {
        return Ok(Ending::Skipped("needs tests/guests/build"));
    }
    let old = Rig { cluster: world.boot(&["--append", "coterie.snapshot=100"])? };
    fill(&old)?;
    let file = old.cluster.folder().join("the backup.tar");
    let acknowledged = back_up_under_load(&old.cluster, &file)?;
    check_file(&old.cluster, &file)?;
    let config = old.cluster.run(&["get"])?;
    let file = file.to_str().context("the path is not UTF-8")?;
    ensure!(old.cluster.run_in_vain(&["restore", file])?.contains("never overwritten"));

    let new = Rig { cluster: world.cluster()? };
    let base = new.cluster.port_base.to_string();
    old.cluster.run(&["down"])?;
    ensure!(old.cluster.run_in_vain(&["backup", file])?.contains("the cluster is stopped"));
    let no_image = ["--image", "Cargo.toml", "--accel", "tcg", "--port-base", &base];
    let refusal = new.cluster.run_in_vain(&[&["restore", file], &no_image[..]].concat())?;
    ensure!(refusal.contains("no cluster was created") && !new.cluster.folder().exists());
    let report =
        new.cluster.run(&["restore", file, "--nodes", "2", "--port-base", &base, "--json"])?;
    let report: Value = serde_json::from_str(&report)?;
    check_load(&new.cluster, acknowledged)?;
    let ttl: i64 = redis::cmd("TTL").arg("lock").query(&mut new.cluster.redis(2)?)?;
    ensure!((3_000..=3_600).contains(&ttl), "the lock has {ttl} s left");
    ensure!(new.cluster.run(&["get"])? == config, "the mesh has another configuration");
    ensure!(new.cluster.run(&["allowed"])? == format!("{}\n", old.spare_port(1)));
    ensure!(new.cluster.run(&["exposed"])?.contains(&format!(":{} ", old.spare_port(2))));
    clock::wait(
        "the container runs",
        RUNS_WITHIN,
        || Ok(new.proxy(1, "shop", "/")?.status == 200),
    )?;
    ensure!(new.proxy(1, "shop", "/count")?.text == "2\n", "the program does not count on");
    check_ledgers(&new.cluster, &report["backup"]["ledgers"][0])?;
    Ok(Ending::Good)
}

fn fill(rig: &Rig) -> anyhow::Result<()> {
    rig.cluster.run(&["run", SERVER, "--name", "web"])?;
    rig.change(1, "PUT", "routes/shop", r#"{"rules":[{"backends":[{"service":"web"}]}]}"#)?;
    rig.change(1, "PUT", "services/cache", r#"{"protocol":"tcp","port":7000}"#)?;
    rig.allow(1)?;
    rig.cluster.run(&["expose", "cache", &rig.spare_port(2).to_string()])?;
    ensure!(rig.proxy(1, "shop", "/count")?.text == "1\n", "the program does not count");
    Ok(redis::cmd("SETEX").arg(("lock", 3_600, "held")).exec(&mut rig.cluster.redis(1)?)?)
}

/// A client sets `key:N` and appends `entry N`, and none of that may fail. Returns the last N that was
/// acknowledged before the backup.
fn back_up_under_load(cluster: &Cluster, file: &Path) -> anyhow::Result<u64> {
    let (acknowledged, is_over) = (AtomicU64::new(0), AtomicBool::new(false));
    let write = || -> anyhow::Result<()> {
        let mut connection = cluster.redis(1)?;
        for number in (1..).take_while(|_| !is_over.load(Ordering::SeqCst)) {
            client::set(&mut connection, &format!("key:{number}"), &number.to_string())?;
            ensure!(append(&mut connection, &format!("entry {number}"))? == number);
            acknowledged.store(number, Ordering::SeqCst);
        }
        Ok(())
    };
    let back_up = || {
        clock::wait("some writes", RUNS_WITHIN, || Ok(acknowledged.load(Ordering::SeqCst) >= 110))?;
        let before = acknowledged.load(Ordering::SeqCst);
        cluster.run(&["backup", file.to_str().context("the path is not UTF-8")?])?;
        ensure!(acknowledged.load(Ordering::SeqCst) > before, "nothing was written meanwhile");
        Ok(before)
    };
    std::thread::scope(|scope| {
        let writer = scope.spawn(write);
        let before = back_up();
        is_over.store(true, Ordering::SeqCst);
        writer.join().expect("the writer does not panic").context("the client")?;
        before
    })
}

fn append(connection: &mut redis::Connection, entry: &str) -> anyhow::Result<u64> {
    let (position, _, _): (u64, String, u64) =
        redis::cmd("LEDGER.APPEND").arg(entry).query(connection)?;
    Ok(position)
}

/// It is private, has no secret keys, and does not verify if it is changed.
fn check_file(cluster: &Cluster, file: &Path) -> anyhow::Result<()> {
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
    ensure!(Command::new("tar").arg("-xf").arg(file).arg("-C").arg(&folder).status()?.success());
    ensure!(
        Command::new("sha256sum")
            .args(["-c", "SHA256SUMS"])
            .current_dir(&folder)
            .status()?
            .success()
    );
    let copy = cluster.folder().join("copy");
    let path = copy.to_str().context("the path is not UTF-8")?;
    fs::write(&copy, &bytes)?;
    ensure!(cluster.run(&["restore", "--verify", path])?.contains("1 container, 1 image"));
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&copy, &bytes)?;
    ensure!(cluster.run_in_vain(&["backup", "--verify", path])?.contains("is damaged"));
    Ok(())
}

fn check_load(cluster: &Cluster, acknowledged: u64) -> anyhow::Result<()> {
    let mut connection = cluster.redis(2)?;
    for number in 1..=acknowledged {
        let value = client::get(&mut connection, &format!("key:{number}"))?;
        ensure!(value == Some(number.to_string()), "key:{number} is {value:?}");
    }
    let entry = old_entry(cluster, acknowledged)?;
    ensure!(entry["entry"] == format!("entry {acknowledged}"), "{entry}");
    cluster.write(1, "key:1", "new")?;
    cluster.expect(&[2], "key:1", "new")
}

fn audit(cluster: &Cluster, [file, keys]: [&str; 2], options: &[&str]) -> anyhow::Result<Output> {
    let mut command = Command::new("scripts/audit");
    command.arg(cluster.folder().join(file)).arg("--keys").arg(cluster.folder().join(keys));
    println!("$ {:?}", command.args(options));
    let output = command.output()?;
    print!("{}", String::from_utf8_lossy(&output.stderr));
    Ok(output)
}

fn old_entry(cluster: &Cluster, position: u64) -> anyhow::Result<Value> {
    let files = ["ledgers/1/entries", "ledgers/1/public"];
    let output = audit(cluster, files, &["--entry", &position.to_string()])?;
    serde_json::from_slice(&output.stdout)
        .with_context(|| format!("entry {position} of the old ledger"))
}

/// The new ledger begins with a link to the end of the old one, which an audit follows. Stops the cluster.
fn check_ledgers(cluster: &Cluster, old: &Value) -> anyhow::Result<()> {
    let first = client::json(cluster.http_port(1), "/v1/ledger/1")?;
    let link: Value = serde_json::from_str(first["entry"].as_str().context("no entry")?)?;
    let last = old_entry(cluster, old["entries"].as_u64().context("no length")?)?;
    let link = &link["previous_ledger"];
    ensure!(link["head"] == last["digest"] && link["entries"] == last["seq"], "{link} for {last}");
    ensure!(append(&mut cluster.redis(1)?, "new")? == 2, "the new ledger does not continue");
    cluster.run(&["down"])?;
    let audit = || audit(cluster, ["node-1/disk.img", "keys/public"], &["--json"]);
    let verdict: Value = serde_json::from_slice(&audit()?.stdout)?;
    ensure!(verdict["proven"] == true && verdict["earlier"][0]["verified"] == true, "{verdict}");
    fs::write(cluster.folder().join("ledgers/1/entries"), "coterie ledger 1\n")?;
    ensure!(audit()?.status.code() == Some(1), "an old ledger that was cut off counts as valid");
    Ok(())
}

/// Two of three disks are lost for good, and the third is enough.
pub fn recovered(world: &mut World) -> anyhow::Result<Ending> {
    let cluster = world.boot(&[])?;
    let position = append(&mut cluster.redis(3)?, "paid")?;
    ensure!(cluster.run_in_vain(&["recover", "--from", "3"])?.contains("still serves"));
    cluster.order("kill", 1)?;
    cluster.write(3, "key", "value")?;
    cluster.order("kill", 2)?;
    let listed = cluster.run(&["recover", "--from", "1", "--dry-run"])?;
    ensure!(listed.contains("writes that node 3 has: its disk is newer"), "{listed}");
    [1, 2].iter().try_for_each(|node| fs::remove_file(cluster.disk(*node)))?;
    ensure!(cluster.run_in_vain(&["recover", "--from", "2"])?.contains("No such file"));
    let listed = cluster.run(&["recover", "--from", "3", "--dry-run"])?;
    ensure!(listed.contains("What may be missing") && listed.contains("1 key"), "{listed}");
    cluster.order("kill", 3)?;
    let before = fs::read(cluster.disk(3))?;
    let report: Value = serde_json::from_str(&cluster.run(&["recover", "--from", "3", "--json"])?)?;
    cluster.expect(&[1, 2, 3], "key", "value")?;
    let old = Cluster { name: format!("{}-old", cluster.name), port_base: cluster.port_base };
    ensure!(report["old_cluster"] == json!(old.name), "{report}");
    ensure!(fs::read(old.disk(3))? == before, "the surviving disk has changed");
    ensure!(old_entry(&cluster, position)?["entry"] == "paid", "the old ledger lacks its entry");

    // A later backup, without one of the nodes, has both ledgers.
    cluster.order("kill", 2)?;
    let file = old.folder().join("backup");
    let file = file.to_str().context("the path is not UTF-8")?;
    let later: Value = serde_json::from_str(&cluster.run(&["backup", file, "--json"])?)?;
    ensure!(
        later["ledgers"][0] == report["backup"]["ledgers"][0]
            && later["ledgers"][1]["entries"] == 1
    );
    check_ledgers(&cluster, &later["ledgers"][0])?;
    Ok(Ending::Good)
}

/// A disk of the first release is recovered. Its node joined later, so the ledger is on another one.
pub fn from_first_release(world: &mut World) -> anyhow::Result<Ending> {
    let cluster = world.cluster()?;
    upgrade::unpack(&cluster)?;
    fs::remove_file(cluster.disk(1))?;
    cluster.run(&["recover", "--from", "4", "--nodes", "1"])?;
    upgrade::keys(&cluster, 1)?;
    ensure!(old_entry(&cluster, 5)?["entry"] == "entry 5", "the old ledger lacks its last entry");
    cluster.write(1, "after", "the recovery")?;
    Ok(Ending::Good)
}
