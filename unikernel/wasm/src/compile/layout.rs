//! What compiled code and the runtime agree on: the places in a sandbox, and the use of the registers.

use base::limits::{WASM_FUNCTIONS_MAX, WASM_ITEMS_MAX};
use sandbox::{PAGE_BYTES, SANDBOX_BYTES};

use super::x86::{RBP, Reg, Rm, Xmm};

const MIB: u32 = 1 << 20;

/// The module's code, which begins with the [stubs](super::Stubs).
pub(crate) const CODE: u32 = 0;
pub(crate) const CODE_MAX_BYTES: usize = 64 << 20;
/// For each reference to a function, a [`directory_entry`], or 0 if that is not compiled.
pub(crate) const DIRECTORY: u32 = 128 * MIB;
/// The elements of the module's main table. The index [`TABLE_ELEMENTS_MAX`] is never mapped.
pub(crate) const TABLE: u32 = 130 * MIB;
pub(crate) const TABLE_ELEMENTS_MAX: u32 = 16 * MIB;
/// The page with the [`context`]. The one below it is never mapped, so a call that is too deep is a fault.
pub(crate) const CONTEXT: u32 = 255 * MIB;
pub(crate) const GLOBALS: u32 = CONTEXT + 2 * PAGE_BYTES as u32;
/// The slots of all frames.
pub(crate) const STACK: u32 = GLOBALS + MIB / 2;
pub(crate) const STACK_MAX_BYTES: usize = 256 << 20;
/// The program's memory. No address and offset of an access lead out of the sandbox.
pub(crate) const MEMORY: u32 = 512 * MIB;

const _: () = assert!(8 * (WASM_FUNCTIONS_MAX + 2) <= (TABLE - DIRECTORY) as usize);
const _: () = assert!(16 * WASM_ITEMS_MAX <= (STACK - GLOBALS) as usize);
const _: () = assert!(STACK as usize + STACK_MAX_BYTES < MEMORY as usize);
const _: () = assert!(MEMORY as u64 + (8 << 30) + 8 <= SANDBOX_BYTES);

/// The indices of the 64-bit words of the context.
pub(crate) mod context {
    /// The native stack has only return addresses, and grows from here down to 0.
    pub(crate) const RETURNS_END: usize = 448;
    /// The general registers by their numbers, and the low halves of the vector registers.
    pub(crate) const REGISTERS: usize = RETURNS_END;
    pub(crate) const VECTORS: usize = REGISTERS + 16;
    /// The address at which the code is entered.
    pub(crate) const ENTRY: usize = VECTORS + 16;
    /// The size of the memory.
    pub(crate) const PAGES: usize = ENTRY + 1;
    /// The number of words.
    pub(crate) const WORDS: usize = 512;
}

/// The address of the current frame.
pub(crate) const FRAME: Reg = RBP;
/// The fuel that is left, plus the [debt](super::Site::debt). Compiled code leaves when it is negative.
/// A sandbox watches this register.
pub(crate) const FUEL: Reg = Reg(14);
/// The address of [`MEMORY`], from which all other data is reached as well.
pub(super) const ORIGIN: Reg = Reg(15);
/// The registers that hold slots. RAX and XMM0 are for the accumulator; RCX, RDX, XMM1 and XMM2 for scratch.
pub(crate) const INTEGER_PINS: [Reg; 9] =
    [Reg(3), Reg(6), Reg(7), Reg(8), Reg(9), Reg(10), Reg(11), Reg(12), Reg(13)];
pub(crate) const FLOAT_PINS: core::ops::Range<u8> = 3..14;
/// The address that no frame may exceed. Under emulation, any register is much faster than memory.
pub(crate) const STACK_LIMIT: Xmm = Xmm(14);
pub(crate) const FIRST_GLOBAL: Xmm = Xmm(15);
pub(crate) const XMM0: Xmm = Xmm(0);
pub(super) const XMM1: Xmm = Xmm(1);
pub(super) const XMM2: Xmm = Xmm(2);

/// Code leaves with the index of its function in RDX and that of its site in RCX, or with one of these in
/// RDX. The call whose return address is on top of the native stack has not happened:
pub(crate) const CALL_REFUSED: u32 = u32::MAX;
/// The outermost call on the native stack has returned.
pub(crate) const RETURNED: u32 = u32::MAX - 1;

/// The offset of a function's code, and in the upper half its [`type_mark`].
pub(crate) fn directory_entry(offset: u32, ty: u16) -> u64 {
    u64::from(offset) | u64::from(type_mark(ty)) << 32
}

/// Stands for a canonical type, and is never 0.
pub(super) fn type_mark(ty: u16) -> u32 {
    u32::from(ty) + 1
}

/// The distance from [`ORIGIN`] to an offset in the sandbox.
pub(super) fn from_origin(offset: u32) -> i32 {
    offset as i32 - MEMORY as i32
}

pub(super) fn context_word(index: usize) -> Rm {
    ORIGIN.plus(from_origin(CONTEXT + 8 * index as u32))
}

pub(super) fn global(index: u32) -> Rm {
    ORIGIN.plus(from_origin(GLOBALS + 8 * index))
}

pub(super) fn slot(index: u32) -> Rm {
    FRAME.plus(8 * index as i32)
}
