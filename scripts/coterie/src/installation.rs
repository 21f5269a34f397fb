//! The commands that concern the installation rather than a cluster.

use std::process::ExitCode;

use launcher::cluster::doctor;
use launcher::cluster::state::Folder;

use crate::command_line::completion::Shell;
use crate::command_line::{Output, manual};
use crate::print;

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
