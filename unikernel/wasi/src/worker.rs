//! One instance of a program. A process has several only if it serves requests from a [pool](crate::pool).

use alloc::format;
use alloc::string::{String, ToString};

use wasm::SnapshotError::Damaged;
use wasm::{Instance, InstantiateError, Stop, Value};

use crate::calls::{Arguments, Context, Halt};
use crate::exchange::Exchange;
use crate::pool::{Assignment, Slots};
use crate::program::Program;
use crate::record::{self, COUNTER_MAX, Loader, Saver, check};
use crate::system::System;

/// So many functions of a stack are shown.
const FRAMES_SHOWN_MAX: usize = 32;
/// So much of the name of each function is shown.
const NAME_COLUMNS: usize = 200;

/// Tells apart the workers that exist at one time. The first worker has slot 0, which is never used again.
pub(crate) type Slot = u8;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The module's segments and its start function.
    Initializing,
    /// `_start`.
    Running,
    /// The program has ended with this code. The process has ended once its descriptors are closed.
    Exiting(u32),
}

pub(crate) struct Worker {
    pub(crate) instance: Instance,
    pub(crate) phase: Phase,
    pub(crate) task: Task,
    /// How many workers the process had created before this one.
    pub(crate) serial: u64,
    /// Whether the directory of chunks that was taken last has this worker.
    pub(crate) is_listed: bool,
}

/// What calls know about the worker that makes them.
#[derive(Default)]
pub(crate) struct Task {
    pub(crate) slot: Slot,
    pub(crate) call: Call,
    /// The request that the worker is serving for a pool.
    pub(crate) assignment: Option<Assignment>,
    pub(crate) exchange: Exchange,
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
    /// Whether it has found no connection at the listener of a pool.
    pub(crate) wants_connection: bool,
    /// Whether it waits because the other workers have too many requests to the store.
    pub(crate) wants_store: bool,
}

impl Worker {
    pub(crate) fn new(
        program: &Program,
        limits: wasm::Limits,
        slot: Slot,
        serial: u64,
    ) -> Result<Worker, InstantiateError> {
        let instance = Instance::new(program.module().clone(), limits)?;
        let task = Task { slot, ..Task::default() };
        Ok(Worker { instance, phase: Phase::Initializing, task, serial, is_listed: false })
    }

    /// In how many nanoseconds it can go on, or `None` if it waits only to be woken.
    pub(crate) fn delay(&self, system: &System) -> Option<u64> {
        let call = &self.task.call;
        if self.task.exchange.ticket().is_some() {
            None
        } else if call.is_blocked {
            let deadline = Some(call.deadline).filter(|it| *it != u64::MAX)?;
            Some(deadline.saturating_sub(system.clock.monotonic))
        } else {
            Some(0)
        }
    }

    pub(crate) fn can_run(&self, system: &System) -> bool {
        self.delay(system) == Some(0)
    }

    /// Whether it neither serves a request nor holds a connection. `busy` are the workers with clients.
    pub(crate) fn is_free(&self, busy: Slots) -> bool {
        self.task.assignment.is_none() && !busy.has(self.task.slot)
    }

    /// Has its pending call entered again.
    pub(crate) fn wake(&mut self) {
        self.task.call.is_blocked = false;
    }

    /// The heap memory of its tables. The owner sets aside the stack of the first worker, but not of others.
    pub(crate) fn table_bytes(&self) -> u64 {
        self.instance.table_bytes() + if self.serial > 0 { self.instance.stack_bytes() } else { 0 }
    }

    /// The size of the chunks that it has written.
    pub(crate) fn written_bytes(&self) -> u64 {
        self.instance.memory().touched_bytes()
    }

