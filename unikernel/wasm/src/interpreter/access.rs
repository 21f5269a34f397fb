//! Loads, stores, and bulk operations on the memory.

use super::numeric::Word;
use super::table::{Handlers, register};
use super::{Dispatch, Exit, Machine, Next, Slots, first, get, handler, jump, produce, trap};
use crate::code::{Instr, form, op};
use crate::fuel;
use crate::memory::{CHUNK_BYTES, Memory};
use crate::trap::Trap;

/// How many bytes a load or store accesses, and how a load extends them.
pub(super) trait Access {
    const OP: u8;
    const BYTES: usize;

    /// The value at the start of `bytes`.
    fn decode(bytes: &[u8]) -> u64;
}

macro_rules! accesses {
    ($($name:ident $op:literal: $stored:ty as $value:ty;)*) => {$(
        pub(super) struct $name;

        impl Access for $name {
            const OP: u8 = $op;
            const BYTES: usize = size_of::<$stored>();

            #[inline(always)]
            fn decode(bytes: &[u8]) -> u64 {
                let bytes = bytes.first_chunk().copied().unwrap_or_default();
                <$value>::from(<$stored>::from_le_bytes(bytes)).to_slot()
            }
        }
    )*};
}

// The translator maps the remaining loads and stores to these.
accesses! {
    Load32 0x28: u32 as u32;
    Load64 0x29: u64 as u64;
    I32Load8S 0x2c: i8 as i32;
    Load8 0x2d: u8 as u32;
    I32Load16S 0x2e: i16 as i32;
    Load16 0x2f: u16 as u32;
    I64Load8S 0x30: i8 as i64;
    I64Load16S 0x32: i16 as i64;
    I64Load32S 0x34: i32 as i64;
    Store32 0x36: u32 as u32;
    Store64 0x37: u64 as u64;
    Store8 0x3a: u8 as u32;
    Store16 0x3b: u16 as u32;
    LoadWrapping 0xcd: u64 as u64;
    StoreWrapping 0xce: u64 as u64;
}

#[inline(always)]
fn address<A: Access>(base: u64, i: &Instr) -> usize {
    match A::OP {
        op::LOAD_WRAPPING | op::STORE_WRAPPING => (base as u32).wrapping_add(i.imm()) as usize,
        _ => base as u32 as usize + i.imm() as usize,
    }
}

handler! {
    /// `d` = the bytes at `a` + `imm`.
    Load[F, A: Access] = (A::OP, F), |m, code, s, acc, i| {
        let address = address::<A>(first::<F>(i, s, acc), i);
        let offset = address % CHUNK_BYTES;
        match m.memory.written(address / CHUNK_BYTES) {
            Some(chunk) if offset <= CHUNK_BYTES - A::BYTES => {
                let value = A::decode(&chunk[offset..offset + A::BYTES]);
                produce::<N>(m, code, s, value)
            }
            _ => {
                core::hint::cold_path();
                load_unwritten::<A>(m, code, s, address)
            }
        }
    }
}

/// Constants are never written, so this path has to be fast as well.
#[inline(never)]
fn load_unwritten<'a, A: Access>(
    m: &mut Machine<'a>,
    code: &'a [Instr],
    s: &'a Slots,
    address: usize,
) -> Exit {
    let offset = address % CHUNK_BYTES;
    if code.len() < 2 || m.memory.check(address as u64, A::BYTES as u64).is_err() {
        return trap(m, code, s, Trap::MemoryOutOfBounds);
    }
    if offset > CHUNK_BYTES - A::BYTES {
        return load_across::<A>(m, code, s, address);
    }
    let value = A::decode(&m.memory.chunk(address / CHUNK_BYTES)[offset..offset + A::BYTES]);
    produce::<Dispatch>(m, code, s, value)
}

#[cold]
#[inline(never)]
fn load_across<'a, A: Access>(
    m: &mut Machine<'a>,
    code: &'a [Instr],
    s: &'a Slots,
    address: usize,
) -> Exit {
    let byte = |at: usize| u64::from(m.memory.chunk(at / CHUNK_BYTES)[at % CHUNK_BYTES]);
    let bits = (0..A::BYTES).fold(0, |bits, index| bits | byte(address + index) << (8 * index));
    produce::<Dispatch>(m, code, s, A::decode(&bits.to_le_bytes()))
}

handler! {
    /// The bytes at `a` + `imm` = `d`.
    Store[F, A: Access] = (A::OP, F), |m, code, s, acc, i| {
        let address = address::<A>(first::<F>(i, s, acc), i);
        let value = if F == form::ACC_VALUE { acc } else { get(s, i.d()) };
        let offset = address % CHUNK_BYTES;
        match m.memory.written_mut(address / CHUNK_BYTES) {
            Some(chunk) if offset <= CHUNK_BYTES - A::BYTES => {
                chunk[offset..offset + A::BYTES].copy_from_slice(&value.to_le_bytes()[..A::BYTES]);
                N::run(m, &code[1..], s, acc)
            }
            _ => store_slowly(m, code, s, acc, operands::<A>),
        }
    }
}

