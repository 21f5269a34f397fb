//! What programs that start clusters share: the background processes, and the exit status.

use std::ffi::{CStr, OsString};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

use crate::{cluster, script};

/// The name of the program.
pub const NAME: &str = "coterie";

/// A background process of a cluster. It is the program that starts it, with a hidden command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Daemon {
    /// The switch between the machines.
    Switch,
    /// The supervisor of the cluster in the working directory.
    Supervisor,
}

impl Daemon {
    /// The one that this first argument selects.
    pub fn of(word: &str) -> Option<Daemon> {
        [Daemon::Switch, Daemon::Supervisor].into_iter().find(|daemon| daemon.word() == word)
    }

    fn word(self) -> &'static str {
        match self {
            Daemon::Switch => "run-switch",
            Daemon::Supervisor => "supervise-cluster",
        }
    }

    /// Its name in `top`, which would otherwise be `exe`.
    fn process_name(self) -> &'static CStr {
        match self {
            Daemon::Switch => c"vswitch",
            Daemon::Supervisor => c"coterie",
        }
    }

    /// The command that starts it. That also works after the program's file was replaced or removed, as by
    /// the upgrade of a package, and its command line does not depend on the name of that file.
    pub(crate) fn command(self) -> Command {
        let mut command = Command::new("/proc/self/exe");
        command.arg0(NAME).arg(self.word());
        command
    }

    /// Runs it in this process. Every program that starts clusters must do so if [`Daemon::of`] knows its
    /// first argument.
    pub fn run(self, arguments: Vec<OsString>) -> ExitCode {
        // Only people read the name.
        let _ = nix::sys::prctl::set_name(self.process_name());
        match self {
            Daemon::Switch => vswitch::program::main(arguments),
            Daemon::Supervisor => conclude("cluster", cluster::supervisor::main()),
        }
    }
}

/// A mistake in the command line. It ends the program with status 2.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct UsageError(pub String);

/// Prints the error of a tool such as `cluster`, if there is one, and returns the exit status.
pub fn conclude(tool: &str, result: anyhow::Result<ExitCode>) -> ExitCode {
    match result {
        Ok(code) => code,
        // The reader has closed the pipe, as 'head' does.
        Err(error) if is_broken_pipe(&error) => ExitCode::FAILURE,
        Err(error) if error.is::<UsageError>() => {
            eprintln!("error: {error}\nTry '{} --help' for more information.", script::call(tool));
            ExitCode::from(2)
        }
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn is_broken_pipe(error: &anyhow::Error) -> bool {
    let error = error.downcast_ref::<std::io::Error>();
    error.is_some_and(|error| error.kind() == std::io::ErrorKind::BrokenPipe)
}
