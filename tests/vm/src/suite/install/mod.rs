//! The installed command: from the packages of `scripts/package`, and from `cargo install`.

mod account;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::program::text;
use harness::tcp;
use serde_json::Value;

use super::{NODES, World, gateway, require};
use account::{Account, succeeded};

const SIZE_MAX: u64 = 12 << 20;

/// Packs what is built, and uses it as a user would.
pub fn package(world: &mut World) -> Result<()> {
    require(
        Command::new("dpkg-shlibdeps").arg("--version").output().is_ok(),
        "dpkg-dev: run scripts/setup --package",
    )?;
    let mut account = Account::new(world.cluster()?)?;
    let program = install(&account, [Path::new("."); 2], "--quick")?;
    first_use(&account)?;
    stack_traces(&account)?;
    newer_version(&mut account, &program)?;
    cluster_of_a_checkout(&account, &program)?;
    account.remove()?;
    Ok(())
}

/// Two clones in different places give the same packages.
pub fn reproducible(world: &mut World) -> Result<()> {
    let account = Account::new(world.cluster()?)?;
    let clones = ["one", "another clone"].map(|name| account.folder.join(name));
    for clone in &clones {
        run(Command::new("git").args(["clone", "--quiet", "."]).arg(clone))?;
    }
    install(&account, [&clones[0], &clones[1]], "")?;
    first_use(&account)?;
    account.remove()?;
    Ok(())
}

/// `cargo install --git` builds the latest commit with its image.
pub fn with_cargo(world: &mut World) -> Result<()> {
    let account = Account::new(world.cluster()?)?;
    let (url, root) = (format!("file://{}", std::env::current_dir()?.display()), &account.folder);
    let mut cargo = Command::new("cargo");
    cargo.args(["install", "--git", &url, "coterie", "--root"]).arg(root).current_dir(root);
    // `cargo run` passes it on from the configuration of the checkout.
    run(cargo.env_remove("COTERIE_IMAGE"))?;
    account.provide(&root.join("bin/coterie"))?;
    first_use(&account)?;
    stack_traces(&account)?;
    account.remove()?;
    Ok(())
}

fn run(command: &mut Command) -> Result<String> {
    println!("$ {command:?}");
    succeeded(command.output()?)
}

/// Builds the packages in both checkouts, checks them, and unpacks them. Returns the program.
fn install(account: &Account, checkouts: [&Path; 2], options: &str) -> Result<PathBuf> {
    let folder = &account.folder;
    let mut built = Vec::new();
    for (checkout, (umask, zone)) in checkouts.iter().zip([("022", "UTC"), ("077", "Asia/Tokyo")]) {
        let line = format!("umask {umask} && exec scripts/package {options} --output \"$0\"");
        let mut shell = Command::new("sh");
        shell.args(["-c", &line]).arg(folder.join(umask)).env("TZ", zone).current_dir(checkout);
        run(&mut shell)?;
        built.push(fs::read_to_string(folder.join(umask).join("SHA256SUMS"))?);
    }
    ensure!(built[0] == built[1], "the builds differ: {built:#?}");
    let packages = folder.join("022");
    run(Command::new("sha256sum").args(["--check", "SHA256SUMS"]).current_dir(&packages))?;
    let files: Vec<_> = built[0].split_whitespace().skip(1).step_by(2).collect();
    let [deb, tarball] = [0, 1].map(|at| packages.join(files.get(at).unwrap_or(&"missing")));
    ensure!(deb.metadata()?.len() <= SIZE_MAX, "the package is too large");
    let depends = run(Command::new("dpkg-deb").arg("--field").arg(&deb).arg("Depends"))?;
    ensure!(depends.contains("libc6") && depends.contains("qemu-system-x86"), "{depends}");
    run(Command::new("apt-get")
        .args(["install", "--simulate", "--no-install-recommends"])
        .arg(&deb))?;

    run(Command::new("dpkg-deb").arg("--extract").args([&deb, &folder.join("root")]))?;
    let mut tar = Command::new("tar");
    run(tar.args(["-x", "--strip-components=1", "-f"]).arg(tarball).current_dir(folder))?;
    let usr = folder.join("root/usr");
    for file in ["bin/coterie", "share/man/man1/coterie.1.gz", "share/doc/coterie/copyright"] {
        ensure!(fs::read(usr.join(file))? == fs::read(folder.join(file))?, "{file} differs");
    }
    let licences =
        run(Command::new("zcat").arg(usr.join("share/doc/coterie/third-party-licenses.gz")))?;
    for expected in ["= hermit-kernel 0.", "= smoltcp 0.", "= ureq 3.", "Redistribution and use"] {
        ensure!(licences.contains(expected), "the licences lack '{expected}'");
    }
    let program = usr.join("bin/coterie");
    account.provide(&program)?;
    let version = run(Command::new("dpkg-deb").arg("--field").arg(&deb).arg("Version"))?;
    let printed = account.run(&["--version"])?;
    ensure!(printed.starts_with(&format!("coterie {} (image ", version.trim())), "{printed}");
    Ok(program)
}

