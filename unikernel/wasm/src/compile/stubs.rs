//! The code that all functions share: entering, leaving, and copying and filling memory.

use alloc::vec::Vec;

use super::layout::{
    CALL_REFUSED, FIRST_GLOBAL, FLOAT_PINS, FRAME, FUEL, INTEGER_PINS, MEMORY, ORIGIN, RETURNED,
    STACK_LIMIT, XMM0, XMM1, context, context_word,
};
use super::x86::{
    Alu, Assembler, Cc, IMUL, JMP, MOV, MOVD, MOVD_STORE, MOVUPS, MOVUPS_STORE, MOVZX_8, MOVZX_16,
    Op, PUNPCKLQDQ, RAX, RCX, RDX, RET, RSI, RSP, Reg, Relative, Rm, STORE, STORE_8, STORE_16, Xmm,
};
use crate::heap::{self, OutOfMemory};

const STUBS_MAX_BYTES: usize = 2_048;

/// The moves for what is left of a range after its blocks of 16 bytes: the size, the load and the store.
const REMAINDERS: [(i32, Op, Op); 4] = [
    (8, MOV.wide(), STORE.wide()),
    (4, MOV, STORE),
    (2, MOVZX_16, STORE_16),
    (1, MOVZX_8, STORE_8),
];

/// The offsets of the stubs. Those in pairs are for functions without and with floats in registers.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Stubs {
    /// Loads the registers from the context, and jumps to its entry.
    pub(crate) enter: [u32; 2],
    /// Saves the registers in the context, and ends the run.
    pub(crate) leave: [u32; 2],
    /// The return address of the outermost call.
    pub(crate) returned: u32,
    /// Copies RCX bytes from RDX to RAX. Like the next, it changes only those registers and XMM1.
    pub(super) copy: u32,
    /// Fills RCX bytes at RAX with the byte in RDX.
    pub(super) fill: u32,
}

impl Stubs {
    /// An empty entry of the directory leads here, and so does a call for which there is no room.
    pub(super) const REFUSE_CALL: u32 = 0;

    /// Returns them with their code, which belongs at offset 0.
    pub(crate) fn assemble(exit_code: &[u8]) -> Result<(Stubs, Vec<u8>), OutOfMemory> {
        let mut assembler = Assembler { bytes: heap::with_capacity(STUBS_MAX_BYTES)? };
        let a = &mut assembler;
        a.constant(RDX, CALL_REFUSED.into());
        let refused = a.relative(Relative::Jump);
        let leave = leave(a, exit_code);
        a.point(refused, leave[0]);
        let returned = a.here();
        a.constant(RDX, RETURNED.into());
        a.relative_to(Relative::Jump, leave[0]);
        let stubs = Stubs { leave, returned, enter: enter(a), copy: copy(a), fill: fill(a) };
        Ok((stubs, assembler.bytes))
    }
}

fn float_pins() -> impl Iterator<Item = Xmm> {
    FLOAT_PINS.map(Xmm)
}

fn saved(register: Reg) -> Rm {
    context_word(context::REGISTERS + usize::from(register.0))
}

fn saved_vector(register: Xmm) -> Rm {
    context_word(context::VECTORS + usize::from(register.0))
}

fn leave(a: &mut Assembler, exit_code: &[u8]) -> [u32; 2] {
    let with_floats = a.here();
    float_pins().for_each(|it| a.sse(MOVD_STORE.wide(), it, saved_vector(it)));
    let without = a.here();
    [XMM0, FIRST_GLOBAL].into_iter().for_each(|it| a.sse(MOVD_STORE.wide(), it, saved_vector(it)));
    for register in [RAX, RCX, RDX, RSP, FUEL].into_iter().chain(INTEGER_PINS) {
        a.int(STORE.wide(), register, saved(register));
    }
    a.bytes.extend_from_slice(exit_code);
    [without, with_floats]
}

fn enter(a: &mut Assembler) -> [u32; 2] {
    let with_floats = a.here();
    a.relative_to(Relative::Lea(ORIGIN), MEMORY);
    float_pins().for_each(|it| a.sse(MOVD.wide(), it, saved_vector(it)));
    let without = a.here();
    a.relative_to(Relative::Lea(ORIGIN), MEMORY);
    [STACK_LIMIT, FIRST_GLOBAL].into_iter().for_each(|it| a.sse(MOVD.wide(), it, saved_vector(it)));
    for register in [RAX, RSP, FRAME, FUEL].into_iter().chain(INTEGER_PINS) {
        a.int(MOV.wide(), register, saved(register));
    }
    a.unary(JMP, context_word(context::ENTRY));
    [without, with_floats]
}

fn copy(a: &mut Assembler) -> u32 {
    let start = a.here();
    a.int(STORE.wide(), RSI, saved(RSI));
    a.int(MOV.wide(), RSI, RAX);
    a.int(Alu::Sub.op().wide(), RSI, RDX);
    a.int(Alu::Cmp.op().wide(), RSI, RCX);
    let overlaps = a.relative(Relative::JumpIf(Cc::Below));
    for is_backward in [false, true] {
        in_pieces(a, |a, size, load, store| {
            // Backwards, RCX is already the offset of the piece.
            let at = |base: Reg| if is_backward { base.indexed(RCX, 0, 0) } else { base.plus(0) };
            let register = if size == 16 { Reg(XMM1.0) } else { RSI };
            a.int(load, register, at(RDX));
            a.int(store, register, at(RAX));
            if !is_backward {
                a.immediate(Alu::Add, true, RDX.into(), size);
                a.immediate(Alu::Add, true, RAX.into(), size);
            }
        });
        a.int(MOV.wide(), RSI, saved(RSI));
        a.byte(RET);
        if !is_backward {
            a.point_here(overlaps);
        }
    }
    start
}

fn fill(a: &mut Assembler) -> u32 {
    let start = a.here();
    a.int(STORE.wide(), RSI, saved(RSI));
    a.constant(RSI, u64::MAX / 0xff);
    a.int(IMUL.wide(), RDX, RSI);
    a.int(MOV.wide(), RSI, saved(RSI));
    a.sse(MOVD.wide(), XMM1, RDX);
    a.sse(PUNPCKLQDQ, XMM1, XMM1);
    in_pieces(a, |a, size, _, store| {
        a.int(store, if size == 16 { Reg(XMM1.0) } else { RDX }, RAX.indexed(RCX, 0, 0));
    });
    a.byte(RET);
    start
}

/// Counts RCX down to 0 in the largest pieces, and has `piece` move each after its size is subtracted.
fn in_pieces(a: &mut Assembler, piece: impl Fn(&mut Assembler, i32, Op, Op)) {
    let sizes = [(16, MOVUPS, MOVUPS_STORE)].into_iter().chain(REMAINDERS);
    for (size, load, store) in sizes {
        a.immediate(Alu::Cmp, false, RCX.into(), size);
        let skip = a.relative(Relative::JumpIf(Cc::Below));
        let again = a.here();
        a.immediate(Alu::Sub, false, RCX.into(), size);
        piece(a, size, load, store);
        if size == 16 {
            a.immediate(Alu::Cmp, false, RCX.into(), size);
            a.relative_to(Relative::JumpIf(Cc::AboveOrEqual), again);
        }
        a.point_here(skip);
    }
}
