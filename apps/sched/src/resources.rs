//! Amounts of resources: what a replica asks for, what a node has, and what is taken of that.

use alloc::vec::Vec;
use core::fmt;

use base::codec::record;
use base::limits::{SCHED_CONSTRAINTS_MAX, SCHED_GPUS_MAX, SCHED_LABELS_MAX_BYTES};
use serde::{Deserialize, Serialize};

use crate::Name;

/// A whole GPU, in thousandths.
pub const GPU_MILLIS: u16 = 1_000;

/// An amount of each resource. It is what is reserved for a replica, and by default also what it may use.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(default = "ResourceRequirement::of_replica", deny_unknown_fields)]
pub struct ResourceRequirement {
    /// Thousandths of a processor.
    pub cpu_millis: u64,
    /// Memory.
    pub memory_bytes: u64,
    /// Network traffic.
    pub bandwidth_bytes_per_second: u64,
    /// Disk space. A replica's image takes further space, once for each node.
    pub storage_bytes: u64,
    /// The number of GPUs.
    pub gpus: u16,
    /// The share of each GPU, in thousandths. Only a single GPU can be shared.
    pub gpu_millis: u16,
}

record!(ResourceRequirement {
    cpu_millis,
    memory_bytes,
    bandwidth_bytes_per_second,
    storage_bytes,
    gpus,
    gpu_millis
});

impl ResourceRequirement {
    /// These amounts, and nothing of any other resource.
    pub const fn new(cpu_millis: u64, memory_bytes: u64, bandwidth_bytes_per_second: u64) -> Self {
        ResourceRequirement {
            cpu_millis,
            memory_bytes,
            bandwidth_bytes_per_second,
            storage_bytes: 0,
            gpus: 0,
            gpu_millis: GPU_MILLIS,
        }
    }

    /// What a replica gets by default.
    pub(crate) const fn of_replica() -> Self {
        ResourceRequirement::new(50, 1 << 20, 1 << 20)
    }

    /// The amounts that do not belong to a device, indexed by [`CPU`] and the like.
    pub const fn amounts(&self) -> Amounts {
        [self.cpu_millis, self.memory_bytes, self.storage_bytes, self.bandwidth_bytes_per_second]
    }
}

/// An amount of each resource but GPUs.
pub type Amounts = [u64; 4];

/// The index of thousandths of a processor in [`Amounts`].
pub const CPU: usize = 0;
/// The index of bytes of memory.
pub const MEMORY: usize = 1;
/// The index of bytes on the disk.
pub const STORAGE: usize = 2;
/// The index of bytes per second.
pub const BANDWIDTH: usize = 3;

/// Some GPUs of a node: a bit for each, from the lowest on.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct GpuSet(pub u16);

record!(GpuSet(bits));

const _: () = assert!(SCHED_GPUS_MAX == u16::BITS as usize);

impl GpuSet {
    /// The numbers of its devices, from 0 on.
    pub fn devices(self) -> impl Iterator<Item = usize> {
        (0..SCHED_GPUS_MAX).filter(move |device| self.0 >> device & 1 == 1)
    }
}

impl fmt::Display for GpuSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.devices().try_fold("", |comma, device| write!(f, "{comma}{device}").map(|()| ","))?;
        Ok(())
    }
}

/// Resources of one node, with each GPU on its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Load {
    /// Everything but GPUs.
    pub amounts: Amounts,
    /// The thousandths of each GPU.
    pub gpus: [u16; SCHED_GPUS_MAX],
}

impl Load {
    /// What a replica takes on these GPUs.
    pub fn of(needs: &ResourceRequirement, gpus: GpuSet) -> Load {
        let share = |device: usize| (gpus.0 >> device & 1) * needs.gpu_millis;
        Load { amounts: needs.amounts(), gpus: core::array::from_fn(share) }
    }

    /// The sum.
    #[must_use]
    pub fn plus(&self, other: &Load) -> Load {
        Load {
            amounts: core::array::from_fn(|at| self.amounts[at].saturating_add(other.amounts[at])),
            gpus: core::array::from_fn(|at| self.gpus[at].saturating_add(other.gpus[at])),
        }
    }

    /// The difference, or nothing of a resource of which `other` has more.
    #[must_use]
    pub fn minus(&self, other: &Load) -> Load {
        Load {
            amounts: core::array::from_fn(|at| self.amounts[at].saturating_sub(other.amounts[at])),
            gpus: core::array::from_fn(|at| self.gpus[at].saturating_sub(other.gpus[at])),
        }
    }

    /// Whether it has no more of any resource than `other`.
    pub fn fits(&self, other: &Load) -> bool {
        self.minus(other) == Load::default()
    }

    /// The thousandths of all GPUs together.
    pub fn gpu_millis(&self) -> u64 {
        self.gpus.iter().copied().map(u64::from).sum()
    }
}

/// What a node says about itself when it joins.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Profile {
    /// What it has for containers. They share the memory with the store, and the disk space with images.
    pub capacity: ResourceRequirement,
    /// The model of its GPUs.
    pub gpu_model: Option<Name>,
    /// Keys and values, in the order of the keys.
    pub labels: Vec<(Name, Name)>,
}

record!(Profile { capacity, gpu_model, labels });

impl Profile {
    /// A node without labels.
    pub fn of(capacity: ResourceRequirement) -> Profile {
        Profile { capacity, gpu_model: None, labels: Vec::new() }
    }

    /// The value of a label.
    pub fn label(&self, key: &Name) -> Option<&Name> {
        self.labels.iter().find(|(own, _)| own == key).map(|(_, value)| value)
    }

    /// Checks the limits.
    ///
    /// # Errors
    /// What is wrong.
    pub fn validate(&self) -> Result<(), &'static str> {
        let lengths =
            self.labels.iter().map(|(key, value)| key.as_str().len() + value.as_str().len());
        if usize::from(self.capacity.gpus) > SCHED_GPUS_MAX {
            Err("a node has at most 16 GPUs")
        } else if self.labels.len() > SCHED_CONSTRAINTS_MAX
            || lengths.sum::<usize>() > SCHED_LABELS_MAX_BYTES
        {
            Err("a node has at most 8 labels, with 256 characters together")
        } else if !self.labels.is_sorted_by(|(first, _), (second, _)| first < second) {
            Err("a label appears twice, or out of order")
        } else {
            Ok(())
        }
    }
}
