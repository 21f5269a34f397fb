//! Machines in different subnets that are configured by NoCloud alone, and operated from a laptop.

use std::fs::{self, File};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use api::{master_key, trust};
use harness::NODES;
use harness::threads::{self, Stop};
use harness::{program, resp, wait};
use hostkit::clock;
use runner::needs::{SERVER, require, require_guests};

use super::World;
use super::guest::{BIOS, BLK, BOOTS_WITHIN, SCSI, UEFI, require_uefi};
use super::lone::IMAGE;
use super::site::Site;

const MODELS: [(&str, &str); 4] = [(BIOS, BLK), (UEFI, SCSI), (BIOS, SCSI), (UEFI, BLK)];
/// Each value takes several packets.
const VALUE_BYTES: usize = 3_000;

fn found(world: &mut World) -> Result<Site> {
    found_with(world, &["--open"])
}

/// Exports three nodes with these options, and waits until they are healthy.
pub fn found_with(world: &mut World, options: &[&str]) -> Result<Site> {
    require_uefi()?;
    require_guests()?;
    let mut site = Site::new(world)?;
    site.export(&NODES, options)?;
    if !options.contains(&"--open") {
        let key = master_key::read(site.path("export/keys/master").as_ref())?;
        fs::write(site.path("ca.pem"), trust::to_pem(&trust::first_anchors(&key)))?;
    }
    for node in NODES {
        site.install(node, "export", node)?;
        start(&mut site, node)?;
    }
    wait::retry("the founding", BOOTS_WITHIN, || {
        wait::sleep(Duration::from_millis(500))?;
        site.expect(&["sh", "1", "raft found"], true, "is founded")
    })?;
    site.await_health(&NODES)?;
    Ok(site)
}

/// Starts a machine, after killing it if it runs.
pub fn start(site: &mut Site, node: u16) -> Result<()> {
    site.start(node, MODELS[usize::from(node) - 1])
}

/// A Redis connection to a node.
pub fn connect(site: &Site, node: u16) -> Result<redis::Connection> {
    let client = redis::Client::open(format!("redis://{}", site.address(node)))?;
    let connection =
        site.on_laptop(|| Ok(client.get_connection_with_timeout(Duration::from_secs(1))?))?;
    connection.set_read_timeout(Some(Duration::from_secs(3)))?;
    Ok(connection)
}

/// Runs an event while a client writes through any node. Then every node must have what was acknowledged.
fn under_load(site: &Site, name: &str, event: impl FnOnce() -> Result<()>) -> Result<()> {
    let value = |number: usize| format!("{number:VALUE_BYTES$}");
    let write = |(), stop: &Stop| {
        let (mut count, mut last, mut gap) = (0, clock::now(), Duration::ZERO);
        for node in site.guests.keys().cycle().take_while(|_| !stop.is_set()) {
            let Ok(mut connection) = connect(site, *node) else { continue };
            while !stop.is_set()
                && resp::set(&mut connection, &format!("{name}:{count}"), &value(count)).is_ok()
            {
                count += 1;
                gap = gap.max(last.elapsed());
                last = clock::now();
                wait::sleep(Duration::from_millis(20))?;
            }
        }
        println!("{name}: {count} writes, with a gap of at most {gap:?}");
        Ok(count)
    };
    let count = threads::during([()], write, || {
        event().and_then(|()| wait::sleep(Duration::from_secs(1)))
    })?
    .1[0];
    ensure!(count > 0, "nothing was written");
    for node in site.guests.keys() {
        let mut connection = connect(site, *node)?;
        for number in 0..count {
            let found = resp::get(&mut connection, &format!("{name}:{number}"))?;
            ensure!(found == Some(value(number)), "node {node} lacks write {number} of '{name}'");
        }
    }
    Ok(())
}

