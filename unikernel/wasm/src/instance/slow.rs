//! The instructions that are rare, or that need more of an instance than the interpreter sees.

use alloc::sync::Arc;
use core::ops::Range;

use super::{Instance, Stop};
use crate::code::{Instr, RETURN_PC, op};
use crate::fuel;
use crate::interpreter::Frame;
use crate::memory::CHUNK_BYTES;
use crate::module::{Mode, Module};
use crate::trap::Trap;

/// What one step of an instruction has achieved.
struct Step {
    is_last: bool,
    /// In addition to [`fuel::SLOW`].
    fuel: usize,
}

const DONE: Step = Step { is_last: true, fuel: 0 };

impl Instance {
    /// Executes the current instruction, or its next step, and returns what that cost.
    pub(super) fn execute_slowly(&mut self) -> Result<usize, Trap> {
        let module = Arc::clone(&self.member().module);
        let instr = module.instruction(self.registers.pc).ok_or(Trap::Internal)?;
        match instr.op().ok_or(Trap::Internal)? {
            op::LEAVE => self.leave(),
            op::HOST_CALL => match self.member().functions[instr.imm() as usize] {
                None => self.status = Stop::HostCall { import: instr.imm() },
                Some(reference) => self.call_across(reference, self.registers.pc + 1, 0)?,
            },
            op @ (op::CALL_INDIRECT | op::TAIL_CALL_INDIRECT) => {
                self.call_indirectly(&module, instr, op == op::TAIL_CALL_INDIRECT)?;
            }
            op::NEW_EXCEPTION => return Ok(fuel::SLOW + self.new_exception(instr)?),
            op::THROW => return Ok(fuel::SLOW + self.throw(instr)?),
            op::CATCH => return Ok(fuel::SLOW + self.catch(instr)),
            op => {
                let step = self.step(&module, op, instr)?;
                self.registers.pc += u32::from(step.is_last);
                return Ok(fuel::SLOW + step.fuel);
            }
        }
        Ok(fuel::SLOW)
    }

    fn step(&mut self, module: &Module, op: u8, instr: Instr) -> Result<Step, Trap> {
        let first = self.first_operand(instr);
        // The stack extends beyond every frame.
        let [a, b, c] = [0, 1, 2].map(|index| self.stack[first + index] as u32);
        let (source, table) = (usize::from(instr.y()), usize::from(instr.z()));
        let result = match op {
            op::INITIALIZE => return self.initialize(module, first),
            op::MEMORY_INIT => return self.init_memory(module, instr.imm() as usize, [a, b, c]),
            op::TABLE_INIT => return self.init_table(module, table, source, [a, b, c]),
            op::TABLE_COPY => return self.copy_table(table, source, [a, b, c]),
            op::TABLE_FILL => return self.fill_table(table, [a, b, c]),
            op::TABLE_SET => return self.fill_table(table, [a, b, 1]),
            op::TABLE_GROW => return self.grow_table(table, first, [a, b]),
            op::DROP_SEGMENT => {
                self.members[self.current].dropped[instr.imm() as usize] = true;
                return Ok(DONE);
            }
            op::MEMORY_GROW => self.memory_mut().grow(a).unwrap_or(u32::MAX),
            op::TABLE_GET => *self.elements(table).get(a as usize).ok_or(Trap::TableOutOfBounds)?,
            op::TABLE_SIZE => self.elements(table).len() as u32,
            op::REF_FUNC => self.member().reference(instr.imm()),
            _ => return Err(Trap::Internal),
        };
        self.stack[first] = result.into();
        Ok(DONE)
    }

    /// Returns to another module, or to the embedder.
    fn leave(&mut self) {
        let Some(caller) = self.callers.pop() else { return self.status = Stop::Returned };
        self.registers.depth -= 1;
        let Frame { pc, base } = self.frames[self.registers.depth as usize];
        self.current = caller;
        self.registers.pc = pc;
        self.registers.base = base;
    }

    /// The interpreter leaves an indirect call here if it traps or leads to another module.
    fn call_indirectly(
        &mut self,
        module: &Module,
        instr: Instr,
        is_tail: bool,
    ) -> Result<(), Trap> {
        let base = self.registers.base as usize;
        let index = self.stack[base + usize::from(instr.a())] as u32 as usize;
        let reference =
            *self.elements(instr.d().into()).get(index).ok_or(Trap::UndefinedElement)?;
        let (member, function) = self.resolve(reference).ok_or(Trap::UninitializedElement)?;
        let ty = module.func_type(instr.z());
        if self.members[member].module.signature(function) != ty {
            return Err(Trap::IndirectCallTypeMismatch);
        }
        if !is_tail {
            return self.call_across(reference, self.registers.pc + 1, instr.y());
        }
        let arguments = base + usize::from(instr.y());
        let slots = usize::from(module.types[usize::from(instr.z())].slots.params);
        self.stack.copy_within(arguments..arguments + slots, base);
        self.call_across(reference, RETURN_PC, 0)
    }

    /// Applies a piece of the active segment whose index is in the slot `counter`.
    fn initialize(&mut self, module: &Module, counter: usize) -> Result<Step, Trap> {
        let index = self.stack[counter] as usize;
        let Some(segment) = module.segments.get(index) else { return Ok(DONE) };
        let mut step = DONE;
        if let Mode::Active { table, offset } = segment.mode {
            let operands = [self.evaluate(self.member(), offset) as u32, 0, segment.items.length];
            step = match segment.element {
                Some(_) => self.init_table(module, table as usize, index, operands)?,
                None => self.init_memory(module, index, operands)?,
            };
            self.members[self.current].dropped[index] |= step.is_last;
        }
        self.stack[counter] += u64::from(step.is_last);
        Ok(Step { is_last: false, ..step })
    }

