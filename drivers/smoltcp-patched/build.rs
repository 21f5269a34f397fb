//! Copies the source of smoltcp from Cargo's registry, and applies `smoltcp.patch` to the copy.

use std::error::Error;
use std::path::PathBuf;
use std::process::Command;
use std::{env, fs};

const CRATE: &str = "smoltcp-0.14.0";
const PATCH: &str = "smoltcp.patch";
/// The modules of the crate. `include!` cannot read its `lib.rs`, which has inner attributes.
const MODULES: &str = "#[macro_use] mod macros; mod parsers; mod rand;
    pub mod iface; pub mod phy; pub mod socket; pub mod storage; pub mod time; pub mod wire;";

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn main() -> Result<()> {
    println!("cargo::rerun-if-changed={PATCH}");
    let staged = PathBuf::from(env::var("OUT_DIR")?).join("src");
    if staged.exists() {
        fs::remove_dir_all(&staged)?;
    }
    run(Command::new("cp").arg("-r").arg(source()?).arg(&staged))?;
    let mut patch = Command::new("patch");
    patch.args(["--strip=2", "--fuzz=0", "--force", "--directory"]).arg(&staged);
    run(patch.stdin(fs::File::open(PATCH)?))?;
    Ok(fs::write(staged.join("lib.rs"), MODULES)?)
}

fn source() -> Result<PathBuf> {
    let home = env::var_os("CARGO_HOME")
        .map(PathBuf::from)
        .or_else(|| Some(env::home_dir()?.join(".cargo")));
    let registries = home.ok_or("CARGO_HOME is not set")?.join("registry/src");
    let mut sources = fs::read_dir(&registries)?
        .flatten()
        .map(|registry| registry.path().join(CRATE).join("src"));
    sources
        .find(|source| source.is_dir())
        .ok_or_else(|| format!("{CRATE} is not in {}", registries.display()).into())
}

fn run(command: &mut Command) -> Result<()> {
    let program = command.get_program().display().to_string();
    let status =
        command.status().map_err(|error| format!("cannot run {program}; install it: {error}"))?;
    if status.success() { Ok(()) } else { Err(format!("{program} failed ({status})").into()) }
}
