//! The host's side of the service mesh: its ports, and its configuration files.

mod apply;
mod changes;
mod config;
mod exposed;
mod manifest;
pub(super) mod port;
mod removals;

use std::io::{Write, stdout};

use mesh::config::Name;

use super::enter;
use super::state::Folder;
pub(super) use apply::Apply;
pub(super) use exposed::warn_of_busy_ports;
pub(super) use manifest::Syntax;

/// A command with its arguments.
#[derive(Debug)]
pub(super) enum Command {
    Apply(Apply),
    Get(Syntax),
    Expose { service: Name, port: u16 },
    Unexpose { port: u16 },
    Exposed { is_json: bool },
}

pub(super) fn run(folder: Folder, command: &Command) -> anyhow::Result<()> {
    match command {
        Command::Apply(options) => apply::apply(&folder, options),
        Command::Get(syntax) => {
            let document = config::exchange(&enter(&folder)?, "", None)?;
            Ok(write!(stdout(), "{}", manifest::to_text(&document, *syntax)?)?)
        }
        Command::Expose { service, port } => exposed::expose(folder, service, *port),
        Command::Unexpose { port } => exposed::unexpose(folder, *port),
        Command::Exposed { is_json } => {
            let description = enter(&folder)?;
            match is_json {
                true => writeln!(stdout(), "{}", exposed::to_json(&description))?,
                false => write!(stdout(), "{}", exposed::to_table(&description))?,
            }
            Ok(())
        }
    }
}