    /// Of `length` items in all, takes the next `most` or fewer, and tells whether they are the last.
    fn advance(&mut self, length: u32, most: u32) -> (Range<usize>, bool) {
        let start = self.registers.progress.min(length);
        let end = start + (length - start).min(most);
        self.registers.progress = if end == length { 0 } else { end };
        (start as usize..end as usize, end == length)
    }

    /// Where the items of a segment are. One that has been dropped has none.
    fn items(&self, module: &Module, segment: usize) -> Range<usize> {
        if self.member().dropped[segment] { 0..0 } else { module.segments[segment].items.range() }
    }

    fn init_memory(
        &mut self,
        module: &Module,
        segment: usize,
        [to, from, length]: [u32; 3],
    ) -> Result<Step, Trap> {
        let bytes = &module.data[self.items(module, segment)];
        let bytes = bytes.get(range(from, length)).ok_or(Trap::MemoryOutOfBounds)?;
        self.memory().check(to.into(), length.into())?;
        let offset = to.wrapping_add(self.registers.progress) % CHUNK_BYTES as u32;
        let (piece, is_last) = self.advance(length, CHUNK_BYTES as u32 - offset);
        let memory = self.memory_mut();
        let fuel = fuel::bytes(piece.len());
        let touched = memory.touched_chunks();
        memory.write(to.wrapping_add(piece.start as u32), &bytes[piece])?;
        Ok(Step { is_last, fuel: fuel + (memory.touched_chunks() - touched) * fuel::CHUNK })
    }

    fn table_address(&self, table: usize) -> usize {
        self.member().tables[table] as usize
    }

    fn elements(&self, table: usize) -> &[u32] {
        &self.tables[self.table_address(table)].elements
    }

    /// Checks that a range lies in a table, and returns the address of the table.
    fn check_table(&self, table: usize, start: u32, length: u32) -> Result<usize, Trap> {
        self.elements(table).get(range(start, length)).ok_or(Trap::TableOutOfBounds)?;
        Ok(self.table_address(table))
    }

    fn init_table(
        &mut self,
        module: &Module,
        table: usize,
        segment: usize,
        [to, from, length]: [u32; 3],
    ) -> Result<Step, Trap> {
        let constants = &module.elements[self.items(module, segment)];
        let constants = constants.get(range(from, length)).ok_or(Trap::TableOutOfBounds)?;
        let table = self.check_table(table, to, length)?;
        let (piece, is_last) = self.advance(length, fuel::STEP_ELEMENTS);
        for index in piece.clone() {
            let value = self.evaluate(self.member(), constants[index]);
            self.tables[table].elements[to as usize + index] = value as u32;
        }
        Ok(Step { is_last, fuel: piece.len() })
    }

    fn copy_table(
        &mut self,
        table: usize,
        source: usize,
        [to, from, length]: [u32; 3],
    ) -> Result<Step, Trap> {
        let (table, source) =
            (self.check_table(table, to, length)?, self.check_table(source, from, length)?);
        let (piece, is_last) = self.advance(length, fuel::STEP_ELEMENTS);
        for done in piece.clone() {
            // Backwards if an overlap would otherwise overwrite what is still to be read.
            let index = if to <= from { done } else { length as usize - 1 - done };
            let value = self.tables[source].elements[from as usize + index];
            self.tables[table].elements[to as usize + index] = value;
        }
        Ok(Step { is_last, fuel: piece.len() })
    }

    fn fill_table(&mut self, table: usize, [to, value, length]: [u32; 3]) -> Result<Step, Trap> {
        let table = self.check_table(table, to, length)?;
        let (piece, is_last) = self.advance(length, fuel::STEP_ELEMENTS);
        self.tables[table].elements[to as usize..][piece.clone()].fill(value);
        Ok(Step { is_last, fuel: fuel::words(piece.len()) })
    }

    fn grow_table(
        &mut self,
        table: usize,
        result: usize,
        [value, count]: [u32; 2],
    ) -> Result<Step, Trap> {
        let table = self.table_address(table);
        let left = count.saturating_sub(self.registers.progress);
        let size = self.tables[table].elements.len();
        let max = self.tables[table].ty.bounds.max;
        let fuel = fuel::words(self.tables.len());
        if left as usize > self.spare_elements()
            || size + left as usize > max.unwrap_or(!0) as usize
        {
            self.stack[result] = u32::MAX.into();
            self.registers.progress = 0;
            return Ok(Step { is_last: true, fuel });
        }
        self.tables[table].elements.reserve(left as usize)?;
        let (piece, is_last) = self.advance(count, fuel::STEP_ELEMENTS);
        self.tables[table].elements.append(piece.len(), value);
        if is_last {
            self.stack[result] = size.saturating_sub(piece.start) as u64;
        }
        Ok(Step { is_last, fuel: fuel + fuel::words(piece.len()) })
    }

    /// How many more elements the limit allows.
    pub(crate) fn spare_elements(&self) -> usize {
        let used: usize = self.tables.iter().map(|table| table.elements.len()).sum();
        (self.limits.table_elements as usize).saturating_sub(used)
    }
}

fn range(start: u32, length: u32) -> Range<usize> {
    start as usize..start as usize + length as usize
}
