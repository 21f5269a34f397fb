//! How much the state can hold, and how much it does.

use alloc::format;

use base::limits::{
    CLUSTER_NODES_MAX, SCHED_CONSTRAINTS_MAX, SCHED_CONTAINERS_MAX, SCHED_GROUPS_MAX,
    SCHED_HISTORY_MAX, SCHED_IMAGES_MAX, SCHED_LABELS_MAX_BYTES, SCHED_MIGRATIONS_MAX,
    SCHED_NAME_MAX_BYTES, SCHED_REPLICAS_MAX, SCHED_SETTINGS_MAX_BYTES, SCHED_SPARE_REPLICAS_MAX,
    SERVICE_STATE_MAX_BYTES,
};

use super::{Refusal, RefusalKind};

// The largest forms in a snapshot, with their keys. A test compares them with the encoder.
pub(crate) const HEADER_BYTES: usize = 77;
pub(crate) const NODE_BYTES: usize =
    62 + SCHED_NAME_MAX_BYTES + 2 * SCHED_CONSTRAINTS_MAX + SCHED_LABELS_MAX_BYTES;
pub(crate) const IMAGE_BYTES: usize = 51;
pub(crate) const HOLDING_BYTES: usize = 3;
pub(crate) const IMAGE_NAME_BYTES: usize = SCHED_NAME_MAX_BYTES + 75;
pub(crate) const REPLICA_BYTES: usize = 48;
pub(crate) const MIGRATION_BYTES: usize = 13;
pub(crate) const MOVE_BYTES: usize = SCHED_NAME_MAX_BYTES + 45;
/// Without the characters of its name, its revisions and its replicas.
pub(crate) const CONTAINER_BYTES: usize = 103;
pub(crate) const TIMETABLE_BYTES: usize = 20;
const REVISIONS_HEADER_BYTES: usize = 4;
// What extensions add to those. A vacancy takes the place of a replica, and is larger.
const IMAGE_EXTENSION_BYTES: usize = 4;
const CONTAINER_EXTENSION_BYTES: usize = 25;
const REPLICA_EXTENSION_BYTES: usize = 11;

/// The limits of a state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Capacities {
    /// Nodes, with or without a lease.
    pub nodes: usize,
    /// Images, and their names.
    pub images: usize,
    /// Containers.
    pub containers: usize,
    /// Groups.
    pub groups: usize,
    /// Replicas and reservations that all containers together ask for.
    pub replicas: usize,
    /// Replicas beyond those, during updates and while others drain.
    pub spare_replicas: usize,
    /// The size of all groups, and of the names and revisions of all containers, in a snapshot.
    pub settings_bytes: usize,
}

const _: () = assert!(Capacities::NODE.saved_bytes_max() <= SERVICE_STATE_MAX_BYTES);

impl Capacities {
    /// The capacities of a real cluster.
    pub const NODE: Capacities = Capacities {
        nodes: CLUSTER_NODES_MAX,
        images: SCHED_IMAGES_MAX,
        containers: SCHED_CONTAINERS_MAX,
        groups: SCHED_GROUPS_MAX,
        replicas: SCHED_REPLICAS_MAX,
        spare_replicas: SCHED_SPARE_REPLICAS_MAX,
        settings_bytes: SCHED_SETTINGS_MAX_BYTES,
    };

    /// The size of the largest snapshot. Room for nodes, copies and replicas is set aside, so that a full
    /// state never keeps the cluster from recovering.
    pub const fn saved_bytes_max(&self) -> usize {
        HEADER_BYTES
            + self.nodes * NODE_BYTES
            + self.images * (IMAGE_BYTES + self.nodes * HOLDING_BYTES + IMAGE_NAME_BYTES)
            + self.placed_max() * REPLICA_BYTES
            + SCHED_MIGRATIONS_MAX * MIGRATION_BYTES
            + SCHED_HISTORY_MAX * MOVE_BYTES
            + self.settings_bytes
            + self.extension_bytes_max()
            + REVISIONS_HEADER_BYTES
    }

    pub(crate) const fn extension_bytes_max(&self) -> usize {
        self.images * IMAGE_EXTENSION_BYTES
            + self.containers * CONTAINER_EXTENSION_BYTES
            + self.placed_max() * REPLICA_EXTENSION_BYTES
    }

    pub(super) const fn placed_max(&self) -> usize {
        self.replicas + self.spare_replicas
    }
}

/// The sums over all containers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Usage {
    pub(super) wanted: usize,
    pub(super) migrations: usize,
    pub(super) nominees: usize,
    pub(super) vacancies: usize,
    pub(super) settings_bytes: usize,
}

pub(super) fn check_room(needed: usize, max: usize, unit: &str) -> Result<(), Refusal> {
    if needed <= max {
        return Ok(());
    }
    let problem = format!("the cluster holds at most {max} {unit}, and would have {needed}");
    Err(Refusal::new(RefusalKind::Full, "", &problem))
}
