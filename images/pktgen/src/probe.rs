//! The payload of test frames: 18 bytes after the UDP header, which is all that the shortest frame has space
//! for. Numbers are in network byte order.
//!
//! ```text
//!  0       2            3          10    14            18
//!  | magic | lane, kind | sequence | run | sent, in ns |
//! ```
//!
//! Lane and kind share a byte, with the lane in its upper half: workers of one NIC that send in the same
//! run number their frames separately.
//!
//! The sender is identified by the Ethernet header: see [`RunKey`].
//!
//! An answer has 32 more bytes: the number of different frames received, how many of them were out of order,
//! the number of duplicates, and the time between the first and the last frame in nanoseconds.

use core::ops::Range;

/// Offset of the UDP payload: after Ethernet, IPv4 without options, and UDP.
pub const PAYLOAD: usize = 14 + 20 + 8;
/// Size of a probe.
pub const PROBE_BYTES: usize = 18;
/// Size of an answer.
pub const ANSWER_BYTES: usize = PROBE_BYTES + 32;

/// Number of lanes.
pub const LANES: usize = 16;
const LANE_SHIFT: u32 = 4;
const KIND_MASK: u8 = 0xf;
/// Number of sequence numbers per lane.
pub const SEQUENCES: u64 = 1 << TAG_SHIFT;
/// Lane and kind are in the upper bits of the word with the sequence number.
const TAG_SHIFT: u32 = 56;

/// The UDP checksum, which is not used, followed by the magic number.
const MARK: [u8; 4] = *b"\0\0PG";
const IPV4: [u8; 2] = [0x08, 0x00];

mod field {
    use super::{PAYLOAD, Range};

    const fn at(start: usize, bytes: usize) -> Range<usize> {
        PAYLOAD + start..PAYLOAD + start + bytes
    }

    /// The source address, followed by the EtherType.
    pub const SOURCE: Range<usize> = 6..14;
    pub const TYPE: Range<usize> = 12..14;
    pub const MARK: Range<usize> = PAYLOAD - 2..PAYLOAD + 2;
    pub const MAGIC: Range<usize> = at(0, 2);
    /// Lane, kind and sequence number.
    pub const PLACE: Range<usize> = at(2, 8);
    pub const RUN: Range<usize> = at(10, 4);
    pub const SENT: Range<usize> = at(14, 4);
    pub const ARRIVED: Range<usize> = at(18, 8);
    pub const REORDERED: Range<usize> = at(26, 8);
    pub const DUPLICATES: Range<usize> = at(34, 8);
    pub const SPAN: Range<usize> = at(42, 8);
}

/// The kind of a probe.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// A frame to be counted.
    Data,
    /// A frame to be sent back.
    Echo,
    /// A frame that was sent back.
    Reply,
    /// Requests the counters of a run.
    Question,
    /// The counters of a run.
    Answer,
}

impl Kind {
    #[inline]
    fn of(number: u8) -> Option<Kind> {
        Some(match number {
            1 => Kind::Data,
            2 => Kind::Echo,
            3 => Kind::Reply,
            4 => Kind::Question,
            5 => Kind::Answer,
            _ => return None,
        })
    }

    fn number(self) -> u8 {
        match self {
            Kind::Data => 1,
            Kind::Echo => 2,
            Kind::Reply => 3,
            Kind::Question => 4,
            Kind::Answer => 5,
        }
    }
}

/// The payload of a test frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Probe {
    /// What it is for.
    pub kind: Kind,
    /// The sender's run that it belongs to.
    pub run: u32,
    /// The sender's worker that it comes from, below [`LANES`].
    pub lane: u8,
    /// Its sequence number in the run, from zero, below [`SEQUENCES`].
    pub sequence: u64,
    /// When it was sent, in nanoseconds of the sender's clock: the lower 32 bits.
    pub sent_ns: u32,
}

/// Identifies a run of a sender. The default matches none.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RunKey {
    /// The sender's address and the EtherType, which is always IPv4, so that both are read together.
    source: u64,
    run: u32,
}

/// The received frames of a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Arrivals {
    /// Number of frames, without duplicates.
    pub frames: u64,
    /// Number of frames that arrived after a later one.
    pub reordered: u64,
    /// Number of duplicates, including frames so late that this is unknown.
    pub duplicates: u64,
    /// Time between the first and the last frame, in nanoseconds.
    pub span_ns: u64,
}

