//! Amounts of resources: what a replica asks for, and what a node has.

use crate::encoding::record;

/// An amount of each resource. For a replica it is both what is reserved and what it may use.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct ResourceRequirement {
    /// Thousandths of a processor.
    pub cpu_millis: u64,
    /// Memory.
    pub memory_bytes: u64,
    /// Network traffic.
    pub bandwidth_bytes_per_second: u64,
}

record!(ResourceRequirement { cpu_millis, memory_bytes, bandwidth_bytes_per_second });

/// The resources, in the order in which they are checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Resource {
    Cpu,
    Memory,
    Bandwidth,
}

impl ResourceRequirement {
    /// These amounts, and nothing of any other resource.
    pub const fn new(cpu_millis: u64, memory_bytes: u64, bandwidth_bytes_per_second: u64) -> Self {
        ResourceRequirement { cpu_millis, memory_bytes, bandwidth_bytes_per_second }
    }

    /// The first resource of which this is more than `free`.
    pub(crate) fn shortage(&self, free: &Self) -> Option<Resource> {
        if self.cpu_millis > free.cpu_millis {
            Some(Resource::Cpu)
        } else if self.memory_bytes > free.memory_bytes {
            Some(Resource::Memory)
        } else if self.bandwidth_bytes_per_second > free.bandwidth_bytes_per_second {
            Some(Resource::Bandwidth)
        } else {
            None
        }
    }

    pub(crate) fn plus(&self, other: &Self) -> Self {
        self.combine(other, u64::saturating_add)
    }

    pub(crate) fn minus(&self, other: &Self) -> Self {
        self.combine(other, u64::saturating_sub)
    }

    fn combine(&self, other: &Self, operation: fn(u64, u64) -> u64) -> Self {
        ResourceRequirement::new(
            operation(self.cpu_millis, other.cpu_millis),
            operation(self.memory_bytes, other.memory_bytes),
            operation(self.bandwidth_bytes_per_second, other.bandwidth_bytes_per_second),
        )
    }
}
