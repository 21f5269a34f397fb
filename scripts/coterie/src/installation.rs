//! The commands that concern the installation rather than a cluster, and its adapter for components.

use std::process::ExitCode;

use anyhow::{Context, ensure};
use launcher::cluster::state::Folder;

use crate::command_line::completion::Shell;
use crate::command_line::{Output, manual};
use crate::{doctor, print};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Check QEMU, KVM, permissions, ports and disk space, and name the commands that fix them
    ///
    /// Fails if the cluster cannot run.
    Doctor(Output),
    /// Print the completion script for a shell
    Completion {
        /// bash, zsh or fish
        shell: Shell,
    },
    /// Print the manual page, for 'man -l -'
    Manual,
}

impl Command {
    pub(crate) fn run(self, folder: &Folder) -> anyhow::Result<ExitCode> {
        match self {
            Self::Doctor(output) => doctor::run(folder, output.is_json),
            Self::Completion { shell } => print(shell.script()),
            Self::Manual => print(&manual::page()?),
        }
    }
}

/// Turns a component into a core module. Anything else is returned as it is.
pub(crate) fn core_module(binary: Vec<u8>) -> anyhow::Result<Vec<u8>> {
    if component::is_component(&binary) {
        component::join(&binary, &adapter()?)
    } else {
        Ok(binary)
    }
}

/// In a checkout, it is built when it is first needed.
fn adapter() -> anyhow::Result<Vec<u8>> {
    let Ok(root) = launcher::image::root() else {
        let embedded = include_bytes!(concat!(env!("OUT_DIR"), "/adapter.wasm")).to_vec();
        ensure!(
            !embedded.is_empty(),
            "this program has no adapter for components: run 'scripts/image --adapter' before building it"
        );
        return Ok(embedded);
    };
    let mut script = std::process::Command::new(root.join("scripts/image"));
    let status = script.arg("--adapter").stdout(std::io::stderr()).status();
    let status = status.context("cannot run scripts/image")?;
    ensure!(status.success(), "cannot build the adapter: scripts/image failed ({status})");
    std::fs::read(root.join("target/coterie-adapter.wasm")).context("cannot read the adapter")
}
