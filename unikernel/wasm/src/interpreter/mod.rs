//! The inner loop: a function for each instruction, which ends by calling the function for the next.
//!
//! The code is passed on as a slice that begins at the current instruction and is one longer than the fuel
//! that is left. So the bounds check that safe Rust needs anyway also counts the fuel, exactly. The optimiser
//! turns the calls into jumps, but nothing depends on that: a slice covers at most [`BURST`] instructions,
//! which bounds the native stack.

mod access;
mod calls;
mod go;
mod lanes;
mod moves;
mod numeric;
mod pairs;
mod table;
mod vectors;

use alloc::vec::Vec;
use core::cell::Cell;

pub(crate) use pairs::{pair, unpair};
pub(crate) use vectors::{Shape, shape};

use crate::array::Array;
use crate::code::{BURST, Instr, WINDOW, form, split};
use crate::memory::Memory;
use crate::module::Function;
use crate::trap::Trap;
use crate::types::TableType;

/// The part of an instance's state that every instruction may change.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Registers {
    pub(crate) pc: u32,
    /// Where the current frame begins in the value stack.
    pub(crate) base: u32,
    /// How many frames are in use.
    pub(crate) depth: u32,
    /// How many bytes or elements of the current bulk instruction are done.
    pub(crate) progress: u32,
    pub(crate) acc: u64,
}

/// Where a call returns to.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Frame {
    pub(crate) pc: u32,
    pub(crate) base: u32,
}

#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) ty: TableType,
    pub(crate) elements: Array<u32>,
}

/// Why the inner loop ended. The program counter is at the instruction that has not been executed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Exit {
    OutOfFuel,
    /// The instruction is one for `Instance`.
    Slow,
    /// A call needs another frame, or [`Machine::wanted_slots`].
    NoRoom,
    Trap(Trap),
}

/// A view of an instance, for as long as none of its arrays has to grow.
pub(crate) struct Machine<'a> {
    pub(crate) registers: Registers,
    /// Moved here, because a reference would cost each access another load.
    pub(crate) memory: Memory,
    pub(crate) banks: &'a [Vec<Instr>],
    /// The current bank, and its address.
    pub(crate) code: &'a [Instr],
    pub(crate) origin: u32,
    pub(crate) constants: &'a [u64],
    pub(crate) functions: &'a [Function],
    /// The reference to the module's first function.
    pub(crate) first_function: u32,
    /// Always [`WINDOW`] slots longer than the frames on it.
    pub(crate) stack: &'a [Cell<u64>],
    pub(crate) frames: &'a mut [Frame],
    pub(crate) globals: &'a mut [u64],
    pub(crate) global_addresses: &'a [u32],
    pub(crate) tables: &'a [Table],
    pub(crate) table_addresses: &'a [u32],
    pub(crate) wanted_slots: usize,
    /// The fuel that the last burst has left over; negative after an overdraft.
    pub(crate) fuel_left: isize,
}

/// The first slots of the current frame.
type Slots = [Cell<u64>; WINDOW];

/// The implementation of an operation in one form.
trait Handler {
    const NUMBER: u16;

    /// Executes `code[0]` and continues with `N`, unless it branches.
    fn run<'a, N: Next>(m: &mut Machine<'a>, code: &'a [Instr], s: &'a Slots, acc: u64) -> Exit;
}

/// How a handler continues with the instruction that follows it.
trait Next {
    fn run<'a>(m: &mut Machine<'a>, code: &'a [Instr], s: &'a Slots, acc: u64) -> Exit;
}

/// Continues with whichever handler the instruction names.
struct Dispatch;

impl Next for Dispatch {
    #[inline(always)]
    fn run<'a>(m: &mut Machine<'a>, code: &'a [Instr], s: &'a Slots, acc: u64) -> Exit {
        match code.first() {
            Some(instr) => table::handler(instr)(m, code, s, acc),
            None => Exit::Trap(Trap::Internal),
        }
    }
}

