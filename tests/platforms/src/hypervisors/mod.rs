//! What other hypervisors do differently, as far as QEMU can imitate it: see docs/reference/hypervisors.md.

pub mod boot_disk;
pub mod buttons;
pub mod credentials;
pub mod dhcp;
mod guest;
pub mod kvm;
pub mod lone;
pub mod machines;
pub mod manual;
pub mod paths;
pub mod reconfiguring;
pub mod recovery;
pub mod routed;
mod saved;
pub mod site;
pub mod upgrading;
pub mod watchdog;

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, program, resp};
use linux_loader::loader::elf::{Elf, PvhBootCapability};
use linux_loader::loader::{KernelLoader, KernelLoaderResult};
use runner::World;
use serde_json::json;
use vm_memory::{GuestAddress, GuestMemoryMmap};

use lone::{IMAGE, Lone, Model};

pub use saved::{leader_saved, read_by_lease};

const Q35: Model<'_> =
    Model { board: "q35", options: "", words: "", devices: "", disk: "", clients: "" };
/// Neither ACPI nor a real-time clock.
const BARE: Model<'_> = Model { board: "microvm,acpi=off,rtc=off", ..Q35 };
const LARGE_SECTORS: &str = ",logical_block_size=4096,physical_block_size=4096";
/// The first key pair of RFC 8032, section 7.1.
const SECRET_KEY: &str = "9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60";
const PUBLIC_KEY: &str = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a";

/// The exit status of QEMU when this byte is written to an `isa-debug-exit`, which here stands in for the
/// device that another hypervisor has at that port.
const fn status_after(byte: u8) -> i32 {
    (2 * byte as i32 + 1) & 0xff
}

/// Loads the image with the library that Firecracker and Cloud Hypervisor use, and with their arguments.
fn load() -> Result<KernelLoaderResult> {
    let memory = GuestMemoryMmap::<()>::from_ranges(&[(GuestAddress(0), 32 << 20)])?;
    let loaded = Elf::load(&memory, None, &mut File::open(IMAGE)?, Some(GuestAddress(1 << 20)))?;
    let has_pvh = matches!(loaded.pvh_boot_cap, PvhBootCapability::PvhEntryPresent(_));
    ensure!(has_pvh, "the loader finds no PVH entry");
    Ok(loaded)
}

/// Builds `linux_boot.s` for an image with this entry point, as the file `loader`.
fn build_loader(folder: &Path, entry: GuestAddress) -> Result<()> {
    fs::write(folder.join("loader.s"), include_str!("linux_boot.s"))?;
    let link = "ld -N --no-warn-rwx-segments -Ttext=0x100000 --section-start=.note.Xen=0x110000";
    let link = format!("{link} --defsym image={:#x} loader.o -o loader", entry.0);
    for line in ["as loader.s -o loader.o", &link] {
        let (name, words) = line.split_once(' ').context("no arguments")?;
        program::run(Command::new(name).args(words.split(' ')).current_dir(folder))?;
    }
    Ok(())
}

/// Writes the file `keys`, for a ledger that only node 1 signs.
fn write_keys(folder: &Path) -> Result<()> {
    let keys =
        hex::decode(format!("{SECRET_KEY}01000100{PUBLIC_KEY}")).map_err(anyhow::Error::msg)?;
    Ok(fs::write(folder.join("keys"), keys)?)
}

fn expect_ledger(cluster: &Cluster) -> Result<()> {
    cluster.json(1, "/v1/ledger").map(drop).context("it has not found its keys")
}

