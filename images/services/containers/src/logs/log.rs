//! The end of one replica's output, with the time and the trace of each line.

use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;

use base::Timestamp;
use base::codec::{DecodeError, Reader, Writer, ensure};
use base::limits::CONTAINER_LOG_BYTES;
use shell::{Listing, Record, Value};
use trace::TraceId;

/// A longer line is cut into several.
const LINE_MAX_BYTES: usize = 4 * 1_024;
/// The most stamps of a log. Older lines have no time.
pub(super) const STAMPS_MAX: usize = 512;
/// A page of lines ends when its JSON has about this size.
const PAGE_BYTES: usize = 32 * 1_024;
/// What a line adds to a page besides its text.
const LINE_JSON_BYTES: usize = 96;

/// When output was written, and for which request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Stamp {
    pub(super) unix_ms: u64,
    pub(super) trace_id: Option<TraceId>,
}

/// A stamp holds for the lines that begin from this offset on.
#[derive(Clone, Copy)]
struct Mark {
    offset: u64,
    unix_ms: u64,
    trace_id: Option<TraceId>,
}

#[derive(Default)]
pub(crate) struct Log {
    /// The offset of `bytes` in all of the output.
    start: u64,
    /// Invariant: at most [`CONTAINER_LOG_BYTES`].
    bytes: VecDeque<u8>,
    /// Invariant: ascending, and at most [`STAMPS_MAX`].
    marks: VecDeque<Mark>,
    /// The offset of the first line that was not exported.
    pub(super) exported: u64,
}

impl Log {
    pub(super) fn empty_at(start: u64) -> Log {
        Log { start, ..Log::default() }
    }

    fn end(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.bytes.capacity() + self.marks.capacity() * size_of::<Mark>()
    }

    pub(super) fn is_within_line(&self) -> bool {
        self.bytes.back().is_some_and(|byte| *byte != b'\n')
    }

    /// So many bytes of output were lost. What came before them is dropped too, so that offsets stay right.
    pub(super) fn skip(&mut self, lost: u64) {
        self.start = self.end() + lost;
        self.bytes.clear();
    }

    /// Appends output. `stamps_max` is at most [`STAMPS_MAX`].
    pub(super) fn append(&mut self, bytes: &[u8], stamp: Stamp, stamps_max: usize) {
        let first_line = match self.is_within_line() {
            true => bytes.iter().position(|it| *it == b'\n').map(|at| at + 1),
            false => Some(0),
        };
        if let Some(at) = first_line.filter(|at| *at < bytes.len()) {
            self.mark(self.end() + at as u64, stamp, stamps_max);
        }
        let kept = &bytes[bytes.len().saturating_sub(CONTAINER_LOG_BYTES)..];
        let excess = (self.bytes.len() + kept.len()).saturating_sub(CONTAINER_LOG_BYTES);
        self.bytes.drain(..excess);
        self.start += (excess + bytes.len() - kept.len()) as u64;
        let capacity = (self.bytes.len() + kept.len()).next_power_of_two();
        self.bytes.reserve_exact(capacity - self.bytes.len());
        self.bytes.extend(kept);
    }

    fn mark(&mut self, offset: u64, stamp @ Stamp { unix_ms, trace_id }: Stamp, stamps_max: usize) {
        if self.stamp_at(offset) == Some(stamp) {
            return;
        }
        while self.marks.len() >= stamps_max
            || self.marks.get(1).is_some_and(|it| it.offset <= self.start)
        {
            self.marks.pop_front();
        }
        self.marks.push_back(Mark { offset, unix_ms, trace_id });
    }

    fn stamp_at(&self, offset: u64) -> Option<Stamp> {
        let index = self.marks.partition_point(|it| it.offset <= offset).checked_sub(1)?;
        let Mark { unix_ms, trace_id, .. } = self.marks[index];
        Some(Stamp { unix_ms, trace_id })
    }

