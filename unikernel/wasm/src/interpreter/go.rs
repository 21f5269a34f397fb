//! Instructions for the sequences that Go emits around each call and jump. Its stack pointer is global 0.

use super::access::store_slowly;
use super::calls::Call;
use super::table::{Handlers, register};
use super::{get, handler, jump, produce, trap};
use crate::code::form::{IMM, SLOTS};
use crate::code::op;
use crate::memory::CHUNK_BYTES;
use crate::trap::Trap;

handler! {
    MoveStack = (op::MOVE_STACK, SLOTS), |m, code, s, acc, i| {
        let Some(global) = m.global(0) else { return trap(m, code, s, Trap::Internal) };
        let pointer = (get(s, i.a()) as u32).wrapping_add(i.imm()).into();
        *global = pointer;
        produce::<N>(m, code, s, pointer)
    }
}

handler! {
    StoreConst = (op::STORE_CONST, SLOTS), |m, code, s, acc, i| {
        let address = (get(s, i.a()) as u32).wrapping_add(i.d().into()) as usize;
        let chunk = m.memory.written_mut(address / CHUNK_BYTES);
        let Some(bytes) = chunk.and_then(|chunk| chunk[address % CHUNK_BYTES..].first_chunk_mut()) else {
            return store_slowly(m, code, s, acc, |i, s| {
                ((get(s, i.a()) as u32).wrapping_add(i.d().into()) as usize, i.imm().into(), 8)
            });
        };
        *bytes = u64::from(i.imm()).to_le_bytes();
        N::run(m, &code[1..], s, acc)
    }
}

handler! {
    Push = (op::PUSH, SLOTS), |m, code, s, acc, i| {
        let Some(global) = m.global(0) else { return trap(m, code, s, Trap::Internal) };
        let pointer = (get(s, i.a()) as u32).wrapping_sub(8).into();
        *global = pointer;
        s[usize::from(i.a())].set(pointer);
        StoreConst::run::<N>(m, code, s, pointer)
    }
}

handler! {
    /// A call whose first argument is 0.
    CallWithZero = (op::CALL, IMM), |m, code, s, acc, i| {
        s[usize::from(i.a())].set(0);
        Call::<{ op::CALL }>::run::<N>(m, code, s, acc)
    }
}

handler! {
    Resume = (op::RESUME, SLOTS), |m, code, s, acc, i| {
        let Some(&mut pointer) = m.global(0) else { return trap(m, code, s, Trap::Internal) };
        s[usize::from(i.d())].set(pointer);
        match get(s, i.a()) as u32 {
            0 => N::run(m, &code[1..], s, pointer),
            _ => jump(m, code, s, pointer, i.target() as usize),
        }
    }
}

handler! {
    SetAndBr = (op::SET_AND_BR, SLOTS), |m, code, s, acc, i| {
        s[usize::from(i.a())].set(i.short() as u64);
        jump(m, code, s, i.short() as u64, i.target() as usize)
    }
}

pub(super) const fn register_all(handlers: &mut Handlers) {
    register::<MoveStack>(handlers);
    register::<StoreConst>(handlers);
    register::<Push>(handlers);
    register::<CallWithZero>(handlers);
    register::<Resume>(handlers);
    register::<SetAndBr>(handlers);
}
