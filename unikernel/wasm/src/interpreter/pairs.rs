//! Handlers that execute two instructions, which saves the indirect jump between them.
//!
//! Only the first instruction's handler number changes. The second stays as it is, so branches may lead to
//! it, fuel may run out before it, and pairs have no effect on fuel or state.

use core::marker::PhantomData;

use super::access::{
    Load, Load8, Load16, Load32, Load64, LoadWrapping, Store, Store32, Store64, StoreWrapping,
};
use super::calls::{Br, BrTable, Call, ReturnValue};
use super::go::{CallWithZero, MoveStack, Push, Resume, SetAndBr};
use super::moves::{Const, ConstWide, CopySlot, GlobalGet, GlobalSet, Select};
use super::numeric::{
    Branch, Compute, F32Add, F32Mul, F32Sub, F64Add, F64Mul, F64Sub, I32Add, I32And, I32Eq, I32Mul,
    I32Ne, I32Shl, I32ShrU, I32Sub, I64Eq, I64Ne,
};
use super::table::{HANDLER_COUNT, Handlers, Run};
use super::{Dispatch, Exit, Handler, Machine, Next, Slots};
use crate::code::form::{ACC, ACC_IMM, ACC_VALUE, IMM, SLOTS};
use crate::code::{Instr, op, vector};

/// The handler number of the first pair.
const FIRST_PAIR: usize = HANDLER_COUNT / 2;

/// Continues with the handler `H`.
struct Then<H>(PhantomData<H>);

impl<H: Handler> Next for Then<H> {
    #[inline(always)]
    fn run<'a>(m: &mut Machine<'a>, code: &'a [Instr], s: &'a Slots, acc: u64) -> Exit {
        H::run::<Dispatch>(m, code, s, acc)
    }
}

/// Pairs each of some handlers with each of some others. Their numbers follow in that order.
struct Group {
    firsts: &'static [u16],
    seconds: &'static [u16],
}

macro_rules! groups {
    ($([$($first:ty),* $(,)?] then $seconds:tt)*) => {
        const GROUPS: &[Group] =
            &[$(Group { firsts: &[$(<$first>::NUMBER),*], seconds: groups!(@numbers $seconds) }),*];

        const ROWS: &[&[Run]] = &[$($(groups!(@row $first, $seconds),)*)*];
    };
    (@numbers [$($second:ty),* $(,)?]) => { &[$(<$second>::NUMBER),*] };
    (@row $first:ty, [$($second:ty),* $(,)?]) => { &[$(<$first>::run::<Then<$second>>),*] };
}

// The most frequent instructions in compiled C and Rust. Each pair adds about 170 bytes to the image. Calls
// and instructions with steps must not come first: snapshots are checked against their handler numbers.
groups! {
    // What is likely to use the result of the first.
    [
        Compute<I32Add, IMM>, Compute<I32Add, ACC_IMM>, Compute<I32Add, SLOTS>, Compute<I32Add, ACC>,
        Compute<I32And, IMM>, Compute<I32And, ACC_IMM>, Compute<I32Shl, IMM>, Compute<I32Shl, ACC_IMM>,
        Compute<I32ShrU, IMM>, Compute<I32ShrU, ACC_IMM>, Compute<I32Mul, ACC>,
        Load<Load32, SLOTS>, Load<Load32, ACC>, Load<Load8, SLOTS>, Load<Load8, ACC>, Load<Load16, ACC>,
        CopySlot<SLOTS>, Const,
    ] then [
        Compute<I32Add, ACC>, Compute<I32Add, ACC_IMM>, Compute<I32And, ACC_IMM>, Compute<I32Shl, ACC_IMM>,
        Load<Load32, ACC>, Load<Load8, ACC>, Load<Load16, ACC>, Store<Store32, ACC_VALUE>, Select<ACC>,
        Branch<I32Eq, ACC_IMM>, Branch<I32Ne, ACC_IMM>, Branch<I32Ne, ACC>,
    ]
    // What is likely to begin a statement.
    [
        Compute<I32Add, IMM>, Compute<I32Add, ACC_IMM>, Compute<I32Add, SLOTS>, Compute<I32Add, ACC>,
        Compute<I32And, ACC_IMM>, Load<Load32, SLOTS>, Load<Load32, ACC>, Load<Load8, SLOTS>,
        Load<Load8, ACC>, Store<Store32, SLOTS>, Store<Store32, ACC_VALUE>, Store<Store64, ACC_VALUE>,
        CopySlot<SLOTS>, Const, Select<ACC>,
        Branch<I32Eq, ACC_IMM>, Branch<I32Ne, ACC_IMM>, Branch<I32Ne, ACC>, Branch<I32Ne, IMM>,
    ] then [
        Compute<I32Add, IMM>, Compute<I32Add, SLOTS>, Compute<I32And, IMM>, Compute<I32ShrU, IMM>,
        Load<Load32, SLOTS>, Load<Load8, SLOTS>, Store<Store32, SLOTS>, CopySlot<SLOTS>, Const,
        Branch<I32Ne, IMM>, Br,
    ]
    [CopySlot<SLOTS>, CopySlot<ACC>, Const, Compute<I32Add, IMM>] then [Call<{ op::CALL }>]
    [Compute<I32Add, ACC_IMM>, Compute<I32And, ACC_IMM>] then [BrTable<ACC>]
    // The stack pointer.
    [GlobalGet] then [Compute<I32Sub, ACC_IMM>]
    [Compute<I32Sub, ACC_IMM>, Compute<I32Add, IMM>] then [GlobalSet<ACC>]
    [
        Load<Load64, SLOTS>, Load<Load64, ACC>, ConstWide, Compute<I32Add, IMM>,
        Compute<F64Mul, SLOTS>, Compute<F64Mul, ACC>, Compute<F64Add, ACC>, Compute<F64Sub, SLOTS>,
    ] then [
        Load<Load64, SLOTS>, Load<Load64, ACC>, Store<Store64, ACC_VALUE>,
        Compute<F64Mul, ACC>, Compute<F64Add, ACC>, Compute<F64Sub, SLOTS>,
    ]
    [
        Load<Load32, SLOTS>, Compute<F32Mul, SLOTS>, Compute<F32Mul, ACC>, Compute<F32Add, ACC>,
        Compute<F32Sub, ACC>,
    ] then [
        Load<Load32, SLOTS>, Compute<F32Mul, SLOTS>, Compute<F32Mul, ACC>, Compute<F32Add, ACC>,
        Compute<F32Sub, ACC>,
    ]
    // Go.
    [
        Load<Load64, SLOTS>, Load<LoadWrapping, SLOTS>, Store<Store64, SLOTS>, Store<StoreWrapping, SLOTS>,
        Store<Store64, ACC_VALUE>, Store<StoreWrapping, ACC_VALUE>, Resume,
    ] then [Load<Load64, SLOTS>, Load<LoadWrapping, SLOTS>, Store<StoreWrapping, SLOTS>]
    [Load<Load64, SLOTS>] then [Store<StoreWrapping, ACC_VALUE>, Branch<I64Eq, ACC_IMM>]
    [Branch<I64Eq, ACC_IMM>, Branch<I64Ne, ACC_IMM>] then [SetAndBr]
    [Push] then [CallWithZero]
    [MoveStack] then [MoveStack, ReturnValue<SLOTS>]
    [GlobalGet] then [BrTable<SLOTS>, Load<Load32, ACC>]
}

