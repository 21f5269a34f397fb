//! Other programs on the host.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

/// A process that is killed when it is dropped.
pub struct Program(pub Child);

impl Drop for Program {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs a command that must succeed, and returns its standard output.
pub fn run(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("cannot run {command:?}"))?;
    ensure!(output.status.success(), "{command:?} failed ({}): {}", output.status, text(&output));
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Runs a command that must succeed and print JSON.
pub fn json(command: &mut Command) -> Result<Value> {
    serde_json::from_str(&run(command)?).with_context(|| format!("invalid output of {command:?}"))
}

/// Standard output, followed by standard error.
pub fn text(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

/// Searches `PATH` for a program.
pub fn find(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|folder| folder.join(name)).find(|file| file.exists())
}

/// Whether a program is in `PATH`.
pub fn is_installed(name: &str) -> bool {
    find(name).is_some()
}

/// Copies a disk without filling its holes.
pub fn copy_disk(from: &Path, to: &Path) -> Result<()> {
    run(Command::new("cp").arg("--sparse=always").args([from, to])).map(drop)
}
