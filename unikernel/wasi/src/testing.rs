//! A program that makes the calls that a test or a fuzzer puts into its memory.
//!
//! ```text
//! 0    the number of the function to call plus 1, or 0 while it idles in a loop
//! 4    the error number of the last call
//! 8    the arguments, 8 bytes each
//! ```

mod store;

use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use base::Instant;
pub use store::Store;
use wasm::{Chunks, Module};

use crate::calls::FUNCTIONS;
use crate::files::write_leb128;
use crate::{Limits, Process, Program, Restorer};

/// The size of the puppet's memory.
pub const MEMORY_BYTES: u64 = 8 * wasm::PAGE_BYTES;

/// The name of each function, and a letter for each of its parameters: `i` and `I` are integers of 32 and 64
/// bits, and a digit is the address of a result with that many bytes.
pub fn functions() -> impl ExactSizeIterator<Item = (&'static str, &'static [u8])> {
    FUNCTIONS.iter().map(|function| (function.name, function.parameters))
}

/// The binary of the puppet, which imports every function.
pub fn puppet_binary() -> Vec<u8> {
    let count = FUNCTIONS.len() as u8;
    let mut types = vec![count + 1];
    let mut imports = vec![count];
    // No locals; loop; repeat while the word at 0 is 0.
    let mut body = vec![0, 0x03, 0x40, 0x41, 0, 0x28, 2, 0, 0x45, 0x0d, 0];
    for (function, index) in FUNCTIONS.iter().zip(0..) {
        types.extend([0x60, function.parameters.len() as u8]);
        // If the word at 0 selects it: the address for the error number, and then the arguments.
        body.extend([0x41, 0, 0x28, 2, 0, 0x41, index + 1, 0x46, 0x04, 0x40, 0x41, 4]);
        for (letter, position) in function.parameters.iter().zip(1..) {
            types.push(if *letter == b'I' { 0x7e } else { 0x7f });
            body.extend([0x41, 0, if *letter == b'I' { 0x29 } else { 0x28 }, 2, 8 * position]);
        }
        types.extend(if function.returns() { &[1, 0x7f][..] } else { &[0] });
        body.extend([0x10, index]);
        body.extend(if function.returns() { &[0x36, 2, 0, 0x0b][..] } else { &[0x00, 0x0b] });
        append_sized(&mut imports, function.module.as_bytes());
        append_sized(&mut imports, function.name.as_bytes());
        imports.extend([0, index]);
    }
    types.extend([0x60, 0, 0]);
    // Clear the word at 0, and repeat.
    body.extend([0x41, 0, 0x41, 0, 0x36, 2, 0, 0x0c, 0, 0x0b, 0x0b]);
    let mut code = vec![1];
    append_sized(&mut code, &body);
    let memory = [1, 0, (MEMORY_BYTES / wasm::PAGE_BYTES) as u8];
    let exports = [b"\x02\x06memory\x02\0\x06_start\0", &[count][..]].concat();
    binary(&[
        (1, &types),
        (2, &imports),
        (3, &[1, count]),
        (5, &memory),
        (7, &exports),
        (10, &code),
    ])
}

/// A binary with these sections, each given as its ID and its contents.
pub fn binary(sections: &[(u8, &[u8])]) -> Vec<u8> {
    let mut binary = b"\0asm\x01\0\0\0".to_vec();
    for (id, contents) in sections {
        binary.push(*id);
        append_sized(&mut binary, contents);
    }
    binary
}

fn append_sized(bytes: &mut Vec<u8>, contents: &[u8]) {
    write_leb128(bytes, contents.len());
    bytes.extend_from_slice(contents);
}

/// The program of a binary, which must be valid.
pub fn program(binary: &[u8]) -> Arc<Program> {
    let module = Module::translate(binary, &wasm::Limits::default()).unwrap();
    Arc::new(Program::new(Arc::new(module)).unwrap())
}

/// Writes to the memory of a process.
pub fn poke(process: &mut Process, address: u64, bytes: &[u8]) {
    process.workers[process.current].instance.memory_mut().write(address as u32, bytes).unwrap();
}

/// Reads from the memory of a process.
pub fn peek(process: &Process, address: u64, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    process.worker().instance.memory().read(address as u32, &mut bytes).unwrap();
    bytes
}

/// Tells an idle puppet to call a function when it runs next.
pub fn begin(puppet: &mut Process, name: &str, arguments: &[u64]) {
    let index = FUNCTIONS.iter().position(|function| function.name == name).unwrap();
    let words = [index as u64 + 1].into_iter().chain(arguments.iter().copied());
    poke(puppet, 0, &words.flat_map(u64::to_le_bytes).collect::<Vec<_>>());
}

/// The error number of the puppet's last call, or `None` until that has returned.
pub fn errno(puppet: &Process) -> Option<u8> {
    let bytes = peek(puppet, 0, 5);
    (bytes[0] == 0).then_some(bytes[4])
}

/// A restorer that has all chunks of a process.
pub fn restorer_with_chunks(process: &mut Process, limits: Limits) -> Restorer {
    let mut restorer = Restorer::new(process.program.clone(), limits).unwrap();
    send_chunks(process, Chunks::All, &mut restorer);
    restorer
}

/// Sends the selected chunks to a restorer, and returns their number.
pub fn send_chunks(process: &mut Process, which: Chunks, restorer: &mut Restorer) -> usize {
    let (mut from, mut count) = (0, 0);
    while let Some((index, bytes)) = process.take_chunk(which, from) {
        restorer.put_chunk(index, bytes).unwrap();
        from = index + 1;
        count += 1;
    }
    count
}

/// A copy of a process, made from a snapshot.
pub fn migrate(process: &mut Process, limits: Limits, now: Instant) -> Process {
    restorer_with_chunks(process, limits).finish(&process.save_state(now).unwrap(), now).unwrap()
}

/// The seed of a process's random bytes.
pub fn seed(process: &Process) -> [u8; 32] {
    process.system.random.seed
}

/// The owner's time at which a process has this age, which it must not have reached yet.
pub fn time_at_age(process: &Process, age: base::Duration) -> Instant {
    process.system.clock.after(age.as_nanos() - process.system.clock.monotonic)
}

/// Sets the times of all files to 0, to compare processes that have run at different times.
pub fn clear_file_times(process: &mut Process) {
    process.system.files.clear_times();
}
