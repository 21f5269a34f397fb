//! Finds and stops the processes of a test: the machines and the switch of a cluster have its folder as
//! working directory, and all others are in the test's session or have its mark. Names alone are never used.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::wait;

/// The state directory for `scripts/cluster`, instead of the user's.
const STATE_HOME: &str = "target/vm-state";
/// Where it keeps its clusters.
pub const CLUSTERS: &str = "target/vm-state/coterie";
/// Where release 0.1.0 kept them, and where `scripts/cluster` still finds them.
const OLD_CLUSTERS: &str = "target/cluster";

/// The environment variable that selects the state directory.
///
/// # Errors
/// If there is no working directory.
pub fn state_home() -> std::io::Result<(&'static str, PathBuf)> {
    Ok(("XDG_STATE_HOME", std::path::absolute(STATE_HOME)?))
}

/// The prefix of our clusters' names, followed by the process ID of the test run.
const PREFIX: &str = "vm-test-";

/// The prefix of the clusters in a lane of the test run with this process ID.
pub fn name_of(process: u32, lane: u16) -> String {
    format!("{PREFIX}{process}-{lane}")
}

/// The process ID of the test run that created a cluster, if one did.
pub fn process_of(cluster: &str) -> Option<u32> {
    let rest = cluster.strip_prefix(PREFIX)?;
    rest.split('-').next()?.parse().ok()
}

/// The names of all clusters of test runs.
pub fn clusters() -> Vec<String> {
    let entries = [CLUSTERS, OLD_CLUSTERS].into_iter().flat_map(fs::read_dir).flatten();
    let names = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    names.filter(|name| process_of(name).is_some()).collect()
}

/// Whether a process with this ID exists.
pub fn is_alive(process: u32) -> bool {
    Path::new("/proc").join(process.to_string()).exists()
}

/// The processes of a cluster.
pub fn in_cluster(name: &str) -> Vec<Pid> {
    let Ok(folder) = fs::canonicalize(Path::new(CLUSTERS).join(name)) else { return Vec::new() };
    select(|process| fs::read_link(process.join("cwd")).is_ok_and(|cwd| cwd == folder))
}

/// The processes of a session.
pub fn in_session(leader: u32) -> Vec<Pid> {
    select(|process| {
        let stat = fs::read_to_string(process.join("stat")).unwrap_or_default();
        let mut fields = fields_of(&stat);
        let has_ended = matches!(fields.next(), Some("Z" | "X") | None);
        // The session is the fourth field.
        !has_ended && fields.nth(2).is_some_and(|session| session.parse() == Ok(leader))
    })
}

/// The environment variable that marks the processes of the test whose clusters have this prefix.
pub fn mark(prefix: &str) -> (&'static str, &str) {
    ("VM_TEST_MARK", prefix)
}

/// The processes that have inherited this [`mark`]. Unlike the session, it stays with a server that detaches.
pub fn with_mark(prefix: &str) -> Vec<Pid> {
    let (name, value) = mark(prefix);
    let wanted = format!("{name}={value}");
    select(|process| {
        let variables = fs::read(process.join("environ")).unwrap_or_default();
        variables.split(|byte| *byte == 0).any(|variable| variable == wanted.as_bytes())
    })
}

fn select(is_wanted: impl Fn(&Path) -> bool) -> Vec<Pid> {
    let Ok(entries) = fs::read_dir("/proc") else { return Vec::new() };
    let pids = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<i32>().ok());
    let path = |pid: &i32| PathBuf::from(format!("/proc/{pid}"));
    pids.filter(|pid| is_wanted(&path(pid))).map(Pid::from_raw).collect()
}

/// Kills the processes that `find` returns until there are none, because one may be starting another.
///
/// # Errors
/// If a process does not exit.
pub fn end(what: &str, find: impl Fn() -> Vec<Pid>) -> Result<()> {
    wait::until(what, Duration::from_secs(10), || {
        let found = find();
        kill_all(&found)?;
        Ok(found.is_empty())
    })
}

/// Kills processes, as simultaneously as possible, and waits until they have closed and unlocked their disks.
///
/// # Errors
/// If a process cannot be signalled or does not exit.
pub fn kill_all(pids: &[Pid]) -> Result<()> {
    for pid in pids {
        match kill(*pid, Signal::SIGKILL) {
            Ok(()) | Err(nix::errno::Errno::ESRCH) => {}
            Err(error) => return Err(error).context(format!("process {pid}")),
        }
    }
    wait::until("killed processes exit", Duration::from_secs(10), || {
        Ok(pids.iter().all(|pid| has_exited(*pid)))
    })
}

/// Whether all threads of a process have exited. The first one may be a zombie while others hold files.
fn has_exited(pid: Pid) -> bool {
    let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else { return true };
    threads.flatten().all(|thread| {
        let stat = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
        matches!(fields_of(&stat).next(), Some("Z" | "X") | None)
    })
}

/// The fields of a process's `stat` after the program's name, which is in parentheses and may contain any
/// characters.
fn fields_of(stat: &str) -> impl Iterator<Item = &str> {
    stat.rsplit(')').next().unwrap_or_default().split_ascii_whitespace()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_say_whose_cluster_it_is() {
        assert_eq!(process_of(&name_of(17, 0)), Some(17));
        assert_eq!(process_of("vm-test-17-b"), Some(17));
        assert_eq!(process_of("default"), None);
        assert_eq!(process_of("vm-test-x"), None);
    }

    #[test]
    fn a_process_that_has_left_its_session_is_found_by_its_mark() {
        let (own, other) = (name_of(std::process::id(), 1), name_of(std::process::id(), 10));
        let mut detached = std::process::Command::new("setsid");
        detached.args(["--fork", "sleep", "60"]).envs([mark(&other)]).status().unwrap();
        wait::until("it is found", Duration::from_secs(10), || Ok(with_mark(&other).len() == 1))
            .unwrap();
        assert!(with_mark(&own).is_empty());
        end("it exits", || with_mark(&other)).unwrap();
    }

    #[test]
    fn this_process_is_in_its_session() {
        let session = nix::unistd::getsid(None).unwrap();
        let leader = u32::try_from(session.as_raw()).unwrap();
        assert!(in_session(leader).contains(&Pid::this()));
        assert!(is_alive(std::process::id()));
    }
}
