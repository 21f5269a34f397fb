//! A sequence of writes, each of which is durable before the next one starts.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use block::BlockCompletion;

use crate::transfer::{Io, Transfer};

/// The writes that remain.
#[derive(Debug, Default)]
pub(crate) struct Steps {
    /// The writes of each step, which may be done in any order.
    steps: VecDeque<Vec<Transfer>>,
    /// The flush that completes the first step; 0 before it is issued.
    flush: u64,
}

impl Steps {
    /// Appends a step.
    pub(crate) fn push(&mut self, step: Vec<Transfer>) {
        self.steps.push_back(step);
    }

    /// Does everything that is possible now.
    pub(crate) fn pump(&mut self, io: &mut Io) {
        let Some(step) = self.steps.front_mut() else { return };
        step.iter_mut().for_each(|transfer| transfer.pump(io));
        if self.flush == 0 && step.iter().all(Transfer::is_done) {
            self.flush = io.flush();
        }
    }

    /// Handles the completion of a successful request, if it belongs here.
    pub(crate) fn take(&mut self, completion: &BlockCompletion) -> Option<()> {
        let step = self.steps.front_mut()?;
        if self.flush != 0 && self.flush == completion.tag {
            self.steps.pop_front();
            self.flush = 0;
            return Some(());
        }
        step.iter_mut().find_map(|transfer| transfer.take(completion))
    }

    /// Whether all steps are durable.
    pub(crate) fn is_done(&self) -> bool {
        self.steps.is_empty()
    }
}
