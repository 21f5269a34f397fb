//! A module that is known to be a WASI command.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use wasm::{ExternType, FuncType, Module};

use crate::calls::{FUNCTIONS, Function};
use crate::files::{Image, ImageError};

/// The module from which a program imports.
pub(crate) const INTERFACE: &str = "wasi_snapshot_preview1";

/// A module with resolved imports, and its files. It is immutable: share it among processes in an `Arc`.
pub struct Program {
    pub(crate) image: Image,
    /// For each import, its index in `FUNCTIONS`.
    imports: Vec<u8>,
    pub(crate) start: u32,
}

/// Why a module is not a program.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ProgramError {
    /// It exports no function `_start` without parameters and results.
    #[error(
        "the module exports no function '_start' without parameters and results: \
         build it as a program, not as a library"
    )]
    NoStart,
    /// It exports no memory named `memory`.
    #[error("the module exports no memory named 'memory': link it with --export-memory")]
    NoMemory,
    /// It imports something that is not a function of WASI preview 1.
    #[error(
        "the module imports '{}' from '{}', but only the functions of {INTERFACE} exist: {}",
        // The module chooses the names, and they end up on terminals.
        name.escape_debug(),
        module.escape_debug(),
        remedy(module, name)
    )]
    UnknownImport {
        /// The first part of its name.
        module: String,
        /// The second part.
        name: String,
    },
    /// It imports this function with another type.
    #[error("the module imports '{0}' with a wrong type: declare it as WASI preview 1 does")]
    WrongSignature(&'static str),
    /// Its files are malformed.
    #[error(transparent)]
    Files(ImageError),
}

/// What to do about an unknown import, whose name often shows for what the module was built.
fn remedy(module: &str, name: &str) -> &'static str {
    let is_emscripten = ["emscripten_", "_emscripten_", "__syscall_", "invoke_", "_abort_js"]
        .iter()
        .any(|prefix| name.starts_with(prefix));
    match (module, name) {
        ("go" | "gojs", _) => "build it with GOOS=wasip1 (Go 1.21 or later) instead of GOOS=js",
        // That is all that the optimiser leaves of the name.
        _ if is_emscripten || module == "a" => {
            "it needs Emscripten's JavaScript; build it with wasi-sdk, or with -sSTANDALONE_WASM"
        }
        _ if name.starts_with("__wb") => "build it for wasm32-wasip1, without wasm-bindgen",
        ("rb-js-abi-host" | "canonical_abi", _) => "use a build that needs no JavaScript host",
        ("env", "abort" | "seed" | "console.log") => {
            "build it for wasm32-wasip1; AssemblyScript needs @assemblyscript/wasi-shim"
        }
        ("env", "memory") | ("wasi", "thread-spawn") => {
            "build it without threads and --import-memory"
        }
        (INTERFACE, _) if name.starts_with("sock_") => "accept on descriptor 3, and open /net/NAME",
        _ if module.starts_with("wasi:") => {
            "make a component of it with 'wasm-tools component new'"
        }
        _ => "build it for wasm32-wasip1, and link all libraries that it uses",
    }
}

impl Program {
    /// Checks a module. This takes time in proportion to the number of its imports, exports and files.
    ///
    /// # Errors
    /// If it cannot run here.
    pub fn new(module: Arc<Module>) -> Result<Program, ProgramError> {
        let mut imports = Vec::with_capacity(module.imports().len());
        for import in module.imports() {
            let index = FUNCTIONS.iter().position(|function| function.name == import.name);
            let Some(index) = index.filter(|it| import.module == FUNCTIONS[*it].module) else {
                let (module, name) = (import.module.into(), import.name.into());
                return Err(ProgramError::UnknownImport { module, name });
            };
            if !matches!(import.ty, ExternType::Function(ty) if FUNCTIONS[index].has_type(ty)) {
                return Err(ProgramError::WrongSignature(FUNCTIONS[index].name));
            }
            imports.push(index as u8);
        }
        let is_plain =
            |it: &u32| module.function_type(*it) == Some(FuncType { params: &[], results: &[] });
        let start = module.exported_function("_start").filter(is_plain);
        let start = start.ok_or(ProgramError::NoStart)?;
        if !module.exports().any(|it| it.name == "memory" && matches!(it.ty, ExternType::Memory(_)))
        {
            return Err(ProgramError::NoMemory);
        }
        Ok(Program { image: Image::new(module).map_err(ProgramError::Files)?, imports, start })
    }

    /// Its module, whose digest also covers the files.
    pub fn module(&self) -> &Arc<Module> {
        &self.image.module
    }

    pub(crate) fn function(&self, import: u32) -> &'static Function {
        &FUNCTIONS[usize::from(self.imports[import as usize])]
    }
}

impl fmt::Debug for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Program({:?})", self.module())
    }
}
