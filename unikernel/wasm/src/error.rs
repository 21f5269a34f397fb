//! Why a module is rejected.

use core::fmt;

use crate::heap::OutOfMemory;
use crate::types::ValType;

/// A module is rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TranslateError {
    /// Where in the binary the offending instruction or entry begins.
    pub offset: usize,
    /// What is wrong.
    pub problem: Problem,
}

/// What is wrong with a module.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Problem {
    /// The binary ends too early.
    Truncated,
    /// The bytes do not follow the binary format.
    Malformed(&'static str),
    /// The module breaks a rule of validation.
    Invalid(&'static str),
    /// An operand is missing or has the wrong type.
    TypeMismatch {
        /// What the instruction needs; `None` if any type would do.
        expected: Option<ValType>,
        /// What is on the stack.
        found: Option<ValType>,
    },
    /// The module uses an extension of WebAssembly.
    Unsupported(Proposal),
    /// The module exceeds a limit.
    TooLarge {
        /// What is counted, in the plural.
        what: &'static str,
        /// How many are allowed.
        limit: usize,
    },
    /// The allocator has no room, although no limit is reached.
    OutOfMemory,
}

/// An extension of WebAssembly that the runtime recognises and does not support.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the names are those of the proposals")]
pub enum Proposal {
    ComponentModel,
    CustomPageSizes,
    ExceptionHandling,
    ExtendedConst,
    FunctionReferences,
    Gc,
    Memory64,
    MultiMemory,
    Simd,
    StackSwitching,
    Threads,
    WideArithmetic,
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Proposal::ComponentModel => "component-model",
            Proposal::CustomPageSizes => "custom-page-sizes",
            Proposal::ExceptionHandling => "exception-handling",
            Proposal::ExtendedConst => "extended-const",
            Proposal::FunctionReferences => "function-references",
            Proposal::Gc => "gc",
            Proposal::Memory64 => "memory64",
            Proposal::MultiMemory => "multi-memory",
            Proposal::Simd => "simd",
            Proposal::StackSwitching => "stack-switching",
            Proposal::Threads => "threads",
            Proposal::WideArithmetic => "wide-arithmetic",
        })
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Problem::Truncated => f.write_str("the module is truncated"),
            Problem::Malformed(why) => write!(f, "malformed module: {why}"),
            Problem::Invalid(why) => write!(f, "invalid module: {why}"),
            Problem::TypeMismatch { expected, found } => {
                let expected = expected.as_ref().map_or(&"a value" as &dyn fmt::Display, |ty| ty);
                let found = found.as_ref().map_or(&"nothing" as &dyn fmt::Display, |ty| ty);
                write!(f, "invalid module: type mismatch: expected {expected}, found {found}")
            }
            Problem::Unsupported(proposal) => {
                write!(f, "the module uses the unsupported proposal '{proposal}'")
            }
            Problem::TooLarge { what, limit } => {
                write!(f, "the module is too large: more than {limit} {what}")
            }
            Problem::OutOfMemory => f.write_str("not enough free memory to translate the module"),
        }
    }
}

impl fmt::Display for TranslateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (at offset {:#x})", self.problem, self.offset)
    }
}

impl core::error::Error for TranslateError {}

impl From<OutOfMemory> for Problem {
    fn from(_: OutOfMemory) -> Problem {
        Problem::OutOfMemory
    }
}
