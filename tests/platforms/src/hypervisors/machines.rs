//! Machines as hypervisors and providers make them: other processors, more disks, more memory.

use std::fs::{self, File};

use anyhow::{Result, ensure};
use harness::resp;

use launcher::machines::machine::EXIT_DEVICE;

use super::lone::{Lone, Model};
use super::{BARE, Q35, World, status_after};

/// The portable types of Proxmox VE: `kvm64`, `x86-64-v2-AES` and `x86-64-v3`. None has RDRAND or FSGSBASE.
const PORTABLE: [&str; 3] = [
    "kvm64",
    "qemu64,+aes,+popcnt,+pni,+sse4.1,+sse4.2,+ssse3",
    "qemu64,+aes,+popcnt,+pni,+sse4.1,+sse4.2,+ssse3,+avx,+avx2,+bmi1,+bmi2,+f16c,+fma,+abm,+movbe,+xsave",
];

/// Checks that the node stops for lack of a device, and says why.
fn expect_refusal(cluster: &harness::Cluster, model: Model<'_>, reason: &str) -> Result<()> {
    let options = &format!("{} -device {EXIT_DEVICE}", model.options);
    let mut machine = Lone::start(cluster, Model { options, ..model })?;
    machine.expect_end(status_after(17))?;
    ensure!(machine.printed().contains(reason), "not '{reason}': {}", machine.printed());
    Ok(())
}

/// Every processor works if there is a source of random numbers, and none does without.
pub fn processors(world: &mut World) -> Result<()> {
    let cluster = world.cluster()?;
    let folder = Lone::prepare(&cluster)?;
    nix::unistd::mkfifo(&folder.join("silent"), nix::sys::stat::Mode::S_IRWXU)?;
    let _writer = File::options().read(true).write(true).open(folder.join("silent"))?;
    let from = |file| {
        format!("-object rng-random,id=source,filename={file} -device virtio-rng-pci,rng=source")
    };
    for source in [String::new(), from("/dev/zero"), from("silent")] {
        let options = &format!("-cpu max,-rdseed,-rdrand {source}");
        expect_refusal(&cluster, Model { options, ..Q35 }, "add a virtio-rng device")?;
    }
    let portable = PORTABLE.map(|model| format!("-cpu {model} -device virtio-rng-pci"));
    let others = [
        "-cpu kvm64 -device virtio-rng-pci,max-bytes=5,period=20",
        "-cpu max,-rdseed",
        &from("/dev/zero"),
        "-smp 24,sockets=24",
        "-smp 2,sockets=32,cores=1,maxcpus=32",
    ];
    for (count, options) in (1..).zip(portable.iter().map(String::as_str).chain(others)) {
        Lone::start(&cluster, Model { options, ..Q35 })?.expect_start(count)?;
    }
    Ok(())
}

/// A node starts the processors that any kind of table lists, up to its limits.
pub fn many_processors(world: &mut World) -> Result<()> {
    let cluster = world.cluster()?;
    Lone::prepare(&cluster)?;
    let machines = [
        (Model { options: "-smp 4", ..Q35 }, 4),
        (Model { options: "-smp 6,sockets=2,cores=3", ..Q35 }, 6),
        (Model { options: "-smp 2,sockets=32,cores=1,maxcpus=32", ..Q35 }, 2),
        (Model { options: "-smp 2 -cpu kvm64 -device virtio-rng-pci", ..Q35 }, 2),
        (Model { options: "-smp 8", words: "coterie.processors=3", ..Q35 }, 3),
        (Model { options: "-smp 2", board: "pc", ..Q35 }, 2),
        (Model { options: "-smp 3", board: "microvm", ..Q35 }, 3),
        (Model { options: "-smp 3,sockets=3", ..BARE }, 3),
        (Model { options: "-smp 64 -m 256", ..Q35 }, 64),
        (Model { options: "-smp 100 -m 256", ..Q35 }, 64),
    ];
    for (count, (model, expected)) in (1..).zip(machines) {
        let machine = Lone::start(&cluster, model)?;
        machine.expect_start(count)?;
        let found = cluster.metric(1, "coterie_processors")?;
        ensure!(
            found == expected,
            "{found} processors instead of {expected}: {}",
            machine.printed()
        );
    }
    let machine = Lone::start(&cluster, Model { options: "-smp 64", ..Q35 })?;
    machine.expect_start(machines.len() as u64 + 1)?;
    let unused = 64 - cluster.metric(1, "coterie_processors")?;
    let advice = format!("{unused} of the processors are not used: give the machine more memory");
    ensure!(machine.printed().contains(&advice), "not '{advice}': {}", machine.printed());
    machine.expect_power_off(0)
}

/// The node finds its disk among others wherever it is, writes to no other, and ignores words for Linux.
pub fn disks(world: &mut World) -> Result<()> {
    let cluster = world.cluster()?;
    let folder = Lone::prepare(&cluster)?;
    let others = [("seed", vec![0; 1 << 20]), ("tiny", vec![0; 512]), ("used", vec![7; 32 << 20])];
    let others = [&others[..], &[("empty", vec![0; 64 << 20])]].concat();
    others.iter().try_for_each(|(name, bytes)| fs::write(folder.join(name), bytes))?;
    let disk = |name: &str, slot: u8, more: &str| {
        format!(
            "-drive file={name},format=raw,if=none,id={name}{more} \
             -device virtio-blk-pci,drive={name},addr={slot} "
        )
    };
    let before = disk("seed", 5, ",readonly=on") + &disk("tiny", 6, "") + &disk("used", 7, "");
    let words = "BOOT_IMAGE=/boot/coterie quiet ip=dhcp nomodule";
    // At first the node's disk is the first empty one.
    for (count, slot) in [(1, 12), (2, 8)] {
        let options = &(before.clone() + &disk("empty", slot, ""));
        Lone::start(&cluster, Model { options, words, disk: ",addr=10", ..Q35 })?
            .expect_start(count)?;
    }
    for (name, bytes) in others {
        ensure!(fs::read(folder.join(name))? == bytes, "the disk '{name}' was changed");
    }
    fs::copy(folder.join("disk.img"), folder.join("copy"))?;
    expect_refusal(&cluster, Model { options: &disk("copy", 8, ""), ..Q35 }, "two disks have data")
}

/// A node uses the memory on both sides of the hole for devices.
pub fn much_memory(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--nodes", "1", "--memory", "6144", "--disk-size", "32768"])?;
    let mut connection = cluster.redis(1)?;
    let values =
        || (0..100).map(|number| (number.to_string(), format!("{number} ").repeat(50_000)));
    values().try_for_each(|(key, value)| resp::set(&mut connection, &key, &value))?;
    cluster.control("kill", 1)?;
    cluster.control("start", 1)?;
    values().try_for_each(|(key, value)| cluster.expect(&[1], &key, &value))?;
    let capacity = resp::capacity(&mut cluster.redis(1)?)?;
    ensure!(capacity > 4 << 30, "it stores only {capacity} bytes");
    Ok(())
}

/// A node is elected although each write of its disk takes longer than an election timeout.
pub fn slow_disk(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    let leader = cluster.leader(None)?;
    (1..=3).try_for_each(|node| cluster.limit_disk(node, 2))?;
    cluster.control("kill", leader)?;
    cluster.write(cluster.leader(Some(leader))?, "x", "slowly")
}
