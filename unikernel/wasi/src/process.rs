//! A running program, as its owner sees it.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use base::Instant;
use wasm::{CHUNK_BYTES, CodeCache, StackFrame, Stop, Trap};

use crate::config::{Config, StartError};
use crate::exchange::Exchange;
use crate::heap;
use crate::log::Log;
use crate::meter::Usage;
use crate::program::Program;
use crate::store::{Reply, ReplyError, Request, Ticket};
use crate::streams::{StreamId, Streams};
use crate::system::System;
use crate::worker::{Phase, Task, Worker};

/// What a process can do next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Status {
    /// It has work to do: [run](Process::run) it.
    Runnable,
    /// It waits for a stream, the store, or [a time](Process::poll_timeout), which may be that of more fuel.
    Waiting,
    /// It has ended with this code. Its streams are closed after their remaining output.
    Exited(u32),
    /// It has failed; [`Process::stack_trace`] says where. Its streams are reset after their output.
    Trapped(Trap),
}

/// What a process wants from its owner.
///
/// A restored process repeats its unanswered `Open` and `Store` outputs with the same numbers, and reports
/// every stream as readable and writable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Output<'a> {
    /// Connect a new stream to a service, then call [`Streams::handle_connected`] or [`Streams::abort`].
    Open {
        /// The stream.
        stream: StreamId,
        /// What follows `/net/`.
        service: &'a str,
    },
    /// Output or its end has arrived. What is left unread is not reported again.
    Readable(StreamId),
    /// There is credit after a [`Streams::send`] that did not take everything.
    Writable(StreamId),
    /// All output has been received, and the stream is gone.
    Closed {
        /// The stream. It may be unknown, if the program gave up opening it before that was reported.
        stream: StreamId,
        /// Whether either side has reset it. Otherwise both have closed it.
        is_reset: bool,
    },
    /// Carry out a request at most once, then call [`Process::handle_reply`].
    Store {
        /// Its number.
        ticket: Ticket,
        /// What to do.
        request: &'a Request,
    },
}

/// A running program, with its descriptors, files, streams, clocks and output.
pub struct Process {
    pub(crate) program: Arc<Program>,
    /// Invariant: sorted by slot, and not empty. Only a pool has more than one.
    pub(crate) workers: Vec<Worker>,
    /// The index of the worker whose turn it is.
    pub(crate) current: usize,
    pub(crate) system: System,
    /// Invariant: all workers use it.
    pub(crate) code: Option<Arc<CodeCache>>,
}

impl Process {
    /// A process that is about to start. Its random bytes are as secret and unique as `seed`.
    ///
    /// # Errors
    /// If the configuration is invalid, or the program does not fit its limits.
    pub fn new(
        program: Arc<Program>,
        config: &Config<'_>,
        seed: [u8; 32],
        now: Instant,
    ) -> Result<Process, StartError> {
        config.check()?;
        let first = Worker::new(&program, config.limits.runtime, 0, 0);
        let mut workers = Vec::new();
        heap::push_exactly(&mut workers, first.map_err(StartError::Instance)?)?;
        let system = System::new(&program, config, seed, now)?;
        Ok(Process { program, workers, current: 0, system, code: None })
    }

    /// Gives a process that has not run yet its own copy of a secret, as `/run/secrets/NAME`.
    ///
    /// # Errors
    /// If there is no room for it, or the image has that file.
    pub fn add_secret(&mut self, name: &str, value: &[u8]) -> Result<(), StartError> {
        self.system.files.create_secret(name, value).map_err(|_| StartError::Secret)
    }

    /// Runs until the process waits or ends, or `fuel` is used up. This also handles a timeout.
    ///
    /// Any amount above 0 makes progress. The last step may exceed it: by a few thousand for a read or write,
    /// and by more for a call whose size is bounded by a limit. The CPU limit accounts for that.
    pub fn run(&mut self, fuel: u64, now: Instant) -> Status {
        self.system.advance(now);
        let end = self.fuel_used().saturating_add(fuel);
        while self.status() == Status::Runnable && self.fuel_used() < end {
            let before = self.fuel_used();
            let fuel = (end - before).min(self.system.meter.cpu.available());
            if self.has_pool() {
                self.step_pool(fuel)
            } else {
                self.step(fuel)
            }
            self.system.meter.cpu.spend(self.fuel_used() - before);
        }
        self.status()
    }

