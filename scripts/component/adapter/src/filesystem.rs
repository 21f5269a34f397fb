//! `wasi:filesystem`, which includes `/kv` and `/net`.

use alloc::rc::Rc;
use alloc::vec;
use alloc::vec::Vec;
use core::cell::{Cell, RefCell};

use crate::abi::{Lower, Slice, exports, give_list, lower_as};
use crate::channel::Channel;
use crate::handles::{Own, own};
use crate::keys;
use crate::memory::address;
use crate::stream::{self, Failure, Sink, Source, StreamError};
use crate::system::{self, DIRECTORY, Errno, NONBLOCK, Result, SECOND, SOCKET, datetime};
use crate::wait::Wait;

/// The number in preview 1 of each case of `error-code`.
const ERRNOS: [u8; 37] = [
    2, 6, 7, 8, 10, 16, 19, 20, 22, 25, 26, 27, 28, 29, 31, 32, 34, 35, 37, 43, 44, 46, 48, 51, 54,
    55, 56, 58, 59, 60, 61, 63, 64, 69, 70, 74, 75,
];
/// The case for all other numbers.
const IO: usize = 13;

lower_as!(Errno => u8, |errno| ERRNOS.iter().position(|it| *it == errno.0).unwrap_or(IO) as u8);

/// The case of `descriptor-type` for each type of preview 1. A connection is a pipe: libraries expect sockets
/// to come from `wasi:sockets`.
const TYPES: [u8; 8] = [0, 1, 2, 3, 6, 4, 4, 5];
const REGULAR_FILE: u8 = 4;
/// The device of the keys in `/kv`. Other regular files have another one.
const KEYS_DEVICE: u64 = 0;

/// Of `descriptor-flags`.
const READ: u8 = 1;
const WRITE: u8 = 2;
const MUTATE_DIRECTORY: u8 = 32;
/// Of `open-flags`, which are those of preview 1.
const TRUNCATE: u32 = 8;

/// Has room for the longest path, and for an entry with the longest key.
const NAMES_BYTES: usize = 4_096;

struct File {
    fd: u32,
    kind: u8,
    flags: u8,
    /// Whether it is a key in `/kv` that is open for writing.
    is_writable_key: bool,
    owner: Owner,
}

/// Who closes a descriptor.
enum Owner {
    Nobody,
    File,
    Channel(Rc<Channel>),
}

impl Drop for File {
    fn drop(&mut self) {
        if let Owner::File = self.owner {
            _ = system::fd_close(self.fd());
        }
    }
}

impl File {
    fn root() -> Option<File> {
        let fd = (*system::ROOT.get())?;
        let flags = READ | MUTATE_DIRECTORY;
        Some(File { fd, kind: DIRECTORY, flags, is_writable_key: false, owner: Owner::Nobody })
    }

    /// Its descriptor, for any use that must see or follow the earlier writes to keys.
    fn fd(&self) -> u32 {
        keys::settle();
        self.fd
    }

    fn sync(&self) -> Result<()> {
        keys::sync(self.fd)?;
        system::fd_sync(self.fd())
    }

    fn open(&self, lookup: u32, path: Slice, how: u32, mut flags: u8) -> Result<Own<File>> {
        let writes = flags & WRITE != 0 || how & TRUNCATE != 0;
        let rights = system::rights(flags & READ != 0 || !writes, writes);
        let fd = system::path_open(self.fd(), lookup, path.at, path.length, how, rights, 0, 0)?;
        let kind = system::file_type(fd)?;
        let mut owner = Owner::File;
        if kind == SOCKET {
            owner = Owner::Channel(Channel::new(fd));
            system::fd_fdstat_set_flags(fd, NONBLOCK)?;
        } else if kind == DIRECTORY {
            flags |= MUTATE_DIRECTORY;
        }
        let is_writable_key =
            writes && kind == REGULAR_FILE && system::fd_filestat_get(fd)?[0] == KEYS_DEVICE;
        Ok(own(File { fd, kind, flags, is_writable_key, owner }))
    }

