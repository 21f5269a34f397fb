//! A node that hangs restarts, and one that is paused or starved does not. The next run knows why one failed.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, program, wait};
use nix::sys::signal::Signal;
use serde_json::json;

use super::lone::{IMAGE, Lone, Model};
use super::{BARE, Q35, World};

const DEBUGGER: &str = "-gdb unix:gdb.sock,server=on,wait=off";
/// The event loop calls it more than once a second.
const FUNCTION: &str = "read_wall_clock";
/// A jump to itself, in hexadecimal.
const ENDLESS_LOOP: &str = "ebfe";
/// `mov rax, [0x7000_0000_0000]`, where nothing is mapped.
const WILD_READ: &str = "48a10000000000700000";
/// The exit status of QEMU after an exception (`Exit` in `unikernel/platform`).
const EXCEPTION: i32 = 39;
const MESSAGE: &str = "the node hangs at";
/// More than the watchdog takes.
const LONG: Duration = Duration::from_secs(40);
const RESTARTS_WITHIN: Duration = Duration::from_secs(90);

/// The interrupts come from the real-time clock, with the option that libvirt and Proxmox VE have for it.
pub fn by_alarm(world: &mut World) -> Result<()> {
    check(world, Model { options: "-rtc driftfix=slew", ..Q35 })
}

/// The interrupts come from the processor's timer, as on Firecracker.
pub fn by_timer(world: &mut World) -> Result<()> {
    check(world, BARE)
}

/// The real-time clock is taken by the witness for leases.
pub fn with_leases(world: &mut World) -> Result<()> {
    check(world, Model { words: "coterie.reads=lease coterie.clock=continuous", ..Q35 })
}

/// A page fault of the node is reported once, and recorded on the disk.
pub fn page_fault(world: &mut World) -> Result<()> {
    let cluster = world.cluster()?;
    Lone::prepare(&cluster)?;
    let options = &format!("{DEBUGGER} -device isa-debug-exit,iobase=0xf4,iosize=0x04");
    let mut machine = Lone::start(&cluster, Model { options, ..Q35 })?;
    machine.expect_start(1)?;
    replace_code(&cluster, address_of(FUNCTION)?, WILD_READ)?;
    machine.expect_end(EXCEPTION)?;
    ensure!(machine.printed().matches("fatal").count() == 1, "{}", machine.printed());

    let machine = Lone::start(&cluster, Q35)?;
    machine.expect_start(2)?;
    let recorded = "the previous run has failed: exception 14 (page fault)";
    wait::until("the next run knows why", RESTARTS_WITHIN, || {
        Ok(machine.printed().contains(recorded))
    })
}

fn check(world: &mut World, model: Model<'_>) -> Result<()> {
    let cluster = world.cluster()?;
    Lone::prepare(&cluster)?;
    let options = &format!("{} {DEBUGGER}", model.options);
    let machine = Lone::start(&cluster, Model { options, ..model })?;
    machine.expect_start(1)?;

    // The machine's clock stands still in the first pause, and runs in the second.
    machine.monitor()?.execute("stop", json!({}))?;
    wait::sleep(LONG)?;
    machine.monitor()?.execute("cont", json!({}))?;
    machine.expect_start(2)?;
    starve(&machine, 1, LONG)?;
    machine.expect_start(3)?;

    // One iteration outlasts the watchdog's time, but gets little of the processor.
    let address = address_of(FUNCTION)?;
    let code = replace_code(&cluster, address, ENDLESS_LOOP)?;
    starve(&machine, 40, LONG / 40)?;
    replace_code(&cluster, address, &code)?;
    machine.expect_start(4)?;
    ensure!(!machine.printed().contains("fatal"), "{}", machine.printed());

    replace_code(&cluster, address, ENDLESS_LOOP)?;
    let has_noticed = || Ok(machine.printed().contains(&format!("{MESSAGE} {address:#x}")));
    wait::until("it notices", RESTARTS_WITHIN, has_noticed).with_context(|| machine.printed())?;
    machine.expect_start(5)?;
    let recorded = format!("the previous run has failed: the node hung at {address:#x}");
    wait::until("the next run knows why", RESTARTS_WITHIN, || {
        Ok(machine.printed().contains(&recorded))
    })
}

/// Takes the processor away so many times, and gives it back for a moment after each.
fn starve(machine: &Lone<'_>, times: u32, span: Duration) -> Result<()> {
    for _ in 0..times {
        machine.signal(Signal::SIGSTOP)?;
        wait::sleep(span)?;
        machine.signal(Signal::SIGCONT)?;
        wait::sleep(Duration::from_millis(20))?;
    }
    Ok(())
}

fn address_of(function: &str) -> Result<u64> {
    let symbols = program::run(Command::new("nm").arg(format!("{IMAGE}.debug")))?;
    let line = symbols.lines().find(|line| line.contains(function));
    let address = line.and_then(|line| line.split(' ').next()).context("no such function")?;
    Ok(u64::from_str_radix(address, 16)?)
}

/// Replaces some bytes of the running image by GDB's remote protocol, and returns the old ones.
fn replace_code(cluster: &Cluster, address: u64, code: &str) -> Result<String> {
    let socket = UnixStream::connect(cluster.folder().join("gdb.sock"))?;
    socket.set_read_timeout(Some(harness::TIMEOUT))?;
    let mut replies = BufReader::new(&socket);
    let mut ask = |request: &str| exchange(&socket, &mut replies, request);
    let place = format!("{address:x},{:x}", code.len() / 2);
    let old = ask(&format!("m{place}"))?;
    ensure!(old.len() == code.len(), "the debugger has read '{old}'");
    ensure!(ask(&format!("M{place}:{code}"))? == "OK", "the debugger cannot write");
    ensure!(ask("D")? == "OK", "the debugger does not detach");
    Ok(old)
}

/// Sends a packet to the debugger, and returns the content of its reply.
fn exchange(mut socket: &UnixStream, replies: &mut impl BufRead, request: &str) -> Result<String> {
    let checksum = request.bytes().fold(0, u8::wrapping_add);
    socket.write_all(format!("+${request}#{checksum:02x}").as_bytes())?;
    loop {
        let mut packet = Vec::new();
        replies.read_until(b'#', &mut packet)?;
        let packet = String::from_utf8(packet)?;
        let reply = packet.rsplit_once('$').and_then(|it| it.1.strip_suffix('#'));
        let reply = reply.context("the debugger is gone")?;
        // QEMU first reports that it has stopped the machine for the debugger.
        if !reply.starts_with('T') {
            return Ok(reply.into());
        }
    }
}
