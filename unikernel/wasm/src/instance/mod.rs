//! An instance of a module: its state, and what an embedder can do with it.

mod link;
mod run;
mod slow;
mod unwind;

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

pub(crate) use link::Member;
pub use link::{Extern, InstantiateError, LinkedModule};

use crate::array::Array;
use crate::code::{CLEARED_BY_CALL, LEAVE_PC, SCRATCH_SLOTS};
use crate::exceptions::Exceptions;
use crate::interpreter::{Frame, Registers, Table};
use crate::limits::Limits;
use crate::memory::Memory;
use crate::module::Module;
use crate::native::Native;
use crate::trap::Trap;
use crate::types::{FuncType, ValType, Value};

/// Why [`Instance::run`] returned. Except after `OutOfFuel`, running again returns the same.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stop {
    /// The call has returned its [results](Instance::results).
    Returned,
    /// The fuel is used up; run again to continue.
    OutOfFuel,
    /// An imported function is called with [arguments](Instance::arguments). The call is pending until the
    /// embedder [supplies its results](Instance::resume).
    HostCall {
        /// Its position among the imported functions, which is also its function index.
        import: u32,
    },
    /// The call has failed. [`Instance::stack_trace`] says where.
    Trap(Trap),
}

/// A call cannot be started or resumed. Nothing has changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CallError {
    /// The previous call has not ended.
    #[error("the previous call has not ended")]
    Busy,
    /// No call of an import is pending.
    #[error("no call of an import is pending")]
    NotPending,
    /// There is no such function.
    #[error("there is no such function")]
    UnknownFunction,
    /// The values do not have the function's types, or one refers to a function that does not exist.
    #[error("the values do not match the type of the function")]
    WrongValues,
}

/// An entry of a stack trace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StackFrame<'a> {
    /// The index of the function.
    pub function: u32,
    /// Its [name](Module::function_name).
    pub name: Option<&'a str>,
}

/// A running program. All of its state is numbers and bytes.
pub struct Instance {
    /// It comes first, so that its sandbox is dropped before the pages that are mapped there.
    pub(crate) native: Option<Native>,
    pub(crate) compiled_fuel: u64,
    pub(crate) limits: Limits,
    /// [`Stop::OutOfFuel`] while it can run.
    pub(crate) status: Stop,
    pub(crate) fuel_used: u64,
    /// The function that the embedder has called.
    pub(crate) entry: u32,
    pub(crate) registers: Registers,
    pub(crate) stack: Array<u64>,
    /// The first `registers.depth` are in use.
    pub(crate) frames: Vec<Frame>,
    /// One, unless further modules are linked; the next three arrays then hold what all of them define.
    pub(crate) members: Vec<Member>,
    pub(crate) memories: Vec<Memory>,
    pub(crate) tables: Vec<Table>,
    pub(crate) globals: Array<u64>,
    pub(crate) exceptions: Exceptions,
    /// The member whose code is running.
    current: usize,
    /// The members to which calls across modules return.
    callers: Vec<usize>,
}

impl Instance {
    /// An instance that is about to apply the module's segments and call its start function: [run](Self::run)
    /// it until it returns. Calls of imported functions go to the embedder.
    ///
    /// # Errors
    /// If the module imports anything but functions, or its memory or tables exceed the limits.
    pub fn new(module: Arc<Module>, limits: Limits) -> Result<Instance, InstantiateError> {
        let mut instance = Instance {
            native: None,
            compiled_fuel: 0,
            limits,
            status: Stop::Returned,
            fuel_used: 0,
            entry: 0,
            registers: Registers::default(),
            stack: Array::default(),
            frames: Vec::new(),
            members: Vec::new(),
            memories: Vec::new(),
            tables: Vec::new(),
            globals: Array::default(),
            exceptions: Exceptions::default(),
            current: 0,
            callers: Vec::new(),
        };
        instance.link(module, |_| None)?;
        Ok(instance)
    }

    /// The heap memory of its globals, tables and exceptions, and of the table of its chunks.
    pub fn table_bytes(&self) -> u64 {
        let elements = self.tables.iter().map(|table| table.elements.capacity());
        let chunks = self.memories.iter().map(Memory::table_bytes).sum::<usize>();
        let values = size_of_val(&self.globals[..]) + self.exceptions.bytes();
        (values + elements.sum::<usize>() * size_of::<u32>() + chunks) as u64
    }

    /// The heap memory of its stack, which only grows.
    pub fn stack_bytes(&self) -> u64 {
        (size_of_val(&self.stack[..]) + size_of_val(&self.frames[..])) as u64
    }

    /// The module from which it was made.
    pub fn module(&self) -> &Arc<Module> {
        &self.members[0].module
    }

    /// The memory of the running module.
    pub fn memory(&self) -> &Memory {
        &self.memories[self.member().memory]
    }

    /// The memory of the running module, for writing.
    pub fn memory_mut(&mut self) -> &mut Memory {
        &mut self.memories[self.members[self.current].memory]
    }

    /// The value of the module's global with this index, if there is one.
    pub fn global(&self, index: u32) -> Option<Value> {
        self.linked_global(LinkedModule::FIRST, index)
    }

    /// All fuel that it has used, including before a snapshot. It does not depend on the slices.
    pub fn fuel_used(&self) -> u64 {
        self.fuel_used
    }

    /// Prepares a call of the function with this index; [run](Self::run) it next. After a trap, memory and
    /// globals are as the trap left them.
    ///
    /// # Errors
    /// If a call is in progress, or the function does not exist or has other parameters.
    pub fn call(&mut self, function: u32, arguments: &[Value]) -> Result<(), CallError> {
        self.call_linked(LinkedModule::FIRST, function, arguments)
    }

