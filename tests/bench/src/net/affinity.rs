//! Pins a process to a processor of its own.
//!
//! On an overcommitted host the switch preempts a machine some thousand times a second, in the middle of a
//! burst. That time is not part of the cost of a frame, but would dominate its 99th percentile.

use std::fs;

use anyhow::Result;
use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;

/// Pins a process to the last available processor, and `others` to the remaining ones. Returns false and
/// changes nothing if there is only one.
///
/// # Errors
/// If a process has exited.
pub(super) fn give_processor(process: Pid, others: &[Pid]) -> Result<bool> {
    let allowed = sched_getaffinity(Pid::from_raw(0))?;
    let mut usable = (0..CpuSet::count()).filter(|cpu| allowed.is_set(*cpu).unwrap_or(false));
    let (Some(last), true) = (usable.next_back(), usable.next().is_some()) else {
        return Ok(false);
    };
    let (mut its, mut rest) = (CpuSet::new(), allowed);
    its.set(last)?;
    rest.unset(last)?;
    keep_on(process, &its)?;
    others.iter().try_for_each(|other| keep_on(*other, &rest))?;
    Ok(true)
}

/// Pins all threads of a process, and those that it starts later, to these processors.
fn keep_on(process: Pid, processors: &CpuSet) -> Result<()> {
    for thread in fs::read_dir(format!("/proc/{process}/task"))? {
        let number = thread?.file_name().to_string_lossy().parse()?;
        sched_setaffinity(Pid::from_raw(number), processors)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn one_has_a_processor_that_the_others_have_not() {
        let start = || Command::new("sleep").arg("60").spawn().unwrap();
        let mut children = [start(), start()];
        let [one, other] = children.each_ref().map(|it| Pid::from_raw(it.id().cast_signed()));
        let is_apart = give_processor(one, &[other]).unwrap();
        let [its, rest] = [one, other].map(|it| sched_getaffinity(it).unwrap());
        for child in &mut children {
            child.kill().unwrap();
            child.wait().unwrap();
        }
        let all = sched_getaffinity(Pid::from_raw(0)).unwrap();
        let has = |set: &CpuSet, cpu| set.is_set(cpu).unwrap();
        let usable: Vec<_> = (0..CpuSet::count()).filter(|cpu| has(&all, *cpu)).collect();
        assert_eq!(is_apart, usable.len() > 1);
        for cpu in usable {
            assert_ne!(has(&its, cpu), has(&rest, cpu) && is_apart, "processor {cpu}");
        }
    }
}
