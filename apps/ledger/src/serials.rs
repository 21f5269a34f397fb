//! Tracks which requests of an author were executed.
//!
//! An author's requests may be ordered in any order, and more than once. The state is the highest serial and
//! a bitmap of the last 64 (like the anti-replay window of RFC 4303, section 3.4.3). Older serials count as
//! executed, so an author must have fewer than 64 requests in flight.

/// Size of the window.
pub(crate) const SERIAL_WINDOW: u64 = 64;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Serials {
    /// The highest serial that was executed; serials start at 1.
    pub(crate) highest: u64,
    /// Bit n is set if serial `highest - n` was executed.
    pub(crate) executed: u64,
}

/// Why a request with this serial is not executed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Stale {
    /// It was executed before.
    #[error("an entry of this client with this sequence was appended before")]
    Repeated,
    /// It is 0, or too far below the highest serial, and therefore counts as executed.
    #[error("the sequence is 0, or {SERIAL_WINDOW} or more below the client's highest")]
    Old,
    /// It is an expiry that has passed.
    #[error("the entry has expired, and was not appended; sign it again with a later expiry")]
    Expired,
}

impl Serials {
    /// Whether a request with this serial would be executed.
    pub(crate) fn judge(&self, serial: u64) -> Result<(), Stale> {
        if serial > self.highest {
            return Ok(());
        }
        let below = self.highest - serial;
        match serial == 0 || below >= SERIAL_WINDOW {
            true => Err(Stale::Old),
            false if self.executed & (1 << below) != 0 => Err(Stale::Repeated),
            false => Ok(()),
        }
    }

    /// Marks a serial as executed; returns false if it was already, or is too old.
    pub(crate) fn admit(&mut self, serial: u64) -> bool {
        if self.judge(serial).is_err() {
            return false;
        }
        if serial > self.highest {
            let shift = u32::try_from(serial - self.highest).unwrap_or(u32::MAX);
            self.executed = self.executed.checked_shl(shift).unwrap_or(0) | 1;
            self.highest = serial;
            return true;
        }
        self.executed |= 1 << (self.highest - serial);
        true
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn each_once_in_any_order() {
        let mut serials = Serials::default();
        let admitted =
            [0, 3, 1, 3, 2, 2, 67, 3, 4, 66, 66, 1 << 40, 67].map(|at| serials.admit(at));
        let expected = [0, 1, 1, 0, 1, 0, 1, 0, 1, 1, 0, 1, 0].map(|is| is == 1);
        assert_eq!(admitted, expected);
    }

    proptest! {
        /// No serial is executed twice, and every new one within the window is executed.
        #[test]
        fn as_a_set_would(steps in proptest::collection::vec(1u64..200, 1..400)) {
            let (mut serials, mut seen) = (Serials::default(), BTreeSet::new());
            for serial in steps {
                let is_within = serial + SERIAL_WINDOW > serials.highest;
                prop_assert_eq!(serials.admit(serial), is_within && !seen.contains(&serial));
                if is_within {
                    seen.insert(serial);
                }
            }
        }
    }
}
