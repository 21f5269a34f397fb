//! The progress and the result of an import.

use std::collections::BTreeMap;
use std::io::{Write, stdout};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use hostkit::clock;
use serde::Serialize;

use super::gateway;

const EXAMPLES_MAX: usize = 10;
/// Each key that is too large must be dealt with, so far more of them are named.
const SIZES_MAX: usize = 1_000;
const PROGRESS_EVERY: Duration = Duration::from_secs(2);

/// Reports the progress of a step on standard error.
pub(super) struct Meter {
    what: &'static str,
    done: usize,
    total: usize,
    shown_at: Instant,
}

impl Meter {
    pub(super) fn new(what: &'static str, total: usize) -> Meter {
        Meter { what, done: 0, total, shown_at: clock::now() }
    }

    pub(super) fn add(&mut self, count: usize) {
        self.done += count;
        if self.shown_at.elapsed() >= PROGRESS_EVERY {
            eprintln!("... {} of {} {}", self.done, self.total, self.what);
            self.shown_at = clock::now();
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Outcome {
    #[default]
    Refused,
    Checked,
    Imported,
    Differs,
    SourceChanged,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Problem {
    LongKeys,
    LargeValues,
    LargeLeases,
    ExistingKeys,
    ExistingLeases,
    DifferentKeys,
    LostLeases,
    CreatedInSource,
    ChangedInSource,
    DeletedInSource,
}

impl Problem {
    fn text(self, has_old_limits: bool) -> &'static str {
        match self {
            Self::LongKeys if has_old_limits => {
                "keys longer than 1 KiB (upgrade the cluster for 8 KiB)"
            }
            Self::LargeValues if has_old_limits => {
                "values larger than 1 MiB (upgrade the cluster for 1.5 MiB)"
            }
            Self::LongKeys => "keys longer than 8 KiB (delete them, or use --prefix)",
            Self::LargeValues => "values larger than 1.5 MiB (delete them, or use --prefix)",
            Self::LargeLeases => "leases with more than 10,000 keys (upgrade the cluster)",
            Self::ExistingKeys => {
                "keys with another value or lease here (--overwrite replaces them)"
            }
            Self::ExistingLeases => "leases with another TTL here (revoke them)",
            Self::DifferentKeys => "keys that differ",
            Self::LostLeases => "leases that have ended here",
            Self::CreatedInSource => "keys created in etcd",
            Self::ChangedInSource => "keys changed in etcd",
            Self::DeletedInSource => "keys deleted in etcd",
        }
    }
}

#[derive(Default, Serialize)]
pub(super) struct Cases {
    pub(super) count: usize,
    pub(super) examples: Vec<String>,
    /// The size of each example, if that is its problem.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) bytes: Vec<usize>,
}

impl Cases {
    /// One line for each example, and one for the rest.
    pub(super) fn lines(&self) -> Vec<String> {
        let line = |(at, name): (usize, &String)| match self.bytes.get(at) {
            Some(bytes) => format!("{name} ({bytes} bytes)"),
            None => name.clone(),
        };
        let more = self.count - self.examples.len();
        let rest = (more > 0).then(|| format!("and {more} more"));
        self.examples.iter().enumerate().map(line).chain(rest).collect()
    }
}

/// `docs/use/etcd-import.md` describes the fields.
#[derive(Default, Serialize)]
pub(super) struct Report {
    pub(super) outcome: Outcome,
    pub(super) revision: i64,
    pub(super) keys: usize,
    pub(super) leases: usize,
    pub(super) written: usize,
    pub(super) deleted: usize,
    pub(super) extra: usize,
    pub(super) unchecked: usize,
    pub(super) expired: usize,
    pub(super) needed_bytes: u64,
    pub(super) free_bytes: u64,
    pub(super) problems: BTreeMap<Problem, Cases>,
    /// Whether the limits are those of a cluster before format version 12.
    #[serde(skip)]
    pub(super) has_old_limits: bool,
}

impl Report {
    pub(super) fn note(&mut self, problem: Problem, name: &[u8]) {
        let cases = self.problems.entry(problem).or_default();
        cases.count += 1;
        cases.examples.extend((cases.count <= EXAMPLES_MAX).then(|| gateway::shown(name)));
    }

    /// Notes a key that is too long, or whose value is.
    pub(super) fn note_size(&mut self, problem: Problem, key: &[u8], bytes: usize) {
        let cases = self.problems.entry(problem).or_default();
        cases.count += 1;
        if cases.count <= SIZES_MAX {
            cases.examples.push(gateway::shown(key));
            cases.bytes.push(bytes);
        }
    }

    /// Names the lease as etcdctl does.
    pub(super) fn note_lease(&mut self, problem: Problem, id: i64) {
        self.note(problem, format!("{id:016x}").as_bytes());
    }

    pub(super) fn fits(&self) -> bool {
        self.needed_bytes <= self.free_bytes
    }

    fn memory(&self) -> String {
        let [needed, free] = [self.needed_bytes, self.free_bytes].map(|it| it as f64 / 1_048_576.0);
        format!("the keys need about {needed:.1} MiB, and {free:.1} MiB are free")
    }

    fn summary(&self) -> String {
        let Report { revision, keys, leases, written, deleted, extra, expired, .. } = *self;
        let what = format!("{keys} keys and {leases} leases of revision {revision}");
        let (head, verb) = match self.outcome {
            Outcome::Refused | Outcome::Differs => return String::new(),
            Outcome::Checked => (format!("{what} can be imported: {}\n", self.memory()), "to be "),
            _ => (format!("imported and compared {what}\n"), ""),
        };
        let counts = [
            (format!("{verb}written"), written),
            ("there already".into(), keys - written),
            (format!("{verb}deleted"), deleted),
            ("only in the cluster".into(), extra),
            ("in the cluster, and only checked for conflicts by the import".into(), self.unchecked),
            ("left out, as their leases have ended".into(), expired),
        ];
        let counts = counts.iter().filter(|(_, count)| *count > 0);
        head + &counts.map(|(what, count)| format!("  {what}: {count}\n")).collect::<String>()
    }

    pub(super) fn print(&self, is_json: bool) -> anyhow::Result<ExitCode> {
        let text = if is_json { serde_json::to_string(self)? + "\n" } else { self.summary() };
        stdout().write_all(text.as_bytes())?;
        let (status, verdict) = match self.outcome {
            Outcome::Checked | Outcome::Imported => return Ok(ExitCode::SUCCESS),
            Outcome::Refused => (1, "error: nothing was written"),
            Outcome::Differs => (
                1,
                "error: the copy differs from etcd; stop other clients of these keys, and repeat \
                 the command",
            ),
            Outcome::SourceChanged => (
                3,
                "warning: etcd has changed since. Stop its clients, and repeat the command with \
                 --overwrite; --prune also deletes all keys that etcd lacks",
            ),
        };
        eprintln!("{verdict}");
        if !self.fits() {
            eprintln!("  {} (give the nodes more memory and disk, or use --prefix)", self.memory());
            if self.unchecked > 0 {
                eprintln!("  the import needs less if it replaces keys, which were not compared");
            }
        }
        for (problem, cases) in &self.problems {
            let text = problem.text(self.has_old_limits);
            eprintln!("  {text}: {}\n    {}", cases.count, cases.lines().join("\n    "));
        }
        Ok(status.into())
    }
}
