//! Clusters of a single node: settings and disks that end the boot, and a move to another machine type.

use std::fs;

use anyhow::{Result, ensure};
use block::SECTOR_BYTES;
use harness::machine::Machine;
use harness::{Cluster, resp};
use store::anatomy::Anatomy;

use super::World;

/// Exit statuses of the image (`Exit` in `unikernel/platform`).
pub(super) const BAD_SETTING: i32 = 33;
const BAD_DISK: i32 = 37;

/// Boots the machine in the folder of this node, and checks its exit status and error message.
pub(super) fn expect_end(
    cluster: &Cluster,
    node: u16,
    machine: &Machine,
    status: i32,
    reason: &str,
) -> Result<()> {
    let before = cluster.serial_log(node)?.len();
    let ended = machine.run()?;
    ensure!(ended.code() == Some(status), "the boot ended with {ended}, not {status}");
    let printed = cluster.serial_log(node)?.split_off(before);
    println!("it said: {}", printed.trim());
    ensure!(printed.contains(reason), "it does not say '{reason}'");
    Ok(())
}

/// Invalid settings and a damaged hard state end the boot with an exit status and an error message.
pub fn refusals(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--nodes", "1", "--disk-size", "16"])?;
    let good = Machine::of(cluster.pid(1)?)?;
    cluster.control("stop", 1)?;
    empty_disk(&cluster, &good)?;
    for (text, with, reason) in [
        ("coterie.id=1", "coterie.id=1 coterie.colour=red", "unknown setting 'coterie.colour=red'"),
        ("coterie.id=1", "coterie.id=1 coterie.reads=lease", "needs a clock that goes on"),
        ("coterie.id=1", "coterie.id=0", "bad setting 'coterie.id=0'"),
        ("coterie.peers=1", "coterie.peers=2,3", "coterie.peers does not list this node"),
        ("coterie.peers=1", "coterie.join=1", "coterie.join names this node"),
        ("coterie.peers=1", "", "exactly one of 'coterie.peers"),
        ("coterie.id=1 ", "", "setting 'coterie.id=…' is missing"),
    ] {
        let mut bad = good.clone();
        bad.replace(text, with)?;
        expect_end(&cluster, 1, &bad, BAD_SETTING, reason)?;
    }
    corrupt_hard_state(&cluster)?;
    expect_end(&cluster, 1, &good, BAD_DISK, "the hard state is damaged")
}

/// An empty disk is refused without `coterie.format=yes`, because the node may have lost its data.
fn empty_disk(cluster: &Cluster, good: &Machine) -> Result<()> {
    let mut empty = good.clone();
    empty.replace("coterie.format=yes ", "")?;
    empty.replace("node-1/disk.img", "node-1/empty.img")?;
    fs::File::create(cluster.folder().join("node-1/empty.img"))?.set_len(16 << 20)?;
    expect_end(cluster, 1, &empty, BAD_DISK, "the disk is empty")
}

/// Overwrites both hard states and their copies.
fn corrupt_hard_state(cluster: &Cluster) -> Result<()> {
    let path = cluster.disk(1);
    let mut image = fs::read(&path)?;
    let anatomy = Anatomy::new((image.len() / SECTOR_BYTES) as u64)?;
    for sector in anatomy.hard_state_sectors().into_iter().flatten() {
        let start = sector as usize * SECTOR_BYTES;
        image[start..start + SECTOR_BYTES].fill(0xa5);
    }
    fs::write(path, image)?;
    Ok(())
}

/// A disk that was written on one machine type can be used on another.
pub fn moved(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--nodes", "1"])?;
    resp::set(&mut cluster.redis(1)?, "greeting", "hello")?;
    let _: u64 = redis::cmd("INCR").arg("counter").query(&mut cluster.redis(1)?)?;
    cluster.control("kill", 1)?;
    cluster.up(&["--machine", "microvm"])?;
    cluster.expect(&[1], "greeting", "hello")?;
    let count: u64 = redis::cmd("INCR").arg("counter").query(&mut cluster.redis(1)?)?;
    ensure!(count == 2, "the counter is {count}");
    let role = cluster.raft(1)?["role"].clone();
    ensure!(role == "leader", "the only node is a {role}");
    Ok(())
}

/// A node that cannot tell that it is emulated uses the processor's instructions for checksums and digests.
/// Each way of computing them accepts what the other has stored.
pub fn instructions(world: &mut World) -> Result<()> {
    let cluster =
        world.boot(&["--nodes", "1", "--accel", "tcg", "--net", "socket", "--clients", "user"])?;
    let store = |key: &str| {
        cluster.write(1, key, "value")?;
        cluster.append(1, key)
    };
    store("tables")?;
    let mut disguised = Machine::of(cluster.pid(1)?)?;
    disguised.add(&["-global", "x86_64-cpu.tcg-cpuid=off", "-d", "in_asm", "-D", "code.log"]);
    cluster.control("stop", 1)?;
    let mut qemu = disguised.start()?;
    store("instructions")?;
    cluster.expect(&[1], "tables", "value")?;
    cluster.control("stop", 1)?;
    qemu.wait()?;
    let code = fs::read_to_string(cluster.folder().join("code.log"))?;
    ensure!(code.contains(" crc32q "), "the instruction for CRC-32C has not run");
    // QEMU 7.2 does not emulate them.
    println!("the SHA extensions have run: {}", code.contains(" sha256rnds2 "));
    super::audit::verdict(&cluster, 1, 0)?;
    cluster.control("start", 1)?;
    cluster.expect(&[1], "instructions", "value")
}