/// The address, the value and the length of a store.
fn operands<A: Access>(i: &Instr, s: &Slots) -> (usize, u64, usize) {
    (address::<A>(get(s, i.a()), i), get(s, i.d()), A::BYTES)
}

/// A store that needs a new chunk, spans two, or traps.
#[cold]
#[inline(never)]
pub(super) fn store_slowly<'a>(
    m: &mut Machine<'a>,
    code: &'a [Instr],
    s: &'a Slots,
    acc: u64,
    operands: impl Fn(&Instr, &Slots) -> (usize, u64, usize),
) -> Exit {
    let (address, value, length) = operands(&code[0], s);
    let touched = m.memory.touched_chunks();
    if let Err(why) = write(&mut m.memory, address, value, length) {
        return trap(m, code, s, why);
    }
    let code = m.charge(code, (m.memory.touched_chunks() - touched) * fuel::CHUNK);
    Dispatch::run(m, &code[1..], s, acc)
}

/// Not inlined: a buffer on the caller's stack would keep it from ending with a jump.
#[inline(never)]
fn write(memory: &mut Memory, address: usize, value: u64, length: usize) -> Result<(), Trap> {
    let address = u32::try_from(address).map_err(|_| Trap::MemoryOutOfBounds)?;
    memory.write(address, &value.to_le_bytes()[..length])
}

handler! {
    MemorySize = (op::MEMORY_SIZE, form::SLOTS), |m, code, s, acc, _i| {
        let pages = m.memory.pages();
        produce::<N>(m, code, s, pages.into())
    }
}

handler! {
    /// One step of `memory.copy` or `memory.fill`, whichever `OP` is. It repeats until all is done.
    Bulk[OP] = (OP, form::SLOTS), |m, code, s, acc, i| {
        let [to, from, length] = [i.d(), i.a(), i.b()].map(|slot| get(s, slot) as u32 as usize);
        let (done, touched) = (m.registers.progress as usize, m.memory.touched_chunks());
        let step = match OP {
            op::MEMORY_COPY => copy(&mut m.memory, to, from, length, done),
            _ => fill(&mut m.memory, to, from as u8, length, done),
        };
        let step = match step {
            Ok(step) => usize::from(step),
            Err(why) => return trap(m, code, s, why),
        };
        let allocated = m.memory.touched_chunks() - touched;
        let code = m.charge(code, fuel::BULK_STEP + fuel::bytes(step) + allocated * fuel::CHUNK);
        if done + step < length {
            m.registers.progress = (done + step) as u32;
            return jump(m, code, s, acc, m.offset(code));
        }
        m.registers.progress = 0;
        N::run(m, &code[1..], s, acc)
    }
}

/// Copies the next piece, in the direction that is safe if the ranges overlap, and returns its length.
#[inline(never)]
fn copy(
    memory: &mut Memory,
    to: usize,
    from: usize,
    length: usize,
    done: usize,
) -> Result<u16, Trap> {
    memory.check(to.max(from) as u64, length as u64)?;
    let left = length.saturating_sub(done);
    if left == 0 {
        return Ok(0);
    }
    let (start, step) = if to <= from {
        let room = |address: usize| CHUNK_BYTES - (address + done) % CHUNK_BYTES;
        (done, left.min(room(to)).min(room(from)))
    } else {
        let room = |address: usize| (address + left - 1) % CHUNK_BYTES + 1;
        let step = left.min(room(to)).min(room(from));
        (left - step, step)
    };
    memory.copy_step(to + start, from + start, step)?;
    Ok(step as u16)
}

#[inline(never)]
fn fill(memory: &mut Memory, to: usize, byte: u8, length: usize, done: usize) -> Result<u16, Trap> {
    memory.check(to as u64, length as u64)?;
    match length.saturating_sub(done) {
        0 => Ok(0),
        left => Ok(memory.fill_step(to + done, byte, left)? as u16),
    }
}

pub(super) const fn register_all(handlers: &mut Handlers) {
    macro_rules! each {
        ($handler:ident $forms:tt $($access:ident)*) => { $(each!(@ $handler $access $forms);)* };
        (@ $handler:ident $access:ident [$($form:ident)*]) => {
            $(register::<$handler<$access, { form::$form }>>(handlers);)*
        };
    }
    each!(Load [SLOTS ACC] Load8 Load16 Load32 Load64 LoadWrapping);
    each!(Load [SLOTS ACC] I32Load8S I32Load16S I64Load8S I64Load16S I64Load32S);
    each!(Store [SLOTS ACC ACC_VALUE] Store8 Store16 Store32 Store64 StoreWrapping);
    register::<MemorySize>(handlers);
    register::<Bulk<{ op::MEMORY_COPY }>>(handlers);
    register::<Bulk<{ op::MEMORY_FILL }>>(handlers);
}
