//! A limit on the work that one burst of input may cause, to detect services that trigger each other
//! endlessly.

/// Maximum number of service outputs per burst, far more than any burst can cause.
const OUTPUTS_MAX: u32 = 1_000_000;

/// The remaining number of outputs.
#[derive(Debug)]
pub struct Budget(u32);

impl Default for Budget {
    fn default() -> Budget {
        Budget(OUTPUTS_MAX)
    }
}

impl Budget {
    /// Counts an output.
    ///
    /// # Panics
    /// If there were too many, which is a bug. A node that reports this and stops is better for its cluster
    /// than one that hangs.
    #[inline]
    pub fn spend(&mut self) {
        assert!(self.0 > 0, "the services of this node feed each other without end");
        self.0 -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "without end")]
    fn what_never_ends_is_ended() {
        let mut budget = Budget::default();
        loop {
            budget.spend();
        }
    }
}
