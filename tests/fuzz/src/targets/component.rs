//! Components: they are refused with a printable message, or joined into the same module each time.

use std::sync::LazyLock;

/// Has what the sample needs. The real adapter takes another compiler.
const ADAPTER: &str = r#"(module
    (import "joiner" "instantiate" (func)) (import "joiner" "reset" (func))
    (import "joiner" "run" (func (result i32))) (import "joiner" "handle" (func (param i32 i32)))
    (import "joiner" "realloc" (func (param i32 i32 i32 i32) (result i32)))
    (memory 1) (table funcref (elem 0 1 2 3 4))
    (func (export "adapter#run") (export "adapter#serve"))
    (func (export "adapter#memory.size") (result i32) unreachable)
    (func (export "adapter#memory.grow") (param i32) (result i32) unreachable)
    (func (export "adapter#resource.drop") (export "wasi:cli/exit#exit-with-code")
        (export "wasi:cli/environment#initial-cwd") (param i32)))"#;

const SAMPLE: &str = include_str!("../../../../scripts/component/tests/components/linked.wat");

static BINARIES: LazyLock<[Vec<u8>; 2]> = LazyLock::new(|| {
    let [adapter, sample] = [ADAPTER, SAMPLE].map(|text| {
        let buffer = wast::parser::ParseBuffer::new(text).unwrap();
        wast::parser::parse::<wast::Wat>(&buffer).unwrap().encode().unwrap()
    });
    component::join(&sample, &adapter).unwrap();
    [adapter, sample]
});

/// The input is a component, or a few changes to the sample.
pub(super) fn run(bytes: &[u8]) {
    let [adapter, sample] = &*BINARIES;
    let mut binary = bytes.to_vec();
    if !component::is_component(bytes) {
        binary.clone_from(sample);
        for &[low, high, value] in bytes.as_chunks().0.iter().take(1 + bytes.len() % 3) {
            // Most bytes that matter are small indices.
            let value = if bytes.len().is_multiple_of(2) { value % 4 } else { value };
            binary[usize::from(u16::from_le_bytes([low, high])) % sample.len()] = value;
        }
    }
    match component::join(&binary, adapter) {
        Ok(module) => assert_eq!(module, component::join(&binary, adapter).unwrap()),
        Err(error) => assert!(!format!("{error:#}").contains(char::is_control)),
    }
}