/// For each handler, the groups in which it comes first, and those in which it comes second, as bits.
static MEMBERS: [[u16; 2]; HANDLER_COUNT / 2] = {
    let mut members = [[0; 2]; HANDLER_COUNT / 2];
    let mut group = 0;
    while group < GROUPS.len() {
        let Group { mut firsts, mut seconds } = GROUPS[group];
        while let [first, others @ ..] = firsts {
            members[*first as usize][0] |= 1 << group;
            firsts = others;
        }
        while let [second, others @ ..] = seconds {
            members[*second as usize][1] |= 1 << group;
            seconds = others;
        }
        group += 1;
    }
    members
};

/// The number of the handler for two consecutive instructions, if there is one.
pub(crate) fn pair(first: u16, second: u16) -> Option<u16> {
    let common = MEMBERS.get(usize::from(first))?[0] & MEMBERS.get(usize::from(second))?[1];
    let (earlier, [Group { firsts, seconds }, ..]) =
        GROUPS.split_at_checked(common.trailing_zeros() as usize)?
    else {
        return None;
    };
    let start: usize = earlier.iter().map(|group| group.firsts.len() * group.seconds.len()).sum();
    let row = firsts.iter().position(|number| *number == first)?;
    let column = seconds.iter().position(|number| *number == second)?;
    Some((FIRST_PAIR + start + row * seconds.len() + column) as u16)
}

/// For each pair, the handler of its first instruction.
static FIRSTS: [u16; vector::FIRST_HANDLER as usize - FIRST_PAIR] = {
    let (mut firsts, mut pair, mut group) = ([0; _], 0, 0);
    while group < GROUPS.len() {
        let (rows, columns) = (GROUPS[group].firsts, GROUPS[group].seconds.len());
        let mut index = 0;
        while index < rows.len() * columns {
            firsts[pair] = rows[index / columns];
            pair += 1;
            index += 1;
        }
        group += 1;
    }
    firsts
};

/// The number of the handler that an instruction had before it was paired, if it was.
pub(crate) fn unpair(handler: u16) -> u16 {
    FIRSTS.get(usize::from(handler).wrapping_sub(FIRST_PAIR)).copied().unwrap_or(handler)
}

pub(super) const fn register_all(handlers: &mut Handlers) {
    let (scalar, _) = handlers.split_at_mut(vector::FIRST_HANDLER as usize);
    let mut rows = ROWS;
    let mut free = scalar.split_at_mut(FIRST_PAIR).1;
    while let [row, other_rows @ ..] = rows {
        let (taken, rest) = free.split_at_mut(row.len());
        taken.copy_from_slice(row);
        rows = other_rows;
        free = rest;
    }
}