/// The life of a cluster.
pub fn operated(world: &mut World) -> Result<()> {
    let mut site = found(world)?;
    under_load(&site, "work", || work(&site))?;
    site.expect(&["logs", "2"], true, "the address is 10.2.0.10/24")?;
    let is_logged =
        site.guests.values().any(|guest| guest.printed().contains("has an MTU of 1400"));
    ensure!(is_logged, "no node has found the MTU");
    change_address(&mut site)?;
    back_up_while_busy(&site)?;
    under_load(&site, "killed", || kill_upgrade(&site))?;
    under_load(&site, "upgrade", || upgrade(&site))?;
    under_load(&site, "broken", || upgrade_to_broken(&site))?;
    replace(&mut site)?;
    site.expect(&["sh", "4", "kv get work:0"], true, " 0")?;
    serves_pages(&site, 4)
}

fn work(site: &Site) -> Result<()> {
    site.expect(&["sh", "1", "ledger append first"], true, "")?;
    site.expect(&["run", SERVER, "--name", "web", "--port", "8080"], true, "is running")?;
    fs::write(site.path("mesh.toml"), "[instances.outside]\na.address = '198.51.100.2:81'\n")?;
    site.expect(&["apply", &site.path("mesh.toml")], true, "outside")?;
    site.expect(&["get"], true, "198.51.100.2:81")?;
    let replicas: serde_json::Value =
        serde_json::from_str(&site.expect(&["ps", "--json"], true, "web")?)?;
    let other =
        (replicas["replicas"][0]["node"].as_u64().context("no replica")? % 3 + 1).to_string();
    site.expect(&["migrate", "web", "--to", &other], true, "")?;
    site.expect(&["drain", &other], true, "drained")?;
    site.expect(&["drain", &other, "--undo"], true, "takes replicas")?;
    site.expect(&["trace"], true, "")?;
    site.expect(&["backup", &site.path("backup")], true, "wrote and verified")?;
    serves_pages(site, 1)
}

fn serves_pages(site: &Site, node: u16) -> Result<()> {
    let url = format!("http://{}:8080/", site.address(node));
    let get = || {
        program::run(Command::new("curl").args([
            "-fsSm3",
            "--noproxy",
            "*",
            "-H",
            "Host: web",
            &url,
        ]))
    };
    wait::retry("the container answers", BOOTS_WITHIN, || site.on_laptop(get)).map(drop)
}

/// The leader gets another address while it runs. Then it loses power, and returns with a third.
fn change_address(site: &mut Site) -> Result<()> {
    let leader = site.await_health(&NODES)?["leader"].as_u64().context("no leader")?.try_into()?;
    site.renumber(leader, 15)?;
    under_load(site, "lease", || {
        site.guests[&leader].expect(&format!("the address is 10.{leader}.0.15"))?;
        site.await_health(&NODES).map(drop)
    })?;
    site.renumber(leader, 20)?;
    start(site, leader)?;
    under_load(site, "address", || site.await_health(&NODES).map(drop))?;
    site.expect(&["status"], true, &format!("10.{leader}.0.20:6379")).map(drop)
}

/// Clients write as fast as they can, so the nodes overwrite their logs and snapshots.
fn back_up_while_busy(site: &Site) -> Result<()> {
    let value = "x".repeat(100_000);
    let write = |node, stop: &Stop| {
        let mut connection = connect(site, node)?;
        for key in (0..30).cycle().take_while(|_| !stop.is_set()) {
            resp::set(&mut connection, &format!("busy:{key}"), &value)?;
        }
        Ok(())
    };
    let back_up =
        |_| site.expect(&["backup", &site.path("backup")], true, "wrote and verified").map(drop);
    threads::during(NODES, write, || (0..5).try_for_each(back_up)).map(drop)
}

/// The command is killed while a node is on trial. Without any state, the next one finishes the upgrade.
fn kill_upgrade(site: &Site) -> Result<()> {
    let image = site.path("first");
    fs::write(&image, [fs::read(IMAGE)?, b"first".to_vec()].concat())?;
    let words = ["upgrade", "--image", &image];
    let first = harness::Program(site.on_laptop(|| Ok(site.command(&words).spawn()?))?);
    let is_on_trial = || Ok(site.guests.values().any(|guest| guest.printed().contains("on trial")));
    wait::until("a node is on trial", BOOTS_WITHIN, is_on_trial)?;
    drop(first);
    site.expect(&words, true, "upgraded")?;
    for node in NODES {
        site.expect(&["drain", &node.to_string(), "--undo"], true, "was not drained")?;
    }
    Ok(())
}

