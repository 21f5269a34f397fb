//! The tools behind `scripts/`: `cluster`, `audit`, `bench`, `tidy`.

mod bench;
mod tidy;

use std::process::ExitCode;

use launcher::{audit, cluster, script};

const HELP: &str = "\
The tools behind scripts/.

Usage: xtask cluster ...   create and control virtual machines (scripts/cluster)
       xtask audit ...     verify the ledger on a disk (scripts/audit)
       xtask bench ...     run benchmarks (scripts/bench)
       xtask tidy          check the layers and conventions of this repository
";

fn main() -> ExitCode {
    let mut arguments = std::env::args_os().skip(1);
    let task = arguments.next().unwrap_or_default();
    let rest: Vec<_> = arguments.collect();
    let result = match task.to_str() {
        Some("cluster") => cluster::main(rest),
        Some(cluster::supervisor::TASK) => cluster::supervisor::main(),
        Some("audit") => audit::main(rest),
        Some("bench") => bench::main(rest),
        Some("tidy") => tidy::main(),
        Some("--help" | "help" | "-h") => {
            print!("{HELP}");
            return ExitCode::SUCCESS;
        }
        _ => {
            eprint!("{HELP}");
            return ExitCode::from(2);
        }
    };
    match result {
        Ok(code) => code,
        // The reader has closed the pipe, as 'head' does.
        Err(error) if is_broken_pipe(&error) => ExitCode::FAILURE,
        Err(error) if error.downcast_ref::<lexopt::Error>().is_some() => {
            let script = script::call(&task.to_string_lossy());
            eprintln!("error: {error}\nTry '{script} --help' for more information.");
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
