//! The requests of a hypervisor to shut down.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::leftovers;
use harness::threads::{self, Stop};
use harness::{Cluster, ELECTION_WITHIN, qmp, wait};
use hostkit::clock;
use serde_json::json;

use super::lone::{Lone, Model};
use super::{Q35, World};

/// The power button ends each kind of machine with ACPI, and Ctrl-Alt-Del restarts a node.
pub fn of_boards(world: &mut World) -> Result<()> {
    let cluster = world.cluster()?;
    Lone::prepare(&cluster)?;
    for (count, board) in (1..).zip(["q35", "pc", "microvm"]) {
        let mut machine = Lone::start(&cluster, Model { board, ..Q35 })?;
        machine.expect_start(count)?;
        machine.monitor()?.execute("system_powerdown", json!({}))?;
        machine.expect_end(0)?;
        ensure!(machine.printed().contains("stopping at the request"), "{}", machine.printed());
    }
    let mut machine = Lone::start(&cluster, Model { options: "-no-reboot", ..Q35 })?;
    machine.expect_start(4)?;
    let mut monitor = machine.monitor()?;
    for keys in [["ctrl", "shift", "delete"], ["ctrl", "alt", "delete"]] {
        machine.expect_start(if keys[1] == "shift" { 5 } else { 6 })?;
        let keys = keys.map(|key| json!({ "type": "qcode", "data": key }));
        monitor.execute("send-key", json!({ "keys": keys }))?;
        wait::sleep(Duration::from_millis(500))?;
    }
    machine.expect_end(0)?;
    ensure!(machine.printed().contains("restarting at the request"), "{}", machine.printed());
    Ok(())
}

/// A node powers off by the register that the tables name. At the usual ports of other machines there are
/// traps, which end QEMU with another status.
pub fn by_tables(world: &mut World) -> Result<()> {
    let cluster = world.cluster()?;
    Lone::prepare(&cluster)?;
    let boards: [(_, &[u16]); 3] =
        [("q35", &[0xb004]), ("pc", &[0xb004]), ("microvm", &[0x600, 0x604, 0xb004])];
    for (count, (board, ports)) in (1..).zip(boards) {
        let trap = |port| format!("-device isa-debug-exit,iobase={port},iosize=2 ");
        let options = &String::from_iter(ports.iter().map(trap));
        let machine = Lone::start(&cluster, Model { board, options, ..Q35 })?;
        machine.expect_start(count)?;
        machine.expect_power_off(0)?;
    }
    Ok(())
}

/// A leader under load hands over before it powers off, and no write fails.
pub fn of_leader(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    let leader = cluster.leader(None)?;
    let (process, follower) = (cluster.pid(leader)?, leader % 3 + 1);
    let mut monitor = qmp::monitor(&cluster, leader)?;
    let write = |writer, stop: &Stop| longest_gap(&cluster, follower, writer, stop);
    let ((), gaps) = threads::during(0..4, write, || {
        wait::sleep(Duration::from_secs(1))?;
        monitor.execute("system_powerdown", json!({}))?;
        wait::until("it powers off", ELECTION_WITHIN, || {
            Ok(!leftovers::is_alive(process.as_raw().cast_unsigned()))
        })?;
        wait::sleep(Duration::from_secs(1))
    })?;
    println!("the longest gaps between writes: {gaps:?}");
    let printed = cluster.serial_log(leader)?;
    let (_, farewell) =
        printed.split_once("stopping at the request").context("it has not said why")?;
    ensure!(farewell.contains("transferring leadership"), "it has not handed over: {farewell}");
    ensure!(cluster.machines()?.len() == 2, "it was started again");
    Ok(())
}

fn longest_gap(cluster: &Cluster, node: u16, writer: u16, stop: &Stop) -> Result<Duration> {
    let mut connection = cluster.redis(node)?;
    let mut longest = Duration::ZERO;
    for count in (1..).take_while(|_| !stop.is_set()) {
        let started = clock::now();
        let value: u64 = redis::cmd("INCR").arg(writer).query(&mut connection)?;
        ensure!(value == count, "increment {count} has returned {value}");
        longest = longest.max(started.elapsed());
    }
    Ok(longest)
}
