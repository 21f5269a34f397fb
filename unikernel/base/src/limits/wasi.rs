//! Limits of the system interface of containers: fixed ones, and the defaults and maximums for a process.

/// Maximum size of all arguments of a process, and of its environment, with one more byte for each item.
pub const WASI_STRINGS_MAX_BYTES: usize = 16 * 1_024;

/// Maximum number of listeners of a process.
pub const WASI_LISTENERS_MAX: usize = 16;

/// Maximum number of streams that wait at one listener to be accepted.
pub const WASI_BACKLOG_MAX: usize = 32;

/// Maximum number of instances in the pool of a process.
pub const WASI_INSTANCES_MAX: usize = 100;

/// Default for the instances of a program that starts afresh for each request.
pub const WASI_STATELESS_INSTANCES_DEFAULT: usize = 8;

/// Default for the streams to a process, and for the streams from it.
pub const WASI_STREAMS_DEFAULT: usize = 64;

/// The highest limit on the streams to a process, and on the streams from it.
pub const WASI_STREAMS_MAX: usize = 1_024;

/// Default for the buffer of each direction of a stream.
pub const WASI_STREAM_BUFFER_DEFAULT_BYTES: usize = 8 * 1_024;

/// The highest limit on it.
pub const WASI_STREAM_BUFFER_MAX_BYTES: usize = 64 * 1_024;

/// Default for the open descriptors of a process.
pub const WASI_DESCRIPTORS_DEFAULT: usize = 256;

/// The highest limit on the open descriptors of a process.
pub const WASI_DESCRIPTORS_MAX: usize = 4_096;

/// Default for the blocks of files that a process has written.
pub const WASI_FILES_DEFAULT_BYTES: usize = 4 * 1_024 * 1_024;

/// The highest limit on the blocks of files that a process has written.
pub const WASI_FILES_MAX_BYTES: usize = 64 * 1_024 * 1_024;

/// Default for the files and directories that a process has created, or changed in its image.
pub const WASI_INODES_DEFAULT: usize = 2_048;

/// The highest limit on the files and directories that a process has created or changed.
pub const WASI_INODES_MAX: usize = 4_096;

/// Maximum number of files and directories in an image. The standard library of Python or Ruby has a few
/// thousand. A node checks them all in one call.
pub const WASI_IMAGE_FILES_MAX: usize = 16_384;

/// Maximum number of symbolic links that one path leads through, as on Linux.
pub const WASI_SYMLINKS_MAX: usize = 40;

/// Maximum size of a file, including its holes.
pub const WASI_FILE_MAX_BYTES: u64 = u32::MAX as u64;

/// Maximum length of the name of a file.
pub const WASI_NAME_MAX_BYTES: usize = 255;

/// Maximum length of a path. It has room for the longest key.
pub const WASI_PATH_MAX_BYTES: usize = 2 * 1_024;

/// Default for the output of a process that is kept.
pub const WASI_LOG_DEFAULT_BYTES: usize = 16 * 1_024;

/// The highest limit on it.
pub const WASI_LOG_MAX_BYTES: usize = 1_024 * 1_024;

/// The values of all keys that a process has open may have this size together, however little memory it has.
pub const WASI_VALUES_MIN_BYTES: usize = 128 * 1_024;

/// Maximum number of keys in one page of a listing.
pub const WASI_LISTED_KEYS_MAX: usize = 32;

/// Maximum number of buffers in one read or write, as `IOV_MAX` in C.
pub const WASI_VECTORS_MAX: usize = 1_024;

/// Maximum number of subscriptions in one call of `poll_oneoff`.
pub const WASI_SUBSCRIPTIONS_MAX: usize = 1_024;

/// A read or write proceeds in steps of this size, between which a process can be paused.
pub const WASI_STEP_BYTES: usize = 16 * 1_024;

const _: () = assert!(WASI_PATH_MAX_BYTES > super::KEY_MAX_BYTES + "/kv/".len());
const _: () = assert!(WASI_VALUES_MIN_BYTES <= super::VALUE_MAX_BYTES);
