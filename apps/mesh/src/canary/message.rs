//! The messages between a node and the leader. Each has at most 1,310 bytes.

use alloc::vec::Vec;

use base::Duration;
use base::codec::{DecodeError, Reader, Writer};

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
        tally.encode(Writer::new(&mut message).u64(epoch));
        message
    }

    pub(super) fn summary(self, evidence: &Evidence) -> Vec<u8> {
        let mut message = self.header(SUMMARY);
        let mut writer = Writer::new(&mut message);
        let verdict = VERDICTS.iter().take_while(|it| **it != evidence.verdict).count();
        writer.u64(evidence.elapsed.as_nanos()).u8(verdict as u8);
        for side in [evidence.baseline, evidence.canary] {
            writer.u64(side.requests).u64(side.errors).u64(side.p99.as_nanos());
        }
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
        REPORT => Body::Report { epoch: reader.u64()?, tally: Tally::decode(&mut reader)? },
        SUMMARY => Body::Summary(Evidence {
            step: subject.step,
            elapsed: Duration::from_nanos(reader.u64()?),
            verdict: *VERDICTS.get(usize::from(reader.u8()?)).ok_or(DecodeError)?,
            baseline: decode_figures(&mut reader)?,
            canary: decode_figures(&mut reader)?,
        }),
        _ => return Err(DecodeError),
    };
    reader.finish()?;
    Ok((subject, body))
}

fn decode_figures(reader: &mut Reader<'_>) -> Result<Figures, DecodeError> {
    let (requests, errors, p99) =
        (reader.u64()?, reader.u64()?, Duration::from_nanos(reader.u64()?));
    (errors <= requests).then_some(Figures { requests, errors, p99 }).ok_or(DecodeError)
}
