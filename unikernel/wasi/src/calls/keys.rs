//! The files of `/kv`. A call that changes one returns when the store has committed the change.

use alloc::vec::Vec;

use base::limits::VALUE_MAX_BYTES;

use super::paths::Opening;
use super::{BYTES_PER_FUEL, Context, Halt, Outcome};
use crate::descriptors::{OpenKey, Target, Truncation};
use crate::errno::{Errno, require};
use crate::exchange::Stage;
use crate::files::Inode;
use crate::heap::{self, OutOfMemory};
use crate::store::{Operation, Request};
use crate::system::System;

impl Context<'_> {
    /// Blocks at first, and returns the answer when the call is entered again.
    pub(super) fn ask(
        &mut self,
        operation: Operation,
        key: &[u8],
        value: &[u8],
    ) -> Outcome<Vec<u8>> {
        self.ask_with(&|context| {
            context.charge((key.len() + value.len()) / BYTES_PER_FUEL);
            Ok(Request { operation, key: heap::copy(key)?, value: heap::copy(value)? })
        })
    }

    /// As [`Context::ask`], but the request is built only when it can be sent.
    pub(super) fn ask_with(
        &mut self,
        build: &dyn Fn(&mut Self) -> Outcome<Request>,
    ) -> Outcome<Vec<u8>> {
        if let Some(answer) = self.task.exchange.take_answer() {
            let value = answer?;
            self.charge(value.len() / BYTES_PER_FUEL);
            return Ok(value);
        }
        self.task.call.wants_store = !self.system.store.has_room();
        if !self.task.call.wants_store && self.allowance(1).is_ok() {
            let request = build(self)?;
            let bytes = request.key.len() + request.value.len();
            self.task.exchange.stage = Stage::Asked(self.system.store.ask(request)?);
            self.system.meter.note_out(bytes);
        }
        Err(Halt::Block)
    }

    /// Makes the contents of a file the value of a key, in one write.
    pub(super) fn store_file(&mut self, inode: Inode, key: &[u8]) -> Outcome<()> {
        let put = self.ask_with(&|context| {
            let System { files, store, .. } = &*context.system;
            require(files.metadata(inode).size <= store.written_bytes_max() as u64, Errno::Fbig)?;
            let value = files.read(inode, 0, store.value_bytes_max)?;
            context.charge(value.len() / BYTES_PER_FUEL);
            Ok(Request { operation: Operation::Put, key: heap::copy(key)?, value })
        });
        put.map(drop)
    }

    pub(super) fn open_key(&mut self, key: &[u8], how: Opening) -> Outcome<Target> {
        require(!how.wants_directory, Errno::NotDir)?;
        require(how.writes || !how.truncates, Errno::Inval)?;
        let mut open =
            OpenKey { key: heap::copy(key)?, value: Vec::new(), truncation: Truncation::Done };
        // The progress is 1 once the key is known to exist.
        if how.creates && (how.is_exclusive || !how.truncates) && self.task.call.progress == 0 {
            match self.ask(Operation::Create, key, &[]) {
                Err(Halt::Error(Errno::Exist)) if !how.is_exclusive => self.task.call.progress = 1,
                outcome => return outcome.map(|_| Target::Key(open)),
            }
        }
        if !(how.creates && how.truncates) {
            open.value = match self.ask(Operation::Get, key, &[]) {
                // It has existed, so this is as if it were deleted after it was opened.
                Err(Halt::Error(Errno::NoEnt)) if how.creates => Vec::new(),
                outcome => outcome?,
            };
        }
        if how.truncates {
            open.value = Vec::new();
            open.truncation = Truncation::Due;
        }
        let room = self.system.descriptors.room_for_values(self.task.slot);
        require(room >= Some(open.value.len()), Errno::Fbig)?;
        Ok(Target::Key(open))
    }

    fn key_mut(&mut self, fd: u64) -> Result<&mut OpenKey, Errno> {
        match &mut self.system.descriptors.get_mut(fd)?.target {
            Target::Key(open) => Ok(open),
            _ => Err(Errno::Badf),
        }
    }

    /// A copy of the descriptor's value with another size, if the limit allows that.
    fn resized(&mut self, fd: u64, size: u64) -> Outcome<Vec<u8>> {
        self.charge_tables();
        let descriptors = &self.system.descriptors;
        let room = descriptors.room_for_values(descriptors.get(fd)?.opener).unwrap_or(0);
        let old = &self.key_mut(fd)?.value;
        require(size <= (old.len() + room).min(VALUE_MAX_BYTES) as u64, Errno::Fbig)?;
        let value = copy_of_size(old, size as usize)?;
        self.charge(value.len() / BYTES_PER_FUEL);
        Ok(value)
    }

    /// Sends a change, and gives the descriptor its new value once that is committed.
    fn commit(
        &mut self,
        fd: u64,
        change: Option<(Operation, &[u8])>,
        value: Vec<u8>,
    ) -> Outcome<()> {
        let key = heap::copy(&self.key_mut(fd)?.key)?;
        let (operation, bytes) = change.unwrap_or((Operation::Put, &value));
        self.ask(operation, &key, bytes)?;
        *self.key_mut(fd)? = OpenKey { key, value, truncation: Truncation::Done };
        Ok(())
    }

    /// Only the written bytes are sent, so what others have written meanwhile is not overwritten.
    pub(super) fn write_key(
        &mut self,
        fd: u64,
        offset: u64,
        appends: bool,
        bytes: &[u8],
    ) -> Outcome<()> {
        let size = self.size(fd)?.max(offset.saturating_add(bytes.len() as u64));
        let mut value = self.resized(fd, size)?;
        value[offset as usize..][..bytes.len()].copy_from_slice(bytes);
        let operation =
            if appends { Operation::Append } else { Operation::Overwrite(offset as u32) };
        let is_partial = self.key_mut(fd)?.truncation == Truncation::Done;
        self.commit(fd, is_partial.then_some((operation, bytes)), value)
    }

    pub(super) fn resize_key(&mut self, fd: u64, size: u64) -> Outcome<()> {
        let outcome = self.resized(fd, size).and_then(|value| self.commit(fd, None, value));
        if let Err(Halt::Error(_)) = outcome {
            self.cancel_truncation(fd);
        }
        outcome
    }

    /// Does nothing unless the descriptor is a key with a truncation that is due.
    pub(super) fn commit_truncation(&mut self, fd: u64) -> Outcome<()> {
        match &self.system.descriptors.get(fd)?.target {
            Target::Key(open) if open.truncation == Truncation::Due => {
                self.commit(fd, None, Vec::new())
            }
            _ => Ok(()),
        }
    }

    pub(super) fn cancel_truncation(&mut self, fd: u64) {
        if let Ok(OpenKey { truncation: truncation @ Truncation::Due, .. }) = self.key_mut(fd) {
            *truncation = Truncation::Failed;
        }
    }
}

fn copy_of_size(bytes: &[u8], size: usize) -> Result<Vec<u8>, OutOfMemory> {
    let mut copy = heap::buffer(size)?;
    copy.extend_from_slice(&bytes[..size.min(bytes.len())]);
    copy.resize(size, 0);
    Ok(copy)
}
