//! WASI preview 1. Addresses are those of the joined memory, so the guest's paths need no copy.

use alloc::vec::Vec;

use crate::Global;
use crate::abi::Slice;
use crate::memory::address;

#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Errno(pub u8);

impl Errno {
    pub const ACCES: Errno = Errno(2);
    pub const AGAIN: Errno = Errno(6);
    pub const BADF: Errno = Errno(8);
    pub const BUSY: Errno = Errno(10);
    pub const CONNREFUSED: Errno = Errno(14);
    pub const DOM: Errno = Errno(18);
    pub const FBIG: Errno = Errno(22);
    pub const ILSEQ: Errno = Errno(25);
    pub const ISDIR: Errno = Errno(31);
    pub const MFILE: Errno = Errno(33);
    pub const NAMETOOLONG: Errno = Errno(37);
    pub const NETDOWN: Errno = Errno(38);
    pub const NOBUFS: Errno = Errno(42);
    pub const NOENT: Errno = Errno(44);
    pub const NOSPC: Errno = Errno(51);
    pub const NOTDIR: Errno = Errno(54);
    pub const OVERFLOW: Errno = Errno(61);
    pub const PIPE: Errno = Errno(64);
    pub const TIMEDOUT: Errno = Errno(73);
}

pub type Result<T> = core::result::Result<T, Errno>;

/// Clocks, which count nanoseconds.
pub const REALTIME: u32 = 0;
pub const MONOTONIC: u32 = 1;
pub const SECOND: u64 = 1_000_000_000;

/// Types of files.
pub const DIRECTORY: u8 = 3;
pub const SOCKET: u8 = 6;

/// Flags of descriptors.
const APPEND: u32 = 1;
pub const NONBLOCK: u32 = 4;

/// Declares functions. The type after an arrow is stored at the address in a further parameter.
macro_rules! functions {
    ($($name:ident($($it:ident: $type:ty),*) $(-> $out:ident: $result:ty)?;)*) => {$(
        #[allow(unused_parens, clippy::too_many_arguments)]
        pub fn $name($($it: $type),*) -> Result<($($result)?)> {
            #[link(wasm_import_module = "wasi_snapshot_preview1")]
            unsafe extern "C" {
                fn $name($($it: $type,)* $($out: u32)?) -> u32;
            }
            $(let mut $out = <$result>::default();)?
            // SAFETY: it writes only to the result, and to buffers whose addresses the caller has exposed.
            match unsafe { $name($($it,)* $(address(&raw mut $out))?) } {
                0 => Ok(($($out)?)),
                errno => Err(Errno(errno as u8)),
            }
        }
    )*};
}

functions! {
    args_get(pointers: u32, buffer: u32);
    args_sizes_get(count: u32) -> bytes: usize;
    clock_res_get(clock: u32) -> nanos: u64;
    clock_time_get(clock: u32, precision: u64) -> nanos: u64;
    environ_get(pointers: u32, buffer: u32);
    environ_sizes_get(count: u32) -> bytes: usize;
    fd_advise(fd: u32, offset: u64, length: u64, advice: u32);
    fd_close(fd: u32);
    fd_fdstat_get(fd: u32) -> status: [u64; 3];
    fd_fdstat_set_flags(fd: u32, flags: u32);
    fd_filestat_get(fd: u32) -> status: [u64; 8];
    fd_filestat_set_size(fd: u32, size: u64);
    fd_filestat_set_times(fd: u32, accessed: u64, modified: u64, which: u32);
    fd_pread(fd: u32, vectors: u32, count: u32, offset: u64) -> bytes: usize;
    fd_pwrite(fd: u32, vectors: u32, count: u32, offset: u64) -> bytes: usize;
    fd_read(fd: u32, vectors: u32, count: u32) -> bytes: usize;
    fd_readdir(fd: u32, buffer: u32, length: usize, cookie: u64) -> bytes: usize;
    fd_sync(fd: u32);
    fd_write(fd: u32, vectors: u32, count: u32) -> bytes: usize;
    path_create_directory(fd: u32, path: u32, length: u32);
    path_filestat_get(fd: u32, lookup: u32, path: u32, length: u32) -> status: [u64; 8];
    path_filestat_set_times(
        fd: u32, lookup: u32, path: u32, length: u32, accessed: u64, modified: u64, which: u32
    );
    path_link(fd: u32, lookup: u32, old: u32, old_length: u32, new_fd: u32, new: u32, new_length: u32);
    path_open(
        fd: u32, lookup: u32, path: u32, length: u32, how: u32, rights: u64, inherited: u64, flags: u32
    ) -> opened: u32;
    path_readlink(fd: u32, path: u32, length: u32, buffer: u32, capacity: usize) -> bytes: usize;
    path_remove_directory(fd: u32, path: u32, length: u32);
    path_rename(fd: u32, old: u32, old_length: u32, new_fd: u32, new: u32, new_length: u32);
    path_symlink(old: u32, old_length: u32, fd: u32, new: u32, new_length: u32);
    path_unlink_file(fd: u32, path: u32, length: u32);
    poll_oneoff(subscriptions: u32, events: u32, count: usize) -> fired: usize;
    random_get(buffer: u32, length: u32);
    sock_accept(fd: u32, flags: u32) -> accepted: u32;
    sock_shutdown(fd: u32, how: u32);
}

