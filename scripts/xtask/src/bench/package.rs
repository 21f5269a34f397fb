//! The Debian package: its size, and how soon a cluster serves after its installation.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::Value;

use super::figures::{Figures, Target, percentile};
use super::{conditions, load};
use launcher::{clock, image, interrupt};

const MIB: f64 = (1 << 20) as f64;

/// All figures of `scripts/bench package`, for this package or a new one.
///
/// # Errors
/// If the package cannot be built, or a cluster does not start. All machines are stopped.
pub fn measure(package: Option<PathBuf>, is_quick: bool) -> anyhow::Result<Figures> {
    let package = package.map_or_else(|| build(is_quick), Ok)?;
    let folder = image::root()?.join("target/bench-package");
    run(Command::new("dpkg-deb").arg("--extract").args([&package, &folder]))?;
    let program = folder.join("usr/bin/coterie");
    interrupt::watch()?;
    let starts = if is_quick { 1 } else { 5 };
    let seconds = (0..starts).map(|_| first_start(&program, &folder.join("home")));
    let mut seconds = seconds.collect::<anyhow::Result<Vec<_>>>()?;

    let mut figures = Figures::default();
    conditions::note(&mut figures);
    figures.condition("package", package.file_name().unwrap_or_default().display());
    figures.condition(
        "start",
        format!(
            "from calling 'coterie up' to the first write, 3 nodes, {starts} times with an empty home \
             directory: includes unpacking the image and testing KVM"
        ),
    );
    let target = Some(Target::AtMost(3.0));
    figures.add("up_to_first_write_p50_s", percentile(&mut seconds, 50.0), "s", target);
    figures.add("up_to_first_write_max_s", percentile(&mut seconds, 100.0), "s", target);
    let size_mib = |file: &Path| file.metadata().map(|file| file.len() as f64 / MIB);
    figures.add("package_mib", size_mib(&package)?, "MiB", Some(Target::AtMost(12.0)));
    figures.add("program_mib", size_mib(&program)?, "MiB", None);
    fs::remove_dir_all(folder)?;
    Ok(figures)
}

fn build(is_quick: bool) -> anyhow::Result<PathBuf> {
    let mut script = Command::new(image::root()?.join("scripts/package"));
    let files = run(script.args(is_quick.then_some("--quick")).stderr(Stdio::inherit()))?;
    Ok(files.lines().find(|file| file.ends_with(".deb")).context("no package was built")?.into())
}

/// Seconds from the first command of a new user until a write is acknowledged.
fn first_start(program: &Path, home: &Path) -> anyhow::Result<f64> {
    interrupt::check()?;
    let coterie = |words: &[&str]| {
        let mut command = Command::new(program);
        command.env_clear().env("HOME", home).envs(std::env::var_os("PATH").map(|it| ("PATH", it)));
        run(command.args(["--name", "bench-package"]).args(words))
    };
    let start = clock::now();
    let written = coterie(&["up"]).and_then(|_| {
        let status: Value = serde_json::from_str(&coterie(&["status", "--json"])?)?;
        let address = status["nodes"][0]["resp"].as_str().unwrap_or_default();
        let port = address.rsplit(':').next().unwrap_or_default().parse().context("no port")?;
        let mut node = load::open(port, Duration::from_secs(10))?;
        redis::cmd("SET").arg("greeting").arg("hello").exec(&mut node)?;
        Ok((clock::now() - start).as_secs_f64())
    });
    let stopped = coterie(&["down", "--wipe"]).and_then(|_| Ok(fs::remove_dir_all(home)?));
    written.and_then(|seconds| stopped.map(|()| seconds))
}

fn run(command: &mut Command) -> anyhow::Result<String> {
    let program = command.get_program().display().to_string();
    let output = command.output().with_context(|| format!("cannot run {program}"))?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{program} failed ({}): {}", output.status, error.trim());
    Ok(String::from_utf8(output.stdout)?)
}
