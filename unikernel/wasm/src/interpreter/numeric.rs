//! Arithmetic, comparisons, conversions, and branches on comparisons.

use super::table::{Handlers, register};
use super::{Dispatch, Exit, Machine, Slots, first, get, handler, jump, produce, trap};
use crate::code::{Instr, form, op};
use crate::trap::Trap;

/// A type as which slots are read and written.
pub(super) trait Word: Copy {
    fn from_slot(bits: u64) -> Self;

    fn to_slot(self) -> u64;

    /// The slot for the result of an operator.
    #[inline(always)]
    fn to_result(self) -> Result<u64, Unusual> {
        Ok(self.to_slot())
    }

    /// The slot that an immediate stands for; `translate` has the inverse.
    #[inline(always)]
    fn widen(imm: u32) -> u64 {
        imm as i32 as u64
    }
}

macro_rules! integer_words {
    ($($ty:ty as $unsigned:ty),*) => {$(
        impl Word for $ty {
            #[inline(always)]
            fn from_slot(bits: u64) -> $ty {
                bits as $ty
            }

            #[inline(always)]
            fn to_slot(self) -> u64 {
                self as $unsigned as u64
            }
        }
    )*};
}
integer_words!(u32 as u32, i32 as u32, u64 as u64, i64 as u64);

impl Word for bool {
    #[inline(always)]
    fn from_slot(bits: u64) -> bool {
        bits != 0
    }

    #[inline(always)]
    fn to_slot(self) -> u64 {
        u64::from(self)
    }
}

macro_rules! float_words {
    ($($ty:ident $bits:ident $nan:literal $shift:literal),*) => {$(
        impl Word for $ty {
            #[inline(always)]
            fn from_slot(bits: u64) -> $ty {
                $ty::from_bits(bits as $bits)
            }

            #[inline(always)]
            fn to_slot(self) -> u64 {
                self.to_bits().into()
            }

            #[inline(always)]
            fn to_result(self) -> Result<u64, Unusual> {
                // Under QEMU's translator, a comparison of floats is a call.
                let is_nan = match cfg!(target_os = "none") {
                    true => self.to_bits() << 1 > $ty::INFINITY.to_bits() << 1,
                    false => self.is_nan(),
                };
                if is_nan { Err(Unusual::Nan($nan)) } else { Ok(self.to_slot()) }
            }

            #[inline(always)]
            fn widen(imm: u32) -> u64 {
                u64::from(imm) << $shift
            }
        }
    )*};
}
float_words!(f32 u32 0x7fc0_0000 0, f64 u64 0x7ff8_0000_0000_0000 32);

/// An operator has no ordinary result.
pub(super) enum Unusual {
    Trap(Trap),
    /// Processors differ in the NaNs that they compute, so each is replaced by these bits.
    Nan(u64),
}

impl From<Trap> for Unusual {
    #[inline(always)]
    fn from(trap: Trap) -> Unusual {
        Unusual::Trap(trap)
    }
}

/// A function of its own, because the optimiser regards NaNs as interchangeable and might drop a replacement.
#[cold]
#[inline(never)]
fn produce_nan<'a>(m: &mut Machine<'a>, code: &'a [Instr], s: &'a Slots, bits: u64) -> Exit {
    produce::<Dispatch>(m, code, s, bits)
}

/// A function of one or two values.
pub(super) trait Operator {
    const OP: u8;
    type Operand: Word;

    fn apply(a: u64, b: u64) -> Result<u64, Unusual>;
}

handler! {
    /// `d` = `O`(`a`, `b` or `imm`). Operators with one operand ignore the second.
    Compute[F, O: Operator] = (O::OP, F), |m, code, s, acc, i| {
        let b = if F & form::IMM != 0 { O::Operand::widen(i.imm()) } else { get(s, i.b()) };
        match O::apply(first::<F>(i, s, acc), b) {
            Ok(value) => produce::<N>(m, code, s, value),
            Err(Unusual::Trap(why)) => trap(m, code, s, why),
            Err(Unusual::Nan(bits)) => produce_nan(m, code, s, bits),
        }
    }
}

handler! {
    /// Branches if `O`(`a`, `b` or `short`).
    Branch[F, O: Operator] = (O::OP + op::BRANCH_IF, F), |m, code, s, acc, i| {
        let b = if F & form::IMM != 0 { i.short() as u64 } else { get(s, i.b()) };
        match O::apply(first::<F>(i, s, acc), b) {
            Ok(0) => N::run(m, &code[1..], s, acc),
            _ => jump(m, code, s, acc, i.target() as usize),
        }
    }
}

