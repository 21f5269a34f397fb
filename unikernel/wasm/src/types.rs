//! Values, and the types of values, functions, imports and exports.

use core::fmt;

/// The type of a value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ValType {
    /// A 32-bit integer.
    I32,
    /// A 64-bit integer.
    I64,
    /// A 32-bit float.
    F32,
    /// A 64-bit float.
    F64,
    /// A reference to a function.
    FuncRef,
    /// A reference to something of the embedder's.
    ExternRef,
    /// A reference to an exception.
    ExnRef,
    /// A vector of 128 bits.
    V128,
}

impl ValType {
    pub(crate) fn is_reference(self) -> bool {
        matches!(self, ValType::FuncRef | ValType::ExternRef | ValType::ExnRef)
    }

    /// How many slots a value takes.
    pub(crate) fn slots(self) -> usize {
        1 + usize::from(self == ValType::V128)
    }
}

impl fmt::Display for ValType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            ["i32", "i64", "f32", "f64", "funcref", "externref", "exnref", "v128"][*self as usize],
        )
    }
}

/// A value. Floats are given as their bits, so that NaNs keep their payload and can be compared.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Value {
    /// A 32-bit integer.
    I32(i32),
    /// A 64-bit integer.
    I64(i64),
    /// The bits of a 32-bit float.
    F32(u32),
    /// The bits of a 64-bit float.
    F64(u64),
    /// The index of a function plus one, or 0 for null.
    FuncRef(u32),
    /// Any number, or 0 for null.
    ExternRef(u32),
    /// An exception, valid while the program refers to it, or 0 for null.
    ExnRef(u32),
    /// The low and the high half of a vector.
    V128([u64; 2]),
}

impl Value {
    /// Its type.
    pub fn ty(self) -> ValType {
        match self {
            Value::I32(_) => ValType::I32,
            Value::I64(_) => ValType::I64,
            Value::F32(_) => ValType::F32,
            Value::F64(_) => ValType::F64,
            Value::FuncRef(_) => ValType::FuncRef,
            Value::ExternRef(_) => ValType::ExternRef,
            Value::ExnRef(_) => ValType::ExnRef,
            Value::V128(_) => ValType::V128,
        }
    }

    /// Its bits, extended with zeros; of a vector, the low half. This is how a slot holds it.
    pub fn to_bits(self) -> u64 {
        match self {
            Value::I32(value) => u64::from(value as u32),
            Value::I64(value) => value as u64,
            Value::F64(bits) | Value::V128([bits, _]) => bits,
            Value::F32(bits)
            | Value::FuncRef(bits)
            | Value::ExternRef(bits)
            | Value::ExnRef(bits) => u64::from(bits),
        }
    }

    /// The inverse of [`Value::to_bits`]. Bits that do not fit the type are ignored.
    pub fn from_bits(ty: ValType, bits: u64) -> Value {
        match ty {
            ValType::I32 => Value::I32(bits as i32),
            ValType::I64 => Value::I64(bits as i64),
            ValType::F32 => Value::F32(bits as u32),
            ValType::F64 => Value::F64(bits),
            ValType::FuncRef => Value::FuncRef(bits as u32),
            ValType::ExternRef => Value::ExternRef(bits as u32),
            ValType::ExnRef => Value::ExnRef(bits as u32),
            ValType::V128 => Value::V128([bits, 0]),
        }
    }

    /// The value at the start of `slots`.
    pub(crate) fn read(ty: ValType, slots: &[u64]) -> Value {
        match ty {
            ValType::V128 => Value::V128([slots[0], slots[1]]),
            _ => Value::from_bits(ty, slots[0]),
        }
    }

    pub(crate) fn write(self, slots: &mut [u64]) {
        match self {
            Value::V128(halves) => slots[..2].copy_from_slice(&halves),
            _ => slots[0] = self.to_bits(),
        }
    }
}

/// The type of a function.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct FuncType<'a> {
    /// The types of its parameters.
    pub params: &'a [ValType],
    /// The types of its results.
    pub results: &'a [ValType],
}

/// The declared size of a memory in pages, or of a table in elements.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Bounds {
    /// The initial size.
    pub min: u32,
    /// The size beyond which it cannot grow.
    pub max: Option<u32>,
}

/// The type of a table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TableType {
    /// The type of its elements.
    pub element: ValType,
    /// Its size.
    pub bounds: Bounds,
}

/// The type of a global.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GlobalType {
    /// The type of its value.
    pub value: ValType,
    /// Whether the value may change.
    pub is_mutable: bool,
}

/// What kind of thing is imported or exported. Each kind has its own indices.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExternKind {
    /// A function.
    Function,
    /// A table.
    Table,
    /// The memory.
    Memory,
    /// A global.
    Global,
    /// The tag of an exception.
    Tag,
}

/// The type of an import or export.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExternType<'a> {
    /// A function.
    Function(FuncType<'a>),
    /// A table.
    Table(TableType),
    /// The memory.
    Memory(Bounds),
    /// A global.
    Global(GlobalType),
    /// The tag of an exception, whose parameters are the payload.
    Tag(FuncType<'a>),
}
