//! The table of open descriptors. WASI has no `dup`, so each owns what it refers to.

use alloc::vec::Vec;

use base::limits::{KEY_MAX_BYTES, WASI_LISTENERS_MAX};
use wasm::SnapshotError::Damaged;

use crate::config::Limits;
use crate::errno::{Errno, require};
use crate::files::{Files, Inode, Kind, ROOT, is_key};
use crate::heap::{self, OutOfMemory};
use crate::record::{self, Loader, Saver, check};
use crate::rights::{self, Rights};
use crate::streams::StreamId;
use crate::worker::Slot;

/// Bits of [`Descriptor::flags`]. The other three ask for synchronous writes, which all writes are.
pub(crate) const APPEND: u8 = 1;
pub(crate) const NONBLOCK: u8 = 4;
pub(crate) const ALL_FLAGS: u8 = 31;

pub(crate) struct Descriptor {
    pub(crate) target: Target,
    pub(crate) offset: u64,
    pub(crate) flags: u8,
    /// It also has those that do not apply to its type, so that such calls fail as in POSIX.
    pub(crate) rights: Rights,
    /// The most that a descriptor gets which is opened or accepted through it.
    pub(crate) inheritable: Rights,
    /// The worker that has opened it. Unless it [is shared](Self::is_shared), it ends with that worker.
    pub(crate) opener: Slot,
}

pub(crate) enum Target {
    /// Standard input, which is empty.
    Nothing,
    Log,
    Listener(u8),
    Stream(StreamId),
    File(Inode),
    Device(Inode),
    Directory {
        inode: Inode,
        is_preopened: bool,
    },
    Key(OpenKey),
}

pub(crate) struct OpenKey {
    pub(crate) key: Vec<u8>,
    /// The value at the time of opening, with this descriptor's committed writes.
    pub(crate) value: Vec<u8>,
    pub(crate) truncation: Truncation,
}

/// `O_TRUNC` is combined with the first write, so that replacing a value is atomic.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Truncation {
    /// None was asked for, or it is committed.
    Done,
    /// The first write, a sync or the close commits it.
    Due,
    /// The first write has failed, so closing must not destroy the old value. A retry still replaces it.
    Failed,
}

impl Descriptor {
    /// With all that it inherits, except the rights that are `unwanted`.
    pub(crate) fn new(
        target: Target,
        flags: u8,
        inheritable: Rights,
        unwanted: Rights,
    ) -> Descriptor {
        let rights = inheritable & !unwanted;
        Descriptor { target, offset: 0, flags, rights, inheritable, opener: 0 }
    }

    /// Whether it is one of those with which the process has started, and which all workers use.
    pub(crate) fn is_shared(&self) -> bool {
        match self.target {
            Target::Nothing | Target::Log | Target::Listener(_) => true,
            Target::Directory { is_preopened, .. } => is_preopened,
            Target::Stream(_) | Target::File(_) | Target::Device(_) | Target::Key(_) => false,
        }
    }

    pub(crate) fn may(&self, rights: Rights) -> bool {
        self.rights & rights == rights
    }

    pub(crate) fn inode(&self) -> Option<Inode> {
        match self.target {
            Target::File(inode) | Target::Device(inode) | Target::Directory { inode, .. } => {
                Some(inode)
            }
            _ => None,
        }
    }

    fn load(l: &mut Loader<'_>, value_bytes_max: usize) -> record::Result<Descriptor> {
        let target = Target::load(l, value_bytes_max)?;
        let offset = l.number();
        let flags = l.tag();
        let (rights, inheritable) = if l.is_version_2 {
            let mut unless_flag = |right| if l.flag() { 0 } else { right };
            (rights::ALL & !unless_flag(rights::READ) & !unless_flag(rights::WRITE), rights::ALL)
        } else {
            let mut next = || l.count(rights::ALL as usize, "rights") as Rights;
            (next(), next())
        };
        Ok(Descriptor { target, offset, flags, rights, inheritable, opener: 0 })
    }

    fn key(&self) -> Option<&OpenKey> {
        if let Target::Key(open) = &self.target { Some(open) } else { None }
    }
}

pub(crate) struct Descriptors {
    /// The last one is open.
    slots: Vec<Option<Descriptor>>,
    slots_max: usize,
    /// The limit on the values of all keys that one worker has open.
    value_bytes_max: usize,
}

impl Descriptors {
    pub(crate) fn new(listeners: usize, limits: &Limits) -> Result<Descriptors, OutOfMemory> {
        let mut slots = Vec::new();
        heap::reserve(&mut slots, listeners + 4)?;
        for fd in 0..listeners + 4 {
            let target = match fd {
                0 => Target::Nothing,
                1 | 2 => Target::Log,
                _ if fd < listeners + 3 => Target::Listener(fd as u8 - 3),
                _ => Target::Directory { inode: ROOT, is_preopened: true },
            };
            let unwanted = if matches!(target, Target::Log) { rights::READ } else { rights::WRITE };
            slots.push(Some(Descriptor::new(target, 0, rights::ALL, unwanted)));
        }
        Ok(Descriptors {
            slots,
            slots_max: limits.descriptors,
            value_bytes_max: limits.value_bytes(),
        })
    }