/// Defines operators, and a function that registers the given handlers for each of them.
macro_rules! operators {
    ($register:ident $handlers:tt $($name:ident $op:expr, $ty:ty, |$a:tt, $b:tt| $value:expr;)*) => {
        $(
            pub(super) struct $name;

            impl Operator for $name {
                const OP: u8 = $op;
                type Operand = $ty;

                #[inline(always)]
                fn apply(a: u64, b: u64) -> Result<u64, Unusual> {
                    let ($a, $b) = (<$ty>::from_slot(a), <$ty>::from_slot(b));
                    $value.to_result()
                }
            }
        )*

        pub(super) const fn $register(handlers: &mut Handlers) {
            $(operators!(@register handlers $name $handlers);)*
        }
    };
    (@register $handlers:ident $name:ident [$($handler:ident: $($form:ident)*),*]) => {
        $($(register::<$handler<$name, { form::$form }>>($handlers);)*)*
    };
}

operators! {
    register_comparisons [Compute: SLOTS ACC IMM ACC_IMM, Branch: SLOTS ACC IMM ACC_IMM]
    I32Eq 0x46, u32, |a, b| a == b;
    I32Ne 0x47, u32, |a, b| a != b;
    I32LtS 0x48, i32, |a, b| a < b;
    I32LtU 0x49, u32, |a, b| a < b;
    I32GtS 0x4a, i32, |a, b| a > b;
    I32GtU 0x4b, u32, |a, b| a > b;
    I32LeS 0x4c, i32, |a, b| a <= b;
    I32LeU 0x4d, u32, |a, b| a <= b;
    I32GeS 0x4e, i32, |a, b| a >= b;
    I32GeU 0x4f, u32, |a, b| a >= b;
    I64Eq 0x51, u64, |a, b| a == b;
    I64Ne 0x52, u64, |a, b| a != b;
    I64LtS 0x53, i64, |a, b| a < b;
    I64LtU 0x54, u64, |a, b| a < b;
    I64GtS 0x55, i64, |a, b| a > b;
    I64GtU 0x56, u64, |a, b| a > b;
    I64LeS 0x57, i64, |a, b| a <= b;
    I64LeU 0x58, u64, |a, b| a <= b;
    I64GeS 0x59, i64, |a, b| a >= b;
    I64GeU 0x5a, u64, |a, b| a >= b;
}

