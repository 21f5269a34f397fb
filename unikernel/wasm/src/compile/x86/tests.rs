//! Each form of each instruction is read back by an independent decoder.

use iced_x86::{
    Code, Decoder, DecoderOptions, Formatter, Instruction, IntelFormatter, OpKind, Register,
};

use super::*;

fn decode(emit: impl FnOnce(&mut Assembler)) -> Instruction {
    let mut assembler = Assembler::default();
    emit(&mut assembler);
    let instruction = Decoder::new(64, &assembler.bytes, DecoderOptions::NONE).decode();
    assert_eq!(instruction.len(), assembler.bytes.len(), "{:x?}", assembler.bytes);
    instruction
}

fn text(emit: impl FnOnce(&mut Assembler)) -> String {
    let mut text = String::new();
    IntelFormatter::new().format(&decode(emit), &mut text);
    text
}

/// AH and its relatives have no number here.
fn number(register: Register) -> u8 {
    assert!(!(Register::AH..=Register::BH).contains(&register));
    // SPL is four after AH.
    let firsts =
        [Register::XMM0, Register::RAX, Register::EAX, Register::AX, Register::AH, Register::AL];
    let first = firsts.into_iter().find(|first| *first <= register).unwrap();
    (register as usize - first as usize) as u8
}

fn operand(instruction: &Instruction, position: u32) -> Rm {
    if instruction.op_kind(position) != OpKind::Memory {
        return Rm::Register(number(instruction.op_register(position)));
    }
    let shift = instruction.memory_index_scale().ilog2() as u8;
    let index = Some(instruction.memory_index()).filter(|it| *it != Register::None);
    Rm::Memory {
        base: Reg(number(instruction.memory_base())),
        index: index.map(|it| (Reg(number(it)), shift)),
        offset: instruction.memory_displacement64() as i32,
    }
}

fn all_operands() -> Vec<Rm> {
    let mut all: Vec<Rm> = (0..16).map(Rm::Register).collect();
    for (base, offset) in
        (0..16).map(Reg).flat_map(|it| [0, 127, -128, 128, i32::MIN].map(|by| (it, by)))
    {
        all.push(base.plus(offset));
        all.extend(
            [(0, 0), (5, 1), (12, 2), (13, 3)]
                .map(|(it, shift)| base.indexed(Reg(it), shift, offset)),
        );
    }
    all
}

const LOADS: &[(Op, Code)] = &[
    (MOV, Code::Mov_r32_rm32),
    (MOV.wide(), Code::Mov_r64_rm64),
    (MOVZX_8, Code::Movzx_r32_rm8),
    (MOVZX_16, Code::Movzx_r32_rm16),
    (MOVSX_8, Code::Movsx_r32_rm8),
    (MOVSX_8.wide(), Code::Movsx_r64_rm8),
    (MOVSX_16.wide(), Code::Movsx_r64_rm16),
    (MOVSX_32, Code::Movsxd_r64_rm32),
    (IMUL, Code::Imul_r32_rm32),
    (BSF, Code::Bsf_r32_rm32),
    (BSR.wide(), Code::Bsr_r64_rm64),
    (POPCNT.wide(), Code::Popcnt_r64_rm64),
    (Alu::Add.op(), Code::Add_r32_rm32),
    (Alu::Or.op(), Code::Or_r32_rm32),
    (Alu::And.op(), Code::And_r32_rm32),
    (Alu::Sub.op(), Code::Sub_r32_rm32),
    (Alu::Xor.op(), Code::Xor_r32_rm32),
    (Alu::Cmp.op().wide(), Code::Cmp_r64_rm64),
    (Cc::Above.cmov(), Code::Cmova_r32_rm32),
    (CVTTSS2SI.wide(), Code::Cvttss2si_r64_xmmm32),
    (CVTTSS2SI.precision(true).wide(), Code::Cvttsd2si_r64_xmmm64),
    (MOVAPS, Code::Movaps_xmm_xmmm128),
    (MOVUPS, Code::Movups_xmm_xmmm128),
    (MOVD, Code::Movd_xmm_rm32),
    (MOVD.wide(), Code::Movq_xmm_rm64),
    (PUNPCKLQDQ, Code::Punpcklqdq_xmm_xmmm128),
    (ANDPS, Code::Andps_xmm_xmmm128),
    (ANDNPS, Code::Andnps_xmm_xmmm128),
    (ORPS, Code::Orps_xmm_xmmm128),
    (XORPS, Code::Xorps_xmm_xmmm128),
    (UCOMISS, Code::Ucomiss_xmm_xmmm32),
    (UCOMISS.precision(true), Code::Ucomisd_xmm_xmmm64),
    (SQRTSS, Code::Sqrtss_xmm_xmmm32),
    (ADDSS.precision(true), Code::Addsd_xmm_xmmm64),
    (MULSS, Code::Mulss_xmm_xmmm32),
    (SUBSS, Code::Subss_xmm_xmmm32),
    (MINSS, Code::Minss_xmm_xmmm32),
    (DIVSS, Code::Divss_xmm_xmmm32),
    (MAXSS, Code::Maxss_xmm_xmmm32),
    (CVTSI2SS.precision(true).wide(), Code::Cvtsi2sd_xmm_rm64),
    (CVTSS2SD, Code::Cvtss2sd_xmm_xmmm32),
    (CVTSS2SD.precision(true), Code::Cvtsd2ss_xmm_xmmm64),
];