    /// The results of the call. There are none unless it has returned.
    pub fn results(&self) -> impl ExactSizeIterator<Item = Value> {
        let ty = self.member().module.function_type(self.entry);
        let ty = ty.filter(|_| self.status == Stop::Returned);
        self.values(ty.map_or(&[], |ty| ty.results))
    }

    /// The arguments of the pending call of an import. There are none unless one is pending.
    pub fn arguments(&self) -> impl ExactSizeIterator<Item = Value> {
        self.values(self.pending().map_or(&[], |ty| ty.params))
    }

    /// Completes the pending call of an import; [run](Self::run) it next.
    ///
    /// # Errors
    /// If none is pending, or the import has other results.
    pub fn resume(&mut self, results: &[Value]) -> Result<(), CallError> {
        self.check_values(results, self.pending().ok_or(CallError::NotPending)?.results)?;
        self.set_values(results);
        self.registers.pc += 1;
        self.status = Stop::OutOfFuel;
        Ok(())
    }

    /// Ends the call in progress, if there is one, with [`Trap::Aborted`].
    pub fn abort(&mut self) {
        self.abort_with(Trap::Aborted);
    }

    /// Ends the call in progress, if there is one, with a trap that the embedder ran into on its behalf.
    pub fn abort_with(&mut self, trap: Trap) {
        if self.is_busy() {
            self.fail(trap);
        }
    }

    /// Where it has stopped: [`Stop::OutOfFuel`] if it can run.
    pub fn status(&self) -> Stop {
        self.status
    }

    /// The active calls, from the innermost outwards. After a trap, those that were active then.
    ///
    /// An entry may search the imports and exports for its name, so take only as many as will be shown.
    pub fn stack_trace(&self) -> impl Iterator<Item = StackFrame<'_>> {
        let frames = self.frames[..self.registers.depth as usize].iter().rev();
        let mut member = self.current;
        let mut callers = self.callers.iter().rev();
        [self.registers.pc].into_iter().chain(frames.map(|frame| frame.pc)).filter_map(move |pc| {
            if pc == LEAVE_PC {
                member = *callers.next()?;
            }
            let module = &self.members[member].module;
            let function = module.function_at(pc).filter(|it| *it < module.function_count())?;
            Some(StackFrame { function, name: module.function_name(function) })
        })
    }

    fn member(&self) -> &Member {
        &self.members[self.current]
    }

    fn is_busy(&self) -> bool {
        matches!(self.status, Stop::OutOfFuel | Stop::HostCall { .. })
    }

    fn pending(&self) -> Option<FuncType<'_>> {
        let Stop::HostCall { import } = self.status else { return None };
        self.member().module.function_type(import)
    }

    fn fail(&mut self, trap: Trap) {
        self.status = Stop::Trap(trap);
        self.registers.progress = 0;
    }

    /// The values at the start of the current frame.
    fn values(&self, types: &[ValType]) -> impl ExactSizeIterator<Item = Value> {
        let mut end = self.registers.base as usize;
        types.iter().map(move |ty| {
            end += ty.slots();
            Value::read(*ty, &self.stack[end - ty.slots()..])
        })
    }

    fn set_values(&mut self, values: &[Value]) {
        let mut slot = self.registers.base as usize;
        for value in values {
            value.write(&mut self.stack[slot..]);
            slot += value.ty().slots();
        }
    }

    fn check_values(&self, values: &[Value], types: &[ValType]) -> Result<(), CallError> {
        let fits = |(value, ty): (&Value, &ValType)| value.ty() == *ty && self.is_valid(*value);
        let all_fit = values.len() == types.len() && values.iter().zip(types).all(fits);
        if all_fit { Ok(()) } else { Err(CallError::WrongValues) }
    }

    /// Whether it is anything but a reference to a function that does not exist.
    pub(crate) fn is_valid(&self, value: Value) -> bool {
        !matches!(value, Value::FuncRef(reference) if reference >= self.references_end())
    }

    /// Discards the previous call and starts another. If there is no room for it, it has trapped.
    fn start(&mut self, member: usize, function: u32, arguments: &[Value]) {
        self.current = member;
        self.entry = function;
        self.status = Stop::OutOfFuel;
        self.registers = Registers::default();
        self.callers.clear();
        match self.enter(member, function, LEAVE_PC, 0) {
            Ok(()) => self.set_values(arguments),
            Err(trap) => self.fail(trap),
        }
    }

    /// Does what the interpreter's own call does, for a function of any member.
    fn enter(
        &mut self,
        member: usize,
        function: u32,
        return_pc: u32,
        base: u32,
    ) -> Result<(), Trap> {
        let callee = self.members[member].module.functions[function as usize];
        self.make_room(base as usize + usize::from(callee.frame_slots), 1)?;
        let caller = Frame { pc: return_pc, base: self.registers.base };
        self.frames[self.registers.depth as usize] = caller;
        let zero = base as usize + usize::from(callee.params) + SCRATCH_SLOTS;
        self.stack[zero..zero + CLEARED_BY_CALL].fill(0);
        let depth = self.registers.depth + 1;
        self.registers = Registers { pc: callee.entry, base, depth, progress: 0, acc: 0 };
        Ok(())
    }
}

impl fmt::Debug for Instance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Instance({:?}, {:?})", self.module(), self.status)
    }
}

impl fmt::Display for StackFrame<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "function {}", self.function)?;
        // The module chooses the name, and it ends up on terminals.
        self.name.map_or(Ok(()), |name| write!(f, " ({})", name.escape_debug()))
    }
}