fn upgrade(site: &Site) -> Result<()> {
    let new = site.path("new");
    fs::write(&new, [fs::read(IMAGE)?, b"new".to_vec()].concat())?;
    site.expect(&["upgrade", "--image", &new, "--hold"], true, "not finished")?;
    site.expect(&["upgrade", "--rollback"], true, "old image again")?;
    site.expect(&["upgrade", "--rollback"], false, "no upgrade to roll back")?;
    site.expect(&["upgrade", "--image", &new], true, "upgraded")?;
    site.expect(&["upgrade", "--image", &new], true, "already run")?;
    serves_pages(site, 1)
}

/// An image that the loader refuses, one that crashes at once, and one that refuses the node's settings.
fn upgrade_to_broken(site: &Site) -> Result<()> {
    let image = fs::read(IMAGE)?;
    let replaced = |old: &[u8], new: &[u8]| {
        let mut image = image.clone();
        let places = Vec::from_iter((0..image.len()).filter(|at| image[*at..].starts_with(old)));
        places.iter().for_each(|at| image[*at..][..new.len()].copy_from_slice(new));
        image
    };
    let magic = 0xe852_50d6_u32.to_le_bytes();
    // The entry point follows the last tag of the header; `ud2` takes the place of its first instruction.
    let crashing = replaced(&[8, 0, 0, 0, 0xbd, 1, 0, 0, 0, 0xeb], &[8, 0, 0, 0, 0x0f, 0x0b]);
    for broken in [replaced(&magic, &[0]), crashing, replaced(b" network boot", b" netw0rk")] {
        ensure!(broken != image, "the image is not broken");
        fs::write(site.path("broken"), broken)?;
        site.expect(
            &["upgrade", "--image", &site.path("broken")],
            false,
            "runs the old image again",
        )?;
        site.await_health(&NODES)?;
    }
    site.expect(&["upgrade", "--image", &site.path("new")], true, "already run").map(drop)
}

/// Node 3 loses its disk. It is refused, and node 4 takes its place.
fn replace(site: &mut Site) -> Result<()> {
    site.guests.remove(&3);
    site.install(3, "export", 3)?;
    start(site, 3)?;
    site.guests[&3].expect("coterie remove")?;
    site.guests.remove(&3);
    let words = ["export", "cloud", &site.path("more"), "--node", "node4.test", "--image", IMAGE];
    site.expect(&words, false, "need the cluster's master key")?;
    site.expect(
        &[&words[..], &["--key", &site.path("export/keys/master")]].concat(),
        true,
        "node-4",
    )?;
    site.install(4, "more", 4)?;
    start(site, 4)?;
    under_load(site, "replace", || {
        site.expect(&["remove", "3"], true, "removed node 3")?;
        site.await_health(&[1, 2, 4]).map(drop)
    })?;
    site.expect(&["sh", "4", "ledger append second"], true, "").map(drop)
}

/// Clients such as Patroni connect to what the member list says, so it must follow a node's address.
pub fn etcd_clients(world: &mut World) -> Result<()> {
    require(program::is_installed("etcdctl"), "etcdctl (scripts/setup --clients)")?;
    let mut site = found(world)?;
    let value = "x".repeat(VALUE_BYTES);
    etcdctl(&site, 1, &["put", "key", &value])?;
    let mut anonymous = Command::new("etcdctl");
    anonymous.args(["get", "key", &format!("--endpoints={}:2379", site.address(1))]);
    let refusal = program::text(&site.on_laptop(|| Ok(anonymous.env("NO_PROXY", "*").output()?))?);
    ensure!(refusal.contains("user name is empty"), "it needs no user: {refusal}");
    let leader = site.await_health(&NODES)?["leader"].as_u64().context("no leader")?.try_into()?;
    site.renumber(leader, 20)?;
    start(&mut site, leader)?;
    site.await_health(&NODES)?;
    for node in NODES {
        let members = etcdctl(&site, node, &["member", "list"])?;
        let urls = NODES.map(|it| format!("http://{}:2379", site.address(it)));
        ensure!(urls.iter().all(|url| members.contains(url)), "node {node} lists {members}");
        etcdctl(&site, node, &["endpoint", "health", "--cluster"])?;
        etcdctl(&site, node, &["lock", "lock", "true"])?;
        ensure!(etcdctl(&site, node, &["get", "key"])?.contains(&value), "node {node} lacks it");
    }
    Ok(())
}

