//! Translates between the frames of an instance and the native stack, which has only return addresses.
//!
//! Nothing on that stack is trusted: each address must follow a call, and each frame must fit.

use super::library::Library;
use super::space::Context;
use crate::code::{WINDOW, op};
use crate::compile::layout::{CODE, CONTEXT, context};
use crate::instance::Instance;
use crate::interpreter::Frame;
use crate::module::Module;
use crate::trap::Trap;

/// Compiled code can return through so many of the calls that were active when it was entered.
const INHERITED_MAX: usize = 12;
const CACHED_CALLS: usize = 512;

/// A call in compiled code.
#[derive(Clone, Copy)]
struct Call {
    /// Where it returns to, in the register code and in the machine code.
    pc: u32,
    offset: u32,
    /// Where the frame of the callee begins in that of the caller, and the size of the latter.
    arguments: u16,
    frame_slots: u16,
}

/// Calls that were looked up recently, in the places for both of their keys.
pub(super) struct CallCache([Call; CACHED_CALLS]);

impl CallCache {
    pub(super) fn new() -> CallCache {
        CallCache(
            [Call { pc: u32::MAX, offset: u32::MAX, arguments: 0, frame_slots: 0 }; CACHED_CALLS],
        )
    }

    fn place(key: u32) -> usize {
        (key ^ key >> CACHED_CALLS.ilog2()) as usize % CACHED_CALLS
    }

    #[inline]
    fn get(
        &mut self,
        key: u32,
        key_of: fn(&Call) -> u32,
        find: impl FnOnce() -> Option<Call>,
    ) -> Option<Call> {
        let cached = self.0[CallCache::place(key)];
        if key_of(&cached) == key && key != u32::MAX {
            return Some(cached);
        }
        find().inspect(|call| {
            [call.pc, call.offset].into_iter().for_each(|key| self.0[CallCache::place(key)] = *call)
        })
    }
}

/// The native stack as it was set up for a run.
#[derive(Clone, Copy)]
pub(super) struct NativeStack<'a> {
    module: &'a Module,
    library: &'a Library,
    /// The address of the sandbox.
    base: u64,
    /// The index of the word with the address of the stub for returns. The calls are below it.
    bottom: usize,
    /// The depth and the base of the outermost frame that has native code.
    depth: usize,
    frame_base: u32,
}

impl<'a> NativeStack<'a> {
    /// Writes the return addresses of the innermost calls, and returns the stack with its pointer.
    pub(super) fn build(
        instance: &Instance,
        (module, library): (&'a Module, &'a Library),
        base: u64,
        (words, calls): (&mut Context, &mut CallCache),
    ) -> (NativeStack<'a>, u64) {
        let (depth, frame_base) = (instance.registers.depth as usize, instance.registers.base);
        // The call that would exceed the limit faults.
        let room = instance.limits.call_depth as usize - depth;
        let top = room.min(context::RETURNS_END - INHERITED_MAX - 1);
        let mut stack = NativeStack { module, library, base, bottom: top, depth, frame_base };
        for frame in instance.frames[..depth].iter().rev().take(INHERITED_MAX) {
            let find = || stack.call_before(frame.pc);
            let Some(call) = calls.get(frame.pc, |it| it.pc, find) else {
                break;
            };
            words[stack.bottom] = stack.address(call.offset);
            stack.bottom += 1;
            stack.depth -= 1;
            stack.frame_base = frame.base;
        }
        words[stack.bottom] = stack.address(library.stubs.returned);
        (stack, base + u64::from(CONTEXT) + 8 * top as u64)
    }

    fn address(&self, offset: u32) -> u64 {
        self.base + u64::from(CODE + offset)
    }

    #[cold]
    fn call_before(&self, pc: u32) -> Option<Call> {
        let compiled = self.library.compiled(self.module.function_at(pc)?)?;
        let found = compiled.map.returns.binary_search_by_key(&pc, |site| site.pc + 1).ok()?;
        self.call(compiled.index, pc, compiled.offset + compiled.map.returns[found].offset)
    }

    #[cold]
    fn call_returning_to(&self, offset: u32) -> Option<Call> {
        let compiled = self.library.function_at(offset)?;
        self.call(compiled.index, compiled.site_at(&compiled.map.returns, offset)?.pc + 1, offset)
    }

    fn call(&self, function: u32, pc: u32, offset: u32) -> Option<Call> {
        let instr = self.module.instruction(pc - 1)?;
        let arguments = if instr.op() == Some(op::CALL) { instr.x() } else { instr.y() };
        Some(Call {
            pc,
            offset,
            arguments,
            frame_slots: self.module.functions[function as usize].frame_slots,
        })
    }

    /// Sets the frames, the depth and the base for the outermost native frame, as if it had no callees.
    pub(super) fn unwind(&self, instance: &mut Instance) {
        instance.registers.depth = self.depth as u32;
        instance.registers.base = self.frame_base;
    }

    /// Sets the frames, the depth and the base for the calls above a stack pointer.
    pub(super) fn read(
        &self,
        instance: &mut Instance,
        pointer: u64,
        (words, calls): (&mut Context, &mut CallCache),
    ) -> Result<(), Trap> {
        let top = pointer.wrapping_sub(self.base + u64::from(CONTEXT)) / 8;
        let addresses = words.get(top as usize..self.bottom).ok_or(Trap::Internal)?;
        self.unwind(instance);
        instance.make_room(0, addresses.len())?;
        for &address in addresses.iter().rev() {
            let (depth, base) = (instance.registers.depth as usize, instance.registers.base);
            let offset =
                address.wrapping_sub(self.address(0)).try_into().map_err(|_| Trap::Internal)?;
            let call = calls.get(offset, |it| it.offset, || self.call_returning_to(offset));
            let call = call.filter(|it| fits(instance, it.frame_slots)).ok_or(Trap::Internal)?;
            instance.frames[depth] = Frame { pc: call.pc, base };
            instance.registers.depth += 1;
            instance.registers.base += u32::from(call.arguments);
        }
        Ok(())
    }
}

/// Whether the stack has room for the current frame, if that has so many slots.
pub(super) fn fits(instance: &Instance, frame_slots: u16) -> bool {
    instance.registers.base as usize + usize::from(frame_slots) + WINDOW <= instance.stack.len()
}