operators! {
    register_binary [Compute: SLOTS ACC IMM ACC_IMM]
    F32Eq 0x5b, f32, |a, b| a == b;
    F32Ne 0x5c, f32, |a, b| a != b;
    F32Lt 0x5d, f32, |a, b| a < b;
    F32Gt 0x5e, f32, |a, b| a > b;
    F32Le 0x5f, f32, |a, b| a <= b;
    F32Ge 0x60, f32, |a, b| a >= b;
    F64Eq 0x61, f64, |a, b| a == b;
    F64Ne 0x62, f64, |a, b| a != b;
    F64Lt 0x63, f64, |a, b| a < b;
    F64Gt 0x64, f64, |a, b| a > b;
    F64Le 0x65, f64, |a, b| a <= b;
    F64Ge 0x66, f64, |a, b| a >= b;
    I32Add 0x6a, u32, |a, b| a.wrapping_add(b);
    I32Sub 0x6b, u32, |a, b| a.wrapping_sub(b);
    I32Mul 0x6c, u32, |a, b| a.wrapping_mul(b);
    I32DivS 0x6d, i32, |a, b| a.checked_div(divisor(b)?).ok_or(Trap::IntegerOverflow)?;
    I32DivU 0x6e, u32, |a, b| a / divisor(b)?;
    I32RemS 0x6f, i32, |a, b| a.wrapping_rem(divisor(b)?);
    I32RemU 0x70, u32, |a, b| a % divisor(b)?;
    I32And 0x71, u32, |a, b| a & b;
    I32Or 0x72, u32, |a, b| a | b;
    I32Xor 0x73, u32, |a, b| a ^ b;
    I32Shl 0x74, u32, |a, b| a.wrapping_shl(b);
    I32ShrS 0x75, i32, |a, b| a.wrapping_shr(b as u32);
    I32ShrU 0x76, u32, |a, b| a.wrapping_shr(b);
    I32Rotl 0x77, u32, |a, b| a.rotate_left(b);
    I32Rotr 0x78, u32, |a, b| a.rotate_right(b);
    I64Add 0x7c, u64, |a, b| a.wrapping_add(b);
    I64Sub 0x7d, u64, |a, b| a.wrapping_sub(b);
    I64Mul 0x7e, u64, |a, b| a.wrapping_mul(b);
    I64DivS 0x7f, i64, |a, b| a.checked_div(divisor(b)?).ok_or(Trap::IntegerOverflow)?;
    I64DivU 0x80, u64, |a, b| a / divisor(b)?;
    I64RemS 0x81, i64, |a, b| a.wrapping_rem(divisor(b)?);
    I64RemU 0x82, u64, |a, b| a % divisor(b)?;
    I64And 0x83, u64, |a, b| a & b;
    I64Or 0x84, u64, |a, b| a | b;
    I64Xor 0x85, u64, |a, b| a ^ b;
    I64Shl 0x86, u64, |a, b| a.wrapping_shl(b as u32);
    I64ShrS 0x87, i64, |a, b| a.wrapping_shr(b as u32);
    I64ShrU 0x88, u64, |a, b| a.wrapping_shr(b as u32);
    I64Rotl 0x89, u64, |a, b| a.rotate_left(b as u32);
    I64Rotr 0x8a, u64, |a, b| a.rotate_right(b as u32);
    F32Add 0x92, f32, |a, b| a + b;
    F32Sub 0x93, f32, |a, b| a - b;
    F32Mul 0x94, f32, |a, b| a * b;
    F32Div 0x95, f32, |a, b| a / b;
    F32Min 0x96, f32, |a, b| minimum(a.into(), b.into()) as f32;
    F32Max 0x97, f32, |a, b| -minimum((-a).into(), (-b).into()) as f32;
    F32Copysign 0x98, f32, |a, b| a.copysign(b).to_bits();
    F64Add 0xa0, f64, |a, b| a + b;
    F64Sub 0xa1, f64, |a, b| a - b;
    F64Mul 0xa2, f64, |a, b| a * b;
    F64Div 0xa3, f64, |a, b| a / b;
    F64Min 0xa4, f64, |a, b| minimum(a, b);
    F64Max 0xa5, f64, |a, b| -minimum(-a, -b);
    F64Copysign 0xa6, f64, |a, b| a.copysign(b).to_bits();
}