fn etcdctl(site: &Site, node: u16, words: &[&str]) -> Result<String> {
    let endpoint = format!("--endpoints={}:2379", site.address(node));
    let line = r#"ETCDCTL_USER="admin:$(cat "$0")" exec etcdctl "$@""#;
    let mut command = Command::new("sh");
    command.args(["-c", line, &site.path("export/http-token"), &endpoint]).args(words);
    site.on_laptop(|| program::run(command.env("NO_PROXY", "*")))
}

/// An empty cluster continues the ledger of a local one, unless it has entries of its own.
pub fn continued(world: &mut World) -> Result<()> {
    let old = world.boot(&[])?;
    (1..=3).try_for_each(|at| old.append(1, &format!("entry {at}")).map(drop))?;
    let file = world.folder.join("backup").display().to_string();
    old.run(&["backup", &file])?;
    old.run(&["down"])?;
    let old_keys = old.folder().join("keys").display().to_string();
    for is_empty in [false, true] {
        let site = found(world)?;
        let new_keys = site.path("export/keys");
        let words = [
            "restore",
            &file,
            "--continue-ledger",
            "--secret-keys",
            &old_keys,
            "--secret-keys",
            &new_keys,
        ];
        if is_empty {
            site.expect(&words[..5], false, "the new cluster's founders")?;
            site.expect(&words, true, "restored and verified")?;
        } else {
            resp::append(&mut connect(&site, 1)?, "its own")?;
            site.expect(&words, false, "has data already")?;
        }
        let position = wait::retry("it appends", harness::TIMEOUT, || {
            resp::append(&mut connect(&site, 3)?, "later")
        })?;
        ensure!(position == if is_empty { 4 } else { 2 }, "the next entry is at {position}");
    }
    Ok(())
}

/// The backup of a local cluster goes through a pipe into an empty one.
pub fn restored(world: &mut World) -> Result<()> {
    let old = world.boot(&[])?;
    let value = "x".repeat(200_000);
    (0..20).try_for_each(|key| old.write(1, &key.to_string(), &value))?;
    old.append(1, "entry")?;
    old.run(&["run", SERVER, "--name", "web", "--port", "8080"])?;
    let file = world.folder.join("backup");
    ensure!(
        old.command(&["backup", "-"]).stdout(File::create(&file)?).status()?.success(),
        "no backup"
    );
    old.run(&["down"])?;

    let mut site = found(world)?;
    let name = file.to_string_lossy();
    site.expect(&["sh", "1", "kv set a b"], true, "")?;
    site.expect(&["restore", &name], false, "only restored into an empty cluster")?;
    redis::cmd("DEL").arg("a").exec(&mut connect(&site, 1)?)?;
    // The first attempt is killed while it writes.
    let first =
        harness::Program(site.on_laptop(|| Ok(site.command(&["restore", &name]).spawn()?))?);
    site.guests[&3].expect("the disk is seized")?;
    wait::sleep(Duration::from_millis(500))?;
    drop(first);
    site.on_laptop(|| program::run(site.command(&["restore", "-"]).stdin(File::open(&file)?)))?;
    NODES.into_iter().try_for_each(|node| start(&mut site, node))?;
    site.await_health(&NODES)?;
    for (key, node) in (0..20).zip(NODES.into_iter().cycle()) {
        ensure!(
            resp::get(&mut connect(&site, node)?, &key.to_string())?.as_ref() == Some(&value),
            "key {key}"
        );
    }
    serves_pages(&site, 2)?;
    ensure!(
        resp::append(&mut connect(&site, 3)?, "later")? == 2,
        "the ledger does not begin with the link"
    );
    // The old ledger was only in the state of the command that has restored it.
    site.expect(&["backup", &site.path("backup")], false, "the earlier ledger of cluster")?;
    site.expect(&["restore", &name], false, "only restored into an empty cluster").map(drop)
}