    fn stream(self: &Rc<Self>, access: u8, offset: Option<u64>) -> Result<FileStream> {
        let offset = Cell::new(offset.filter(|_| self.kind == REGULAR_FILE));
        match self.kind {
            DIRECTORY => Err(Errno::ISDIR),
            _ if self.flags & access == 0 => Err(Errno::BADF),
            _ => Ok(FileStream { file: self.clone(), offset }),
        }
    }

    fn output(self: &Rc<Self>, offset: Option<u64>) -> Result<Own<stream::Output>> {
        match &self.owner {
            Owner::Channel(channel) => Ok(stream::output(channel.clone())),
            _ => self.stream(WRITE, offset).map(stream::output),
        }
    }

    fn identity(&self) -> Result<(u64, u64)> {
        system::fd_filestat_get(self.fd()).map(identity)
    }
}

pub struct FileStream {
    file: Rc<File>,
    /// There is none for appending, and for devices.
    offset: Cell<Option<u64>>,
}

impl FileStream {
    pub fn standard(fd: u32) -> FileStream {
        let file =
            Rc::new(File { fd, kind: 0, flags: 0, is_writable_key: false, owner: Owner::Nobody });
        FileStream { file, offset: Cell::new(None) }
    }

    fn advance(&self, count: usize) {
        self.offset.update(|offset| Some(offset? + count as u64));
    }
}

impl Source for FileStream {
    fn is_ready(&self, _: &mut Wait) -> bool {
        true
    }

    fn read(&self, length: usize) -> core::result::Result<Vec<u8>, StreamError> {
        let bytes = system::read(self.file.fd(), length, self.offset.get())?;
        self.advance(bytes.len());
        if bytes.is_empty() && length > 0 { Err(StreamError::Closed) } else { Ok(bytes) }
    }
}

impl Sink for FileStream {
    fn room(&self, _: &mut Wait) -> core::result::Result<usize, StreamError> {
        Ok(if self.file.is_writable_key {
            keys::WRITE_MAX_BYTES
        } else {
            stream::TRANSFER_MAX_BYTES
        })
    }

    fn write(&self, mut bytes: &[u8]) -> core::result::Result<(), StreamError> {
        if self.file.is_writable_key {
            return self.write_from(Slice::of(bytes));
        }
        let fd = self.file.fd();
        let appends = self.file.kind == REGULAR_FILE && self.offset.get().is_none();
        while !bytes.is_empty() {
            let write = || system::write(fd, bytes, self.offset.get());
            let count = if appends { system::appending(fd, write) } else { write() }?;
            self.advance(count);
            bytes = &bytes[count..];
        }
        Ok(())
    }

    /// A copy of a large value would take the replica's memory for good.
    fn write_from(&self, data: Slice) -> core::result::Result<(), StreamError> {
        if !self.file.is_writable_key {
            return self.write(&data.bytes());
        }
        keys::write(self.file.fd, self.offset.get(), data)?;
        self.advance(data.length as usize);
        Ok(())
    }
}

/// The resource `directory-entry-stream`.
struct Listing {
    directory: Rc<File>,
    cookie: u64,
    /// Entries of preview 1. The last may be cut off.
    entries: Vec<u8>,
}

impl Listing {
    fn new(directory: Rc<File>) -> Listing {
        Listing { directory, cookie: 0, entries: Vec::new() }
    }

    fn next(&mut self) -> Result<Option<(u8, Vec<u8>)>> {
        loop {
            match self.take_entry() {
                Some((_, name)) if name == b"." || name == b".." => {}
                Some((kind, name)) => return Ok(Some((descriptor_type(kind), text(name)?))),
                None => {
                    let fd = self.directory.fd();
                    let cookie = self.cookie;
                    self.entries = names(&|at| system::fd_readdir(fd, at, NAMES_BYTES, cookie))?;
                    if self.entries.is_empty() {
                        return Ok(None);
                    }
                }
            }
        }
    }

    fn take_entry(&mut self) -> Option<(u8, Vec<u8>)> {
        let [cookie, _, details] =
            self.entries.as_chunks().0.first_chunk()?.map(u64::from_le_bytes);
        let end = 24 + details as u32 as usize;
        let name = self.entries.get(24..end)?.to_vec();
        self.entries.drain(..end);
        self.cookie = cookie;
        Some(((details >> 32) as u8, name))
    }
}

