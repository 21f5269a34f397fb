//! `xtask tidy`: checks the layers and conventions of this repository.
#![forbid(unsafe_code)]

mod tidy;

use std::process::ExitCode;

fn main() -> anyhow::Result<ExitCode> {
    if std::env::args_os().skip(1).eq(["tidy"]) {
        return tidy::main();
    }
    eprintln!("Checks the layers and conventions of this repository.\n\nUsage: xtask tidy");
    Ok(ExitCode::from(2))
}