/// Linux's boot protocol, no real-time clock, foreign words, keys without `fw_cfg`, and a reset to end.
pub fn like_firecracker(world: &mut World) -> Result<()> {
    let cluster = world.cluster()?;
    let folder = Lone::prepare(&cluster)?;
    write_keys(&folder)?;
    build_loader(&folder, load()?.kernel_load)?;
    let words = "reboot=k pci=off root=/dev/vda rw coterie.wall_ms=4000000000000";
    let keyboard = "-device isa-debug-exit,iobase=0x64,iosize=1";
    let options = &format!("{keyboard} -initrd keys -kernel loader -device loader,file=image");
    let machine = Lone::start(&cluster, Model { options, words, ..BARE })?;
    machine.expect_start(1)?;
    expect_ledger(&cluster)?;
    let (seconds, _): (u64, u64) = redis::cmd("TIME").query(&mut cluster.redis(1)?)?;
    ensure!((4_000_000_000..4_000_000_100).contains(&seconds), "the date is {seconds}");
    machine.expect_power_off(status_after(0xfe))?;

    // By PVH. Nothing would tell this machine that it was restored.
    let words = "coterie.reads=lease coterie.clock=continuous";
    let machine = Lone::start(&cluster, Model { words, ..BARE })?;
    machine.expect_start(2)?;
    ensure!(machine.printed().contains("reads do not use the lease"), "{}", machine.printed());
    drop(machine);

    // A node that cannot run says why, and ends as well.
    fs::write(folder.join("long"), [1; 1 << 20])?;
    for (more, reason) in [("-initrd long", "keys is too long"), ("-M pit=off", "has no clock")] {
        let options = &format!("{more} -device isa-debug-exit,iobase=0x600,iosize=1");
        let mut machine = Lone::start(&cluster, Model { options, ..BARE })?;
        machine.expect_end(status_after(0x34))?;
        ensure!(machine.printed().contains(reason), "not '{reason}': {}", machine.printed());
    }
    Ok(())
}

/// Registers above 4 GiB, platform addresses, sectors of 4 KiB, and a sleep register at port 0x600.
pub fn like_cloud_hypervisor(world: &mut World) -> Result<()> {
    let cluster = world.cluster()?;
    write_keys(&Lone::prepare(&cluster)?)?;
    // A device that does not fit below 4 GiB makes the firmware move all 64-bit BARs. Shared memory has small
    // pages, as with local machines: a host may take longer than an election to provide 4 GiB of huge ones.
    let options = "-m 4096 -object memory-backend-memfd,id=m,size=4096M,share=on -M memory-backend=m \
                   -device pci-testdev,membar=4G -initrd keys";
    let model = Model { options, devices: ",iommu_platform=on", disk: LARGE_SECTORS, ..Q35 };
    let machine = Lone::start(&cluster, model)?;
    machine.expect_start(1)?;
    expect_ledger(&cluster)?;
    let high = virtio_bars_above_4_gib(&machine)?;
    ensure!(high == 3, "{high} of three devices have registers above 4 GiB");
    let values = || (0..40).map(|number| (number.to_string(), "x".repeat(number * number * 50)));
    let mut connection = cluster.redis(1)?;
    values().try_for_each(|(key, value)| resp::set(&mut connection, &key, &value))?;
    // It is killed. The format of the disk does not depend on the size of its sectors.
    drop(machine);
    let options = "-device isa-debug-exit,iobase=0x600,iosize=1 -initrd keys";
    for (count, disk) in [(2, ""), (3, LARGE_SECTORS)] {
        let machine = Lone::start(&cluster, Model { options, disk, ..BARE })?;
        machine.expect_start(count)?;
        values().try_for_each(|(key, value)| cluster.expect(&[1], &key, &value))?;
        machine.expect_power_off(status_after(0x34))?;
    }
    Ok(())
}

fn virtio_bars_above_4_gib(machine: &Lone<'_>) -> Result<usize> {
    let buses = machine.monitor()?.execute("query-pci", json!({}))?;
    let devices = buses[0]["devices"].as_array().context("no PCI devices")?;
    let virtio = devices.iter().filter(|device| device["id"]["vendor"] == 0x1af4);
    let bars = virtio.filter_map(|device| device["regions"].as_array()).flatten();
    Ok(bars.filter(|bar| bar["address"].as_u64() >= Some(1 << 32)).count())
}
