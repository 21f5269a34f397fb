//! Copies the source of Lua from Cargo's registry, applies `lua.patch`, and compiles it with `c/unit.c`.
//!
//! The build logic of `lua-src` needs a C library, and does not know the image's target.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

const SOURCE: &str = "lua-src-551.1.1/lua-5.1.5";
const PATCH: &str = "lua.patch";
/// The compiler's flags, in every profile. The second line defines what C leaves to the compiler. With
/// Clang's inlining, recursive functions would have large frames.
const FLAGS: &str = "-c -std=gnu11 -O1 -ffreestanding -fno-stack-protector -fcf-protection=none
    -fwrapv -fsigned-char -fno-strict-aliasing -ffp-contract=off
    -fno-inline-functions -Werror=implicit-function-declaration";
/// With a section for each function, `images/link-in-pages` can keep the functions within pages.
const IMAGE_FLAGS: &str = "-DPER_THREAD= -march=x86-64 -mno-red-zone -fno-pic
    -fno-asynchronous-unwind-tables -ffunction-sections";
const HOST_FLAGS: &str = "-DPER_THREAD=_Thread_local -fPIE -fexceptions";

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn main() -> Result<()> {
    println!("cargo::rerun-if-changed={PATCH}");
    println!("cargo::rerun-if-changed=c");
    println!("cargo::rerun-if-env-changed=CC");
    let out = PathBuf::from(env::var("OUT_DIR")?);
    stage(&out)?;
    let target = if env::var("CARGO_CFG_TARGET_OS")? == "none" { IMAGE_FLAGS } else { HOST_FLAGS };
    let compiler = env::var("CC").unwrap_or_default();
    let mut words = compiler.split_whitespace();
    let mut compile = Command::new(words.next().unwrap_or("cc"));
    compile.args(words).args(FLAGS.split_whitespace()).args(target.split_whitespace());
    run(compile.arg("-I").arg(&out).args(["c/unit.c", "-o"]).arg(out.join("unit.o")))?;
    run(Command::new("ar").args(["crsD", "libscript.a", "unit.o"]).current_dir(&out))?;
    println!("cargo::rustc-link-search=native={}", out.display());
    println!("cargo::rustc-link-lib=static=script");
    Ok(())
}

fn stage(out: &Path) -> Result<()> {
    for file in fs::read_dir(source()?)? {
        let file = file?;
        // `c/libc.h` replaces the system's headers.
        let text = fs::read_to_string(file.path())?.replace("#include <", "// <");
        fs::write(out.join(file.file_name()), text)?;
    }
    let mut patch = Command::new("patch");
    patch.args(["--strip=1", "--fuzz=0", "--force", "--directory"]).arg(out);
    run(patch.stdin(fs::File::open(PATCH)?))
}

fn source() -> Result<PathBuf> {
    let home = env::var_os("CARGO_HOME")
        .map(PathBuf::from)
        .or_else(|| Some(env::home_dir()?.join(".cargo")));
    let registries = home.ok_or("CARGO_HOME is not set")?.join("registry/src");
    let mut sources = fs::read_dir(&registries)?.flatten().map(|entry| entry.path().join(SOURCE));
    sources
        .find(|source| source.is_dir())
        .ok_or_else(|| format!("{SOURCE} is not in {}", registries.display()).into())
}

fn run(command: &mut Command) -> Result<()> {
    let program = command.get_program().display().to_string();
    let status =
        command.status().map_err(|error| format!("cannot run {program}; install it: {error}"))?;
    if status.success() { Ok(()) } else { Err(format!("{program} failed ({status})").into()) }
}