/// The checks of `doctor` that are errors.
fn errors(account: &Account, options: &[&str]) -> Result<Vec<Value>> {
    let output = account.attempt(&[&["doctor", "--json"], options].concat())?;
    let report: Value = serde_json::from_slice(&output.stdout)?;
    let mut checks = report["checks"].as_array().context("no checks")?.clone();
    checks.retain(|check| check["status"] == "error");
    ensure!(report["ready"] == checks.is_empty() && output.status.success() == checks.is_empty());
    Ok(checks)
}

/// The command says what is missing. Once that is there, a cluster serves.
fn first_use(account: &Account) -> Result<()> {
    let found = errors(account, &[])?;
    let fix = "sudo apt-get install qemu-system-x86";
    ensure!(found.len() == 1 && found[0]["fix"] == fix, "without QEMU: {found:?}");
    let refusal = account.attempt(&["up"])?;
    ensure!(refusal.status.code() == Some(1) && text(&refusal).contains(fix), "up without QEMU");
    ensure!(!account.clusters().exists(), "files were created in vain");

    account.provide_from_host("qemu-system-x86_64")?;
    let found = errors(account, &["--state", "/var/lib/coterie-of-a-test"])?;
    let fix = found.first().and_then(|check| check["fix"].as_str()).unwrap_or_default();
    ensure!(fix.starts_with("sudo install -d -o "), "without permission: {found:?}");
    let refusal = text(&account.attempt(&["up", "--adversary"])?);
    ensure!(refusal.contains("in a checkout"), "the test image: {refusal}");

    let printed = account.up()?;
    let shell = format!(" coterie --name {} shell ", account.cluster.name);
    ensure!(printed.contains(&shell) && !printed.contains("scripts/"), "up says: {printed}");
    account.cluster.write(1, "greeting", "hello")?;
    account.cluster.expect(&NODES, "greeting", "hello")?;
    ensure!(errors(account, &[])?.is_empty(), "the ports of a running cluster are its own");
    Ok(())
}

/// The names of the image's functions are installed, too.
fn stack_traces(account: &Account) -> Result<()> {
    account.provide_from_host("addr2line")?;
    tcp::exchange(account.cluster.resp_port(1), b"INCR greeting\r\n", "not an integer")?;
    let list = account.run(&["trace"])?;
    let line = list.lines().find(|line| line.contains("INCR")).context("no trace of the INCR")?;
    let tree = account.run(&["trace", &line[..32]])?;
    ensure!(tree.contains("node::") && !tree.contains("at 0x"), "no functions in: {tree}");
    Ok(())
}

fn description(account: &Account) -> Result<(PathBuf, Value)> {
    let path = account.clusters().join(&account.cluster.name).join("cluster.json");
    let description = serde_json::from_slice(&fs::read(&path)?)?;
    Ok((path, description))
}

fn image(account: &Account) -> Result<PathBuf> {
    Ok(description(account)?.1["image"].as_str().context("no image")?.into())
}

/// Replaces the program by one whose image differs in an unused byte of the ELF header.
fn replace(program: &Path, image: &Path) -> Result<()> {
    let (mut bytes, image) = (fs::read(program)?, fs::read(image)?);
    let start = bytes.windows(256).position(|window| window == &image[..256]);
    bytes[start.context("the program does not contain its image")? + 15] ^= 1;
    let new = program.with_extension("new");
    fs::write(&new, bytes)?;
    fs::set_permissions(&new, program.metadata()?.permissions())?;
    Ok(fs::rename(new, program)?)
}

/// Another version is installed. The cluster keeps its image until it is upgraded, also if it is moved.
fn newer_version(account: &mut Account, program: &Path) -> Result<()> {
    let old = image(account)?;
    replace(program, &old)?;
    gateway::survives_its_switch(&account.cluster).context("a supervisor without its file")?;
    account.run(&["down"])?;
    let moved = account.home().join("moved");
    fs::rename(account.clusters(), &moved)?;
    account.state = Some(moved);
    // The suggested command names the directory.
    let refusal = text(&account.attempt(&["ps"])?);
    let up = refusal.split_once(" with '").and_then(|(_, rest)| rest.rsplit_once('\''));
    let printed = account.enter(up.with_context(|| format!("no command in: {refusal}"))?.0)?;
    ensure!(printed.contains("keeps the image of another version"), "up says: {printed}");
    ensure!(image(account)?.file_name() == old.file_name(), "the image was replaced");
    account.run(&["upgrade"])?;
    ensure!(image(account)?.file_name() != old.file_name(), "the upgrade has kept the image");
    account.cluster.expect(&NODES, "greeting", "hello")
}

/// A cluster that has booted the image of its checkout gets that of the program, and keeps it.
fn cluster_of_a_checkout(account: &Account, program: &Path) -> Result<()> {
    account.run(&["down"])?;
    let folder = format!("moved/{}", account.cluster.name);
    account
        .enter(&format!("coterie audit {folder}/node-1/disk.img --keys {folder}/keys/public"))?;
    let (old, (path, mut description)) = (image(account)?, description(account)?);
    replace(program, &old)?;
    description["image"] = "target/coterie-node".into();
    fs::write(path, description.to_string())?;
    account.up()?;
    let new = image(account)?;
    ensure!(new != old && new.parent() == old.parent(), "the image is {}", new.display());
    account.cluster.expect(&NODES, "greeting", "hello")
}