/// Opens a path below the root directory for the adapter itself.
fn open_to_read(path: &[u8]) -> Result<Rc<File>> {
    Ok(File::root().ok_or(Errno::NOENT)?.open(0, Slice::of(path), 0, READ)?.0)
}

/// The contents of a file. The path is relative to the root directory.
pub fn read_file(path: &[u8]) -> Result<Vec<u8>> {
    let file = open_to_read(path)?;
    let [_, _, _, _, size, ..] = system::fd_filestat_get(file.fd)?;
    system::read(file.fd, size as usize, None)
}

/// The names in a directory. The path is relative to the root directory.
pub fn list_directory(path: &[u8]) -> Result<Vec<Vec<u8>>> {
    let mut listing = Listing::new(open_to_read(path)?);
    core::iter::from_fn(|| listing.next().transpose()).map(|entry| Ok(entry?.1)).collect()
}

fn names(read: &dyn Fn(u32) -> Result<usize>) -> Result<Vec<u8>> {
    let mut buffer = vec![0; NAMES_BYTES];
    let count = read(address(buffer.as_mut_ptr()))?;
    buffer.truncate(count);
    Ok(buffer)
}

fn text(bytes: Vec<u8>) -> Result<Vec<u8>> {
    if str::from_utf8(&bytes).is_ok() { Ok(bytes) } else { Err(Errno::ILSEQ) }
}

fn descriptor_type(kind: u8) -> u8 {
    TYPES.get(usize::from(kind)).copied().unwrap_or(0)
}

fn status([_, _, kind, links, size, times @ ..]: [u64; 8]) -> impl Lower {
    (descriptor_type(kind as u8), links, size, times.map(|time| Some(datetime(time))))
}

fn identity([device, inode, ..]: [u64; 8]) -> (u64, u64) {
    (inode, device)
}

/// The time and the flags of preview 1 for a `new-timestamp`.
fn timestamp(case: u32, seconds: u64, nanos: u32) -> Result<(u64, u32)> {
    let time = seconds.checked_mul(SECOND).and_then(|it| it.checked_add(nanos.into()));
    match case {
        0 => Ok((0, 0)),
        1 => Ok((0, 2)),
        _ => Ok((time.ok_or(Errno::OVERFLOW)?, 1)),
    }
}

exports! { "wasi:filesystem/preopens":
    "get-directories"() -> memory {
        give_list(File::root().map(|root| (own(root), "/")).into_iter().collect())
    }
}

