//! Machines that are started without `scripts/cluster`, with a modified copy of its command line.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::unistd::Pid;

use crate::{Cluster, wait};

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
    pub fn of(process: Pid) -> Result<Machine> {
        let of_process = PathBuf::from(format!("/proc/{process}"));
        let line = fs::read_to_string(of_process.join("cmdline")).context("no such machine")?;
        let words = line.trim_end_matches('\0').split('\0').map(String::from).collect();
        Ok(Machine { words, folder: fs::read_link(of_process.join("cwd"))? })
    }

    /// The command line of a running node, with another number and an empty disk of the default size.
    pub fn renumbered(cluster: &Cluster, node: u16, number: u16) -> Result<Machine> {
        let mut machine = Machine::of(cluster.pid(node)?)?;
        machine.replace(&format!("coterie.id={node}"), &format!("coterie.id={number}"))?;
        machine.replace(&format!(":00:00:{node:02x}"), &format!(":00:00:{number:02x}"))?;
        let disk = format!("node-{node}/second.img");
        File::create(cluster.folder().join(&disk))?.set_len(256 << 20)?;
        machine.replace(&format!("node-{node}/disk.img"), &disk)?;
        Ok(machine)
    }

    /// Replaces a text in the command line.
    ///
    /// # Errors
    /// If the command line does not contain it.
    pub fn replace(&mut self, text: &str, with: &str) -> Result<()> {
        let is_there = self.words.iter().any(|word| word.contains(text));
        ensure!(is_there, "there is no '{text}' in the command line of QEMU");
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
    pub fn start(&self) -> Result<Child> {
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
    pub fn run(&self) -> Result<ExitStatus> {
        wait::exit("the machine ends", ENDS_WITHIN, &mut self.start()?)
    }
}