    /// Lets all of its instances [use compiled code](wasm::Instance::use_code), or stops that.
    ///
    /// # Panics
    /// If the cache is for another module.
    pub fn use_code(&mut self, cache: Option<Arc<CodeCache>>) {
        self.workers.iter_mut().for_each(|worker| worker.instance.use_code(cache.as_ref()));
        self.code = cache;
    }

    /// Whether it has a cache for compiled code.
    pub fn has_code(&self) -> bool {
        self.code.is_some()
    }

    /// What it runs.
    pub fn program(&self) -> &Program {
        &self.program
    }

    /// Gives fuel back to the CPU limit, for work that took less time than its fuel stands for. The fuel
    /// still counts as used.
    pub fn refund_fuel(&mut self, fuel: u64) {
        self.system.meter.cpu.refund(fuel);
    }

    /// What it can do, as of the latest `now`.
    pub fn status(&self) -> Status {
        match (self.worker().phase, self.worker().instance.status()) {
            (_, Stop::Trap(trap)) => Status::Trapped(trap),
            (Phase::Exiting(code), _) if self.system.descriptors.end() == 0 => Status::Exited(code),
            _ if self.delay() == Some(0) && self.system.meter.cpu.available() > 0 => {
                Status::Runnable
            }
            _ => Status::Waiting,
        }
    }

