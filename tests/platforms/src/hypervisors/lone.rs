//! A cluster of one node, on machines that are put together without `scripts/cluster`.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::qmp;
use harness::{Cluster, ELECTION_WITHIN, Program, wait};
use launcher::machines::machine::TRANSLATION_CACHE_MIB;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// The stripped image, as `scripts/image` leaves it.
pub const IMAGE: &str = "target/coterie-node";
const ENDS_WITHIN: Duration = Duration::from_secs(20);

/// What distinguishes a machine from the others.
#[derive(Clone, Copy, Default)]
pub struct Model<'a> {
    /// The value of `-M`.
    pub board: &'a str,
    /// More options of QEMU, separated by spaces.
    pub options: &'a str,
    /// More words for the kernel command line.
    pub words: &'a str,
    /// More properties of all virtio devices, each after a comma.
    pub devices: &'a str,
    /// More properties of the disk, each after a comma.
    pub disk: &'a str,
    /// The `-netdev` of the clients' NIC. If it is empty, the ports of node 1 lead there.
    pub clients: &'a str,
}

/// A running machine, which is killed on drop.
pub struct Lone<'a> {
    cluster: &'a Cluster,
    qemu: Program,
}

impl<'a> Lone<'a> {
    /// Creates the cluster's folder, with the image and an empty disk.
    pub fn prepare(cluster: &Cluster) -> Result<PathBuf> {
        let folder = cluster.folder();
        fs::create_dir_all(&folder)?;
        fs::copy(IMAGE, folder.join("image"))?;
        File::create(folder.join("disk.img"))?.set_len(32 << 20)?;
        Ok(folder)
    }

    /// Starts a machine with that disk, on the ports of the cluster's node 1.
    pub fn start(cluster: &'a Cluster, model: Model<'_>) -> Result<Lone<'a>> {
        let Model { board, options, words, devices, disk, clients } = model;
        let bus = if board.starts_with("microvm") { "device" } else { "pci,disable-legacy=on" };
        let (resp, http) = (cluster.resp_port(1), cluster.http_port(1));
        let forwards =
            format!("hostfwd=tcp:127.0.0.1:{resp}-:6379,hostfwd=tcp:127.0.0.1:{http}-:80");
        let user = format!("user,restrict=on,{forwards}");
        let clients = if clients.is_empty() { &user } else { clients };
        // Of options that are given twice, QEMU takes the last.
        let line = format!(
            "-M {board} -accel tcg,tb-size={TRANSLATION_CACHE_MIB} -cpu max -m 64 -kernel image \
             -nodefaults -no-user-config -display none -serial stdio -qmp unix:qmp.sock,server=on,wait=off \
             -global virtio-mmio.force-legacy=off -global virtio-net-pci.romfile= \
             -drive file=disk.img,format=raw,if=none,id=disk \
             -device virtio-blk-{bus},drive=disk{devices}{disk} \
             -netdev user,id=cluster,restrict=on \
             -device virtio-net-{bus},netdev=cluster,mac=02:77:00:00:00:01{devices} \
             -netdev {clients},id=clients \
             -device virtio-net-{bus},netdev=clients,mac=02:77:01:00:00:01{devices} {options}"
        );
        let settings = format!(
            "coterie.id=1 coterie.cluster=c0ffee coterie.peers=1 coterie.format=yes {words}"
        );
        println!("$ qemu-system-x86_64 {line} -append '{settings}'");
        let mut command = Command::new("qemu-system-x86_64");
        command.args(line.split_whitespace()).args(["-append", &settings]);
        let serial = File::create(cluster.folder().join("serial.log"))?;
        command.current_dir(cluster.folder()).stdin(Stdio::piped()).stdout(serial);
        Ok(Lone { cluster, qemu: Program(command.spawn().context("QEMU")?) })
    }

    /// Its serial output so far.
    pub fn printed(&self) -> String {
        let bytes = fs::read(self.cluster.folder().join("serial.log")).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Waits until it serves, and checks that it is the `count`th machine to do so with this disk.
    pub fn expect_start(&self, count: u64) -> Result<()> {
        let serves = || Ok(self.cluster.raft(1)?["role"] == "leader");
        wait::until("the node leads", ELECTION_WITHIN, serves).with_context(|| self.printed())?;
        let found: u64 = redis::cmd("INCR").arg("starts").query(&mut self.cluster.redis(1)?)?;
        ensure!(found == count, "the disk has seen {found} starts, not {count}");
        Ok(())
    }

    /// Connects to its monitor.
    pub fn monitor(&self) -> Result<qmp::Monitor> {
        qmp::Monitor::connect(&self.cluster.folder().join("qmp.sock"))
    }

    /// Sends a signal to QEMU.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill(Pid::from_raw(self.qemu.0.id().try_into()?), signal)?)
    }

    /// Tells its shell to power off, and checks the exit status of QEMU.
    pub fn expect_power_off(mut self, status: i32) -> Result<()> {
        self.qemu.0.stdin.as_mut().context("no serial port")?.write_all(b"poweroff\n")?;
        self.expect_end(status)
    }

    /// Waits until QEMU exits, and checks its status.
    pub fn expect_end(&mut self, status: i32) -> Result<()> {
        let ended = wait::exit("the machine ends", ENDS_WITHIN, &mut self.qemu.0);
        let ended = ended.with_context(|| self.printed())?;
        ensure!(ended.code() == Some(status), "{ended}, not {status}: {}", self.printed());
        Ok(())
    }
}