#[inline]
fn number<const N: usize>(frame: &[u8], range: Range<usize>) -> [u8; N] {
    frame[range].try_into().expect("the place has that length")
}

impl Probe {
    /// Parses the probe in a frame; `None` if it is not a test frame. Ethernet, IPv4 and UDP headers are only
    /// checked as far as necessary.
    #[inline]
    pub fn parse(frame: &[u8]) -> Option<Probe> {
        let frame: &[u8; PAYLOAD + PROBE_BYTES] = frame.first_chunk()?;
        if frame[field::TYPE] != IPV4 || frame[field::MARK] != MARK {
            return None;
        }
        let range = u64::from_be_bytes(number(frame, field::PLACE));
        let tag = (range >> TAG_SHIFT) as u8;
        Some(Probe {
            kind: Kind::of(tag & KIND_MASK)?,
            run: u32::from_be_bytes(number(frame, field::RUN)),
            lane: tag >> LANE_SHIFT,
            sequence: range % SEQUENCES,
            sent_ns: u32::from_be_bytes(number(frame, field::SENT)),
        })
    }

    /// Writes the fields that differ between two frames of a run.
    ///
    /// # Panics
    /// If the frame is too short.
    #[inline]
    pub fn emit_changes(&self, frame: &mut [u8]) {
        let tag = self.kind.number() | self.lane << LANE_SHIFT;
        let range = (u64::from(tag) << TAG_SHIFT) | (self.sequence % SEQUENCES);
        frame[field::PLACE].copy_from_slice(&range.to_be_bytes());
        frame[field::SENT].copy_from_slice(&self.sent_ns.to_be_bytes());
    }

    /// Encodes the probe.
    ///
    /// # Panics
    /// If the frame is too short.
    #[inline]
    pub fn emit(&self, frame: &mut [u8]) {
        frame[field::MAGIC].copy_from_slice(&MARK[2..]);
        frame[field::RUN].copy_from_slice(&self.run.to_be_bytes());
        self.emit_changes(frame);
    }
}

impl RunKey {
    /// The run of a frame with this probe.
    ///
    /// # Panics
    /// If the frame is too short for a probe.
    #[inline]
    pub fn of(frame: &[u8], probe: &Probe) -> RunKey {
        RunKey { source: u64::from_be_bytes(number(frame, field::SOURCE)), run: probe.run }
    }
}

impl Arrivals {
    /// Parses the counters in an answer; `None` if it is too short.
    pub fn parse(frame: &[u8]) -> Option<Arrivals> {
        let word = |range| u64::from_be_bytes(number(frame, range));
        (frame.len() >= PAYLOAD + ANSWER_BYTES).then(|| Arrivals {
            frames: word(field::ARRIVED),
            reordered: word(field::REORDERED),
            duplicates: word(field::DUPLICATES),
            span_ns: word(field::SPAN),
        })
    }

    /// Encodes the counters.
    ///
    /// # Panics
    /// If the frame is too short.
    pub fn emit(&self, frame: &mut [u8]) {
        frame[field::ARRIVED].copy_from_slice(&self.frames.to_be_bytes());
        frame[field::REORDERED].copy_from_slice(&self.reordered.to_be_bytes());
        frame[field::DUPLICATES].copy_from_slice(&self.duplicates.to_be_bytes());
        frame[field::SPAN].copy_from_slice(&self.span_ns.to_be_bytes());
    }

    /// The received rate in frames per second.
    pub fn per_second(&self) -> f64 {
        match self.span_ns {
            0 => 0.0,
            // The time starts with the first frame.
            span => self.frames.saturating_sub(1) as f64 * 1e9 / span as f64,
        }
    }
}

#[cfg(test)]
mod tests {
    use base::Prng;

    use super::*;

    const KINDS: [Kind; 5] = [Kind::Data, Kind::Echo, Kind::Reply, Kind::Question, Kind::Answer];

