//! Why a module is rejected.

use core::fmt;

use crate::heap::OutOfMemory;
use crate::types::ValType;

/// A module is rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{problem} (at offset {offset:#x})")]
pub struct TranslateError {
    /// Where in the binary the offending instruction or entry begins.
    pub offset: usize,
    /// What is wrong.
    pub problem: Problem,
}

/// What is wrong with a module.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Problem {
    /// The binary ends too early.
    #[error("the module is truncated")]
    Truncated,
    /// The bytes do not follow the binary format.
    #[error("malformed module: {0}")]
    Malformed(&'static str),
    /// The module breaks a rule of validation.
    #[error("invalid module: {0}")]
    Invalid(&'static str),
    /// An operand is missing or has the wrong type.
    #[error(
        "invalid module: type mismatch: expected {}, found {}",
        expected.as_ref().map_or(&"a value" as &dyn fmt::Display, |ty| ty),
        found.as_ref().map_or(&"nothing" as &dyn fmt::Display, |ty| ty)
    )]
    TypeMismatch {
        /// What the instruction needs; `None` if any type would do.
        expected: Option<ValType>,
        /// What is on the stack.
        found: Option<ValType>,
    },
    /// The module uses an extension of WebAssembly.
    #[error("the module uses the unsupported proposal '{0}'")]
    Unsupported(Proposal),
    /// The module exceeds a limit.
    #[error("the module is too large: it has at least {need} {what}, and the limit is {limit}")]
    TooLarge {
        /// What is counted, in the plural.
        what: &'static str,
        /// How many are known so far.
        need: usize,
        /// How many are allowed.
        limit: usize,
    },
    /// The allocator has no room, although no limit is reached.
    #[error("not enough free memory to translate the module")]
    OutOfMemory,
}

/// An extension of WebAssembly that the runtime recognises and does not support.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the names are those of the proposals")]
pub enum Proposal {
    ComponentModel,
    CustomPageSizes,
    FunctionReferences,
    Gc,
    Memory64,
    MultiMemory,
    RelaxedSimd,
    StackSwitching,
    Threads,
    WideArithmetic,
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Proposal::ComponentModel => "component-model",
            Proposal::CustomPageSizes => "custom-page-sizes",
            Proposal::FunctionReferences => "function-references",
            Proposal::Gc => "gc",
            Proposal::Memory64 => "memory64",
            Proposal::MultiMemory => "multi-memory",
            Proposal::RelaxedSimd => "relaxed-simd",
            Proposal::StackSwitching => "stack-switching",
            Proposal::Threads => "threads",
            Proposal::WideArithmetic => "wide-arithmetic",
        })
    }
}

impl From<OutOfMemory> for Problem {
    fn from(_: OutOfMemory) -> Problem {
        Problem::OutOfMemory
    }
}