    /// When to run a process that is [waiting](Status::Waiting), if nothing else happens before.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let delay = self.delay().filter(|_| self.status() == Status::Waiting)?;
        Some(self.system.clock.after(delay.max(self.system.meter.cpu.delay().unwrap_or(0))))
    }

    /// The next thing that it wants. Drain this after every call, also after the process has ended.
    pub fn poll_output(&mut self) -> Option<Output<'_>> {
        let System { store, streams, .. } = &mut self.system;
        let Some((ticket, request)) = store.poll_request() else { return streams.poll_output() };
        // The owner traces the request now, when another worker may have the turn.
        let assignment = asker(&mut self.workers, ticket).and_then(|it| it.task.assignment);
        streams.serving = assignment.map(|it| it.client);
        Some(Output::Store { ticket, request })
    }

    /// Whether [`Process::poll_output`] may return something.
    pub fn may_have_output(&self) -> bool {
        self.system.store.has_unreported() || self.system.streams.may_have_notices()
    }

    /// Answers [`Output::Store`]. An instance waits until then, so the owner must not wait forever. The
    /// requests of a pool may be answered in any order.
    ///
    /// # Errors
    /// If this is not a reply to a pending request.
    pub fn handle_reply(
        &mut self,
        ticket: Ticket,
        reply: Reply<'_>,
        now: Instant,
    ) -> Result<(), ReplyError> {
        let store = &mut self.system.store;
        let operation = store.request(ticket).ok_or(ReplyError::NotPending)?.operation;
        // The worker may have ended meanwhile.
        let mut unheard = Exchange::default();
        let exchange =
            asker(&mut self.workers, ticket).map_or(&mut unheard, |it| &mut it.task.exchange);
        let bytes = exchange.handle_reply(operation, reply, store.value_bytes_max)?;
        store.remove(ticket);
        self.system.advance(now);
        self.system.meter.note_in(bytes);
        let may_go_on = |it: &Task| it.call.wants_store || it.exchange.has_answer();
        self.workers.iter_mut().filter(|it| may_go_on(&it.task)).for_each(Worker::wake);
        Ok(())
    }

    /// Whether a request to the store is unanswered. A restored process would repeat it.
    pub fn awaits_store(&self) -> bool {
        self.system.store.is_waiting()
    }

    /// Sets its calendar, in nanoseconds since 1970: after a restore, or when the node's calendar is set.
    pub fn handle_calendar(&mut self, unix_nanos: u64, now: Instant) {
        self.system.advance(now);
        self.system.clock.origin = unix_nanos.saturating_sub(self.system.clock.monotonic);
        self.workers.iter_mut().for_each(Worker::wake);
    }

    /// Whether it has ever [waited](Streams::has_waited_on) on any listener, which makes it a server.
    pub fn has_listened(&self) -> bool {
        self.system.streams.awaited != 0
    }

    /// Its streams.
    pub fn streams(&self) -> &Streams {
        &self.system.streams
    }

    /// Its streams, to open, feed and drain them.
    pub fn streams_mut(&mut self) -> &mut Streams {
        &mut self.system.streams
    }

    /// Its standard output and standard error.
    pub fn log(&self) -> &Log {
        &self.system.log
    }

    /// The active calls, from the innermost outwards. After a trap, those that were active then.
    pub fn stack_trace(&self) -> impl Iterator<Item = StackFrame<'_>> {
        self.worker().instance.stack_trace()
    }

    /// An indented line for each of the innermost calls. Each line begins with its line break.
    pub fn describe_stack(&self) -> String {
        self.worker().describe_stack()
    }

    /// All fuel that it has used. It does not depend on the slices.
    pub fn fuel_used(&self) -> u64 {
        self.system.meter.fuel_used()
    }

    /// See [`Usage::compiled_fuel`].
    pub fn compiled_fuel(&self) -> u64 {
        self.system.meter.compiled_fuel
    }

    /// What it has used. This visits its descriptors, streams and inodes.
    pub fn usage(&self) -> Usage {
        let meter = &self.system.meter;
        let exchanges: usize = self.workers.iter().map(|it| it.task.exchange.heap_bytes()).sum();
        Usage {
            fuel: self.fuel_used(),
            compiled_fuel: meter.compiled_fuel,
            memory_bytes: self.workers.iter().map(Worker::written_bytes).sum(),
            table_bytes: self.workers.iter().map(Worker::table_bytes).sum(),
            file_bytes: (self.system.files.blocks.used() * CHUNK_BYTES) as u64,
            system_bytes: (self.system.heap_bytes() + exchanges) as u64,
            bytes_in: meter.bytes_in,
            bytes_out: meter.bytes_out,
            unsupported_calls: meter.unsupported_calls,
        }
    }

    /// For tests and the simulator.
    ///
    /// # Panics
    /// If the state is one that a [`Restorer`](crate::Restorer) would reject.
    pub fn check_invariants(&self) {
        assert_eq!(self.check(), Ok(()));
    }

    /// The worker whose turn it is.
    pub(crate) fn worker(&self) -> &Worker {
        &self.workers[self.current]
    }

    /// In how many nanoseconds it can go on, or `None` if it waits only for the owner.
    fn delay(&self) -> Option<u64> {
        if self.has_pool() {
            self.pool_delay()
        } else if self.system.streams.has_changed && !self.system.store.is_waiting() {
            Some(0)
        } else {
            self.worker().delay(&self.system)
        }
    }

    fn step(&mut self, fuel: u64) {
        self.workers[self.current].step(&self.program, &mut self.system, fuel);
        self.close_all_after_trap();
    }

    pub(crate) fn close_all_after_trap(&mut self) {
        if let Stop::Trap(_) = self.worker().instance.status() {
            for fd in (0..self.system.descriptors.end() as u64).rev() {
                if let Ok(descriptor) = self.system.descriptors.take(fd) {
                    self.system.release(descriptor, true);
                }
            }
        }
    }
}

/// The worker that waits for the reply to a request.
fn asker(workers: &mut [Worker], ticket: Ticket) -> Option<&mut Worker> {
    workers.iter_mut().find(|worker| worker.task.exchange.ticket() == Some(ticket))
}

impl fmt::Debug for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Process({:?}, {:?})", self.program, self.status())
    }
}
