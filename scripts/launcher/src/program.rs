//! The program `coterie`: its commands, its background processes, and its exit status.

use std::ffi::{CStr, OsString};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::sync::OnceLock;

use crate::cluster::reference::completion;
use crate::image::{self, Source};
use crate::{audit, cluster, script};

/// The name of the program.
pub const NAME: &str = "coterie";

static VERSION: OnceLock<&str> = OnceLock::new();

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

/// Runs the command line of this process.
pub fn main(version: &'static str, source: Source) -> ExitCode {
    VERSION.get_or_init(|| version);
    image::provide(source);
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    let first = arguments.first().and_then(|word| word.to_str()).unwrap_or_default();
    let rest = || arguments[1..].to_vec();
    match (Daemon::of(first), first) {
        (Some(daemon), _) => daemon.run(rest()),
        (None, "audit") => conclude("audit", audit::main(rest())),
        (None, completion::COMMAND) => conclude("cluster", completion::main(&rest())),
        (None, _) => conclude("cluster", cluster::main(arguments)),
    }
}

/// The version of the program.
pub(crate) fn version() -> &'static str {
    VERSION.get().unwrap_or(&env!("CARGO_PKG_VERSION"))
}

/// Prints the error of a tool such as `cluster`, if there is one, and returns the exit status.
pub fn conclude(tool: &str, result: anyhow::Result<ExitCode>) -> ExitCode {
    match result {
        Ok(code) => code,
        // The reader has closed the pipe, as 'head' does.
        Err(error) if is_broken_pipe(&error) => ExitCode::FAILURE,
        Err(error) if error.downcast_ref::<lexopt::Error>().is_some() => {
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
