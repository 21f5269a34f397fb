//! Handlers that execute two instructions, which saves the indirect jump between them.
//!
//! Only the first instruction's handler number changes. The second stays as it is, so branches may lead to
//! it, fuel may run out before it, and pairs have no effect on fuel or state.

use core::marker::PhantomData;

use super::access::{Load, Load8, Load16, Load32, Load64, Store, Store32, Store64};
use super::calls::{Br, BrTable, Call};
use super::moves::{Const, ConstWide, CopySlot, GlobalGet, GlobalSet, Select};
use super::numeric::{
    Branch, Compute, F32Add, F32Mul, F32Sub, F64Add, F64Mul, F64Sub, I32Add, I32And, I32Eq, I32Mul,
    I32Ne, I32Shl, I32ShrU, I32Sub,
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
}

/// The number of the handler for two consecutive instructions, if there is one.
pub(crate) fn pair(first: u16, second: u16) -> Option<u16> {
    let mut start = FIRST_PAIR;
    for Group { firsts, seconds } in GROUPS {
        if let Some(column) = seconds.iter().position(|number| *number == second)
            && let Some(row) = firsts.iter().position(|number| *number == first)
        {
            return Some((start + row * seconds.len() + column) as u16);
        }
        start += firsts.len() * seconds.len();
    }
    None
}

pub(super) const fn register_all(handlers: &mut Handlers) {
    let (scalar, _) = handlers.split_at_mut(vector::FIRST_HANDLER as usize);
    let (mut rows, mut free) = (ROWS, scalar.split_at_mut(FIRST_PAIR).1);
    while let [row, other_rows @ ..] = rows {
        let (taken, rest) = free.split_at_mut(row.len());
        taken.copy_from_slice(row);
        (rows, free) = (other_rows, rest);
    }
}
