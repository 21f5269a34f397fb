//! Compiled code on the host, compared with the interpreter and with wasmtime.

use std::fs;
use std::process::Command;

use anyhow::Result;
use harness::program;
use hostkit::image;

use super::PROGRAMS;
use crate::checkout;
use crate::figures::Figures;
use crate::figures::Target::AtLeast;

/// Each with the path that it is asked for, and how much faster it is to become.
const SERVERS: [(&str, &str, f64); 3] =
    [("go", "/", 4.5), ("hono", "/items/7", 2.5), ("flask", "/items/7", 2.5)];

pub(super) fn measure(figures: &mut Figures, rounds: &str) -> Result<()> {
    figures.condition(
        "compiler",
        format!(
            "on the host, best of {rounds} runs by turns, with equal states; each run of a program begins \
             without code, and includes compiling; servers answer one connection, after 3 billion fuel of \
             requests; to_wasmtime is our time divided by that of wasmtime 51 with its defaults, without its \
             compiling"
        ),
    );
    let mut command = super::interpreters(&format!("--release --bin compiled -- {rounds}"))?;
    command.args(PROGRAMS.map(|name| format!("target/guests/{name}.wasm")));
    for (name, path, _) in SERVERS {
        command.arg(format!("{}={path}", build_server(name)?));
    }
    let printed = program::json(&mut command)?;
    let targets = SERVERS.map(|(name, _, target)| (name, target));
    for (name, target) in PROGRAMS.map(|name| (name, 2.0)).into_iter().chain(targets) {
        let kinds = [
            ("to_interpreter", "x", Some(AtLeast(target))),
            ("compiled_ms", "ms", None),
            ("compiled_percent", "%", None),
            ("code_kib", "KiB", None),
        ];
        for (kind, unit, target) in kinds {
            figures.add_printed(&printed, &[(&format!("{name}_{kind}"), unit, target)])?;
        }
    }
    let (mut to_interpreter, mut to_wasmtime) = (1.0, 1.0);
    for name in PROGRAMS {
        let figure = |kind| harness::number(&printed, &format!("{name}_{kind}"));
        let ratio = figure("compiled_ms")? / wasmtime_ms(name, rounds)?;
        figures.add(&format!("{name}_to_wasmtime"), ratio, "x");
        to_interpreter *= figure("to_interpreter")?;
        to_wasmtime *= ratio;
    }
    let mean = |product: f64| product.powf(1.0 / PROGRAMS.len() as f64);
    figures.add("mean_to_interpreter", mean(to_interpreter), "x").at_least(3.5);
    figures.add("mean_to_wasmtime", mean(to_wasmtime), "x").at_most(2.5);
    Ok(())
}

/// Builds a server of `tests/bench/servers`, and returns the path of its core module.
pub(crate) fn build_server(name: &str) -> Result<String> {
    checkout::script("tests/bench/servers/build", &[name])?;
    let (root, built) = (image::root()?, format!("target/servers/{name}.wasm"));
    let binary = fs::read(root.join(&built))?;
    if !component::is_component(&binary) {
        return Ok(built);
    }
    checkout::script("scripts/image", &["--quietly", "--adapter"])?;
    let joined = format!("target/servers/joined/{name}.wasm");
    fs::create_dir_all(root.join("target/servers/joined"))?;
    fs::write(
        root.join(&joined),
        component::join(&binary, &fs::read(root.join("target/coterie-adapter.wasm"))?)?,
    )?;
    Ok(joined)
}

fn wasmtime_ms(name: &str, rounds: &str) -> Result<f64> {
    let mut python = Command::new("python3");
    python.current_dir(image::root()?).env("PYTHONPATH", "target/guests/sources/python");
    python.args([
        "tests/bench/interpreters/time_wasmtime.py",
        &format!("target/guests/{name}.wasm"),
        rounds,
    ]);
    Ok(program::run(&mut python)?.trim().parse::<f64>()? * 1e3)
}
