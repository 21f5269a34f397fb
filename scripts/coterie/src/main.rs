//! The program `coterie`: the launcher, together with the image that `build.rs` provides. All logic is in the
//! launcher, so that another image only recompiles this file.
#![forbid(unsafe_code)]

use launcher::image::Source;

const IMAGE: Source = include!(concat!(env!("OUT_DIR"), "/source.rs"));

/// `scripts/package` adds the commit to the version.
const VERSION: &str = match option_env!("COTERIE_VERSION") {
    Some(version) => version,
    None => env!("CARGO_PKG_VERSION"),
};

fn main() -> std::process::ExitCode {
    launcher::program::main(VERSION, IMAGE)
}
