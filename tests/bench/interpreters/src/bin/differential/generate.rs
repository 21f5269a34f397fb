//! Random modules.

use arbitrary::Unstructured;
use base::Prng;
use wasm::{ExternType, Limits, Module};

/// Calls and turns of loops after which a generated module traps.
const STEPS: u32 = 300;

/// A valid module that ends, and imports only functions.
pub fn module(prng: &mut Prng, has_exceptions: bool) -> Vec<u8> {
    loop {
        let config = config(prng, has_exceptions);
        let length = 1 << prng.between(6, 11);
        let noise: Vec<_> = (0..length).flat_map(|_| prng.next_u64().to_le_bytes()).collect();
        let Ok(mut module) = wasm_smith::Module::new(config, &mut Unstructured::new(&noise)) else {
            continue;
        };
        module.ensure_termination(STEPS).unwrap();
        let mut binary = module.to_bytes();
        if prng.chance(1, 4) {
            binary = with_more_locals(&binary, prng);
        }
        if prng.chance(1, 4) {
            binary.splice(8..8, *b"\0\x0b\x0ago:buildid");
        }
        // If it is rejected, the comparison reports that.
        let imports_functions = |module: Module| {
            module.imports().all(|import| matches!(import.ty, ExternType::Function(_)))
        };
        if Module::translate(&binary, &Limits::default()).map_or(true, imports_functions) {
            return binary;
        }
    }
}

fn config(prng: &mut Prng, has_exceptions: bool) -> wasm_smith::Config {
    wasm_smith::Config {
        compact_imports_enabled: false,
        exceptions_enabled: has_exceptions,
        gc_enabled: false,
        memory64_enabled: false,
        relaxed_simd_enabled: false,
        simd_enabled: prng.chance(1, 2),
        threads_enabled: false,
        wide_arithmetic_enabled: false,
        export_everything: true,
        // Otherwise most functions trap after a few instructions.
        disallow_traps: prng.chance(2, 3),
        allow_floats: prng.chance(2, 3),
        max_imports: prng.below(3) as usize,
        min_types: 1,
        max_types: 8,
        min_funcs: 1,
        max_funcs: 8,
        max_globals: 8,
        min_memories: prng.below(2) as u32,
        max_memory32_bytes: 3 << 16,
        memory_max_size_required: true,
        max_tables: 3,
        max_table_elements: 600,
        table_max_size_required: true,
        max_data_segments: prng.below(4) as usize,
        max_element_segments: prng.below(4) as usize,
        max_instructions: 1 << prng.between(5, 11),
        min_uleb_size: if prng.chance(1, 16) { 3 } else { 1 },
        ..wasm_smith::Config::default()
    }
}

/// Adds unused locals to each function, so that its operands lie around the end of the 256 nearest slots.
fn with_more_locals(binary: &[u8], prng: &mut Prng) -> Vec<u8> {
    let (mut result, mut rest) = (binary[..8].to_vec(), &binary[8..]);
    while let Some(&id) = rest.split_off_first() {
        let mut section = take_sized(&mut rest);
        result.push(id);
        if id != 10 {
            put_sized(&mut result, section);
            continue;
        }
        let mut code = number(take_number(&mut section));
        while !section.is_empty() {
            let mut body = take_sized(&mut section);
            let (groups, mut locals) = (take_number(&mut body), 0);
            let mut grown = number(groups + 1);
            for _ in 0..groups {
                let count = take_number(&mut body);
                locals += count;
                grown.extend(number(count).iter().chain(body.split_off_first()));
            }
            grown.extend(number((prng.between(225, 255) as usize).saturating_sub(locals)));
            put_sized(&mut code, &[&grown, &[0x7f][..], body].concat());
        }
        put_sized(&mut result, &code);
    }
    result
}

fn take_number(bytes: &mut &[u8]) -> usize {
    let length = bytes.iter().position(|byte| byte & 0x80 == 0).unwrap() + 1;
    let digits = bytes.split_off(..length).unwrap();
    digits.iter().rev().fold(0, |value, byte| value << 7 | usize::from(byte & 0x7f))
}

fn take_sized<'a>(bytes: &mut &'a [u8]) -> &'a [u8] {
    let size = take_number(bytes);
    bytes.split_off(..size).unwrap()
}

/// LEB128, always in five bytes.
fn number(value: usize) -> Vec<u8> {
    (0..5).map(|index| (value >> (7 * index)) as u8 & 0x7f | u8::from(index < 4) << 7).collect()
}

fn put_sized(bytes: &mut Vec<u8>, contents: &[u8]) {
    bytes.extend(number(contents.len()).iter().chain(contents));
}
