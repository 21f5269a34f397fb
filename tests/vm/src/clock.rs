//! The only place that reads the clock, and waiting for a condition.
#![allow(clippy::disallowed_methods, reason = "a host program has to ask somewhere")]

use std::time::{Duration, Instant, SystemTime};

/// The current time.
pub fn now() -> Instant {
    Instant::now()
}

/// The seconds since 1970.
pub fn unix_s() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

/// How often a condition is checked. More frequent checks would take processor time from the machines.
const CHECK_EVERY: Duration = Duration::from_millis(50);

/// Waits until `has_happened` returns true.
///
/// # Errors
/// On a timeout. Errors of `has_happened` are retried, because the node may still be starting.
pub fn wait(
    what: &str,
    within: Duration,
    mut has_happened: impl FnMut() -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    let started = now();
    loop {
        let seen = has_happened();
        if matches!(seen, Ok(true)) {
            return Ok(());
        }
        if started.elapsed() >= within {
            let why = seen.err().map_or_else(String::new, |error| format!(": {error:#}"));
            anyhow::bail!("timeout after {} s: {what}{why}", within.as_secs_f64());
        }
        std::thread::sleep(CHECK_EVERY);
    }
}
