//! The limits that an embedder chooses. The fixed ones are in [`base::limits`].

use base::limits::{
    WASM_CALL_DEPTH_DEFAULT, WASM_MEMORY_DEFAULT_BYTES, WASM_MODULE_MAX_BYTES,
    WASM_STACK_DEFAULT_BYTES, WASM_TABLE_ELEMENTS_DEFAULT, WASM_TOUCHED_DEFAULT_BYTES,
    WASM_TRANSLATED_DEFAULT_BYTES,
};

/// Bounds on every allocation whose size a module controls. The first two apply to translation, the others
/// to an instance.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// Size of the binary.
    pub module_bytes: usize,
    /// Heap memory of the translated module, including what is needed only during translation.
    pub translated_bytes: usize,
    /// Size of the memory: beyond it, `memory.grow` returns -1. The table of chunks takes about 1/400 of it.
    pub memory_bytes: u64,
    /// Total size of the chunks that have been written: beyond it, a write traps.
    pub touched_bytes: u64,
    /// Locals and operands of all active calls, at 8 bytes each: beyond it, a call traps. Exceptions may
    /// take as much again.
    pub stack_bytes: u32,
    /// Number of active calls, which take 8 bytes each: beyond it, a call traps.
    pub call_depth: u32,
    /// Elements of all tables, which take up to 8 bytes each: beyond it, `table.grow` returns -1.
    pub table_elements: u32,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            module_bytes: WASM_MODULE_MAX_BYTES,
            translated_bytes: WASM_TRANSLATED_DEFAULT_BYTES,
            memory_bytes: WASM_MEMORY_DEFAULT_BYTES,
            touched_bytes: WASM_TOUCHED_DEFAULT_BYTES,
            stack_bytes: WASM_STACK_DEFAULT_BYTES,
            call_depth: WASM_CALL_DEPTH_DEFAULT,
            table_elements: WASM_TABLE_ELEMENTS_DEFAULT,
        }
    }
}
