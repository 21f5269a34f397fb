//! Limits of images on the disk, and of containers on a node.

/// Maximum size of a blob: an image.
pub const BLOB_MAX_BYTES: usize = super::WASM_MODULE_MAX_BYTES;

/// Maximum number of blobs on a node. A small partition holds fewer: one for each 128 KiB.
pub const BLOBS_MAX: usize = 256;

/// Maximum number of blocks that a node reads for others at once.
pub const BLOB_SERVED_MAX: usize = 8;

/// A step of the background scrub verifies so many blocks of a blob: 32 KiB a second, so that the images of a
/// default disk take at most 17 minutes.
pub const BLOB_SCRUB_STEP_BLOCKS: u32 = 4;

/// An upload without progress for this long is given up, because others may be waiting.
pub const UPLOAD_IDLE_MAX_MS: u64 = 5_000;

/// A slice of background work, such as a container's, ends after this time even if the node has nothing else
/// to do.
pub const SLICE_MAX_US: u64 = 2_000;
/// On a slow machine, a slice may last this long, so that the event loop takes little of the time.
pub const SLICE_STRETCHED_MAX_US: u64 = 2 * SLICE_MAX_US;

/// The fuel of a container's slice where time does not pass by itself, as in the simulator.
pub const CONTAINER_SLICE_FUEL: u64 = 20_000;

/// The fuel per second for a thousandth of a processor.
pub const CONTAINER_FUEL_PER_CPU_MILLI: u64 = 200_000;

/// So much of a replica's output is kept.
pub const CONTAINER_LOG_BYTES: usize = 16 * 1_024;

/// The buffer of each direction of a container's stream.
pub const CONTAINER_STREAM_BUFFER_BYTES: usize = 4 * 1_024;

/// A snapshot is given up if its client asks for no part for this long, because the program may be paused.
pub const CONTAINER_SNAPSHOT_IDLE_MAX_MS: u64 = 2_000;

/// A tunnel has at most so many bytes under way in each direction.
pub const TUNNEL_WINDOW_BYTES: usize = 2 * CONTAINER_STREAM_BUFFER_BYTES;

/// Maximum number of tunnels that lead to the programs of a node, with or without a stream.
pub const TUNNELS_MAX: usize = 4_096;

/// The buffers of all connections between the services of one node. Beyond that, each gets a small one.
pub const LOCAL_STREAMS_MAX_BYTES: usize = 256 * 1_024;

/// A migration is given up if its target is not ready after this time, plus a time for the image.
pub const MIGRATION_PREPARATION_MAX_MS: u64 = 30_000;

/// The additional time that the target of a migration gets for each MiB of the image, which it may have to
/// fetch and translate.
pub const MIGRATION_PREPARATION_PER_MIB_MS: u64 = 4_000;

/// A migration is given up if the target acknowledges nothing for this long.
pub const MIGRATION_SILENCE_MAX_MS: u64 = 2_000;

/// While the program is paused, a migration is given up if the target acknowledges nothing for this long.
pub const MIGRATION_PAUSED_SILENCE_MAX_MS: u64 = 500;

/// Maximum number of rounds in which memory is copied while the program runs.
pub const MIGRATION_ROUNDS_MAX: u16 = 30;