/// Defines a [`Handler`], optionally generic over a form and an operation. Its body
/// runs if there is fuel, with the instruction in `$i`.
macro_rules! handler {
    (
        $(#[$doc:meta])*
        $name:ident $([$f:ident $(, $o:ident: $bound:ident)?])? = ($op:expr, $form:expr),
        |$m:ident, $code:ident, $s:ident, $acc:ident, $i:ident| $body:block
    ) => {
        $(#[$doc])*
        pub(super) struct $name $(<$($o,)? const $f: u8> $((core::marker::PhantomData<$o>))?)?;

        impl $(<$($o: $bound,)? const $f: u8>)? super::Handler for $name $(<$($o,)? $f>)? {
            const NUMBER: u16 = crate::code::handler_number($op, $form);

            #[inline(always)]
            fn run<'a, N: super::Next>(
                $m: &mut super::Machine<'a>,
                $code: &'a [crate::code::Instr],
                $s: &'a super::Slots,
                $acc: u64,
            ) -> super::Exit {
                let [$i, _, ..] = $code else { return super::pause($m, $code, $s, $acc) };
                $body
            }
        }
    };
}
use handler;

impl<'a> Machine<'a> {
    /// Runs until the fuel is used up or something else ends the loop, and returns the fuel that it used.
    pub(crate) fn run(&mut self, fuel: u64) -> (Exit, u64) {
        let mut used = 0;
        while used < fuel {
            let burst = (fuel - used).min(BURST as u64) as usize;
            let Registers { pc, base, acc, .. } = self.registers;
            let code = self.switch_bank(pc, burst + 1);
            let (Some(code), Some(slots)) = (code, self.slots(base as usize)) else {
                return (Exit::Trap(Trap::Internal), used);
            };
            self.fuel_left = 0;
            let exit = Dispatch::run(self, code, slots, acc);
            used += (burst as isize - self.fuel_left) as u64;
            if exit != Exit::OutOfFuel {
                return (exit, used);
            }
        }
        (Exit::OutOfFuel, used)
    }

    #[inline(always)]
    fn slots(&self, base: usize) -> Option<&'a Slots> {
        self.stack.get(base..base + WINDOW)?.first_chunk()
    }

    /// Makes the bank of `pc` the current one, and returns `length` instructions from there on.
    #[inline(always)]
    fn switch_bank(&mut self, pc: u32, length: usize) -> Option<&'a [Instr]> {
        let (bank, offset) = split(pc);
        self.code = self.banks.get(bank)?;
        self.origin = pc - offset as u32;
        self.code.get(offset..offset + length)
    }

    #[inline(always)]
    fn pc(&self, code: &[Instr]) -> u32 {
        self.origin + self.offset(code) as u32
    }

    #[inline(always)]
    fn offset(&self, code: &[Instr]) -> usize {
        (code.as_ptr().addr() - self.code.as_ptr().addr()) / size_of::<Instr>()
    }

    /// Takes fuel in addition to the 1 that the current instruction costs anyway.
    #[inline(always)]
    fn charge(&mut self, code: &'a [Instr], extra: usize) -> &'a [Instr] {
        let available = extra.min(code.len() - 2);
        self.fuel_left -= (extra - available) as isize;
        &code[..code.len() - available]
    }
}

#[inline(always)]
fn get(s: &Slots, slot: u8) -> u64 {
    s[usize::from(slot)].get()
}

/// The operand `a` of an instruction in form `F`.
#[inline(always)]
fn first<const F: u8>(i: &Instr, s: &Slots, acc: u64) -> u64 {
    if F & form::ACC != 0 { acc } else { get(s, i.a()) }
}

/// Stores the result of `code[0]` in its slot `d` and the accumulator, and continues.
#[inline(always)]
fn produce<'a, N: Next>(m: &mut Machine<'a>, code: &'a [Instr], s: &'a Slots, value: u64) -> Exit {
    s[usize::from(code[0].d())].set(value);
    N::run(m, &code[1..], s, value)
}

/// Continues at the offset `target`, with the fuel that is left after `code[0]`.
#[inline(always)]
fn jump<'a>(m: &mut Machine<'a>, code: &[Instr], s: &'a Slots, acc: u64, target: usize) -> Exit {
    match m.code.get(target..target + (code.len() - 1)) {
        Some(code) => Dispatch::run(m, code, s, acc),
        None => Exit::Trap(Trap::Internal),
    }
}

/// As [`jump`], to an address in any bank. The bounds check tells whether that is another one.
#[inline(always)]
fn jump_far<'a>(m: &mut Machine<'a>, code: &[Instr], s: &'a Slots, acc: u64, pc: u32) -> Exit {
    let offset = (pc ^ m.origin) as usize;
    let length = code.len() - 1;
    if let Some(code) = m.code.get(offset..offset + length) {
        return Dispatch::run(m, code, s, acc);
    }
    core::hint::cold_path();
    match m.switch_bank(pc, length) {
        Some(code) => Dispatch::run(m, code, s, acc),
        None => Exit::Trap(Trap::Internal),
    }
}

/// Ends the burst before `code[0]`. The arguments are a handler's, so that they can stay in their registers.
#[cold]
#[inline(never)]
fn exit(m: &mut Machine<'_>, code: &[Instr], s: &Slots, acc: u64, why: Exit) -> Exit {
    core::hint::black_box(s);
    m.registers.pc = m.pc(code);
    m.registers.acc = acc;
    m.fuel_left += code.len() as isize - 1;
    // If the optimiser knew the result, it would not end the callers with a jump.
    core::hint::black_box(why)
}

#[cold]
#[inline(never)]
fn pause(m: &mut Machine<'_>, code: &[Instr], s: &Slots, acc: u64) -> Exit {
    exit(m, code, s, acc, Exit::OutOfFuel)
}

#[inline(always)]
fn trap(m: &mut Machine<'_>, code: &[Instr], s: &Slots, trap: Trap) -> Exit {
    exit(m, code, s, 0, Exit::Trap(trap))
}
