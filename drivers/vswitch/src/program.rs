//! The program `vswitch`: parses the command line and runs a switch until it is stopped.

use std::ffi::OsString;
use std::os::fd::AsRawFd;
use std::path::PathBuf;
use std::process::ExitCode;

use lexopt::prelude::*;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};

use crate::control::parse_kind;
use crate::scheduler;
use crate::switch::{Config, PortConfig, Switch};

const HELP: &str = "\
vswitch: an Ethernet switch for virtual machines

Usage: vswitch --control PATH [--port NAME=KIND:PATH[,mac=ADDRESS]]... [--seed N]

  --control PATH          Unix socket for commands: one JSON object per line, such as {\"op\":\"ports\"}.
                          Operations: ports, macs, add_port, connect, unpin, remove_port, partition, exempt,
                          link, heal, capture, capture_stop, shutdown
  --port NAME=KIND:PATH[,mac=ADDRESS]
                          add a port that listens on the Unix socket PATH. KIND is one of
                            vhost-user  (-chardev socket,id=c,path=PATH -netdev vhost-user,chardev=c)
                            stream      (-netdev stream,server=off,addr.type=unix,addr.path=PATH)
                          mac= pins the port to one MAC address: frames with another source address, or with
                          this one on another port, are dropped
  --seed N                seed for random packet loss, duplication and jitter (default 1)
  --help                  print this help

Stops on SIGINT or SIGTERM and removes its sockets.
";

fn parse(arguments: Vec<OsString>) -> anyhow::Result<Option<Config>> {
    let mut parser = lexopt::Parser::from_args(arguments);
    let (mut control, mut ports, mut seed) = (None, Vec::new(), 1);
    while let Some(argument) = parser.next()? {
        match argument {
            Long("control") => control = Some(PathBuf::from(parser.value()?)),
            Long("port") => ports.push(parse_port(&parser.value()?.string()?)?),
            Long("seed") => seed = parser.value()?.parse()?,
            Long("help") | Short('h') => return Ok(None),
            _ => return Err(argument.unexpected().into()),
        }
    }
    let control = control.ok_or_else(|| anyhow::anyhow!("missing option: --control PATH"))?;
    Ok(Some(Config { control, ports, seed, stop: None }))
}

fn parse_port(text: &str) -> anyhow::Result<PortConfig> {
    let (port, mac) = match text.rsplit_once(",mac=") {
        Some((port, mac)) => (port, Some(mac)),
        None => (text, None),
    };
    let parts = port.split_once('=').and_then(|(name, place)| Some((name, place.split_once(':')?)));
    let (name, (kind, path)) = parts.ok_or_else(|| {
        anyhow::anyhow!("invalid port '{text}': expected NAME=KIND:PATH[,mac=ADDRESS]")
    })?;
    let station = mac.map(str::parse).transpose()?;
    Ok(PortConfig { name: name.into(), kind: parse_kind(kind)?, path: path.into(), station })
}

/// A descriptor that becomes readable on SIGINT and SIGTERM.
fn stop_signals() -> anyhow::Result<SignalFd> {
    let mut signals = SigSet::empty();
    signals.add(Signal::SIGINT);
    signals.add(Signal::SIGTERM);
    signals.thread_block()?;
    Ok(SignalFd::with_flags(&signals, SfdFlags::SFD_CLOEXEC)?)
}

fn run(arguments: Vec<OsString>) -> anyhow::Result<()> {
    let Some(mut config) = parse(arguments).map_err(|error| {
        eprintln!("vswitch: {error}\nTry 'vswitch --help' for more information.");
        std::process::exit(2)
    })?
    else {
        print!("{HELP}");
        return Ok(());
    };
    let signals = stop_signals()?;
    config.stop = Some(signals.as_raw_fd());
    if let Err(error) = scheduler::request_short_slices() {
        eprintln!("vswitch: cannot set the scheduler slice, so latency may be higher: {error}");
    }
    Switch::new(&config)?.run()?;
    Ok(())
}

/// Runs a switch with these arguments, which do not include the name of the program.
pub fn main(arguments: Vec<OsString>) -> ExitCode {
    match run(arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("vswitch: {error}");
            ExitCode::FAILURE
        }
    }
}
