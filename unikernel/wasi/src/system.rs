//! Everything of a process that lies outside its instances.

use alloc::vec::Vec;

use base::Instant;
use base::limits::WASI_STRINGS_MAX_BYTES;

use crate::clock::Clock;
use crate::config::{self, Config, Limits, StartError};
use crate::descriptors::{Descriptor, Descriptors, Target};
use crate::exchange::Exchange;
use crate::files::{Blocks, Files, Inode};
use crate::log::Log;
use crate::meter::Meter;
use crate::pool::Pool;
use crate::program::Program;
use crate::random::Random;
use crate::record::{self, Loader, Saver, check};
use crate::store::Store;
use crate::streams::Streams;
use crate::worker::{Call, Task};

pub(crate) struct System {
    /// Each string ends with a NUL.
    pub(crate) arguments: Vec<u8>,
    pub(crate) environment: Vec<u8>,
    pub(crate) clock: Clock,
    pub(crate) random: Random,
    pub(crate) meter: Meter,
    pub(crate) log: Log,
    pub(crate) log_bytes: usize,
    pub(crate) descriptors: Descriptors,
    pub(crate) streams: Streams,
    pub(crate) store: Store,
    pub(crate) files: Files,
    pub(crate) pool: Pool,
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
            meter: Meter::new(limits),
            log: Log::default(),
            log_bytes: limits.log_bytes,
            descriptors: Descriptors::new(config.listeners, limits)?,
            streams: Streams::new(config.listeners, limits),
            store: Store::new(limits),
            files: Files::new(program.image.clone(), limits.inodes, Blocks::new(limits.file_bytes)),
            pool: Pool::new(limits),
        })
    }

    pub(crate) fn advance(&mut self, now: Instant) {
        let elapsed = self.clock.advance(now);
        self.meter.cpu.refill(elapsed);
        self.meter.bandwidth.refill(elapsed);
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
            + self.pool.heap_bytes()
    }

    /// `task` is that of the only worker. A pool saves the tasks with its workers.
    pub(crate) fn save(&mut self, s: &mut Saver, task: &Task) {
        s.bytes(&self.arguments).bytes(&self.environment);
        s.number(self.clock.monotonic).number(self.clock.origin);
        s.raw(&self.random.seed).number(self.random.counter);
        task.call.save(s);
        self.meter.save(s);
        self.log.save(s);
        self.descriptors.save(s);
        self.streams.save(s);
        self.store.save(s);
        task.exchange.save(s, &|s, _| self.store.save_only_request(s));
        self.files.save(s);
    }

    /// `files` has only its blocks so far. The result has yet to be [checked](Self::check).
    pub(crate) fn load(
        l: &mut Loader<'_>,
        task: &mut Task,
        files: Files,
        limits: &Limits,
        now: Instant,
    ) -> record::Result<System> {
        let arguments = l.bytes(WASI_STRINGS_MAX_BYTES, "arguments");
        let environment = l.bytes(WASI_STRINGS_MAX_BYTES, "the environment");
        let clock = Clock { monotonic: l.number(), origin: l.number(), anchor: now };
        let random = Random { seed: l.digest().0, counter: l.counter() };
        task.call = Call::load(l);
        let mut system = System {
            arguments,
            environment,
            clock,
            random,
            meter: Meter::load(l, limits),
            log: Log::load(l, limits.log_bytes),
            log_bytes: limits.log_bytes,
            descriptors: Descriptors::load(l, limits)?,
            streams: Streams::load(l, limits)?,
            store: Store::load(l, limits),
            files,
            pool: Pool::new(limits),
        };
        let load_request = &mut |l: &mut Loader<'_>| system.store.load_only_request(l);
        task.exchange = Exchange::load(l, limits.value_bytes(), load_request)?;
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
