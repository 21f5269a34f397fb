//! Memory and processor time of processes.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};
use launcher::Local;
use nix::time::{ClockId, clock_getcpuclockid};
use nix::unistd::{Pid, SysconfVar, sysconf};

/// The resident memory of a process, in MiB.
///
/// # Errors
/// If the process has exited.
pub fn resident_mib(pid: Pid) -> Result<f64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.and_then(|rest| rest.split_whitespace().next()?.parse::<f64>().ok());
    Ok(kib.context("no resident memory in /proc; the process has exited")? / 1024.0)
}

/// The processor time of a process. /proc counts it in ticks of 10 ms, too coarse for an idle node.
///
/// # Errors
/// If the process has exited.
pub fn processor_time(pid: Pid) -> Result<Duration> {
    let time = clock_getcpuclockid(pid).and_then(ClockId::now);
    Ok(time.with_context(|| format!("no processor time for process {pid}"))?.into())
}

fn of_ticks(ticks: u64) -> Result<Duration> {
    let per_second = sysconf(SysconfVar::CLK_TCK)?.and_then(|ticks| u64::try_from(ticks).ok());
    Ok(Duration::from_millis(ticks * 1_000 / per_second.unwrap_or(100)))
}

/// Runs a measurement. Also returns the processor use of everything but these processes meanwhile, in percent
/// of one core, including the time that a hypervisor has taken from this host.
pub fn with_others<T>(own: &[Pid], measure: impl FnOnce() -> Result<T>) -> Result<(T, f64)> {
    let others = || {
        let stat = fs::read_to_string("/proc/stat")?;
        // The first line adds up all processors. Its fourth and fifth numbers are idle time.
        let fields = stat.split_whitespace().skip(1).take(8).enumerate();
        let busy = fields
            .filter(|(index, _)| !matches!(index, 3 | 4))
            .map(|(_, ticks)| ticks.parse::<u64>());
        let own = own.iter().map(|pid| processor_time(*pid)).sum::<Result<Duration>>()?;
        anyhow::Ok(of_ticks(busy.sum::<Result<_, _>>()?)?.as_secs_f64() - own.as_secs_f64())
    };
    let (before, started) = (others()?, hostkit::clock::now());
    let result = measure()?;
    Ok((result, (others()? - before).max(0.0) / started.elapsed().as_secs_f64() * 100.0))
}

/// The largest resident memory of a machine in a cluster, in MiB.
///
/// # Errors
/// If a machine has exited.
pub fn largest_machine_mib(cluster: &Local) -> Result<f64> {
    let running = cluster.running();
    let machines = running.iter().filter(|(role, _)| role.is_node());
    let sizes = machines.map(|(_, pid)| resident_mib(*pid)).collect::<Result<Vec<_>, _>>()?;
    Ok(sizes.into_iter().fold(0.0, f64::max))
}

/// The processor use of all processes in a cluster, in percent of one core.
///
/// # Errors
/// If a process exits meanwhile.
pub fn processor_percent(cluster: &Local, span: Duration) -> Result<f64> {
    percent_of(&cluster.running().into_values().collect::<Vec<_>>(), span)
}

/// The processor time that these processes use during `span`, in percent of one core.
pub fn percent_of(processes: &[Pid], span: Duration) -> Result<f64> {
    let sum = || processes.iter().map(|pid| processor_time(*pid)).sum::<Result<Duration>>();
    let before = sum()?;
    std::thread::sleep(span);
    Ok((sum()? - before).as_secs_f64() / span.as_secs_f64() * 100.0)
}
