//! The end of a run's log, and why the run has ended.
//!
//! The text begins with a line that has the date of the write, in seconds since 1970. The lines of the log
//! follow. If the node could still write when it ended, the last line says why. A run keeps to one slot, so
//! the other slot has the run before it.

use alloc::string::String;
use core::fmt::{self, Write};

use super::{LOG, Version};

const STOPPED: &str = "stopped: ";
const FAILED: &str = "failed: ";
/// A longer line is cut.
const LINE_MAX_BYTES: usize = 600;
/// The number of digits in which the date is written.
const DATE_DIGITS: usize = 12;
const TAIL_MAX_BYTES: usize = LOG.room() - DATE_DIGITS - 1;

/// How a run has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ending<R> {
    /// The node has shut down in an orderly way, for this reason.
    Stopped(R),
    /// The node could not go on, for this reason.
    Failed(R),
}

/// What the previous run has left.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LastLog {
    /// When the run has last written its log, in seconds since 1970.
    pub unix_seconds: u64,
    /// The last lines, each with its line break.
    pub lines: String,
    /// `None` if the machine has lost power, or was reset or killed.
    pub ending: Option<Ending<String>>,
}

impl LastLog {
    /// Reads the bytes of an area. `None` if no run has written its log.
    pub fn read(area: &[u8]) -> Option<LastLog> {
        let (date, lines) = LOG.read(area).text.split_once('\n')?;
        let last = lines.split_inclusive('\n').next_back().unwrap_or_default();
        let reason = |prefix| last.strip_prefix(prefix).map(|it| String::from(it.trim_end()));
        let ending = reason(STOPPED).map(Ending::Stopped).or(reason(FAILED).map(Ending::Failed));
        let end = lines.len() - if ending.is_some() { last.len() } else { 0 };
        Some(LastLog { unix_seconds: date.parse().ok()?, lines: lines[..end].into(), ending })
    }
}

/// The latest lines of this run. It allocates only when it is made, so it also works during a panic.
#[derive(Debug)]
pub struct LogTail {
    sequence: u64,
    /// Invariant: whole lines, with at most [`TAIL_MAX_BYTES`].
    text: String,
}

impl LogTail {
    /// An empty log, which will not overwrite the latest one in the bytes of this area.
    pub fn after(area: &[u8]) -> LogTail {
        let Version { sequence, .. } = LOG.read(area);
        LogTail { sequence: sequence + 1, text: String::with_capacity(TAIL_MAX_BYTES) }
    }

    /// Adds a line, and drops the oldest lines if there is no room.
    pub fn push(&mut self, line: &dyn fmt::Display) {
        let excess = (self.text.len() + LINE_MAX_BYTES + 1).saturating_sub(TAIL_MAX_BYTES);
        if excess > 0 {
            let mut ends = self.text.match_indices('\n').map(|(at, _)| at + 1);
            let end = ends.find(|end| *end >= excess).unwrap_or(self.text.len());
            self.text.drain(..end);
        }
        let limit = self.text.len() + LINE_MAX_BYTES;
        // It fails where the line is cut.
        let _ = write!(OneLine { text: &mut self.text, limit }, "{line}");
        self.text.push('\n');
    }

    /// Adds the last line.
    pub fn end(&mut self, ending: Ending<&dyn fmt::Display>) {
        match ending {
            Ending::Stopped(reason) => self.push(&format_args!("{STOPPED}{reason}")),
            Ending::Failed(reason) => self.push(&format_args!("{FAILED}{reason}")),
        }
    }

    /// The sector to which the log goes, counted from the start of the area.
    pub fn sector(&self) -> u64 {
        LOG.sector(self.sequence)
    }

    /// Fills a slot at this date, in seconds since 1970.
    ///
    /// # Panics
    /// If `slot` is shorter than one of [`LOG`].
    pub fn encode(&self, mut unix_seconds: u64, slot: &mut [u8]) {
        let mut date = [0; DATE_DIGITS];
        for digit in date.iter_mut().rev() {
            *digit = b'0' + (unix_seconds % 10) as u8;
            unix_seconds /= 10;
        }
        LOG.encode(self.sequence, &[&date, b"\n", self.text.as_bytes()], slot);
    }
}

/// Appends to a text up to a length, with spaces for control characters.
struct OneLine<'a> {
    text: &'a mut String,
    limit: usize,
}

impl Write for OneLine<'_> {
    fn write_str(&mut self, part: &str) -> fmt::Result {
        for character in part.chars() {
            if self.text.len() + character.len_utf8() > self.limit {
                return Err(fmt::Error);
            }
            self.text.push(if character.is_control() { ' ' } else { character });
        }
        Ok(())
    }
}
