//! Reads and writes. They proceed in steps, and are short only where POSIX programs expect it.

use alloc::vec::Vec;

use base::limits::{WASI_STEP_BYTES, WASI_VECTORS_MAX};

use super::{Arguments, Context, Halt, Outcome};
use crate::descriptors::{APPEND, NONBLOCK, Target};
use crate::errno::{Errno, require};
use crate::files::Device;
use crate::{heap, rights};

/// Flags of `sock_recv`.
const PEEK: u64 = 1;
const WAIT_FOR_ALL: u64 = 2;

/// The buffers of a call, all within the memory.
struct Vectors {
    /// An address and a length for each.
    table: Vec<u8>,
    /// The bytes that earlier steps have moved.
    done: u64,
    /// The bytes that are still to be moved.
    left: usize,
}

impl Vectors {
    fn all(&self) -> impl Iterator<Item = (u64, u64)> {
        let vectors = self.table.as_chunks().0.iter().map(|bytes| u64::from_le_bytes(*bytes));
        vectors.map(|vector| (vector & u64::from(u32::MAX), vector >> 32))
    }

    /// The addresses and lengths of the next `count` bytes.
    fn next(&self, mut count: usize) -> impl Iterator<Item = (u64, usize)> {
        let mut skip = self.done;
        self.all().filter_map(move |(address, length)| {
            let skipped = skip.min(length);
            let taken = count.min((length - skipped) as usize);
            skip -= skipped;
            count -= taken;
            (taken > 0).then_some((address + skipped, taken))
        })
    }
}

