//! The settings that an operator has changed. They take precedence over all others.
//!
//! The first line has the confirmed words. A second line, `SECONDS WORDS`, has words to be tried instead. A
//! start takes that line off the disk before it uses the words, so only a confirmation makes them last.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::{SETTINGS, Version};

/// The size of the longest list of words.
pub const WORDS_MAX_BYTES: usize = 2_000;
/// An upper bound on the seconds and the separators.
const REST_MAX_BYTES: usize = 16;
const _: () = assert!(2 * WORDS_MAX_BYTES + REST_MAX_BYTES <= SETTINGS.room());

/// The content of the register. Invariant: each list of words is one line of at most [`WORDS_MAX_BYTES`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Overrides {
    /// The number of this version in the register.
    pub sequence: u64,
    /// The words that a start uses, unless there is a trial.
    pub confirmed: String,
    /// What the next start tries.
    pub trial: Option<Trial>,
}

/// Words that are used for one start.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Trial {
    /// The settings, as on a command line.
    pub words: String,
    /// The node restarts after this time, unless the words are confirmed.
    pub seconds: u32,
}

impl Overrides {
    /// Reads the bytes of an area.
    pub fn read(area: &[u8]) -> Overrides {
        let Version { sequence, text } = SETTINGS.read(area);
        let (confirmed, trial) = text.split_once('\n').unwrap_or((text, ""));
        let valid = |words: &str| {
            (words.len() <= WORDS_MAX_BYTES && !words.contains('\n')).then(|| words.into())
        };
        let trial = trial.split_once(' ').and_then(|(seconds, words)| {
            Some(Trial { words: valid(words)?, seconds: seconds.parse().ok()? })
        });
        Overrides { sequence, confirmed: valid(confirmed).unwrap_or_default(), trial }
    }

    /// The version after this one.
    #[must_use]
    pub fn followed_by(&self, confirmed: &str, trial: Option<Trial>) -> Overrides {
        Overrides { sequence: self.sequence + 1, confirmed: confirmed.into(), trial }
    }

    /// The sector to which this version goes, counted from the start of the area.
    pub fn sector(&self) -> u64 {
        SETTINGS.sector(self.sequence)
    }

    /// The bytes of the slot.
    pub fn encode(&self) -> Vec<u8> {
        let trial = self.trial.as_ref().map(|it| format!("\n{} {}", it.seconds, it.words));
        let parts = [self.confirmed.as_bytes(), trial.as_deref().unwrap_or_default().as_bytes()];
        let mut slot = alloc::vec![0; SETTINGS.slot_bytes];
        SETTINGS.encode(self.sequence, &parts, &mut slot);
        slot
    }
}