    #[test]
    fn comes_out_as_it_went_in() {
        let mut frame = [0; 96];
        frame[field::TYPE].copy_from_slice(&IPV4);
        for kind in KINDS {
            let sequence = SEQUENCES - 2;
            let probe = Probe { kind, run: 0x9abc_def0, lane: 15, sequence, sent_ns: u32::MAX - 1 };
            probe.emit(&mut frame);
            assert_eq!(Probe::parse(&frame), Some(probe));
        }
        let arrivals =
            Arrivals { frames: 1_000_001, reordered: 3, duplicates: 4, span_ns: 500_000_000 };
        arrivals.emit(&mut frame);
        assert_eq!(Arrivals::parse(&frame), Some(arrivals));
        assert_eq!(arrivals.per_second(), 2_000_000.0);
    }

    #[test]
    fn other_frames_are_none() {
        let mut frame = [0; PAYLOAD + PROBE_BYTES];
        frame[field::TYPE].copy_from_slice(&IPV4);
        assert_eq!(Probe::parse(&frame), None);
        Probe { kind: Kind::Data, run: 0, lane: 0, sequence: 0, sent_ns: 0 }.emit(&mut frame);
        assert!(Probe::parse(&frame).is_some());
        assert_eq!(Probe::parse(&frame[..frame.len() - 1]), None);
        assert_eq!(Arrivals::parse(&frame), None);
        for range in [12, 13, PAYLOAD - 2, PAYLOAD - 1, PAYLOAD, PAYLOAD + 1] {
            let mut other = frame;
            other[range] ^= 1;
            assert_eq!(Probe::parse(&other), None, "byte {range}");
        }
        frame[field::PLACE.start] = 6;
        assert_eq!(Probe::parse(&frame), None);
    }

    #[test]
    fn whatever_is_written_is_read() {
        let mut prng = Prng::new(1);
        let mut frame = [0; PAYLOAD + ANSWER_BYTES];
        frame[field::TYPE].copy_from_slice(&IPV4);
        for round in 0..10_000 {
            // With all numbers of digits.
            let mut random = || prng.next_u64() >> (prng.next_u64() % 64);
            let probe = Probe {
                kind: KINDS[round % KINDS.len()],
                run: random() as u32,
                lane: random() as u8 % LANES as u8,
                sequence: random() % SEQUENCES,
                sent_ns: random() as u32,
            };
            let [frames, reordered, duplicates, span_ns] = [(); 4].map(|()| random());
            let arrivals = Arrivals { frames, reordered, duplicates, span_ns };
            probe.emit(&mut frame);
            arrivals.emit(&mut frame);
            assert_eq!(Probe::parse(&frame), Some(probe));
            assert_eq!(Arrivals::parse(&frame), Some(arrivals));
        }
    }

    #[test]
    fn whatever_is_read_is_what_is_there() {
        let mut prng = Prng::new(2);
        let mut read = [0; 2];
        for _ in 0..20_000 {
            let length = prng.below(128) as usize;
            let mut frame: Vec<u8> = (0..length).map(|_| prng.next_u64() as u8).collect();
            // Random data would hardly ever be a valid probe.
            if length >= field::MARK.end && prng.chance(1, 2) {
                frame[field::TYPE].copy_from_slice(&IPV4);
                frame[field::MARK].copy_from_slice(&MARK);
            }
            let mut again = frame.clone();
            if let Some(probe) = Probe::parse(&frame) {
                probe.emit(&mut again);
                let _ = RunKey::of(&frame, &probe);
                read[0] += 1;
            }
            if let Some(arrivals) = Arrivals::parse(&frame) {
                assert!(arrivals.per_second() >= 0.0);
                arrivals.emit(&mut again);
                read[1] += 1;
            }
            assert_eq!(again, frame);
        }
        assert!(read.iter().all(|count| *count > 1_000), "{read:?}");
    }

    #[test]
    fn a_run_is_of_one_sender() {
        let mut frame = [0; PAYLOAD + PROBE_BYTES];
        frame[field::TYPE].copy_from_slice(&IPV4);
        let probe = Probe { kind: Kind::Data, run: 7, lane: 0, sequence: 0, sent_ns: 0 };
        let key = RunKey::of(&frame, &probe);
        assert_eq!(key, RunKey::of(&frame, &Probe { sequence: 5, lane: 2, ..probe }));
        assert_ne!(key, RunKey::of(&frame, &Probe { run: 8, ..probe }));
        assert_ne!(key, RunKey::default(), "not even a run 0 of the address zero is nobody's");
        frame[6] = 1;
        assert_ne!(key, RunKey::of(&frame, &probe));
    }
}
