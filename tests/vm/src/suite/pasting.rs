//! The serial shell loses no input, and is shared by its users.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::process::{Output, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::machine::Machine;
use harness::screen::Screen;
use harness::session::Session;
use harness::{Cluster, Program, TIMEOUT, threads, wait};

use super::World;

const COMMANDS: usize = 1_000;

/// Pastes 1,000 commands through `scripts/cluster shell`, and straight into the serial port.
pub fn loses_nothing(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--nodes", "1"])?;
    let piped = pipe(&cluster, script("piped").trim_end().as_bytes())?;
    ensure!(piped.status.success(), "{}", String::from_utf8_lossy(&piped.stderr));
    check("piped", &piped.stdout)?;

    let mut port = port(&cluster)?;
    let mut writer = port.try_clone()?;
    let input = script("raw");
    let writing = std::thread::spawn(move || writer.write_all(input.as_bytes()));
    let output = read_until(&mut port, &format!("raw-{}", COMMANDS - 2))?;
    writing.join().expect("it does not panic")?;
    check("raw", &output)?;
    drop(port);

    failures_are_reported(&cluster)?;
    restarts_lose_nothing(&cluster)
}

/// Writes that alternate with reads of them, with both kinds of line ends.
fn script(name: &str) -> String {
    let pair = |number: usize| {
        let end = if number.is_multiple_of(3) { "\n" } else { "\r\n" };
        format!("kv set {name} {name}-{number}{end}kv get {name}{end}")
    };
    (0..COMMANDS).step_by(2).map(pair).collect()
}

/// Checks that the answers are exactly those of the script, in order.
fn check(name: &str, output: &[u8]) -> Result<()> {
    let is_answer =
        |line: &&str| !line.is_empty() && !line.contains(|it: char| it.is_control() || it == '[');
    let text = String::from_utf8_lossy(output);
    let answers: Vec<&str> = text.split("\r\n").filter(is_answer).collect();
    let expected = (0..COMMANDS).step_by(2).flat_map(|it| ["OK".into(), format!("{name}-{it}")]);
    let wrong = expected.enumerate().find(|(at, it)| answers.get(*at) != Some(&it.as_str()));
    ensure!(wrong.is_none() && answers.len() == COMMANDS, "{} answers: {wrong:?}", answers.len());
    Ok(())
}

fn pipe(cluster: &Cluster, input: &[u8]) -> Result<Output> {
    let mut command = cluster.command(&["shell", "1"]);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn()?;
    let mut keys = child.stdin.take().context("no pipe")?;
    std::thread::scope(|scope| {
        scope.spawn(move || keys.write_all(input));
        Ok(child.wait_with_output()?)
    })
}

/// Connects to the serial port of node 1, as a program other than the launcher would.
fn port(cluster: &Cluster) -> Result<UnixStream> {
    // The path of a socket must be short.
    let folder = std::fs::File::open(cluster.folder())?;
    let number = std::os::fd::AsRawFd::as_raw_fd(&folder);
    let port = UnixStream::connect(format!("/proc/self/fd/{number}/node-1/serial.sock"))?;
    port.set_read_timeout(Some(Duration::from_secs(30)))?;
    Ok(port)
}

/// Reads until a line of its own has this text.
fn read_until(port: &mut UnixStream, line: &str) -> Result<Vec<u8>> {
    let (mut output, end) = (Vec::new(), format!("\n{line}\r\n"));
    let mut bytes = std::io::BufReader::new(port).bytes();
    while !output.ends_with(end.as_bytes()) {
        output.push(bytes.next().context("the port is closed")?.context(line.to_owned())?);
    }
    Ok(output)
}

fn failures_are_reported(cluster: &Cluster) -> Result<()> {
    let input =
        format!("kv set a 1\nkv set a {}\nkv set a é\ndance\nkv set b 2\n", "x".repeat(5_000));
    let output = pipe(cluster, input.as_bytes())?;
    let printed = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.code() == Some(1), "{printed}");
    ensure!(printed.contains("3 of 5 lines failed; the first is line 2"), "{printed}");
    cluster.expect(&[1], "a", "1")?;
    cluster.expect(&[1], "b", "2")
}

fn restarts_lose_nothing(cluster: &Cluster) -> Result<()> {
    let output = pipe(cluster, b"reboot\nhelp kv\n")?;
    let screen = Screen::of(&output.stdout).above().join("\n");
    ensure!(output.status.success() && screen.contains("kv get KEY"), "{output:?}");

    let mut port = port(cluster)?;
    port.write_all(b"reboot\rkv set a 3\r")?;
    read_until(&mut port, "error: the command was not run, because the machine is shutting down")?;
    drop(port);
    wait::retry("the node serves", TIMEOUT, || cluster.expect(&[1], "a", "1"))?;

    let mut machine = Machine::of(cluster.pid(1)?)?;
    let output = pipe(cluster, b"poweroff\nkv set a 4\n")?;
    let printed = String::from_utf8_lossy(&output.stderr);
    ensure!(!output.status.success() && printed.contains("after line 1"), "{printed}");

    // The machine waits for the connection, so the input is there before its first instruction.
    machine.replace("serial.sock,server=on,wait=off", "serial.sock,server=on,wait=on")?;
    let _qemu = Program(machine.start()?);
    let mut port = wait::retry("the port opens", TIMEOUT, || self::port(cluster))?;
    port.write_all(b"help kv set\rpoweroff\r")?;
    let output = String::from_utf8_lossy(&read_until(&mut port, "stopping")?).into_owned();
    ensure!(output.contains("> help kv set") && !output.contains("error"), "{output}");
    Ok(())
}

/// Scripts and the launcher work while a shell is attached, and nothing runs after it has failed.
pub fn is_shared(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--nodes", "1"])?;
    at_once(&cluster)?;
    let mut session = Session::attach(&cluster, 1)?;
    session.see_line("node1>")?;
    session.press(b"kv get ke")?;
    at_once(&cluster)?;
    cluster.fails(&["shell", "1"], &["another shell is attached"])?;
    // Both ask node 1 on its console.
    cluster.run(&["add"])?;
    cluster.run(&["remove", "2"])?;
    session.press(b"y3")?;
    let answer = session.enter("node1>")?;
    ensure!(answer.iter().any(|line| line == "3"), "the typed line was garbled: {answer:?}");
    session.detach()?;

    let stranger = port(&cluster)?;
    cluster.fails(&["sh", "1", "kv set key3 late"], &["was not run", "another program"])?;
    drop(stranger);
    ensure!(cluster.shell(1, "kv get key3")? == "3\n", "the command has run later");
    Ok(())
}

/// Runs several `sh` at once. Each gets its own answer.
fn at_once(cluster: &Cluster) -> Result<()> {
    let user = |number: usize| {
        cluster.shell(1, &format!("kv set key{number} {number}"))?;
        let value = cluster.shell(1, &format!("kv get key{number}"))?;
        ensure!(value == format!("{number}\n"), "user {number} is told {value}");
        Ok(())
    };
    threads::map(0..8, user).map(drop)
}
