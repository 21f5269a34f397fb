//! The rights of descriptors.
//!
//! As in wasmtime, `path_open` heeds only [`READ`] and [`WRITE`]: Go and Zig ask for fewer rights than they
//! use. A descriptor has all others until `fd_fdstat_set_rights` takes them from it or its directory.

pub(crate) type Rights = u32;

pub(crate) const DATASYNC: Rights = 1 << 0;
pub(crate) const READ: Rights = 1 << 1;
pub(crate) const SEEK: Rights = 1 << 2;
pub(crate) const SET_FLAGS: Rights = 1 << 3;
pub(crate) const SYNC: Rights = 1 << 4;
pub(crate) const TELL: Rights = 1 << 5;
pub(crate) const WRITE: Rights = 1 << 6;
pub(crate) const ADVISE: Rights = 1 << 7;
pub(crate) const ALLOCATE: Rights = 1 << 8;
pub(crate) const CREATE_DIRECTORY: Rights = 1 << 9;
pub(crate) const CREATE_FILE: Rights = 1 << 10;
pub(crate) const LINK_SOURCE: Rights = 1 << 11;
pub(crate) const LINK_TARGET: Rights = 1 << 12;
pub(crate) const OPEN: Rights = 1 << 13;
pub(crate) const READDIR: Rights = 1 << 14;
pub(crate) const READLINK: Rights = 1 << 15;
pub(crate) const RENAME_SOURCE: Rights = 1 << 16;
pub(crate) const RENAME_TARGET: Rights = 1 << 17;
pub(crate) const PATH_STAT: Rights = 1 << 18;
pub(crate) const PATH_SET_SIZE: Rights = 1 << 19;
pub(crate) const PATH_SET_TIMES: Rights = 1 << 20;
pub(crate) const STAT: Rights = 1 << 21;
pub(crate) const SET_SIZE: Rights = 1 << 22;
pub(crate) const SET_TIMES: Rights = 1 << 23;
pub(crate) const SYMLINK: Rights = 1 << 24;
pub(crate) const REMOVE_DIRECTORY: Rights = 1 << 25;
pub(crate) const UNLINK: Rights = 1 << 26;
pub(crate) const POLL: Rights = 1 << 27;
pub(crate) const SHUTDOWN: Rights = 1 << 28;
pub(crate) const ACCEPT: Rights = 1 << 29;
pub(crate) const ALL: Rights = (1 << 30) - 1;

/// The rights that apply to each type of file. The C library recognises a terminal by what it lacks.
const OF_ANY: Rights = DATASYNC | SET_FLAGS | SYNC | STAT | SET_TIMES;
pub(crate) const OF_TERMINAL: Rights = OF_ANY | READ | WRITE | POLL;
pub(crate) const OF_SOCKET: Rights = OF_TERMINAL | SHUTDOWN | ACCEPT;
pub(crate) const OF_FILE: Rights = OF_TERMINAL | SEEK | TELL | ADVISE | ALLOCATE | SET_SIZE;
pub(crate) const OF_DIRECTORY: Rights = OF_ANY | ALL & !(OF_SOCKET | OF_FILE);
