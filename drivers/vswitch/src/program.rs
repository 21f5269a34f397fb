//! The program `vswitch`: parses the command line and runs a switch until it is stopped.

use std::ffi::OsString;
use std::io::Write;
use std::os::fd::AsRawFd;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use clap::Parser;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};

use crate::control::parse_kind;
use crate::switch::{Config, PortConfig, Switch};
use crate::{logger, scheduler};

/// An Ethernet switch for virtual machines. Stops on SIGINT or SIGTERM and removes its sockets.
#[derive(Parser)]
#[command(name = "vswitch", no_binary_name = true, args_override_self = true)]
struct Options {
    /// Unix socket for commands: one JSON object per line, such as {"op":"ports"}.
    /// Operations: ports, macs, add_port, connect, unpin, remove_port, partition, exempt,
    /// link, heal, capture, capture_stop, shutdown
    #[arg(long, value_name = "PATH", verbatim_doc_comment)]
    control: PathBuf,
    /// Add a port that listens on a Unix socket: NAME=KIND:PATH[,mac=ADDRESS]. KIND is one of
    ///   vhost-user  (-chardev socket,id=c,path=PATH -netdev vhost-user,chardev=c)
    ///   stream      (-netdev stream,server=off,addr.type=unix,addr.path=PATH)
    /// mac= pins the port to one MAC address: frames with another source address, or with
    /// this one on another port, are dropped
    #[arg(long = "port", value_name = "PORT", value_parser = parse_port, verbatim_doc_comment)]
    ports: Vec<PortConfig>,
    /// Seed for random packet loss, duplication and jitter
    #[arg(long, value_name = "N", default_value = "1")]
    seed: u64,
}

fn parse_port(text: &str) -> anyhow::Result<PortConfig> {
    let (port, mac) = match text.rsplit_once(",mac=") {
        Some((port, mac)) => (port, Some(mac)),
        None => (text, None),
    };
    let parts =
        port.split_once('=').and_then(|(name, socket)| Some((name, socket.split_once(':')?)));
    let (name, (kind, path)) = parts.context("expected NAME=KIND:PATH[,mac=ADDRESS]")?;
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

fn run(Options { control, ports, seed }: Options) -> anyhow::Result<()> {
    logger::install(|| "vswitch:".into())?;
    let signals = stop_signals()?;
    let config = Config { control, ports, seed, stop: Some(signals.as_raw_fd()) };
    if let Err(error) = scheduler::request_short_slices() {
        log::warn!("cannot set the scheduler slice, so latency may be higher: {error}");
    }
    Switch::new(&config)?.run()?;
    Ok(())
}

/// Runs a switch with these arguments, which do not include the name of the program.
pub fn main(arguments: Vec<OsString>) -> ExitCode {
    let result = run(Options::parse_from(arguments));
    log::logger().flush();
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // `eprintln!` would panic when the disk is full.
            let _ = writeln!(std::io::stderr(), "vswitch: {error}");
            ExitCode::FAILURE
        }
    }
}
