//! The table from an instruction's handler number to its function.

use super::{
    Dispatch, Exit, Handler, Machine, Slots, access, calls, go, moves, numeric, pairs, vectors,
};
use crate::code::Instr;

/// A power of two, so that a mask replaces the bounds check. The second half is for pairs and vectors.
pub(super) const HANDLER_COUNT: usize = 2_048;

pub(super) type Run = for<'a> fn(&mut Machine<'a>, &'a [Instr], &'a Slots, u64) -> Exit;

pub(super) type Handlers = [Run; HANDLER_COUNT];

static HANDLERS: Handlers = {
    let mut handlers: Handlers = [calls::Slow::run::<Dispatch>; HANDLER_COUNT];
    access::register_all(&mut handlers);
    calls::register_all(&mut handlers);
    go::register_all(&mut handlers);
    moves::register_all(&mut handlers);
    numeric::register_binary(&mut handlers);
    numeric::register_comparisons(&mut handlers);
    numeric::register_unary(&mut handlers);
    pairs::register_all(&mut handlers);
    vectors::register_all(&mut handlers);
    handlers
};

#[inline(always)]
pub(super) fn handler(instr: &Instr) -> Run {
    HANDLERS[usize::from(instr.handler) % HANDLER_COUNT]
}

pub(super) const fn register<H: Handler>(handlers: &mut Handlers) {
    handlers[H::NUMBER as usize] = H::run::<Dispatch>;
}
