//! A running program, as its owner sees it.

use alloc::rc::Rc;
use core::fmt;

use base::Instant;
use wasm::{CHUNK_BYTES, Instance, StackFrame, Stop, Trap, Value};

use crate::calls::{Arguments, Context, Halt};
use crate::config::{Config, StartError};
use crate::log::Log;
use crate::meter::Usage;
use crate::program::Program;
use crate::store::{Reply, ReplyError, Request, Ticket};
use crate::streams::{StreamId, Streams};
use crate::system::{Call, System};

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

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The module's segments and its start function.
    Initializing,
    /// `_start`.
    Running,
    /// The program has ended with this code. The process has ended once its descriptors are closed.
    Exiting(u32),
}

/// An instance of a program, with its descriptors, files, streams, clocks and output.
pub struct Process {
    pub(crate) program: Rc<Program>,
    pub(crate) instance: Instance,
    pub(crate) phase: Phase,
    pub(crate) system: System,
}

impl Process {
    /// A process that is about to start. Its random bytes are as secret and unique as `seed`.
    ///
    /// # Errors
    /// If the configuration is invalid, or the program does not fit its limits.
    pub fn new(
        program: Rc<Program>,
        config: &Config<'_>,
        seed: [u8; 32],
        now: Instant,
    ) -> Result<Process, StartError> {
        config.check()?;
        let instance = Instance::new(program.module().clone(), config.limits.runtime);
        let instance = instance.map_err(StartError::Instance)?;
        let system = System::new(&program, config, seed, now)?;
        Ok(Process { program, instance, phase: Phase::Initializing, system })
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
            self.step((end - before).min(self.system.meter.cpu.available()));
            self.system.meter.cpu.spend(self.fuel_used() - before);
        }
        self.status()
    }

    /// Gives fuel back to the CPU limit, for work that took less time than its fuel stands for. The fuel
    /// still counts as used.
    pub fn refund_fuel(&mut self, fuel: u64) {
        self.system.meter.cpu.refund(fuel);
    }

    /// What it can do, as of the latest `now`.
    pub fn status(&self) -> Status {
        match (self.phase, self.instance.status()) {
            (_, Stop::Trap(trap)) => Status::Trapped(trap),
            (Phase::Exiting(code), _) if self.system.descriptors.end() == 0 => Status::Exited(code),
            _ if self.system.delay() == Some(0) && self.system.meter.cpu.available() > 0 => {
                Status::Runnable
            }
            _ => Status::Waiting,
        }
    }

    /// When to run a process that is [waiting](Status::Waiting), if nothing else happens before.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let delay = self.system.delay().filter(|_| self.status() == Status::Waiting)?;
        Some(self.system.clock.after(delay.max(self.system.meter.cpu.delay().unwrap_or(0))))
    }

    /// The next thing that it wants. Drain this after every call, also after the process has ended.
    pub fn poll_output(&mut self) -> Option<Output<'_>> {
        self.system.store.poll_output().or_else(|| self.system.streams.poll_output())
    }

    /// Answers [`Output::Store`]. The process waits until then, so the owner must not wait forever.
    ///
    /// # Errors
    /// If this is not a reply to the pending request.
    pub fn handle_reply(
        &mut self,
        ticket: Ticket,
        reply: Reply<'_>,
        now: Instant,
    ) -> Result<(), ReplyError> {
        let bytes = self.system.store.handle_reply(ticket, reply)?;
        self.system.advance(now);
        self.system.meter.note_in(bytes);
        self.system.call.is_blocked = false;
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
        self.system.call.is_blocked = false;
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
        self.instance.stack_trace()
    }

    /// All fuel that it has used. It does not depend on the slices.
    pub fn fuel_used(&self) -> u64 {
        self.instance.fuel_used() + self.system.meter.call_fuel
    }

    /// What it has used. This visits its descriptors, streams and inodes.
    pub fn usage(&self) -> Usage {
        let meter = &self.system.meter;
        Usage {
            fuel: self.fuel_used(),
            memory_bytes: self.instance.memory().touched_bytes(),
            table_bytes: self.instance.table_bytes(),
            file_bytes: (self.system.files.blocks.used() * CHUNK_BYTES) as u64,
            system_bytes: self.system.heap_bytes() as u64,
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

    fn step(&mut self, fuel: u64) {
        match (self.phase, self.instance.status()) {
            (Phase::Exiting(_), _) => self.enter_call(None),
            (_, Stop::HostCall { import }) => self.enter_call(Some(import)),
            _ => _ = self.instance.run(fuel),
        }
        match (self.phase, self.instance.status()) {
            (Phase::Initializing, Stop::Returned) => {
                self.phase = Phase::Running;
                self.instance.call(self.program.start, &[]).expect("the program was checked");
            }
            (Phase::Running, Stop::Returned) => self.phase = Phase::Exiting(0),
            _ => {}
        }
        if let Stop::Trap(_) = self.instance.status() {
            for fd in (0..self.system.descriptors.end() as u64).rev() {
                if let Ok(descriptor) = self.system.descriptors.take(fd) {
                    self.system.release(descriptor, true);
                }
            }
        }
    }

    /// Does one step of the call of an import, or else of closing the highest descriptor.
    fn enter_call(&mut self, import: Option<u32>) {
        let mut arguments = Arguments::default();
        for (argument, value) in arguments.iter_mut().zip(self.instance.arguments()) {
            *argument = value.to_bits();
        }
        let fuel_used = self.fuel_used();
        let context = Context::new(self.instance.memory_mut(), &mut self.system, fuel_used);
        let errno = match context.enter(import.map(|it| self.program.function(it)), arguments) {
            Ok(()) => Some(0),
            Err(Halt::Error(errno)) => Some(errno as i32),
            Err(Halt::Continue | Halt::Block) => return,
            Err(Halt::Trap(trap)) => {
                self.instance.abort_with(trap);
                None
            }
            Err(Halt::Exit(code)) => {
                self.phase = Phase::Exiting(code);
                None
            }
        };
        self.system.call = Call::default();
        self.system.store.take_answer();
        if let (Some(errno), Some(_)) = (errno, import) {
            self.instance.resume(&[Value::I32(errno)]).expect("the program was checked");
        }
    }
}

impl fmt::Debug for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Process({:?}, {:?})", self.program, self.status())
    }
}
