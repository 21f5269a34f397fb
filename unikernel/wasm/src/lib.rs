//! A WebAssembly runtime whose complete state is plain data, so that a program can be paused at any
//! instruction, hashed, sent to another machine and resumed there.
//!
//! It runs WebAssembly 2.0, plus tail calls, exceptions and extended constants. It has no clock, does no I/O
//! and never calls its embedder, and each call does a bounded amount of work.
//!
//! - A [`Translator`] validates a binary piece by piece and produces a [`Module`], which instances share.
//! - An [`Instance`] runs for a given amount of fuel, and [stops](Stop) when it calls an import.
//! - [`Instance::take_chunk`] and [`Instance::save_state`] produce a snapshot, and a [`Restorer`] checks it.
//! - With a [`CodeCache`], instances compile their hot functions, which changes nothing but their speed.
//!
//! ```
//! use std::sync::Arc;
//! use wasm::{Instance, Limits, Module, Stop, Value};
//!
//! // (func (export "f") (result i32) i32.const 7)
//! let binary = b"\0asm\x01\0\0\0\x01\x05\x01\x60\0\x01\x7f\x03\x02\x01\0\x07\x05\x01\x01f\0\0\
//!                \x0a\x06\x01\x04\0\x41\x07\x0b";
//! let module = Arc::new(Module::translate(binary, &Limits::default())?);
//! let mut instance = Instance::new(module.clone(), Limits::default())?;
//! assert_eq!(instance.run(1_000), Stop::Returned); // Segments and the start function.
//! instance.call(module.exported_function("f").unwrap(), &[])?;
//! assert_eq!(instance.run(1_000), Stop::Returned);
//! assert!(instance.results().eq([Value::I32(7)]));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
#![cfg_attr(not(test), no_std)]
#![deny(unsafe_code)]

extern crate alloc;

mod array;
mod code;
mod compile;
mod error;
mod exceptions;
mod fuel;
mod heap;
mod instance;
mod interpreter;
mod limits;
mod memory;
mod module;
mod native;
mod snapshot;
mod translate;
mod trap;
mod types;

pub use error::{Problem, Proposal, TranslateError};
pub use fuel::FUEL_OVERDRAFT_MAX;
pub use instance::{CallError, Extern, Instance, InstantiateError, LinkedModule, StackFrame, Stop};
pub use limits::Limits;
pub use memory::{CHUNK_BYTES, Chunks, INITIAL_DATA_END, Memory, PAGE_BYTES, chunk_checksum};
pub use module::{Export, FILES_SECTION, Import, Module};
pub use native::{CodeBudget, CodeCache};
pub use snapshot::{Restorer, SnapshotError};
pub use translate::Translator;
pub use trap::Trap;
pub use types::{Bounds, ExternKind, ExternType, FuncType, GlobalType, TableType, ValType, Value};