    /// The nearest offset that is still kept.
    pub(super) fn clamp(&self, offset: u64) -> u64 {
        offset.clamp(self.start, self.end())
    }

    /// The bytes from an offset that is kept.
    pub(super) fn bytes_from(&self, offset: u64) -> impl Iterator<Item = u8> {
        self.bytes.range((offset - self.start) as usize..).copied()
    }

    /// The complete line at an offset that is kept, and the offset of the next line.
    pub(super) fn line_at(&self, offset: u64) -> Option<(String, u64)> {
        let line_end = self.bytes_from(offset).take(LINE_MAX_BYTES + 1).position(|it| it == b'\n');
        let length = match line_end {
            Some(length) => length,
            None if self.end() - offset <= LINE_MAX_BYTES as u64 => return None,
            // A cut must not fall into a character of UTF-8, which has at most four bytes.
            None => (LINE_MAX_BYTES - 3..=LINE_MAX_BYTES)
                .rfind(|at| self.bytes[(offset - self.start) as usize + at] & 0xc0 != 0x80)
                .unwrap_or(LINE_MAX_BYTES),
        };
        let next = offset + length as u64 + u64::from(line_end.is_some());
        Some((self.text(offset, length), next))
    }

    fn text(&self, offset: u64, length: usize) -> String {
        let bytes: Vec<u8> = self.bytes_from(offset).take(length).collect();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Adds the lines from an offset on to a report. `next` is where the following page begins, and `rest` is
    /// the beginning of a line that has no end yet.
    pub(super) fn describe(&self, from: u64, report: Record) -> Record {
        let offset = self.clamp(from);
        let mut lines = Listing::new(&["time", "trace_id", "text"]);
        let mut next = offset;
        let mut page_bytes = 0;
        while page_bytes < PAGE_BYTES
            && let Some((text, after)) = self.line_at(next)
        {
            let stamp = self.stamp_at(next);
            let time = stamp.map(|Stamp { unix_ms, .. }| {
                Value::text(format_args!("{:#}", Timestamp { unix_ms }))
            });
            let trace_id = stamp.and_then(|it| it.trace_id).map(Value::text);
            // JSON needs six characters for a control character.
            page_bytes += LINE_JSON_BYTES + text.len() + 5 * text.matches(char::is_control).count();
            lines.push([time.into(), trace_id.into(), Value::text(text)]);
            next = after;
        }
        let has_more = self.line_at(next).is_some();
        let rest = if has_more { String::new() } else { self.text(next, LINE_MAX_BYTES) };
        report
            .with("offset", offset)
            .with("next", next)
            .with("more", has_more)
            .with("lines", lines)
            .with("rest", Value::text(rest))
    }

    /// Appends its bytes, for a migration.
    pub(crate) fn save(&self, writer: &mut Writer<'_>) {
        let (front, back) = self.bytes.as_slices();
        writer.u64(self.start).u32(self.bytes.len() as u32).bytes(front).bytes(back);
    }

    /// The inverse of [`Log::save`].
    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Log, DecodeError> {
        let start = reader.u64()?.min(u64::MAX / 2);
        let bytes = reader.length_prefixed(CONTAINER_LOG_BYTES)?;
        let exported = start + bytes.len() as u64;
        Ok(Log { start, bytes: bytes.to_vec().into(), marks: VecDeque::new(), exported })
    }

    /// Appends what release 0.3.0 does not know.
    pub(crate) fn save_stamps(&self, writer: &mut Writer<'_>) {
        writer.u64(self.exported).u32(self.marks.len() as u32);
        for Mark { offset, unix_ms, trace_id } in &self.marks {
            writer.u64(*offset).u64(*unix_ms).bytes(&trace_id.map_or([0; 16], TraceId::to_bytes));
        }
    }

    /// The inverse of [`Log::save_stamps`].
    pub(crate) fn read_stamps(&mut self, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
        self.exported = reader.u64()?;
        for _ in 0..reader.u32()? {
            let offset = reader.u64()?;
            let is_in_order = self.marks.back().is_none_or(|last| last.offset <= offset);
            ensure(is_in_order && offset <= self.end() && self.marks.len() < STAMPS_MAX)?;
            let unix_ms = reader.u64()?;
            self.marks.push_back(Mark {
                offset,
                unix_ms,
                trace_id: TraceId::from_bytes(reader.bytes(16)?),
            });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn write(log: &mut Log, bytes: &[u8], unix_ms: u64, trace: u8) {
        log.append(
            bytes,
            Stamp { unix_ms, trace_id: TraceId::from_bytes(&[trace; 16]) },
            STAMPS_MAX,
        );
    }

    fn page(log: &Log, from: u64) -> serde_json::Value {
        let report = shell::Report::Record(log.describe(from, Record::default()));
        serde_json::from_str(&report.to_json()).unwrap()
    }

    fn all_lines(log: &Log) -> Vec<serde_json::Value> {
        let mut pages = vec![page(log, 0)];
        while let last = pages.last().unwrap()
            && last["more"] == true
        {
            assert!(last.to_string().len() < 2 * PAGE_BYTES);
            pages.push(page(log, last["next"].as_u64().unwrap()));
        }
        pages.iter().flat_map(|page| page["lines"].as_array().unwrap().clone()).collect()
    }

    #[test]
    fn a_line_has_the_stamp_of_its_beginning_also_after_a_migration() {
        let mut log = Log::default();
        write(&mut log, b"one\ntw", 1, 0xab);
        write(&mut log, b"o", 2, 0);
        write(&mut log, b"\n\xff\"\nfou", 3, 0);
        let traced = "ab".repeat(16);
        let expected = json!({ "offset": 0, "next": 11, "more": false, "rest": "fou", "lines": [
            { "time": "1970-01-01T00:00:00.001Z", "trace_id": traced, "text": "one" },
            { "time": "1970-01-01T00:00:00.001Z", "trace_id": traced, "text": "two" },
            { "time": "1970-01-01T00:00:00.003Z", "trace_id": null, "text": "\u{fffd}\"" },
        ]});
        assert_eq!(page(&log, 0), expected);
        let mut bytes = Vec::new();
        log.save(&mut Writer::new(&mut bytes));
        log.save_stamps(&mut Writer::new(&mut bytes));
        let load = |bytes| {
            let mut reader = Reader::new(bytes);
            let mut log = Log::read(&mut reader)?;
            log.read_stamps(&mut reader).map(|()| log)
        };
        assert_eq!(page(&load(&bytes).unwrap(), 0), expected);
        assert!((0..bytes.len()).all(|length| load(&bytes[..length]).is_err()));
    }

    #[test]
    fn a_long_line_is_cut_between_characters() {
        let mut log = Log::default();
        let text = format!("ab{}", "€".repeat(4_000));
        write(&mut log, format!("{text}\n").as_bytes(), 1, 0);
        let lines = all_lines(&log);
        assert_eq!(lines.len(), 3);
        assert_eq!(String::from_iter(lines.iter().map(|it| it["text"].as_str().unwrap())), text);
    }

    #[test]
    fn a_flood_keeps_the_latest_bytes_and_stamps() {
        let mut log = Log::default();
        (0..100_000).for_each(|unix_ms| write(&mut log, b"\x01\n", unix_ms, 0));
        let lines = all_lines(&log);
        assert_eq!(lines.len(), CONTAINER_LOG_BYTES / 2);
        assert_eq!(lines.iter().filter(|it| it["time"].is_string()).count(), STAMPS_MAX);
        assert_eq!(lines.last().unwrap()["time"], "1970-01-01T00:01:39.999Z");
        assert_eq!(log.heap_bytes(), 2 * CONTAINER_LOG_BYTES);
        write(&mut log, &[b'a'; 10 * CONTAINER_LOG_BYTES], 0, 0);
        assert_eq!(page(&log, 0)["offset"], 200_000 + 9 * CONTAINER_LOG_BYTES);
    }
}
