//! A checkout in which nothing is built, for the tests of the scripts.
#![allow(clippy::disallowed_methods, reason = "it measures time")]
#![allow(dead_code, reason = "each test program uses a part")]

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::{Duration, Instant};

const REPLY_TIMEOUT: Duration = Duration::from_millis(200);
/// The fastest attempt counts, because other processes may slow down the others.
const ATTEMPTS: usize = 20;

/// A copy of the scripts and of the folders that they look at, deleted on drop.
pub struct Checkout(pub PathBuf, tempfile::TempDir);

impl Checkout {
    pub fn new(name: &str) -> Checkout {
        let folder = tempfile::TempDir::with_prefix(name).unwrap();
        let checkout = Checkout(folder.path().into(), folder);
        for folder in ["apps", "drivers", "images", "tests/harness", "unikernel"] {
            fs::create_dir_all(checkout.0.join(folder)).unwrap();
        }
        for file in ["Cargo.toml", "Cargo.lock"] {
            fs::write(checkout.0.join(file), "").unwrap();
        }
        let mut copy = Command::new("cp");
        copy.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."));
        copy.args(["-r", "--parents", "scripts", "tests/bench/src", "images/hermit-kernel.patch"])
            .arg(&checkout.0);
        assert!(copy.status().unwrap().success());
        checkout
    }

    /// Pretends that the tools were built, of which only this program is used.
    pub fn with_tool(self, program: &str) -> Checkout {
        for tool in ["target/tools/coterie", "target/release/bench"].map(|it| self.0.join(it)) {
            fs::create_dir_all(tool.parent().unwrap()).unwrap();
            symlink(program, &tool).unwrap();
            fs::write(tool.with_extension("stamp"), "").unwrap();
        }
        self
    }

    /// A call of a script through a symbolic link, from another folder.
    pub fn command(&self, script: &str, arguments: &[&str]) -> Command {
        let link = self.0.join(format!("link-to-{script}"));
        let _ = fs::remove_file(&link);
        symlink(self.0.join("scripts").join(script), &link).unwrap();
        let mut command = Command::new(&link);
        command.args(arguments).current_dir("/").env("XDG_STATE_HOME", self.0.join("state"));
        command.env_remove("COTERIE_TOOLS");
        command
    }

    /// Writes a program that replaces one of the host's, and returns its folder.
    pub fn replace(&self, program: &str, script: &str) -> PathBuf {
        let folder = self.0.join("programs");
        fs::create_dir_all(&folder).unwrap();
        write_script(&folder.join(program), script);
        folder
    }

    /// Runs a script. Fails if no attempt is fast enough.
    pub fn run(&self, script: &str, arguments: &[&str]) -> Output {
        let mut fastest = Duration::MAX;
        for _ in 0..ATTEMPTS {
            let mut command = self.command(script, arguments);
            let started = Instant::now();
            let output = command.output().unwrap();
            fastest = fastest.min(started.elapsed());
            if fastest <= REPLY_TIMEOUT {
                return output;
            }
        }
        panic!("{script} {arguments:?} takes {} ms", fastest.as_millis());
    }
}

pub fn write_script(path: &Path, script: &str) {
    fs::write(path, format!("#!/bin/sh\n{script}\n")).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
}
