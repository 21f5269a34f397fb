//! Everything of a process that lies outside its instance.

use alloc::vec::Vec;

use base::Instant;
use base::limits::WASI_STRINGS_MAX_BYTES;

use crate::clock::Clock;
use crate::config::{self, Config, Limits, StartError};
use crate::descriptors::{Descriptor, Descriptors, Target};
use crate::files::{Blocks, Files, Inode};
use crate::log::Log;
use crate::meter::Meter;
use crate::program::Program;
use crate::random::Random;
use crate::record::{self, Loader, Saver, check};
use crate::store::Store;
use crate::streams::Streams;

pub(crate) struct System {
    /// Each string ends with a NUL.
    pub(crate) arguments: Vec<u8>,
    pub(crate) environment: Vec<u8>,
    pub(crate) clock: Clock,
    pub(crate) random: Random,
    pub(crate) call: Call,
    pub(crate) meter: Meter,
    pub(crate) log: Log,
    pub(crate) log_bytes: usize,
    pub(crate) descriptors: Descriptors,
    pub(crate) streams: Streams,
    pub(crate) store: Store,
    pub(crate) files: Files,
}

/// How far the pending call has come. Its arguments are still on the instance's stack, and it is entered
/// again from the top until it has a result. Calls do not rely on these numbers, which may be forged.
#[derive(Clone, Copy, Default)]
pub(crate) struct Call {
    pub(crate) has_begun: bool,
    /// The monotonic time of its first entry.
    pub(crate) began: u64,
    /// Usually the number of bytes that it has moved.
    pub(crate) progress: u64,
    /// The cookie of the next entry of a directory.
    pub(crate) cursor: u64,
    pub(crate) is_blocked: bool,
    /// While it is blocked, the monotonic time at which to enter it again; `u64::MAX` for never.
    pub(crate) deadline: u64,
}

impl System {
    pub(crate) fn new(
        program: &Program,
        config: &Config<'_>,
        seed: [u8; 32],
        now: Instant,
    ) -> Result<System, StartError> {
        let limits = &config.limits;
        Ok(System {
            arguments: config::join(config.arguments, "the size of the arguments")?,
            environment: config::join(config.environment, "the size of the environment")?,
            clock: Clock { monotonic: 0, origin: config.unix_nanos, anchor: now },
            random: Random { seed, counter: 0 },
            call: Call::default(),
            meter: Meter::new(limits),
            log: Log::default(),
            log_bytes: limits.log_bytes,
            descriptors: Descriptors::new(config.listeners, limits.descriptors)?,
            streams: Streams::new(config.listeners, limits),
            store: Store::default(),
            files: Files::new(program.image.clone(), limits.inodes, Blocks::new(limits.file_bytes)),
        })
    }

    pub(crate) fn advance(&mut self, now: Instant) {
        let elapsed = self.clock.advance(now);
        self.meter.cpu.refill(elapsed);
        self.meter.bandwidth.refill(elapsed);
    }

    /// In how many nanoseconds the pending call can go on, or `None` if it waits only for the owner.
    pub(crate) fn delay(&self) -> Option<u64> {
        if self.store.is_waiting() {
            None
        } else if !self.call.is_blocked || self.streams.has_changed {
            Some(0)
        } else {
            let deadline = Some(self.call.deadline).filter(|it| *it != u64::MAX)?;
            Some(deadline.saturating_sub(self.clock.monotonic))
        }
    }

    /// Frees what a closed descriptor referred to.
    pub(crate) fn release(&mut self, descriptor: Descriptor, resets: bool) {
        match descriptor.target {
            Target::Listener(listener) => self.streams.close_listener(listener),
            Target::Stream(id) => self.streams.release(id, resets),
            Target::File(inode) | Target::Device(inode) | Target::Directory { inode, .. } => {
                self.release_inode(inode)
            }
            Target::Nothing | Target::Log | Target::Key(_) => {}
        }
    }

    /// Frees an inode if it is removed and not open.
    pub(crate) fn release_inode(&mut self, inode: Inode) {
        let is_open = || self.descriptors.iter().any(|it| it.inode() == Some(inode));
        if self.files.metadata(inode).is_removed() && !is_open() {
            self.files.release(inode);
        }
    }

    /// Without the blocks of files.
    pub(crate) fn heap_bytes(&self) -> usize {
        self.arguments.capacity()
            + self.environment.capacity()
            + self.log.heap_bytes()
            + self.descriptors.heap_bytes()
            + self.streams.heap_bytes()
            + self.store.heap_bytes()
            + self.files.heap_bytes()
    }

    pub(crate) fn save(&mut self, s: &mut Saver) {
        let Call { has_begun, began, progress, cursor, is_blocked, deadline } = self.call;
        s.bytes(&self.arguments).bytes(&self.environment);
        s.number(self.clock.monotonic).number(self.clock.origin);
        s.raw(&self.random.seed).number(self.random.counter);
        s.flag(has_begun).number(began).number(progress).number(cursor);
        s.flag(is_blocked).number(deadline);
        self.meter.save(s);
        self.log.save(s);
        self.descriptors.save(s);
        self.streams.save(s);
        self.store.save(s);
        self.files.save(s);
    }

    /// `files` has only its blocks so far. The result has yet to be [checked](Self::check).
    pub(crate) fn load(
        l: &mut Loader<'_>,
        files: Files,
        limits: &Limits,
        now: Instant,
    ) -> record::Result<System> {
        let mut system = System {
            arguments: l.bytes(WASI_STRINGS_MAX_BYTES, "arguments"),
            environment: l.bytes(WASI_STRINGS_MAX_BYTES, "the environment"),
            clock: Clock { monotonic: l.number(), origin: l.number(), anchor: now },
            random: Random { seed: l.digest().0, counter: l.counter() },
            call: Call {
                has_begun: l.flag(),
                began: l.number(),
                progress: l.count(u32::MAX as usize, "a call") as u64,
                cursor: l.number(),
                is_blocked: l.flag(),
                deadline: l.number(),
            },
            meter: Meter::load(l, limits),
            log: Log::load(l, limits.log_bytes),
            log_bytes: limits.log_bytes,
            descriptors: Descriptors::load(l, limits.descriptors)?,
            streams: Streams::load(l, limits)?,
            store: Store::load(l)?,
            files,
        };
        system.files.load(l)?;
        Ok(system)
    }

    pub(crate) fn check(&self) -> record::Result<()> {
        let is_terminated = |strings: &[u8]| strings.last().is_none_or(|last| *last == 0);
        check(is_terminated(&self.arguments) && is_terminated(&self.environment), "string")?;
        self.files.check()?;
        self.descriptors.check(&self.files)?;
        self.streams.check(&self.descriptors)
    }
}
