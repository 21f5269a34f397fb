//! Builds `once` of `tests/bench/interpreters` against copies of the runtime with or without fuel.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};
use serde::Deserialize;

use super::{FOLDER, guest};
use launcher::image;

const SOURCES: &str = "unikernel/wasm/src";
const STAGED: &str = "target/staged/interpreters";
/// The fuel of a slice, as in the comparison with other runtimes.
const SLICE: u64 = 10_000;

/// A version of the runtime.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Variant {
    /// Unchanged, and run in slices.
    Own,
    /// Without fuel and dirty flags. It still checks the bounds of the code, as safe Rust must.
    Checked,
    /// Without that check as well.
    Unchecked,
}

/// The file `without-fuel.toml`.
#[derive(Deserialize)]
struct Edits {
    checked: Vec<Edit>,
    unchecked: Vec<Edit>,
}

#[derive(Deserialize)]
struct Edit {
    file: PathBuf,
    old: String,
    new: String,
}

/// The text of files, by their relative paths.
type Sources = BTreeMap<PathBuf, String>;

/// An executable that runs a guest on the host.
pub struct Build {
    executable: PathBuf,
    slice: u64,
}

impl Build {
    /// Copies, edits and builds the runtime, unless all that is up to date.
    pub fn of(variant: Variant) -> anyhow::Result<Build> {
        let (name, slice) = match variant {
            Variant::Own => ("own", SLICE),
            Variant::Checked => ("checked", u64::MAX),
            Variant::Unchecked => ("unchecked", u64::MAX),
        };
        let root = image::root()?;
        let folder = root.join(STAGED).join(name);
        for (path, text) in sources(&root, variant)? {
            write_if_changed(&folder.join("src").join(path), &text)?;
        }
        write_if_changed(&folder.join("Cargo.toml"), &manifest(name))?;
        // It pins the dependencies. Cargo removes the ones that are not needed here.
        fs::copy(root.join(FOLDER).join("Cargo.lock"), folder.join("Cargo.lock"))?;
        let built = Command::new("cargo")
            .args(["build", "--quiet", "--release", "--target-dir", "../target", "--bin", name])
            .current_dir(&folder)
            .status()?;
        ensure!(built.success(), "cannot build {} ({built})", folder.display());
        Ok(Build { executable: root.join(STAGED).join("target/release").join(name), slice })
    }

    /// Runs a guest. Returns the seconds without its translation, and its output.
    pub fn run(&self, program: &str) -> anyhow::Result<(f64, String)> {
        let (printed, _) = self.execute(Command::new(&self.executable), program)?;
        let (seconds, output) = printed.split_once('\n').context("no time in the output")?;
        Ok((seconds.parse()?, output.into()))
    }

    /// The processor instructions for translating and running a guest, counted by valgrind.
    pub fn count_instructions(&self, program: &str) -> anyhow::Result<f64> {
        let mut command = Command::new("valgrind");
        command.args(["--tool=cachegrind", "--cache-sim=no", "--cachegrind-out-file=/dev/null"]);
        command.arg(&self.executable);
        let (_, summary) = self.execute(command, program)?;
        let count = summary.lines().find_map(|line| line.split_once("refs:"));
        Ok(count.context("valgrind has printed no count")?.1.trim().replace(',', "").parse()?)
    }

    /// Returns standard output and standard error.
    fn execute(&self, mut command: Command, program: &str) -> anyhow::Result<(String, String)> {
        let output = command.arg(guest(program)?).arg(self.slice.to_string()).output()?;
        let errors = String::from_utf8_lossy(&output.stderr).into_owned();
        ensure!(output.status.success(), "{command:?} failed ({}): {errors}", output.status);
        Ok((String::from_utf8(output.stdout)?, errors))
    }
}

/// Paths are relative to a folder in [`STAGED`]. The profile is that of `tests/bench/interpreters`. The
/// packages need different names, or cargo takes one for the other in their common target folder.
fn manifest(name: &str) -> String {
    format!(
        r#"[package]
name = "wasm-{name}"
edition = "2024"

[workspace]

[lib]
name = "wasm"

[[bin]]
name = "{name}"
path = "../../../../{FOLDER}/src/bin/once/main.rs"

[dependencies]
base.path = "../../../../unikernel/base"
crypto.path = "../../../../unikernel/crypto"
libm = {{ version = "0.2", default-features = false, features = ["arch"] }}
xxhash-rust = {{ version = "0.8", default-features = false, features = ["xxh64"] }}

[lints.rust]
unused = "allow"

[profile.release]
lto = "fat"
codegen-units = 1
"#
    )
}

fn sources(root: &Path, variant: Variant) -> anyhow::Result<Sources> {
    let mut sources = Sources::new();
    read_folder(&root.join(SOURCES), Path::new(""), &mut sources)?;
    let list = format!("{FOLDER}/without-fuel.toml");
    let Edits { checked, unchecked } = toml::from_str(&fs::read_to_string(root.join(&list))?)?;
    let edits = match variant {
        Variant::Own => Vec::new(),
        Variant::Checked => checked,
        Variant::Unchecked => checked.into_iter().chain(unchecked).collect(),
    };
    for edit in &edits {
        edit.apply(&mut sources).with_context(|| format!("{list} no longer fits {SOURCES}"))?;
    }
    Ok(sources)
}

impl Edit {
    fn apply(&self, sources: &mut Sources) -> anyhow::Result<()> {
        let file = self.file.display();
        let text = sources.get_mut(&self.file).with_context(|| format!("there is no {file}"))?;
        let count = text.matches(&self.old).count();
        ensure!(count == 1, "{file} contains '{}' {count} times", self.old);
        *text = text.replace(&self.old, &self.new);
        Ok(())
    }
}

fn read_folder(top: &Path, folder: &Path, sources: &mut Sources) -> anyhow::Result<()> {
    for entry in fs::read_dir(top.join(folder))? {
        let path = folder.join(entry?.file_name());
        if top.join(&path).is_dir() {
            read_folder(top, &path, sources)?;
        } else {
            sources.insert(path.clone(), fs::read_to_string(top.join(path))?);
        }
    }
    Ok(())
}

/// Cargo would rebuild after every write.
fn write_if_changed(path: &Path, text: &str) -> anyhow::Result<()> {
    if fs::read_to_string(path).ok().as_deref() != Some(text) {
        fs::create_dir_all(path.parent().context("a file has no folder")?)?;
        fs::write(path, text)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_edits_fit_the_runtime() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let [own, checked, unchecked] = [Variant::Own, Variant::Checked, Variant::Unchecked]
            .map(|variant| sources(&root, variant).unwrap());
        assert!(own != checked && checked != unchecked);
    }

    #[test]
    fn an_edit_must_match_exactly_once() {
        let mut sources = Sources::from([("a.rs".into(), "one two two".into())]);
        let edit =
            |file: &str, old: &str| Edit { file: file.into(), old: old.into(), new: "1".into() };
        for (file, old) in [("b.rs", "one"), ("a.rs", "two"), ("a.rs", "three")] {
            assert!(edit(file, old).apply(&mut sources).is_err(), "{file} {old}");
        }
        edit("a.rs", "one").apply(&mut sources).unwrap();
        assert_eq!(sources[Path::new("a.rs")], "1 two two");
    }
}
