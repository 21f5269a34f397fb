//! The lines that a node logs about TLS that has failed. Any stranger can cause them, so there are few.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use base::{Duration, Instant};

/// Within this time, the same line is logged only once.
const PERIOD: Duration = Duration::from_secs(60);
/// The most lines of one period. The log keeps a few hundred lines in all.
const LINES_MAX: usize = 5;

/// The lines of the current period.
#[derive(Debug, Default)]
pub struct Failures {
    period_ends: Instant,
    /// The texts that were logged in this period. Invariant: at most [`LINES_MAX`].
    known: Vec<String>,
    /// The lines that the node has yet to take, which it does in the same iteration.
    lines: Vec<String>,
    /// The number of failures since the last line.
    omitted: u64,
}

impl Failures {
    /// Notes a failure. The text should have the peer's address, but not its port.
    pub fn note(&mut self, text: String, now: Instant) {
        if self.period_ends <= now {
            self.period_ends = now + PERIOD;
            self.known.clear();
        }
        if self.known.len() == LINES_MAX || self.known.contains(&text) {
            self.omitted += 1;
            return;
        }
        self.lines.push(match core::mem::take(&mut self.omitted) {
            0 => text.clone(),
            count => format!("{text} (and {count} before that, not logged)"),
        });
        self.known.push(text);
    }

    /// The next line for the log.
    #[inline]
    pub fn poll_line(&mut self) -> Option<String> {
        (!self.lines.is_empty()).then(|| self.lines.remove(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_makes_few_lines_and_is_counted() {
        let mut failures = Failures::default();
        let mut note = |text: &str, second: u64| {
            failures.note(text.into(), Instant::from_millis(1_000 * second));
            failures.poll_line()
        };
        assert_eq!([note("a", 0), note("a", 1)], [Some("a".into()), None]);
        assert_eq!(note("b", 2).unwrap(), "b (and 1 before that, not logged)");
        assert_eq!((0..100).filter_map(|it| note(&format!("{it}"), 59)).count(), LINES_MAX - 2);
        assert_eq!(note("a", 60).unwrap(), "a (and 97 before that, not logged)");
    }
}
