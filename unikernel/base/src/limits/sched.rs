//! Limits of the container scheduler. Those of its state are replicated decisions, so they are the same on
//! every node, whatever its memory.

use super::{ELECTION_TIMEOUT_MAX_MS, LEASE_CLOCK_ERROR_MAX_PERCENT};

/// Maximum number of containers, each with any number of replicas.
pub const SCHED_CONTAINERS_MAX: usize = 512;

/// Maximum number of replicas that all containers together ask for.
pub const SCHED_REPLICAS_MAX: usize = 1_024;

/// So many further replicas may exist during updates, and while others drain.
pub const SCHED_SPARE_REPLICAS_MAX: usize = 256;

/// Maximum number of images, and of their names.
pub const SCHED_IMAGES_MAX: usize = 128;

/// Maximum size of all groups, and of the names and revisions of all containers, in a snapshot.
pub const SCHED_SETTINGS_MAX_BYTES: usize = 240 * 1_024;

/// Maximum number of placement groups.
pub const SCHED_GROUPS_MAX: usize = 64;

/// Maximum length of each list of constraints: groups, labels, the values of a label, models of GPUs.
pub const SCHED_CONSTRAINTS_MAX: usize = 8;

/// Maximum size of the keys and values of a node's labels together.
pub const SCHED_LABELS_MAX_BYTES: usize = 256;

/// Maximum number of GPUs of a node.
pub const SCHED_GPUS_MAX: usize = 16;

/// The hard limit of oversubscription: replicas ask for at most this much of a node's CPU and bandwidth.
pub const SCHED_OVERSUBSCRIPTION_MAX_PERCENT: u16 = 400;

/// Maximum number of migrations in progress.
pub const SCHED_MIGRATIONS_MAX: usize = 32;

/// So many migrations and evictions are remembered.
pub const SCHED_HISTORY_MAX: usize = 32;
/// So many previous revisions of one container are remembered.
pub const SCHED_REVISIONS_MAX: usize = 5;
/// So many previous revisions of all containers together are remembered.
pub const SCHED_ALL_REVISIONS_MAX: usize = 256;

/// An image takes a multiple of this on a disk.
pub const SCHED_IMAGE_BLOCK_BYTES: u64 = 16 * 1_024;

/// Maximum length of a name. A container is also a service of the mesh.
pub const SCHED_NAME_MAX_BYTES: usize = super::MESH_NAME_MAX_BYTES;

/// Maximum size of the JSON of a container.
pub const SCHED_JSON_MAX_BYTES: usize = 16 * 1_024;

/// Maximum number of arguments of a container, and of its environment variables.
pub const SCHED_LIST_MAX: usize = 64;

/// Maximum size of the arguments and the environment of a container together.
pub const SCHED_TEXT_MAX_BYTES: usize = 4 * 1_024;

// An escape doubles a character, and what is written must be accepted again, even with indentation.
const _: () = assert!(SCHED_JSON_MAX_BYTES >= 4 * SCHED_TEXT_MAX_BYTES);

/// Maximum number of ports of a container.
pub const SCHED_PORTS_MAX: usize = 8;

/// Maximum length of the path of a health check.
pub const SCHED_PATH_MAX_BYTES: usize = 256;

/// Maximum of each duration in the settings of a container.
pub const SCHED_DURATION_MAX_MS: u32 = 3_600_000;

/// Maximum of each amount that a replica asks for.
pub const SCHED_AMOUNT_MAX: u64 = 1 << 48;

/// Maximum size of a command.
pub const SCHED_COMMAND_MAX_BYTES: usize = 16 * 1_024;

/// Maximum length of each list in a command of the controller or an agent.
pub const SCHED_BATCH_MAX: usize = 128;

/// The controller ends a slice when it has looked at so many nodes and replicas.
pub const SCHED_SLICE_WORK_MAX: usize = 16_384;

/// The number of nodes that keep a copy of each image.
pub const SCHED_IMAGE_COPIES: usize = 3;

/// An upload is abandoned if too few nodes have a copy after this time.
pub const SCHED_UPLOAD_TIMEOUT_MS: u64 = 60_000;

/// A node deletes an image that has not been in the catalogue for this long. An upload is stored first.
pub const SCHED_IMAGE_GRACE_MS: u64 = 10_000;

/// Maximum number of images that a node fetches at once.
pub const SCHED_FETCHES_MAX: usize = 2;

/// The leader lets a node's lease expire this long after the last renewal.
pub const SCHED_LEASE_MS: u64 = 5_000;

/// The node stops its containers earlier by this much, because clocks drift.
pub const SCHED_LEASE_MARGIN_MS: u64 = 500;

/// The time from one renewal to the next.
pub const SCHED_RENEW_AFTER_MS: u64 = 1_000;

/// Maximum number of renewals per node that wait for the leader's read. Then the newest is replaced.
pub const SCHED_RENEWALS_PER_NODE_MAX: usize = 16;

// The lease on the slowest clock ends before the one on the fastest clock does.
const _: () = assert!(
    (SCHED_LEASE_MS - SCHED_LEASE_MARGIN_MS) * (100 + LEASE_CLOCK_ERROR_MAX_PERCENT)
        < SCHED_LEASE_MS * (100 - LEASE_CLOCK_ERROR_MAX_PERCENT)
);
// A lease outlasts many elections in a row.
const _: () = assert!(
    SCHED_LEASE_MS - SCHED_LEASE_MARGIN_MS - SCHED_RENEW_AFTER_MS > 10 * ELECTION_TIMEOUT_MAX_MS
);

/// The longest wait before the first restart of a program. It doubles with each further restart.
pub const SCHED_BACKOFF_MIN_MS: u64 = 200;

/// The longest wait before any restart of a program.
pub const SCHED_BACKOFF_MAX_MS: u64 = 30_000;

/// The wait before a restart starts over after the program has run for this long.
pub const SCHED_BACKOFF_RESET_MS: u64 = 10_000;

/// The shortest time between two reports of a node to the log.
pub const SCHED_REPORT_GAP_MS: u64 = 100;

/// The shortest time before a report that only tells of further restarts.
pub const SCHED_RESTART_REPORT_GAP_MS: u64 = 5_000;