impl Context<'_> {
    fn vectors(&mut self, address: u64, count: u64) -> Outcome<Vectors> {
        require(count <= WASI_VECTORS_MAX as u64, Errno::Inval)?;
        self.charge(8 * count as usize);
        let done = self.task.call.progress;
        let vectors = Vectors { table: self.read(address, 8 * count)?, done, left: 0 };
        let mut total = 0;
        for (address, length) in vectors.all() {
            // An empty buffer may have any address.
            self.check(if length == 0 { 0 } else { address }, length)?;
            total += length;
        }
        require(total <= u32::MAX.into(), Errno::Inval)?;
        Ok(Vectors { left: total.saturating_sub(done) as usize, ..vectors })
    }

    fn gather(&mut self, vectors: &Vectors, count: usize) -> Outcome<Vec<u8>> {
        let mut bytes = heap::buffer(count)?;
        for (address, length) in vectors.next(count) {
            self.read_into(&mut bytes, address, length)?;
        }
        Ok(bytes)
    }

    fn scatter(&mut self, vectors: &Vectors, mut bytes: &[u8]) -> Outcome<()> {
        for (address, length) in vectors.next(bytes.len()) {
            self.write(address, &bytes[..length])?;
            bytes = &bytes[length..];
        }
        Ok(())
    }

    /// How many of `count` bytes the bandwidth limit allows now.
    pub(super) fn allowance(&self, count: usize) -> Result<usize, Errno> {
        let available = self.system.meter.bandwidth.available();
        require(count == 0 || available > 0, Errno::Again)?;
        Ok(count.min(available as usize))
    }

    /// Turns the outcome of a step (its bytes, and whether more may follow) into that of the call.
    fn conclude(&mut self, step: Outcome<(usize, bool)>, waits: bool) -> Outcome<u64> {
        let progress = &mut self.task.call.progress;
        match step {
            Ok((count, has_more)) => {
                *progress += count as u64;
                if has_more { Err(Halt::Continue) } else { Ok(*progress) }
            }
            Err(Halt::Error(Errno::Again)) if waits => Err(Halt::Block),
            // The next call meets the error again.
            Err(Halt::Error(_)) if *progress > 0 => Ok(*progress),
            Err(halt) => Err(halt),
        }
    }

    /// `at` is a position to use instead of the descriptor's.
    fn receive(
        &mut self,
        [fd, table, count, ..]: Arguments,
        at: Option<u64>,
        flags: u64,
    ) -> Outcome<u64> {
        let descriptor = self.system.descriptors.get(fd)?;
        require(descriptor.may(rights::READ), Errno::Badf)?;
        let wants_more = self.task.call.progress == 0 || flags & WAIT_FOR_ALL != 0;
        let waits = wants_more && descriptor.flags & NONBLOCK == 0;
        let step = self
            .vectors(table, count)
            .and_then(|it| self.read_step(fd, &it, at, flags & PEEK != 0));
        self.conclude(step, waits)
    }

    fn read_step(
        &mut self,
        fd: u64,
        vectors: &Vectors,
        at: Option<u64>,
        peeks: bool,
    ) -> Outcome<(usize, bool)> {
        let descriptor = self.system.descriptors.get(fd)?;
        let offset = at.map_or(descriptor.offset, |at| at.saturating_add(vectors.done));
        let count = vectors.left.min(WASI_STEP_BYTES);
        let bytes = match descriptor.target {
            Target::Directory { .. } => return Err(Errno::IsDir.into()),
            Target::Listener(_) => return Err(Errno::NotConn.into()),
            Target::Stream(id) if count > 0 => {
                if descriptor.flags & NONBLOCK != 0 && vectors.done == 0 && !peeks {
                    require(self.system.streams.admit_read(id), Errno::Again)?;
                }
                let count = self.allowance(count.min(self.system.streams.readable(id)?.0))?;
                let bytes = self.system.streams.read(id, count, peeks)?;
                self.system.meter.note_in(if peeks { 0 } else { count });
                bytes
            }
            Target::File(inode) => {
                self.system.files.note_access(inode, self.system.clock.calendar());
                self.system.files.read(inode, offset, count)?
            }
            Target::Device(inode) => match self.system.files.device(inode) {
                Some(Device::Zero) => heap::zeros(count)?,
                Some(Device::Random) => self.random_bytes(count)?,
                _ => Vec::new(),
            },
            Target::Key(ref open) => {
                let rest = open.value.get(offset as usize..).unwrap_or_default();
                heap::copy(&rest[..count.min(rest.len())])?
            }
            Target::Nothing | Target::Log | Target::Stream(_) => Vec::new(),
        };
        self.scatter(vectors, &bytes)?;
        self.move_offset(fd, at, offset.saturating_add(bytes.len() as u64))?;
        Ok((bytes.len(), !peeks && (1..vectors.left).contains(&bytes.len())))
    }

    fn send(&mut self, [fd, table, count, ..]: Arguments, at: Option<u64>) -> Outcome<u64> {
        let descriptor = self.system.descriptors.get(fd)?;
        require(descriptor.may(rights::WRITE), Errno::Badf)?;
        let waits = descriptor.flags & NONBLOCK == 0;
        let step = self.vectors(table, count).and_then(|it| self.write_step(fd, &it, at));
        if let Err(Halt::Error(_)) = step {
            self.cancel_truncation(fd);
        }
        self.conclude(step, waits)
    }

    fn write_step(
        &mut self,
        fd: u64,
        vectors: &Vectors,
        at: Option<u64>,
    ) -> Outcome<(usize, bool)> {
        let descriptor = self.system.descriptors.get(fd)?;
        let appends = at.is_none() && descriptor.flags & APPEND != 0;
        let offset = at.map_or(descriptor.offset, |at| at.saturating_add(vectors.done));
        let offset = self.size(fd).ok().filter(|_| appends).unwrap_or(offset);
        let mut count = vectors.left.min(WASI_STEP_BYTES);
        match descriptor.target {
            _ if count == 0 => return Ok((0, false)),
            Target::Log => {
                let bytes = self.gather(vectors, count)?;
                self.system.log.attribute(self.system.streams.served());
                self.system.log.write(&bytes, self.system.log_bytes);
            }
            Target::Stream(id) => {
                count = self.allowance(count.min(self.system.streams.writable(id)?))?;
                let bytes = self.gather(vectors, count)?;
                self.system.streams.write(id, &bytes)?;
                if let Some(assignment) = &mut self.task.assignment {
                    assignment.is_answered |= assignment.client == id;
                }
                self.system.meter.note_out(count);
            }
            Target::File(inode) => {
                let bytes = self.gather(vectors, count)?;
                let now = self.system.clock.calendar();
                count = self.system.files.write(inode, offset, &bytes, now)?;
            }
            Target::Device(_) => count = vectors.left,
            // In one step, so that it is atomic.
            Target::Key(_) => {
                count = vectors.left;
                require(count <= self.system.store.written_bytes_max(), Errno::Fbig)?;
                let bytes = self.gather(vectors, count)?;
                self.write_key(fd, offset, appends, &bytes)?;
            }
            Target::Nothing | Target::Listener(_) | Target::Directory { .. } => {
                return Err(Errno::Badf.into());
            }
        }
        self.move_offset(fd, at, offset.saturating_add(count as u64))?;
        Ok((count, count < vectors.left))
    }

    fn move_offset(&mut self, fd: u64, at: Option<u64>, offset: u64) -> Result<(), Errno> {
        let descriptor = self.system.descriptors.get_mut(fd)?;
        if at.is_none() && matches!(descriptor.target, Target::File(_) | Target::Key(_)) {
            descriptor.offset = offset;
        }
        Ok(())
    }
}

pub(super) fn fd_read(context: &mut Context<'_>, arguments: Arguments) -> Outcome<u64> {
    context.receive(arguments, None, 0)
}

pub(super) fn fd_pread(
    context: &mut Context<'_>,
    arguments @ [fd, _, _, at, ..]: Arguments,
) -> Outcome<u64> {
    context.size(fd)?;
    context.receive(arguments, Some(at), 0)
}

pub(super) fn sock_recv(
    context: &mut Context<'_>,
    arguments @ [fd, _, _, flags, _, result_flags, ..]: Arguments,
) -> Outcome<u64> {
    context.stream(fd)?;
    require(flags <= PEEK | WAIT_FOR_ALL, Errno::Inval)?;
    let count = context.receive(arguments, None, flags)?;
    context.write(result_flags, &[0; 2]).map(|()| count)
}

pub(super) fn fd_write(context: &mut Context<'_>, arguments: Arguments) -> Outcome<u64> {
    context.send(arguments, None)
}

pub(super) fn fd_pwrite(
    context: &mut Context<'_>,
    arguments @ [fd, _, _, at, ..]: Arguments,
) -> Outcome<u64> {
    context.size(fd)?;
    context.send(arguments, Some(at))
}

pub(super) fn sock_send(
    context: &mut Context<'_>,
    arguments @ [fd, _, _, flags, ..]: Arguments,
) -> Outcome<u64> {
    context.stream(fd)?;
    require(flags == 0, Errno::Inval)?;
    context.send(arguments, None)
}
