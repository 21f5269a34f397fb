//! The commands that concern the installation rather than a cluster.

use std::process::ExitCode;

use operations::Target;

use super::completion::Shell;
use super::manual;
use crate::arguments::Output;
use crate::{doctor, print};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Check this host and the running cluster, and name the commands that fix what is wrong
    ///
    /// For a cluster on this computer, it checks QEMU, KVM, permissions, ports and disk space. For any
    /// running cluster, it checks the nodes, the ledger, clocks, crashes, credentials and backups. Fails if
    /// the cluster cannot run, or does not serve.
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
    pub(crate) fn run(self, target: &Target) -> anyhow::Result<ExitCode> {
        match self {
            Self::Doctor(output) => doctor::run(target, output.is_json),
            Self::Completion { shell } => print(shell.script()),
            Self::Manual => print(&manual::page()?),
        }
    }
}
