//! Limits of the WebAssembly runtime: what a module may contain, and the defaults for an instance.

/// Maximum size of a module.
pub const WASM_MODULE_MAX_BYTES: usize = 128 * 1_024 * 1_024;

/// Default for the heap memory of a translated module, including what is needed only during translation.
pub const WASM_TRANSLATED_DEFAULT_BYTES: usize = 256 * 1_024 * 1_024;

/// Maximum number of functions, including imports.
pub const WASM_FUNCTIONS_MAX: usize = 250_000;

/// Maximum number of types, imports, exports, globals, tags and element segments, each.
pub const WASM_ITEMS_MAX: usize = 16_384;

/// Maximum number of data segments. Go's linker and Wizer emit up to 100,000 for one module.
pub const WASM_DATA_SEGMENTS_MAX: usize = 250_000;

/// Maximum number of instructions in a constant expression.
pub const WASM_CONSTANT_INSTRUCTIONS_MAX: usize = 64;

/// Maximum number of tables.
pub const WASM_TABLES_MAX: usize = 100;

/// Maximum number of parameters of a function or block, and of its results. Here and in the next two, a
/// vector counts twice.
pub const WASM_ARITY_MAX: usize = 200;

/// Maximum number of locals of a function, including parameters.
pub const WASM_LOCALS_MAX: usize = 50_000;

/// Maximum height of the operand stack within one function.
pub const WASM_OPERANDS_MAX: usize = 15_000;

/// Maximum nesting of blocks. A `switch` nests one block for each case.
pub const WASM_NESTING_MAX: usize = 65_536;

/// Maximum length of the name of an import, an export or a custom section.
pub const WASM_NAME_MAX_BYTES: usize = 1_024;

/// Function names in stack traces are cut to this length.
pub const WASM_FUNCTION_NAME_MAX_BYTES: usize = 128;

/// Default for the size to which an instance's memory may grow.
pub const WASM_MEMORY_DEFAULT_BYTES: u64 = 64 * 1_024 * 1_024;

/// Default for the part of its memory that an instance may write.
pub const WASM_TOUCHED_DEFAULT_BYTES: u64 = 16 * 1_024 * 1_024;

/// Default for the locals and operands of all active calls of an instance.
pub const WASM_STACK_DEFAULT_BYTES: u32 = 512 * 1_024;

/// Default for the number of active calls of an instance.
pub const WASM_CALL_DEPTH_DEFAULT: u32 = 10_000;

/// Default for the number of elements in all tables of an instance.
pub const WASM_TABLE_ELEMENTS_DEFAULT: u32 = 1 << 20;