    /// An indented line for each of the innermost calls. Each line begins with its line break.
    pub(crate) fn describe_stack(&self) -> String {
        let describe = |frame: wasm::StackFrame<'_>| match frame.name {
            Some(name) => format!("\n    in {:.NAME_COLUMNS$}", name.escape_debug().to_string()),
            None => format!("\n    in function {}", frame.function),
        };
        self.instance.stack_trace().take(FRAMES_SHOWN_MAX).map(describe).collect()
    }

    /// Executes instructions for this much fuel, or does one step of a call.
    pub(crate) fn step(&mut self, program: &Program, system: &mut System, fuel: u64) {
        let (fuel_before, compiled_before) =
            (self.instance.fuel_used(), self.instance.compiled_fuel());
        match (self.phase, self.instance.status()) {
            (Phase::Exiting(_), _) => self.enter_call(program, system, None),
            (_, Stop::HostCall { import }) => self.enter_call(program, system, Some(import)),
            _ => _ = self.instance.run(fuel),
        }
        match (self.phase, self.instance.status()) {
            (Phase::Initializing, Stop::Returned) => {
                self.phase = Phase::Running;
                self.instance.call(program.start, &[]).expect("the program was checked");
            }
            (Phase::Running, Stop::Returned) => self.phase = Phase::Exiting(0),
            _ => {}
        }
        system.meter.instruction_fuel += self.instance.fuel_used() - fuel_before;
        system.meter.compiled_fuel += self.instance.compiled_fuel() - compiled_before;
    }

    /// Does one step of the call of an import, or else of closing the highest descriptor.
    fn enter_call(&mut self, program: &Program, system: &mut System, import: Option<u32>) {
        let mut arguments = Arguments::default();
        for (argument, value) in arguments.iter_mut().zip(self.instance.arguments()) {
            *argument = value.to_bits();
        }
        let context = Context::new(self.instance.memory_mut(), &mut self.task, system);
        let errno = match context.enter(import.map(|it| program.function(it)), arguments) {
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
        self.task.call = Call::default();
        self.task.exchange.end_call();
        if let (Some(errno), Some(_)) = (errno, import) {
            self.instance.resume(&[Value::I32(errno)]).expect("the program was checked");
        }
    }

    /// Saves its instance and its phase.
    pub(crate) fn save_execution(&mut self, s: &mut Saver) -> record::Result<()> {
        s.bytes(&self.instance.save_state()?);
        match self.phase {
            Phase::Initializing => s.tag(0),
            Phase::Running => s.tag(1),
            Phase::Exiting(code) => s.tag(2).number(code.into()),
        };
        Ok(())
    }

    /// The first worker, without its call, from what [`Worker::save_execution`] has written.
    pub(crate) fn load_execution(
        l: &mut Loader<'_>,
        chunks: wasm::Restorer,
    ) -> record::Result<Worker> {
        let instance = chunks.finish(l.slice(usize::MAX, "the record"))?;
        let phase = match l.tag() {
            0 => Phase::Initializing,
            1 => Phase::Running,
            2 => Phase::Exiting(l.number().try_into().map_err(|_| Damaged)?),
            _ => return Err(Damaged),
        };
        Ok(Worker { instance, phase, task: Task::default(), serial: 0, is_listed: true })
    }

    pub(crate) fn check(&self, system: &System) -> record::Result<()> {
        let has_call = matches!(self.phase, Phase::Exiting(_))
            || matches!(self.instance.status(), Stop::HostCall { .. });
        let ticket = self.task.exchange.ticket();
        check(has_call || !(self.task.call.is_blocked || ticket.is_some()), "pending call")?;
        check(ticket.is_none_or(|it| system.store.request(it).is_some()), "pending call")?;
        let has_trapped = matches!(self.instance.status(), Stop::Trap(_));
        check(!has_trapped || system.descriptors.end() == 0, "descriptor")?;
        check(self.instance.fuel_used() < COUNTER_MAX, "counter")
    }
}

impl Call {
    /// Without what only matters in a pool.
    pub(crate) fn save(&self, s: &mut Saver) {
        s.flag(self.has_begun).number(self.began).number(self.progress).number(self.cursor);
        s.flag(self.is_blocked).number(self.deadline);
    }

    pub(crate) fn load(l: &mut Loader<'_>) -> Call {
        Call {
            has_begun: l.flag(),
            began: l.number(),
            progress: l.count(u32::MAX as usize, "a call") as u64,
            cursor: l.number(),
            is_blocked: l.flag(),
            deadline: l.number(),
            ..Call::default()
        }
    }
}
