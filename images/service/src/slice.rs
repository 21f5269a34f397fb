//! Processor time that the node can spare.

use base::Duration;

/// A turn for background work. It is measured in time, because equal work takes a thousand times as long
/// under emulation on a busy host as on a fast one.
#[derive(Clone, Copy)]
pub struct Slice<'a> {
    /// The time since the slice has begun.
    pub elapsed: &'a dyn Fn() -> Duration,
    /// Whether a device has input for the node.
    pub has_input: &'a dyn Fn() -> bool,
    /// Input ends the slice only after this time, so that a busy node does not starve the work.
    pub min: Duration,
    /// The slice ends after this time.
    pub max: Duration,
    /// The number of workers that could take a [job](crate::Job) now.
    pub free_workers: usize,
}

impl Slice<'_> {
    /// The number of steps in a slice where time does not pass by itself, as in the simulator.
    pub const SIMULATED_STEPS: u64 = 4;

    /// Calls `step` at least once, and until it returns false or the slice is over. Returns the time taken.
    pub fn fill(self, step: &mut dyn FnMut() -> bool) -> Duration {
        loop {
            let has_more = step();
            let used = (self.elapsed)();
            if !has_more || used >= self.max || used >= self.min && (self.has_input)() {
                return used;
            }
        }
    }
}
