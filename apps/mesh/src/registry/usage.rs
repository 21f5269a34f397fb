//! Counts what the limits of the registry apply to.

use alloc::format;
use core::ops::{Add, Sub};

use base::limits::{
    MESH_INSTANCES_MAX, MESH_REGIONS_MAX, MESH_REGISTRY_MAX_BYTES, MESH_ROUTES_MEMORY_MAX_BYTES,
    MESH_SERVICES_MAX,
};

use super::entry::Entry;
use super::{Refusal, RefusalKind, snapshot};
use crate::config::Name;

/// The reference counts of a shared string, and its average padding.
pub(super) const SHARED_OVERHEAD_BYTES: usize = 20;

/// The amounts that are of interest beyond their limit, with their index in [`LIMITS`].
#[derive(Clone, Copy)]
pub(super) enum Resource {
    Instances = 1,
    RouteMemory = 4,
    SavedBytes = 5,
    Regions = 6,
    NamedInstances = 7,
}

/// Every node looks up each of these names, up to once a second.
const NAMED_INSTANCES_MAX: usize = 256;

/// The limit and the unit of each amount.
const LIMITS: [(usize, &str); 8] = [
    (MESH_SERVICES_MAX, "services"),
    (MESH_INSTANCES_MAX, "instances"),
    (MESH_SERVICES_MAX, "route tables"),
    (MESH_SERVICES_MAX, "canaries"),
    (MESH_ROUTES_MEMORY_MAX_BYTES, "bytes of parsed route tables"),
    (MESH_REGISTRY_MAX_BYTES - snapshot::HEADER_BYTES, "bytes of names and settings"),
    (MESH_REGIONS_MAX, "regions"),
    (NAMED_INSTANCES_MAX, "instances with DNS names"),
];

/// What some entries use, in the order of [`LIMITS`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Usage([usize; LIMITS.len()]);

impl Usage {
    pub(super) fn of(name: &Name, entry: &Entry) -> Usage {
        Usage([
            entry.service.is_some().into(),
            entry.instances().len(),
            entry.route.is_some().into(),
            entry.release.is_some().into(),
            entry
                .route
                .as_ref()
                .map_or(0, |route| route.table.structure_bytes() + route.json.len()),
            snapshot::reserved_bytes(name, entry),
            entry.region.is_some().into(),
            entry.instances().iter().filter(|it| it.instance.address.fixed().is_none()).count(),
        ])
    }

    pub(super) fn get(&self, resource: Resource) -> usize {
        self.0[resource as usize]
    }

    pub(super) fn check_limits(&self) -> Result<(), Refusal> {
        match self.0.iter().zip(LIMITS).find(|(used, (max, _))| *used > max) {
            None => Ok(()),
            Some((used, (max, unit))) => Err(Refusal::new(
                RefusalKind::Full,
                "",
                &format!(
                    "the registry holds at most {max} {unit}, and would have {used}; delete some first"
                ),
            )),
        }
    }
}

impl Add for Usage {
    type Output = Usage;

    fn add(self, other: Usage) -> Usage {
        Usage(core::array::from_fn(|index| self.0[index] + other.0[index]))
    }
}

impl Sub for Usage {
    type Output = Usage;

    fn sub(self, other: Usage) -> Usage {
        Usage(core::array::from_fn(|index| self.0[index] - other.0[index]))
    }
}
