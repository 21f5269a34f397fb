//! Prints and counts the results of stories, and remembers those that have passed.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use crate::runner::folder_of;
use crate::stories::Story;

/// The result of a story.
pub enum Verdict {
    Passed,
    Skipped(String),
    Failed(String),
    Interrupted,
}

/// The results so far.
#[derive(Default)]
pub struct Report {
    /// Lists the stories that have passed, in this run or in the interrupted one that it resumes.
    file: Option<PathBuf>,
    passed: usize,
    failed: usize,
    skipped: usize,
}

impl Report {
    pub fn new(file: Option<PathBuf>) -> Report {
        Report { file, ..Report::default() }
    }

    /// Reports the stories that have passed before, and returns the others.
    pub fn resume<'a>(&mut self, stories: &[&'a Story]) -> Vec<&'a Story> {
        let listed =
            self.file.as_ref().and_then(|file| fs::read_to_string(file).ok()).unwrap_or_default();
        let (before, rest): (Vec<_>, _) =
            stories.iter().partition(|story| listed.lines().any(|name| name == story.name));
        before.iter().for_each(|story: &&Story| println!("vm: {} ... ok (before)", story.name));
        self.passed += before.len();
        rest
    }

    /// # Errors
    /// If the file cannot be written.
    pub fn add(&mut self, name: &str, verdict: Verdict, took: Duration) -> std::io::Result<()> {
        let seconds = took.as_secs_f64();
        match verdict {
            Verdict::Passed => {
                self.passed += 1;
                println!("vm: {name} ... ok ({seconds:.1} s)");
                if let Some(file) = &self.file {
                    writeln!(File::options().create(true).append(true).open(file)?, "{name}")?;
                }
            }
            Verdict::Skipped(reason) => {
                self.skipped += 1;
                println!("vm: {name} ... {reason}");
            }
            Verdict::Failed(reason) => {
                self.failed += 1;
                println!("vm: {name} ... FAILED ({seconds:.1} s)\n{reason}");
                println!("    logs: {}", folder_of(name).display());
            }
            Verdict::Interrupted => {
                self.failed += 1;
                println!("vm: {name} ... interrupted");
            }
        }
        Ok(())
    }

    /// Prints the counts, and returns the exit status.
    pub fn finish(&self) -> ExitCode {
        println!("{} passed, {} failed, {} skipped", self.passed, self.failed, self.skipped);
        if self.failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }
}
