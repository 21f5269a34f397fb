//! What the machine reports about itself.

use base::Duration;

/// Statistics of the machine, for reports.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MachineReport {
    /// Heap memory in use.
    pub heap_bytes: u64,
    /// Highest heap usage so far.
    pub heap_peak_bytes: u64,
    /// Heap size.
    pub heap_capacity_bytes: u64,
    /// How long the first processor has waited for the lock of the heap.
    pub heap_wait: Duration,
    /// How many allocations have bypassed the heap, because a processor stood still with its lock.
    pub heap_standby_allocations: u64,
    /// Number of interrupts from devices.
    pub device_interrupts: u64,
    /// Number of interrupts from the timer.
    pub timer_interrupts: u64,
}
