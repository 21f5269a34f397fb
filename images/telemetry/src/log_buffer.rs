//! The node's log. The last lines are kept in memory for the `log` command.

use alloc::collections::VecDeque;
use alloc::string::{String, ToString};
use core::fmt;

use base::Instant;
use log::{Level, LevelFilter, Log, Metadata, Record};
use spin::Mutex;

/// Number of lines kept.
const LINES_MAX: usize = 256;
/// Maximum length of a line. Longer ones are truncated, so that data from a peer cannot fill the memory.
const LINE_MAX_BYTES: usize = 240;

/// A line of the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Line {
    /// Time on this node's clock.
    pub at: Instant,
    /// The severity.
    pub level: Level,
    /// The service that logged it.
    pub service: String,
    /// The message.
    pub text: String,
}

impl Line {
    /// The severity in lower case.
    pub fn level_name(&self) -> String {
        self.level.as_str().to_ascii_lowercase()
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = self.at.to_string();
        let level = self.level_name();
        write!(f, "[{at:>9}] {level:5} {}: {}", self.service, self.text)
    }
}

/// The last lines, some of which the console has not printed yet.
#[derive(Debug)]
pub struct LogBuffer {
    lines: VecDeque<Line>,
    /// Number of lines that the console has not printed yet. Invariant: at most `lines.len()`.
    unprinted: usize,
    /// Number of lines that are no longer kept.
    forgotten: u64,
}

impl Default for LogBuffer {
    fn default() -> LogBuffer {
        // The macros apply the global filter to every logger.
        log::set_max_level(log::max_level().max(LevelFilter::Info));
        LogBuffer { lines: VecDeque::new(), unprinted: 0, forgotten: 0 }
    }
}

impl LogBuffer {
    /// A logger that appends lines with this time, as in `info!(logger: log.at(now), target: "raft", …)`.
    /// It is not the global one, because a simulation has several nodes.
    pub fn at(&mut self, now: Instant) -> impl Log {
        Logger(Mutex::new(self), now)
    }

    fn push(&mut self, at: Instant, record: &Record<'_>) {
        let level = record.level();
        let service = record.target().into();
        let mut text = Bounded(String::new());
        // `Bounded` returns an error when the line is full; the line is simply truncated there.
        let _ = fmt::write(&mut text, *record.args());
        if self.lines.len() == LINES_MAX {
            self.lines.pop_front();
            self.forgotten += 1;
            self.unprinted = self.unprinted.min(self.lines.len());
        }
        self.lines.push_back(Line { at, level, service, text: text.0 });
        self.unprinted += 1;
    }

    /// The lines in memory, oldest first.
    pub fn lines(&self) -> impl Iterator<Item = &Line> {
        self.lines.iter()
    }

    /// The lines in memory with their numbers, oldest first. The first line since the start has number 1.
    pub fn numbered_lines(&self) -> impl Iterator<Item = (u64, &Line)> {
        (self.forgotten + 1..).zip(&self.lines)
    }

    /// The number of lines since the start.
    #[inline]
    pub fn count(&self) -> u64 {
        self.forgotten + self.lines.len() as u64
    }

    /// The next line that the console has not printed yet.
    pub fn next_unprinted(&mut self) -> Option<&Line> {
        let position = self.lines.len() - self.unprinted;
        let line = self.lines.get(position)?;
        self.unprinted -= 1;
        Some(line)
    }
}

struct Logger<'a>(Mutex<&'a mut LogBuffer>, Instant);

impl Log for Logger<'_> {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.level() <= Level::Info
    }

    fn log(&self, record: &Record<'_>) {
        if self.enabled(record.metadata()) {
            self.0.lock().push(self.1, record);
        }
    }

    fn flush(&self) {}
}

struct Bounded(String);

impl fmt::Write for Bounded {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let room = LINE_MAX_BYTES.saturating_sub(self.0.len());
        if text.len() <= room {
            self.0.push_str(text);
            return Ok(());
        }
        let cut = (0..=room).rev().find(|&cut| text.is_char_boundary(cut)).unwrap_or(0);
        self.0.push_str(&text[..cut]);
        Err(fmt::Error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_is_printed_once_and_the_last_are_kept() {
        let mut log = LogBuffer::default();
        for number in 0..LINES_MAX + 10 {
            log::info!(logger: log.at(Instant::ORIGIN), target: "raft", "line {number}");
        }
        assert_eq!(log.lines().count(), LINES_MAX);
        assert_eq!(log.lines().next().map(|line| line.text.as_str()), Some("line 10"));
        let mut printed = 0;
        while log.next_unprinted().is_some() {
            printed += 1;
        }
        assert_eq!(printed, LINES_MAX);
        log::warn!(logger: log.at(Instant::from_millis(12_034)), target: "net", "last");
        let line = log.next_unprinted().map(ToString::to_string);
        assert_eq!(line.as_deref(), Some("[   12.034] warn  net: last"));
    }

    #[test]
    fn a_long_line_is_cut_at_a_character() {
        let mut log = LogBuffer::default();
        log::error!(logger: log.at(Instant::ORIGIN), target: "kv", "{}", "é".repeat(1_000));
        let line = log.next_unprinted().unwrap();
        assert_eq!(line.text.len(), LINE_MAX_BYTES);
    }
}
