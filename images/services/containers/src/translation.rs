//! Translates an image as its bytes arrive: in steps on the first processor, or as the job of a worker.

use alloc::boxed::Box;
use core::fmt;

use base::Duration;
use bytes::{Buf, Bytes};
use service::Job;
use wasm::{Module, TranslateError, Translator};

use super::execution::JOB_MAX;

/// The clock is read after so much of an image was translated.
const STEP_BYTES: usize = 2 * 1_024;

/// What an image is translated for. There is at most one translation for each, so a job finds its way back.
#[derive(Clone, Copy, Debug)]
pub(super) enum Purpose {
    Upload,
    Load { is_large: bool },
}

/// A translator, with the bytes that it has yet to take.
pub(super) struct Translation {
    pub(super) purpose: Purpose,
    translator: Result<Box<Translator>, TranslateError>,
    untranslated: Bytes,
}

impl Translation {
    pub(super) fn new(purpose: Purpose, translator: Translator) -> Box<Translation> {
        let translator = Ok(Box::new(translator));
        Box::new(Translation { purpose, translator, untranslated: Bytes::new() })
    }

    /// Takes the next bytes, once it [has no others](Translation::has_bytes).
    pub(super) fn add(&mut self, bytes: Bytes) {
        debug_assert!(!self.has_bytes());
        self.untranslated = bytes;
    }

    pub(super) fn has_bytes(&self) -> bool {
        !self.untranslated.is_empty() && self.error().is_none()
    }

    /// Why the bytes so far are not the beginning of a module.
    pub(super) fn error(&self) -> Option<&TranslateError> {
        self.translator.as_ref().err()
    }

    /// Translates a piece.
    pub(super) fn step(&mut self) {
        let Ok(translator) = &mut self.translator else { return };
        match translator.feed(&self.untranslated[..self.untranslated.len().min(STEP_BYTES)]) {
            Ok(count) => self.untranslated.advance(count),
            Err(error) => self.translator = Err(error),
        }
    }

    pub(super) fn finish(self) -> Result<Module, TranslateError> {
        self.translator?.finish()
    }
}

impl Job for Translation {
    fn run(&mut self, elapsed: &dyn Fn() -> Duration) {
        self.step();
        while self.has_bytes() && elapsed() < JOB_MAX {
            self.step();
        }
    }
}

impl fmt::Debug for Translation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.purpose.fmt(formatter)
    }
}
