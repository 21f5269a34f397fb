//! Why a call ended without returning.

use crate::heap::OutOfMemory;

/// Why a call ended without returning. Only [`Trap::OutOfMemory`] depends on the machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{}", Trap::ALL[*self as usize].1)]
pub enum Trap {
    /// The instruction `unreachable`, which is how compilers abort.
    Unreachable,
    /// An access outside the memory or a data segment.
    MemoryOutOfBounds,
    /// An access outside a table or an element segment.
    TableOutOfBounds,
    /// An indirect call of an index outside the table.
    UndefinedElement,
    /// An indirect call of a null reference.
    UninitializedElement,
    /// An indirect call of a function of another type.
    IndirectCallTypeMismatch,
    /// An integer division or remainder by zero.
    DivisionByZero,
    /// The result of a division or conversion does not fit.
    IntegerOverflow,
    /// A conversion of a NaN to an integer.
    InvalidConversion,
    /// [`Limits::stack_bytes`](crate::Limits) or [`Limits::call_depth`](crate::Limits) is reached.
    StackExhausted,
    /// [`Limits::touched_bytes`](crate::Limits) is reached.
    MemoryLimit,
    /// The allocator has no room, although no limit is reached.
    OutOfMemory,
    /// The embedder ended the call.
    Aborted,
    /// The state does not fit the code. This is a bug in the runtime.
    Internal,
    /// No handler has caught an exception.
    UncaughtException,
    /// `throw_ref` of a null reference.
    NullException,
}

impl Trap {
    /// In the order of their numbers in a snapshot. The texts are those of the specification's tests.
    pub(crate) const ALL: [(Trap, &str); 16] = [
        (Trap::Unreachable, "unreachable executed"),
        (Trap::MemoryOutOfBounds, "out of bounds memory access"),
        (Trap::TableOutOfBounds, "out of bounds table access"),
        (Trap::UndefinedElement, "undefined element"),
        (Trap::UninitializedElement, "uninitialized element"),
        (Trap::IndirectCallTypeMismatch, "indirect call type mismatch"),
        (Trap::DivisionByZero, "integer divide by zero"),
        (Trap::IntegerOverflow, "integer overflow"),
        (Trap::InvalidConversion, "invalid conversion to integer"),
        (Trap::StackExhausted, "call stack exhausted"),
        (Trap::MemoryLimit, "memory limit reached"),
        (Trap::OutOfMemory, "the node is out of memory"),
        (Trap::Aborted, "aborted by the host"),
        (Trap::Internal, "internal error of the runtime"),
        (Trap::UncaughtException, "uncaught exception"),
        (Trap::NullException, "null exception reference"),
    ];
}

impl From<OutOfMemory> for Trap {
    fn from(_: OutOfMemory) -> Trap {
        Trap::OutOfMemory
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_in_the_order_of_the_variants() {
        assert!(Trap::ALL.iter().enumerate().all(|(index, (trap, _))| *trap as usize == index));
    }
}
