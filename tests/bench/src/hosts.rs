//! Nodes as ordinary virtual machines: their disk, their first start, and their power button.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{Program, program, resp, wait};
use hostkit::{clock, image};
use launcher::creation::Options;
use launcher::host::qmp::Monitor;
use launcher::layout;
use launcher::network::Bridge;
use serde_json::json;

use crate::figures::{Figures, median, percentile};
use crate::machines::{self, Testbed};
use crate::{Arguments, load};

const NODES: [u16; 3] = [1, 2, 3];
const TIMEOUT: Duration = Duration::from_secs(60);

/// All figures of `scripts/bench hosts`.
pub fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    if args.selects("boot") {
        boots(figures, args.choose(1, 5))?;
    }
    if args.selects("button") {
        buttons(figures, args.choose(2, 20))?;
    }
    Ok(())
}

fn boots(figures: &mut Figures, runs: usize) -> Result<()> {
    if let Some(obstacle) = Bridge::obstacle() {
        anyhow::bail!("the machines need a bridge: {obstacle}");
    }
    figures.condition(
        "boot",
        format!("3 new nodes of 256 MiB on a bridge, powered on at once, unanimous founding, {runs} times"),
    );
    let bridge = Bridge::make(&format!("coterie-bench-{}", std::process::id()))?;
    let measured = bridge.add_address("192.0.2.254/24").and_then(|()| {
        let (seconds, bytes): (Vec<_>, Vec<_>) =
            (0..runs).map(|_| boot(&bridge)).collect::<Result<_>>()?;
        figures
            .add("disk_image_compressed", median(&bytes) / f64::from(1 << 20), "MiB")
            .at_most(16.0);
        figures.add("power_on_to_first_write_median", median(&seconds), "s").at_most(5.0);
        figures.add("power_on_to_first_write_max", percentile(&seconds, 100.0), "s");
        Ok(())
    });
    bridge.remove();
    measured
}

/// The seconds until the first write, and the size of a disk's file.
fn boot(bridge: &Bridge) -> Result<(f64, f64)> {
    let folder = tempfile::tempdir()?;
    let (export, mut command) =
        (folder.path().join("export"), Command::new(image::root()?.join("scripts/cluster")));
    command.arg("--state").arg(folder.path()).args(["export", "libvirt", "--open"]).arg(&export);
    command.args(["--append", "coterie.founding=unanimous"]);
    program::run(command.args(NODES.map(|node| format!("--node=192.0.2.{node}/24"))))?;
    let disk = |node| export.join(format!("node-{node}/disk.qcow2"));
    let (bytes, started) = (disk(1).metadata()?.len(), clock::now());
    let _machines =
        NODES.iter().map(|node| start(bridge, *node, &disk(*node))).collect::<Result<Vec<_>>>()?;
    let client = redis::Client::open("redis://192.0.2.1")?;
    let write =
        || resp::set(&mut client.get_connection_with_timeout(Duration::from_millis(50))?, "a", "b");
    bridge.within(|| wait::retry("the first write", TIMEOUT, write))?;
    Ok((started.elapsed().as_secs_f64(), bytes as f64))
}

fn start(bridge: &Bridge, node: u16, disk: &Path) -> Result<Program> {
    let line = format!(
        "-M q35 -accel tcg -cpu max -m 256 -nodefaults -no-user-config -display none -serial null \
         -drive file=disk.qcow2,if=virtio -netdev tap,id=net,fd=0 \
         -device virtio-net-pci,netdev=net,romfile=,mac=52:54:00:00:00:0{node}"
    );
    let mut command = Command::new("qemu-system-x86_64");
    command.args(line.split_whitespace()).current_dir(disk.with_file_name(""));
    Ok(Program(command.stdin(Stdio::from(bridge.tap(&format!("node{node}"))?)).spawn()?))
}

/// Ends the leader in both ways, in turns.
fn buttons(figures: &mut Figures, times: usize) -> Result<()> {
    figures.condition(
        "button",
        format!("one client writes at a follower of 3 nodes; {times} times each, in turns"),
    );
    machines::remove_all()?;
    let cluster = machines::boot(machines::NAME, &Options::default())?;
    let (mut pressed, mut stopped) = (Vec::new(), Vec::new());
    for _ in 0..times {
        pressed.push(gap_ms(&cluster, press)?);
        stopped.push(gap_ms(&cluster, |cluster, node| cluster.control("stop", node))?);
    }
    for (name, gaps) in [("power_button", &pressed), ("stop", &stopped)] {
        figures.add(&format!("{name}_gap_median"), median(gaps), "ms");
        figures.add(&format!("{name}_gap_max"), percentile(gaps, 100.0), "ms");
    }
    Ok(())
}

fn press(cluster: &Testbed, node: u16) -> Result<()> {
    let socket = cluster.local.join(layout::qmp_socket(node));
    Monitor::connect(&socket)?.execute("system_powerdown", json!({}))?;
    wait::until("it powers off", TIMEOUT, || Ok(!cluster.local.is_running(node)))?;
    ensure!(
        cluster.serial_log(node)?.contains("stopping at the request"),
        "it has not seen the button"
    );
    Ok(())
}

fn gap_ms(cluster: &Testbed, end: fn(&Testbed, u16) -> Result<()>) -> Result<f64> {
    let leader = machines::leader(cluster)?;
    let gap = load::longest_gap(cluster.resp_port(leader % 3 + 1), || end(cluster, leader))?;
    machines::restart(cluster, leader)?;
    Ok(gap.as_secs_f64() * 1e3)
}