exports! { "wasi:filesystem/types":
    "filesystem-error-code"(failure: Rc<Failure>) -> memory {
        if let Failure::System(errno) = *failure { Some(errno) } else { None }
    }

    "[method]descriptor.read-via-stream"(this: Rc<File>, offset: u64) -> memory {
        match &this.owner {
            Owner::Channel(channel) => Ok(stream::input(channel.clone())),
            _ => this.stream(READ, Some(offset)).map(stream::input),
        }
    }
    "[method]descriptor.write-via-stream"(this: Rc<File>, offset: u64) -> memory { this.output(Some(offset)) }
    "[method]descriptor.append-via-stream"(this: Rc<File>) -> memory { this.output(None) }
    "[method]descriptor.read"(this: Rc<File>, length: u64, offset: u64) -> memory {
        let bytes = system::read(this.fd(), stream::bounded(length), Some(offset))?;
        let has_ended = bytes.is_empty() && length > 0;
        Result::Ok((bytes, has_ended))
    }
    "[method]descriptor.write"(this: Rc<File>, data[n]: Slice, offset: u64) -> memory {
        system::fd_pwrite(this.fd(), address(&[data.at, n]), 1, offset).map(|count| count as u64)
    }
    "[method]descriptor.advise"(this: Rc<File>, offset: u64, length: u64, advice: u8) -> memory {
        system::fd_advise(this.fd(), offset, length, advice.into())
    }
    "[method]descriptor.sync"(this: Rc<File>) -> memory { this.sync() }
    "[method]descriptor.sync-data"(this: Rc<File>) -> memory { this.sync() }
    "[method]descriptor.set-size"(this: Rc<File>, size: u64) -> memory {
        system::fd_filestat_set_size(this.fd(), size)
    }

    "[method]descriptor.get-flags"(this: Rc<File>) -> memory { Result::Ok(this.flags) }
    "[method]descriptor.get-type"(this: Rc<File>) -> memory { Result::Ok(descriptor_type(this.kind)) }
    "[method]descriptor.stat"(this: Rc<File>) -> memory { system::fd_filestat_get(this.fd()).map(status) }
    "[method]descriptor.stat-at"(this: Rc<File>, lookup: u32, path[n]: Slice) -> memory {
        system::path_filestat_get(this.fd(), lookup, path.at, n).map(status)
    }
    "[method]descriptor.metadata-hash"(this: Rc<File>) -> memory { this.identity() }
    "[method]descriptor.metadata-hash-at"(this: Rc<File>, lookup: u32, path[n]: Slice) -> memory {
        system::path_filestat_get(this.fd(), lookup, path.at, n).map(identity)
    }
    "[method]descriptor.is-same-object"(this: Rc<File>, other: Rc<File>) -> u32 {
        this.fd() == other.fd() || this.kind != SOCKET && this.identity() == other.identity()
    }
    "[method]descriptor.set-times"(
        this: Rc<File>, a: u32, a_seconds: u64, a_nanos: u32, m: u32, m_seconds: u64, m_nanos: u32
    ) -> memory {
        let accessed = timestamp(a, a_seconds, a_nanos)?;
        let modified = timestamp(m, m_seconds, m_nanos)?;
        system::fd_filestat_set_times(this.fd(), accessed.0, modified.0, accessed.1 | modified.1 << 2)
    }
    "[method]descriptor.set-times-at"(
        this: Rc<File>, lookup: u32, path[n]: Slice,
        a: u32, a_seconds: u64, a_nanos: u32, m: u32, m_seconds: u64, m_nanos: u32
    ) -> memory {
        let accessed = timestamp(a, a_seconds, a_nanos)?;
        let modified = timestamp(m, m_seconds, m_nanos)?;
        let which = accessed.1 | modified.1 << 2;
        system::path_filestat_set_times(this.fd(), lookup, path.at, n, accessed.0, modified.0, which)
    }

    "[method]descriptor.open-at"(this: Rc<File>, lookup: u32, path[n]: Slice, how: u32, flags: u8) -> memory {
        this.open(lookup, path, how, flags)
    }
    "[method]descriptor.create-directory-at"(this: Rc<File>, path[n]: Slice) -> memory {
        system::path_create_directory(this.fd(), path.at, n)
    }
    "[method]descriptor.remove-directory-at"(this: Rc<File>, path[n]: Slice) -> memory {
        system::path_remove_directory(this.fd(), path.at, n)
    }
    "[method]descriptor.unlink-file-at"(this: Rc<File>, path[n]: Slice) -> memory {
        system::path_unlink_file(this.fd(), path.at, n)
    }
    "[method]descriptor.rename-at"(this: Rc<File>, old[n]: Slice, to: Rc<File>, new[m]: Slice) -> memory {
        system::path_rename(this.fd(), old.at, n, to.fd(), new.at, m)
    }
    "[method]descriptor.link-at"(
        this: Rc<File>, lookup: u32, old[n]: Slice, to: Rc<File>, new[m]: Slice
    ) -> memory {
        system::path_link(this.fd(), lookup, old.at, n, to.fd(), new.at, m)
    }
    "[method]descriptor.symlink-at"(this: Rc<File>, old[n]: Slice, new[m]: Slice) -> memory {
        system::path_symlink(old.at, n, this.fd(), new.at, m)
    }
    "[method]descriptor.readlink-at"(this: Rc<File>, path[n]: Slice) -> memory {
        text(names(&|at| system::path_readlink(this.fd(), path.at, n, at, NAMES_BYTES))?)
    }

    "[method]descriptor.read-directory"(directory: Rc<File>) -> memory {
        match directory.kind {
            DIRECTORY => Ok(own(RefCell::new(Listing::new(directory)))),
            _ => Err(Errno::NOTDIR),
        }
    }
    "[method]directory-entry-stream.read-directory-entry"(this: Rc<RefCell<Listing>>) -> memory {
        this.borrow_mut().next()
    }
}
