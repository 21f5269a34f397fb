//! Lets another processor run a step of a handshake.

use super::{Phase, Session};
use crate::Error;

/// The next step of a handshake, apart from its session, so that another processor can run it.
#[derive(Debug)]
pub struct Step {
    session: Session,
    result: Result<(), Error>,
}

impl Step {
    /// Does what [`Session::advance`] would do. Call it once.
    pub fn run(&mut self) {
        self.result = self.session.advance();
    }
}

impl Session {
    /// Takes the next step out of a handshake; `None` if there is none. Until [`Session::take_back`], the
    /// session only hands out the output that it already has.
    pub fn lend(&mut self) -> Option<Step> {
        if !(self.is_handshaking() && self.can_advance()) {
            return None;
        }
        let output = core::mem::take(&mut self.buffers.output);
        let stand_in = Session::in_phase(Phase::Lent(self.memory_bytes()));
        let session = core::mem::replace(self, stand_in);
        self.buffers.output = output;
        Some(Step { session, result: Ok(()) })
    }

    /// Whether the session waits for [`Session::take_back`].
    #[inline]
    pub fn is_lent(&self) -> bool {
        matches!(self.phase, Phase::Lent(_))
    }

    /// Goes on after the step that this session has lent.
    ///
    /// # Errors
    /// Those of [`Session::advance`].
    pub fn take_back(&mut self, Step { session, result }: Step) -> Result<(), Error> {
        let stand_in = core::mem::replace(self, session);
        self.has_closed |= stand_in.has_closed;
        if !stand_in.buffers.output.is_empty() {
            self.buffers.output = [stand_in.output(), self.output()].concat();
        }
        result
    }
}