#[link(wasm_import_module = "wasi_snapshot_preview1")]
unsafe extern "C" {
    pub safe fn proc_exit(status: u32) -> !;
}

/// The first listener, until it is in use.
pub static LISTENER: Global<Option<u32>> = Global::new(None);
pub static ROOT: Global<Option<u32>> = Global::new(None);

pub fn find_preopens() {
    for fd in 3.. {
        match file_type(fd) {
            Ok(DIRECTORY) => _ = ROOT.get().get_or_insert(fd),
            Ok(SOCKET) => {
                _ = fd_fdstat_set_flags(fd, NONBLOCK);
                LISTENER.get().get_or_insert(fd);
            }
            _ => return,
        }
    }
}

pub fn file_type(fd: u32) -> Result<u8> {
    Ok(fd_fdstat_get(fd)?[0] as u8)
}

/// Nodes heed no other rights when they open something.
pub fn rights(reads: bool, writes: bool) -> u64 {
    u64::from(reads) << 1 | u64::from(writes) << 6
}

pub fn now() -> u64 {
    clock_time_get(MONOTONIC, 0).unwrap_or(0)
}

/// Reads at an offset, or at the descriptor's position.
pub fn read(fd: u32, length: usize, offset: Option<u64>) -> Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(length);
    let vector = [address(bytes.as_mut_ptr()), length as u32];
    let count = match offset {
        Some(offset) => fd_pread(fd, address(&vector), 1, offset),
        None => fd_read(fd, address(&vector), 1),
    }?;
    // SAFETY: the call has written this many bytes.
    unsafe { bytes.set_len(count) };
    Ok(bytes)
}

pub fn write(fd: u32, bytes: &[u8], offset: Option<u64>) -> Result<usize> {
    let vector = [address(bytes), bytes.len() as u32];
    match offset {
        Some(offset) => fd_pwrite(fd, address(&vector), 1, offset),
        None => fd_write(fd, address(&vector), 1),
    }
}

/// Makes one write go to the end of a file, whose other streams have their own offsets.
pub fn appending(fd: u32, write: impl FnOnce() -> Result<usize>) -> Result<usize> {
    fd_fdstat_set_flags(fd, APPEND)?;
    let written = write();
    fd_fdstat_set_flags(fd, 0).and(written)
}

pub fn fill_randomly(buffer: Slice) {
    assert!(random_get(buffer.at, buffer.length).is_ok(), "there are no random bytes");
}

/// Writes a line to standard error.
pub fn log(text: &str) {
    for part in ["coterie: ", text, "\n"] {
        _ = write(2, part.as_bytes(), None);
    }
}

/// A time in the fields of `datetime`: seconds and nanoseconds.
pub fn datetime(nanos: u64) -> (u64, u32) {
    (nanos / SECOND, (nanos % SECOND) as u32)
}
