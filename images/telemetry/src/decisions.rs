//! The spans of the three phases of Byzantine consensus.

use alloc::collections::VecDeque;

use trace::Annotation;

use super::stages::{Origin, Stage};
use super::{Step, Telemetry};

const AWAITED_MAX: usize = 64;
/// The marks of a decision are searched for until that of one so many earlier appears.
const OVERLAP_MAX: u64 = 16;

/// The decisions of kept traces that this node has not executed yet.
#[derive(Debug, Default)]
pub(super) struct Awaited {
    list: VecDeque<(Origin, u64)>,
    /// `None` until this node has executed one.
    executed: Option<u64>,
}

impl Telemetry {
    /// A sequence number has passed a step. Repetitions are harmless.
    pub fn bft_step(&mut self, step: Step, sequence: u64) {
        if !self.is_on()
            || self.marks.get(0).is_some_and(|last| (last.step, last.first) == (step, sequence))
        {
            return;
        }
        self.record(self.new_mark(step, sequence));
        if step == Step::Executed {
            self.decisions.executed = Some(sequence);
            for (origin, sequence) in core::mem::take(&mut self.decisions.list) {
                self.keep_decision(origin, sequence);
            }
        }
    }

    /// Makes the spans of a decision, now or when this node has executed it.
    pub(super) fn keep_decision(&mut self, origin: Origin, sequence: u64) {
        if Some(sequence) <= self.decisions.executed {
            return self.emit_phases(&origin, sequence);
        }
        if self.decisions.list.len() == AWAITED_MAX {
            self.decisions.list.pop_front();
            self.counts.incomplete += u64::from(self.decisions.executed.is_some());
        }
        self.decisions.list.push_back((origin, sequence));
    }

    fn emit_phases(&mut self, origin: &Origin, sequence: u64) {
        const STEPS: [Step; 4] = [Step::PrePrepared, Step::Voted, Step::Prepared, Step::Executed];
        let mut times = [None; STEPS.len()];
        for mark in self.marks.iter() {
            match STEPS.iter().position(|step| *step == mark.step) {
                Some(step) if mark.first == sequence => times[step] = Some(mark.at),
                Some(_) if mark.step == Step::Executed && mark.first + OVERLAP_MAX < sequence => {
                    break;
                }
                _ => {}
            }
        }
        let Some(executed) = times[3] else { return self.counts.incomplete += 1 };
        // A replica that was not asked to vote only has the last phase.
        for (phase, stage) in
            [Stage::PrePrepare, Stage::Prepare, Stage::BftCommit].into_iter().enumerate()
        {
            let Some(start) = times[phase].filter(|start| *start <= executed) else { continue };
            let end = times[phase + 1..].iter().flatten().fold(executed, |end, at| end.min(*at));
            let span = origin
                .stage(stage, self.id, sequence, start, end)
                .awaited_if(origin.node == self.id);
            self.emit(
                origin,
                &span,
                &[Annotation::Integer(&"bft.sequence", sequence.cast_signed())],
            );
        }
    }
}
