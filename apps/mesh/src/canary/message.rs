//! The messages between a node and the leader. Each has at most 1,310 bytes.

use alloc::vec::Vec;

use base::codec::{Codec, DecodeError, Format, OneOf, Reader, Writer, record};

use super::tally::Tally;
use super::{Evidence, Figures, Measure, Need, Verdict};

const REPORT: u8 = 1;
const SUMMARY: u8 = 2;

/// A verdict is encoded as its index.
const VERDICTS: [Verdict; 8] = [
    Verdict::Continue,
    Verdict::Wait(Need::Leader),
    Verdict::Wait(Need::Requests),
    Verdict::Wait(Need::Time),
    Verdict::Wait(Need::Confidence(Measure::Errors)),
    Verdict::Wait(Need::Confidence(Measure::Latency)),
    Verdict::RollBack(Measure::Errors),
    Verdict::RollBack(Measure::Latency),
];

// The step is part of the subject.
record!(Evidence as Summary { elapsed, verdict as OneOf(&VERDICTS), baseline, canary; step });
record!(Figures { requests, errors, p99 } if errors <= requests);

/// The step that a message is about.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Subject<'a> {
    pub(super) name: &'a str,
    pub(super) started: u64,
    pub(super) step: u8,
}

pub(super) enum Body {
    /// A node's totals. The epoch changes when it starts to count anew, after a restart.
    Report { epoch: u64, tally: Tally },
    /// The leader's answer.
    Summary(Evidence),
}

impl Subject<'_> {
    pub(super) fn report(self, epoch: u64, tally: &Tally) -> Vec<u8> {
        let mut message = self.header(REPORT);
        tally.write(Writer::new(&mut message).u64(epoch));
        message
    }

    pub(super) fn summary(self, evidence: &Evidence) -> Vec<u8> {
        let mut message = self.header(SUMMARY);
        Summary.write(&mut Writer::new(&mut message), evidence);
        message
    }

    fn header(self, kind: u8) -> Vec<u8> {
        let mut message = Vec::new();
        let mut writer = Writer::new(&mut message);
        writer.u8(kind).u8(self.name.len() as u8).bytes(self.name.as_bytes());
        writer.u64(self.started).u8(self.step);
        message
    }
}

pub(super) fn decode(message: &[u8]) -> Result<(Subject<'_>, Body), DecodeError> {
    let mut reader = Reader::new(message);
    let (kind, length) = (reader.u8()?, reader.u8()?);
    let name = str::from_utf8(reader.bytes(length.into())?).map_err(|_| DecodeError)?;
    let subject = Subject { name, started: reader.u64()?, step: reader.u8()? };
    let body = match kind {
        REPORT => Body::Report { epoch: reader.u64()?, tally: Tally::read(&mut reader)? },
        SUMMARY => Body::Summary(Evidence { step: subject.step, ..Summary.read(&mut reader)? }),
        _ => return Err(DecodeError),
    };
    reader.finish()?;
    Ok((subject, body))
}
