//! The tests that have passed. A result is kept until one of the test's inputs changes.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use crypto::Digest;
use harness::program;

use crate::selection::{Resource, Test, Tier};

/// Variables that change what a test does. With one of them, its result says nothing about a usual run.
const OVERRIDES: [&str; 10] = [
    "BUSY_SECONDS",
    "CHROMIUM",
    "CONSOLE_FILES",
    "ONLY",
    "REDIS_BENCHMARK_REQUESTS",
    "SILENCE_S",
    "STREAMS",
    "VM_CPUS",
    "VM_IMAGE",
    "VM_SHARDS",
];

/// A folder with a file for each test that has passed: the digest of its inputs, and its duration in seconds.
pub struct Results {
    folder: PathBuf,
    /// The digest of the present inputs of each test.
    inputs: BTreeMap<&'static str, String>,
}

impl Results {
    /// Reads the inputs of these tests, which must have been built.
    ///
    /// # Errors
    /// If the folder cannot be created, or a program that all tests need is missing.
    pub fn open(
        folder: PathBuf,
        tests: &[&Test],
        common: &Resource,
        tier: Tier,
    ) -> Result<Results> {
        fs::create_dir_all(&folder).with_context(|| format!("{}", folder.display()))?;
        let common = format!("{}{}", describe_host()?, describe(common)?);
        let (mut described, mut inputs) = (BTreeMap::new(), BTreeMap::new());
        for test in tests {
            let mut text =
                format!("{common}full size: {}\n", test.is_soak && tier == Tier::Release);
            for resource in test.resources {
                if !described.contains_key(resource.files) {
                    described.insert(resource.files, describe(resource)?);
                }
                text += &described[resource.files];
            }
            inputs.insert(test.name, Digest::of(text.as_bytes()).to_string());
        }
        Ok(Results { folder, inputs })
    }

    /// Whether the test has passed with its present inputs.
    pub fn has_passed(&self, test: &Test) -> bool {
        self.read(test).is_some_and(|(inputs, _)| inputs == self.inputs[test.name])
    }

    /// How long the test took when it last passed, with whichever inputs.
    pub fn duration(&self, test: &Test) -> Option<Duration> {
        self.read(test).map(|(_, duration)| duration)
    }

    fn read(&self, test: &Test) -> Option<(String, Duration)> {
        let text = fs::read_to_string(self.folder.join(test.name)).ok()?;
        let (inputs, seconds) = text.trim_end().split_once(' ')?;
        Some((inputs.into(), Duration::from_secs(seconds.parse().ok()?)))
    }

    /// Records that the test has passed.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn record(&self, test: &Test, duration: Duration) -> Result<()> {
        let line = format!("{} {}\n", self.inputs[test.name], duration.as_secs());
        Ok(fs::write(self.folder.join(test.name), line)?)
    }
}

/// The programs that all tests run, and the variables that they read.
fn describe_host() -> Result<String> {
    let tools = std::env::var_os("COTERIE_TOOLS").map_or("target/tools".into(), PathBuf::from);
    let programs = [std::env::current_exe()?, tools.join("coterie")].map(|it| digest_of(&it));
    let qemu = program::run(Command::new("qemu-system-x86_64").arg("--version"))?;
    Ok(format!("{programs:?}\n{qemu}{:?}\n", OVERRIDES.map(std::env::var_os)))
}

/// A line for each file of a resource, with the digest of its content.
fn describe(resource: &Resource) -> Result<String> {
    let (mut paths, patterns): (Vec<&str>, Vec<&str>) =
        resource.files.iter().partition(|file| file.starts_with("target/"));
    let mut git = Command::new("git");
    git.args(["ls-files", "-z", "--cached", "--others", "--exclude-standard", "--"])
        .args(&patterns);
    let listing = if patterns.is_empty() { String::new() } else { program::run(&mut git)? };
    paths.extend(listing.split_terminator('\0'));
    // Git lists new files first, until they are added.
    paths.sort_unstable();
    Ok(paths.iter().map(|path| format!("{path} {:?}\n", digest_of(Path::new(path)))).collect())
}

/// `None` for a file that is missing: the tests that need it say so themselves.
fn digest_of(path: &Path) -> Option<String> {
    fs::read(path).ok().map(|content| Digest::of(&content).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::selection::default;

    #[test]
    fn a_result_holds_for_its_own_inputs() {
        let (folder, test) = (tempfile::tempdir().unwrap(), default("a", 1, |_| Ok(())));
        let with = |inputs: &str| Results {
            folder: folder.path().into(),
            inputs: [("a", inputs.into())].into(),
        };
        assert!(!with("one").has_passed(&test));
        with("one").record(&test, Duration::from_secs(7)).unwrap();
        assert!(with("one").has_passed(&test) && !with("two").has_passed(&test));
        assert_eq!(with("two").duration(&test), Some(Duration::from_secs(7)));
    }

    #[test]
    fn files_are_described_by_their_content() {
        let described = describe(&Resource { build: &[], files: &["Cargo.toml", "target/none"] });
        let digest = Digest::of(&fs::read("Cargo.toml").unwrap());
        assert_eq!(
            described.unwrap(),
            format!("Cargo.toml Some(\"{digest}\")\ntarget/none None\n")
        );
    }
}