// Operations on the sign keep the payload of a NaN, so they yield bits rather than floats.
operators! {
    register_unary [Compute: SLOTS ACC]
    I32Clz 0x67, u32, |a, _| a.leading_zeros();
    I32Ctz 0x68, u32, |a, _| a.trailing_zeros();
    I32Popcnt 0x69, u32, |a, _| a.count_ones();
    I64Clz 0x79, u64, |a, _| a.leading_zeros();
    I64Ctz 0x7a, u64, |a, _| a.trailing_zeros();
    I64Popcnt 0x7b, u64, |a, _| a.count_ones();
    F32Abs 0x8b, u32, |a, _| a & !(1 << 31);
    F32Neg 0x8c, u32, |a, _| a ^ 1 << 31;
    F32Ceil 0x8d, f32, |a, _| libm::ceilf(a);
    F32Floor 0x8e, f32, |a, _| libm::floorf(a);
    F32Trunc 0x8f, f32, |a, _| libm::truncf(a);
    F32Nearest 0x90, f32, |a, _| libm::roundevenf(a);
    F32Sqrt 0x91, f32, |a, _| libm::sqrtf(a);
    F64Abs 0x99, u64, |a, _| a & !(1 << 63);
    F64Neg 0x9a, u64, |a, _| a ^ 1 << 63;
    F64Ceil 0x9b, f64, |a, _| libm::ceil(a);
    F64Floor 0x9c, f64, |a, _| libm::floor(a);
    F64Trunc 0x9d, f64, |a, _| libm::trunc(a);
    F64Nearest 0x9e, f64, |a, _| libm::roundeven(a);
    F64Sqrt 0x9f, f64, |a, _| libm::sqrt(a);
    I32WrapI64 0xa7, u32, |a, _| a;
    I32TruncF32S 0xa8, f32, |a, _| between(a.into(), I32_RANGE)? as i32;
    I32TruncF32U 0xa9, f32, |a, _| between(a.into(), U32_RANGE)? as u32;
    I32TruncF64S 0xaa, f64, |a, _| between(a, I32_RANGE)? as i32;
    I32TruncF64U 0xab, f64, |a, _| between(a, U32_RANGE)? as u32;
    I64ExtendI32S 0xac, i32, |a, _| i64::from(a);
    I64TruncF32S 0xae, f32, |a, _| between(a.into(), I64_RANGE)? as i64;
    I64TruncF32U 0xaf, f32, |a, _| between(a.into(), U64_RANGE)? as u64;
    I64TruncF64S 0xb0, f64, |a, _| between(a, I64_RANGE)? as i64;
    I64TruncF64U 0xb1, f64, |a, _| between(a, U64_RANGE)? as u64;
    F32ConvertI32S 0xb2, i32, |a, _| (a as f32).to_bits();
    F32ConvertI32U 0xb3, u32, |a, _| (a as f32).to_bits();
    F32ConvertI64S 0xb4, i64, |a, _| (a as f32).to_bits();
    F32ConvertI64U 0xb5, u64, |a, _| (a as f32).to_bits();
    F32DemoteF64 0xb6, f64, |a, _| a as f32;
    F64ConvertI32S 0xb7, i32, |a, _| f64::from(a).to_bits();
    F64ConvertI32U 0xb8, u32, |a, _| f64::from(a).to_bits();
    F64ConvertI64S 0xb9, i64, |a, _| (a as f64).to_bits();
    F64ConvertI64U 0xba, u64, |a, _| (a as f64).to_bits();
    F64PromoteF32 0xbb, f32, |a, _| f64::from(a);
    I32Extend8S 0xc0, u32, |a, _| i32::from(a as i8);
    I32Extend16S 0xc1, u32, |a, _| i32::from(a as i16);
    I64Extend8S 0xc2, u64, |a, _| i64::from(a as i8);
    I64Extend16S 0xc3, u64, |a, _| i64::from(a as i16);
    I64Extend32S 0xc4, u64, |a, _| i64::from(a as i32);
    I32TruncSatF32S op::TRUNC_SAT, f32, |a, _| a as i32;
    I32TruncSatF32U op::TRUNC_SAT + 1, f32, |a, _| a as u32;
    I32TruncSatF64S op::TRUNC_SAT + 2, f64, |a, _| a as i32;
    I32TruncSatF64U op::TRUNC_SAT + 3, f64, |a, _| a as u32;
    I64TruncSatF32S op::TRUNC_SAT + 4, f32, |a, _| a as i64;
    I64TruncSatF32U op::TRUNC_SAT + 5, f32, |a, _| a as u64;
    I64TruncSatF64S op::TRUNC_SAT + 6, f64, |a, _| a as i64;
    I64TruncSatF64U op::TRUNC_SAT + 7, f64, |a, _| a as u64;
}

// The nearest floats on both sides whose integer part does not fit the type.
const I32_RANGE: (f64, f64) = (i32::MIN as f64 - 1.0, i32::MAX as f64 + 1.0);
const U32_RANGE: (f64, f64) = (-1.0, u32::MAX as f64 + 1.0);
const I64_RANGE: (f64, f64) = ((i64::MIN as f64).next_down(), -(i64::MIN as f64));
const U64_RANGE: (f64, f64) = (-1.0, -2.0 * i64::MIN as f64);

#[inline(always)]
fn between(value: f64, (low, high): (f64, f64)) -> Result<f64, Trap> {
    if low < value && value < high {
        Ok(value)
    } else if value.is_nan() {
        Err(Trap::InvalidConversion)
    } else {
        Err(Trap::IntegerOverflow)
    }
}

#[inline(always)]
fn divisor<T: Default + PartialEq>(value: T) -> Result<T, Trap> {
    if value == T::default() { Err(Trap::DivisionByZero) } else { Ok(value) }
}

/// Unlike [`f64::min`], it propagates NaNs and orders -0 before 0.
#[inline]
pub(super) fn minimum(a: f64, b: f64) -> f64 {
    match a.partial_cmp(&b) {
        Some(core::cmp::Ordering::Less) => a,
        Some(core::cmp::Ordering::Greater) => b,
        Some(core::cmp::Ordering::Equal) => f64::from_bits(a.to_bits() | b.to_bits()),
        None => f64::NAN,
    }
}
