//! Machines that are started without `scripts/cluster`, with a modified copy of its command line.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::Context;
use nix::unistd::Pid;

use crate::clock;

/// How long a machine may run that was started with invalid settings.
const ENDS_WITHIN: Duration = Duration::from_secs(20);

/// The command line of a machine that was started by `scripts/cluster`. It can be modified and started again.
#[derive(Clone)]
pub struct Machine {
    words: Vec<String>,
    /// The working directory, because the command line contains relative paths.
    folder: PathBuf,
}

impl Machine {
    /// The command line of a running process.
    ///
    /// # Errors
    /// If the process does not run.
    pub fn of(process: Pid) -> anyhow::Result<Machine> {
        let of_process = PathBuf::from(format!("/proc/{process}"));
        let line = fs::read_to_string(of_process.join("cmdline")).context("no such machine")?;
        let words = line.trim_end_matches('\0').split('\0').map(String::from).collect();
        Ok(Machine { words, folder: fs::read_link(of_process.join("cwd"))? })
    }

    /// Replaces a text in the command line.
    ///
    /// # Errors
    /// If the command line does not contain it.
    pub fn replace(&mut self, text: &str, with: &str) -> anyhow::Result<()> {
        let is_there = self.words.iter().any(|word| word.contains(text));
        anyhow::ensure!(is_there, "there is no '{text}' in the command line of QEMU");
        self.words.iter_mut().for_each(|word| *word = word.replace(text, with));
        Ok(())
    }

    /// Appends words to the command line.
    pub fn add(&mut self, words: &[&str]) {
        self.words.extend(words.iter().map(ToString::to_string));
    }

    /// Starts the machine. The serial output goes to the same file as before.
    ///
    /// # Errors
    /// If QEMU cannot be started.
    pub fn start(&self) -> anyhow::Result<Child> {
        println!("$ {}", self.words.join(" "));
        let (program, words) = self.words.split_first().context("an empty command line")?;
        let log =
            File::options().create(true).append(true).open(self.folder.join("machine.log"))?;
        let mut command = Command::new(program);
        command.args(words).current_dir(&self.folder).stdin(Stdio::null());
        command.stdout(log.try_clone()?).stderr(log).spawn().context("QEMU")
    }

    /// Starts the machine, and waits until it exits.
    ///
    /// # Errors
    /// If it does not exit in time.
    pub fn run(&self) -> anyhow::Result<ExitStatus> {
        let mut child = self.start()?;
        let mut status = None;
        clock::wait("the machine ends", ENDS_WITHIN, || {
            status = child.try_wait()?;
            Ok(status.is_some())
        })?;
        status.context("no status")
    }
}

/// A node's serial output, from the directory of its cluster.
///
/// # Errors
/// If the node has never been started.
pub fn said(folder: &Path, node: u16) -> anyhow::Result<String> {
    let bytes = fs::read(folder.join(format!("node-{node}/serial.log")))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
