//! The program `coterie`, or `scripts/cluster` in a checkout, with the image that `build.rs` provides.
//!
//! Each group of commands has a module. Those that only talk to the nodes' API are implemented here; the
//! crate `launcher` manages machines, disks and networks.
#![forbid(unsafe_code)]

mod audit;
mod backups;
mod changes;
mod clusters;
mod command_line;
mod containers;
mod contexts;
mod doctor;
mod import;
mod installation;
mod mesh;
mod network;
mod node_logs;
mod nodes;
mod security;
mod traces;

use std::ffi::OsString;
use std::io::{Write, stdout};
use std::process::ExitCode;

use command_line::{Command, Invocation, completion};
use launcher::image::{self, Source};
use launcher::program::{Daemon, conclude};

const IMAGE: Source = include!(concat!(env!("OUT_DIR"), "/source.rs"));

/// `scripts/package` adds the commit to the version.
const VERSION: &str = match option_env!("COTERIE_VERSION") {
    Some(version) => version,
    None => env!("CARGO_PKG_VERSION"),
};

fn main() -> ExitCode {
    image::provide(IMAGE);
    let words: Vec<_> = std::env::args_os().skip(1).collect();
    let first = words.first().and_then(|word| word.to_str()).unwrap_or_default();
    match (Daemon::of(first), first) {
        (Some(daemon), _) => daemon.run(words[1..].to_vec()),
        (None, completion::COMMAND) => conclude("cluster", completion::run(&words[1..])),
        (None, "audit") => conclude("audit", run(&words)),
        (None, _) => conclude("cluster", run(&words)),
    }
}

fn run(words: &[OsString]) -> anyhow::Result<ExitCode> {
    let (selection, command) = match command_line::parse(words)? {
        Invocation::Run(selection, command) => (selection, command),
        Invocation::Print(text) => return print(&text),
    };
    // An audit needs no cluster, and so no state directory either.
    let folder = selection.folder(command.reach());
    match *command {
        Command::Clusters(command) => command.run(folder?)?,
        Command::Backups(command) => return command.run(folder),
        Command::Security(command) => command.run(folder?)?,
        Command::Nodes(command) => return command.run(folder?),
        Command::Network(command) => command.run(folder?)?,
        Command::Mesh(command) => command.run(folder?)?,
        Command::Containers(command) => command.run(&folder?)?,
        Command::Installation(command) => return command.run(&folder?),
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints the whole result of a command. Unlike `print!`, it does not panic when the pipe is closed.
fn print(text: &str) -> anyhow::Result<ExitCode> {
    stdout().write_all(text.as_bytes())?;
    Ok(ExitCode::SUCCESS)
}