    /// The number after the highest open descriptor.
    pub(crate) fn end(&self) -> usize {
        self.slots.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Descriptor> {
        self.slots.iter().flatten()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Descriptor> {
        self.slots.iter_mut().flatten()
    }

    /// The streams that are open, with the workers that have opened or accepted them.
    pub(crate) fn streams(&self) -> impl Iterator<Item = (Slot, StreamId)> {
        self.iter().filter_map(|it| match it.target {
            Target::Stream(id) => Some((it.opener, id)),
            _ => None,
        })
    }

    pub(crate) fn get(&self, fd: u64) -> Result<&Descriptor, Errno> {
        self.slots.get(fd as usize).and_then(Option::as_ref).ok_or(Errno::Badf)
    }

    pub(crate) fn get_mut(&mut self, fd: u64) -> Result<&mut Descriptor, Errno> {
        self.slots.get_mut(fd as usize).and_then(Option::as_mut).ok_or(Errno::Badf)
    }

    /// The lowest free number, with room to [put](Self::put) a descriptor there.
    pub(crate) fn vacancy(&mut self) -> Result<u64, Errno> {
        let fd = self.slots.iter().position(Option::is_none).unwrap_or(self.slots.len());
        require(fd < self.slots_max, Errno::Mfile)?;
        heap::reserve(&mut self.slots, 1)?;
        Ok(fd as u64)
    }

    /// Uses a number that is vacant, or was open a moment ago.
    pub(crate) fn put(&mut self, fd: u64, descriptor: Descriptor, opener: Slot) {
        while self.slots.len() <= fd as usize {
            self.slots.push(None);
        }
        self.slots[fd as usize] = Some(Descriptor { opener, ..descriptor });
    }

    pub(crate) fn take(&mut self, fd: u64) -> Result<Descriptor, Errno> {
        let descriptor =
            self.slots.get_mut(fd as usize).and_then(Option::take).ok_or(Errno::Badf)?;
        while self.slots.pop_if(|slot| slot.is_none()).is_some() {}
        Ok(descriptor)
    }

    /// By how many bytes the values of a worker's open keys may still grow; `None` if they are too large.
    pub(crate) fn room_for_values(&self, opener: Slot) -> Option<usize> {
        let own = self.iter().filter(|it| it.opener == opener);
        let used = own.filter_map(Descriptor::key).map(|open| open.value.len()).sum();
        self.value_bytes_max.checked_sub(used)
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let keys = self.iter().filter_map(Descriptor::key);
        let owned: usize = keys.map(|open| open.key.capacity() + open.value.capacity()).sum();
        owned + self.slots.capacity() * size_of::<Option<Descriptor>>()
    }

    pub(crate) fn save(&self, s: &mut Saver) {
        s.count(self.slots.len());
        for slot in &self.slots {
            s.flag(slot.is_some());
            let Some(it) = slot else { continue };
            match &it.target {
                Target::Nothing => s.tag(0),
                Target::Log => s.tag(1),
                Target::Listener(listener) => s.tag(2).number((*listener).into()),
                Target::Stream(id) => s.tag(3).number(id.0),
                Target::File(inode) => s.tag(4).number(*inode),
                Target::Directory { inode, is_preopened } => {
                    s.tag(5).number(*inode).flag(*is_preopened)
                }
                Target::Key(open) => {
                    s.tag(6).bytes(&open.key).bytes(&open.value).tag(open.truncation as u8)
                }
                Target::Device(inode) => s.tag(7).number(*inode),
            };
            s.number(it.offset)
                .tag(it.flags)
                .number(it.rights.into())
                .number(it.inheritable.into());
        }
    }

    pub(crate) fn load(l: &mut Loader<'_>, limits: &Limits) -> record::Result<Descriptors> {
        let mut slots = Vec::new();
        for _ in 0..l.count(limits.descriptors, "descriptors") {
            let slot =
                if l.flag() { Some(Descriptor::load(l, limits.value_bytes())?) } else { None };
            heap::push(&mut slots, slot)?;
        }
        Ok(Descriptors {
            slots,
            slots_max: limits.descriptors,
            value_bytes_max: limits.value_bytes(),
        })
    }

    pub(crate) fn check(&self, files: &Files) -> record::Result<()> {
        for descriptor in self.iter() {
            let is_valid = match &descriptor.target {
                Target::File(inode) => files.is_a(*inode, Kind::File),
                Target::Device(inode) => files.is_a(*inode, Kind::CharacterDevice),
                Target::Directory { inode, .. } => files.is_a(*inode, Kind::Directory),
                Target::Key(open) => {
                    is_key(&open.key)
                        && (open.truncation == Truncation::Done || open.value.is_empty())
                }
                _ => true,
            };
            let has_offset = i64::try_from(descriptor.offset).is_ok();
            check(is_valid && has_offset && descriptor.flags <= ALL_FLAGS, "descriptor")?;
        }
        let is_trimmed = self.slots.last().is_none_or(Option::is_some);
        check(is_trimmed, "descriptor")
    }
}

impl Target {
    fn load(l: &mut Loader<'_>, value_bytes_max: usize) -> record::Result<Target> {
        Ok(match l.tag() {
            0 => Target::Nothing,
            1 => Target::Log,
            2 => Target::Listener(l.count(WASI_LISTENERS_MAX - 1, "listeners") as u8),
            3 => Target::Stream(StreamId(l.number())),
            4 => Target::File(l.number()),
            5 => Target::Directory { inode: l.number(), is_preopened: l.flag() },
            6 => {
                let (key, value) =
                    (l.bytes(KEY_MAX_BYTES, "keys"), l.bytes(value_bytes_max, "values"));
                let truncations = [Truncation::Done, Truncation::Due, Truncation::Failed];
                let truncation = *truncations.get(usize::from(l.tag())).ok_or(Damaged)?;
                Target::Key(OpenKey { key, value, truncation })
            }
            7 => Target::Device(l.number()),
            _ => return Err(Damaged),
        })
    }
}