const STORES: &[(Op, Code)] = &[
    (STORE, Code::Mov_rm32_r32),
    (STORE.wide(), Code::Mov_rm64_r64),
    (STORE_8, Code::Mov_rm8_r8),
    (STORE_16, Code::Mov_rm16_r16),
    (TEST, Code::Test_rm32_r32),
    (MOVUPS_STORE, Code::Movups_xmmm128_xmm),
    (MOVD_STORE, Code::Movd_rm32_xmm),
    (MOVD_STORE.wide(), Code::Movq_rm64_xmm),
];

#[test]
fn instructions_have_their_operands_in_every_form() {
    let operands = all_operands();
    for (table, (register_at, rm_at)) in [(LOADS, (0, 1)), (STORES, (1, 0))] {
        for (&(op, code), &rm) in
            table.iter().flat_map(|it| operands.iter().map(move |rm| (it, rm)))
        {
            for register in [0, 3, 4, 7, 8, 15] {
                let found = decode(|a| a.int(op, Reg(register), rm));
                let found = (found.code(), operand(&found, register_at), operand(&found, rm_at));
                assert_eq!(found, (code, Rm::Register(register), rm));
            }
        }
    }
}

#[test]
fn instructions_with_one_operand_or_a_constant_read_as_intended() {
    let with = |op: Op, rm: Rm, bytes: &[u8]| {
        text(|a| {
            a.unary(op, rm);
            a.bytes.extend(bytes);
        })
    };
    let cases = [
        (with(DIV, RCX.into(), &[]), "div ecx"),
        (with(IDIV.wide(), RCX.into(), &[]), "idiv rcx"),
        (with(CALL, RCX.into(), &[]), "call rcx"),
        (with(JMP, Reg(15).plus(-8), &[]), "jmp qword ptr [r15-8]"),
        (with(Cc::Less.set(), RSI.into(), &[]), "setl sil"),
        (with(OR_BYTE, RAX.plus(0), &[0]), "or byte ptr [rax],0"),
        (with(STORE_IMMEDIATE.wide(), RBP.plus(0), &[1, 0, 0, 0]), "mov qword ptr [rbp],1"),
        (with(IMUL_IMMEDIATE, RDX.into(), &[3, 0, 0, 0]), "imul eax,edx,3"),
        (with(ROUNDSS, RDX.into(), &[1]), "roundss xmm0,xmm2,1"),
        (with(ROUNDSS.precision(true), RDX.into(), &[1]), "roundsd xmm0,xmm2,1"),
        (with(LEA, RDX.indexed(RCX, 2, 4), &[]), "lea eax,[rdx+rcx*4+4]"),
        (text(|a| a.constant(Reg(9), u32::MAX.into())), "mov r9d,0FFFFFFFFh"),
        (text(|a| a.constant(RAX, 1 << 32)), "mov rax,100000000h"),
        (text(|a| a.immediate(Alu::Sub, true, Reg(14).into(), 127)), "sub r14,7Fh"),
        (text(|a| a.immediate(Alu::And, false, RAX.into(), 128)), "and eax,80h"),
        (text(|a| a.shift(Shift::Rol, true, Reg(8), None)), "rol r8,cl"),
        (text(|a| a.shift(Shift::Ror, false, RAX, Some(3))), "ror eax,3"),
        (text(|a| a.shift(Shift::Shl, false, RAX, None)), "shl eax,cl"),
        (text(|a| a.shift(Shift::Shr, false, RAX, None)), "shr eax,cl"),
        (text(|a| a.shift(Shift::Sar, false, RAX, None)), "sar eax,cl"),
        (text(|a| a.extend_sign(false)), "cdq"),
        (text(|a| a.extend_sign(true)), "cqo"),
        (text(|a| a.byte(RET)), "ret"),
        (text(|a| a.byte(INT3)), "int3"),
    ];
    cases.iter().for_each(|(found, expected)| assert_eq!(found, expected));
}

#[test]
fn relative_instructions_reach_their_targets() {
    let jumps = [
        (Relative::Jump, Code::Jmp_rel32_64),
        (Relative::Call, Code::Call_rel32_64),
        (Relative::JumpIf(Cc::Overflow), Code::Jo_rel32_64),
        (Relative::JumpIf(Cc::Below), Code::Jb_rel32_64),
        (Relative::JumpIf(Cc::AboveOrEqual), Code::Jae_rel32_64),
        (Relative::JumpIf(Cc::Equal), Code::Je_rel32_64),
        (Relative::JumpIf(Cc::NotEqual), Code::Jne_rel32_64),
        (Relative::JumpIf(Cc::BelowOrEqual), Code::Jbe_rel32_64),
        (Relative::JumpIf(Cc::Negative), Code::Js_rel32_64),
        (Relative::JumpIf(Cc::Parity), Code::Jp_rel32_64),
        (Relative::JumpIf(Cc::NoParity), Code::Jnp_rel32_64),
        (Relative::JumpIf(Cc::GreaterOrEqual), Code::Jge_rel32_64),
        (Relative::JumpIf(Cc::LessOrEqual), Code::Jle_rel32_64),
        (Relative::JumpIf(Cc::Greater), Code::Jg_rel32_64),
    ];
    for target in [0, 1 << 29] {
        for (instruction, code) in jumps {
            let found = decode(|a| _ = a.relative_to(instruction, target));
            assert_eq!((found.code(), found.near_branch_target()), (code, target.into()));
        }
        let found = decode(|a| _ = a.relative_to(Relative::Lea(Reg(15)), target));
        let found = (found.code(), found.op0_register(), found.ip_rel_memory_address());
        assert_eq!(found, (Code::Lea_r64_m, Register::R15, target.into()));
    }
}