/// A cluster for rented machines starts locked, and takes the backup of another locked one with its key.
pub fn locked(world: &mut World) -> Result<()> {
    let old = world.boot(&["--secure", "--nodes", "1"])?;
    let [file, user] =
        ["backup", "user"].map(|it| world.folder.join(it).to_string_lossy().into_owned());
    old.run(&["user", "add", "shop", "--keys", "shop:*", "--output", &user])?;
    old.shell(1, "kv set shop:a 1")?;
    old.run(&["backup", &file])?;
    old.run(&["down"])?;
    let key = old.folder().join("keys/master").to_string_lossy().into_owned();

    let mut site = found_with(world, &["--key", &key])?;
    let refusal = connect(&site, 1)
        .and_then(|mut it| resp::set(&mut it, "a", "b"))
        .err()
        .context("it is open")?;
    ensure!(format!("{refusal:#}").contains("TLS"), "{refusal:#}");
    let blind =
        site.on_laptop(|| Ok(site.command(&["status"]).env_remove("COTERIE_CA").output()?))?;
    ensure!(program::text(&blind).contains("--ca-file"), "{}", program::text(&blind));
    site.expect(&["restore", &file], false, "--key")?;
    site.expect(&["restore", &file, "--key", &key], true, "restored and verified")?;
    site.expect(&["backup", &site.path("again")], false, "--key")?;
    site.expect(
        &["backup", &site.path("again"), "--force", "--key", &key],
        true,
        "encrypted and signed",
    )?;
    site.expect(
        &["run", SERVER, "--name", "web", "--port", "8080", "--user", "shop"],
        true,
        "is running",
    )?;
    let mut curl = Command::new("curl");
    curl.current_dir(&user)
        .args("-fsS --noproxy * --cacert ca.pem --cert cert.pem --key key.pem".split(' '));
    curl.arg(format!("https://{}:80/v1/kv/shop:a", site.address(2)));
    ensure!(site.on_laptop(|| program::run(&mut curl))? == "1", "the user does not get its key");
    site.expect(
        &["user", "add", "till", "--keys", "till:*", "--output", &site.path("till")],
        true,
        "redis-cli",
    )?;
    let variables = fs::read_to_string(site.path("till/env"))?;
    let is_named = |node| variables.contains(&format!("@{}:6379\n", site.address(node)));
    ensure!(NODES.into_iter().any(is_named), "REDIS_URL does not name a node");
    replace_master_key(&mut site, &key)?;
    site.expect(
        &["restore", &file, "--key", &site.path("export/keys/master")],
        false,
        "restore into a new one",
    )
    .map(drop)
}

/// The user data keeps the old keys, so the nodes must have the new ones on their disks.
fn replace_master_key(site: &mut Site, key: &str) -> Result<()> {
    site.expect(&["key", "rotate"], false, "--key")?;
    for step in ["rotate", "retire"] {
        site.expect(&["key", step, "--key", key], true, "the master key")?;
        fs::write(site.path("ca.pem"), site.expect(&["ca"], true, "CERTIFICATE")?)?;
    }
    NODES.into_iter().try_for_each(|node| start(site, node))?;
    site.await_health(&NODES)?;
    let (more, old) = (site.path("more"), site.path("export/keys/master"));
    let words = ["export", "cloud", &more, "--node", "node4.test", "--image", IMAGE, "--key"];
    site.expect(&[&words[..], &[&old]].concat(), false, "the cluster has the master key")?;
    site.expect(&[&words[..], &[key]].concat(), true, "node-4")?;
    site.install(4, "more", 4)?;
    start(site, 4)?;
    site.await_health(&[1, 2, 3, 4]).map(drop)
}
