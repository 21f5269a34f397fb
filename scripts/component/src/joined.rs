//! The module that is being built.
//!
//! A function has an ID from its definition on, and gets its index when something that is kept refers to it.
//! So unreachable functions are left out.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use anyhow::{Result, ensure};
use wasm_encoder::{
    ElementSection, GlobalType, ImportSection, Instruction, TableSection, TagSection, TypeSection,
    ValType,
};
use wasmparser::FunctionBody;

/// Maximum number of definitions in all instances together. It bounds the memory of a join.
const ITEMS_MAX: usize = 1_000_000;

pub(crate) type Instructions = Vec<Instruction<'static>>;

#[derive(Clone)]
pub(crate) enum Code<'a> {
    /// The function is imported, or not defined yet.
    None,
    /// The body in the module of the instance with this number.
    Body { instance: usize, body: FunctionBody<'a> },
    /// Instructions whose calls name IDs.
    Generated(Instructions),
    /// An instruction that replaces each call.
    Inline(Instruction<'static>),
}

pub(crate) struct Function<'a> {
    pub(crate) ty: u32,
    pub(crate) name: &'a str,
    pub(crate) code: Code<'a>,
    index: Option<u32>,
}

/// What the indices of an instance stand for in the joined module.
#[derive(Default)]
pub(crate) struct Spaces {
    pub(crate) types: Vec<u32>,
    pub(crate) functions: Vec<u32>,
    pub(crate) tables: Vec<u32>,
    pub(crate) tags: Vec<u32>,
    pub(crate) globals: Vec<u32>,
    pub(crate) elements: Vec<u32>,
    pub(crate) data: Vec<u32>,
}

#[derive(Clone)]
pub(crate) struct Global {
    pub(crate) ty: GlobalType,
    /// The instruction that gives its initial value.
    pub(crate) initial: Instruction<'static>,
}

pub(crate) struct DataSegment<'a> {
    /// Where an active segment is loaded. A passive one has no address.
    pub(crate) address: Option<u32>,
    pub(crate) bytes: Cow<'a, [u8]>,
}

#[derive(Default)]
pub(crate) struct Joined<'a> {
    pub(crate) types: TypeSection,
    type_indices: BTreeMap<(Vec<ValType>, Vec<ValType>), u32>,
    /// The number of parameters of each type.
    pub(crate) parameter_counts: Vec<u32>,
    pub(crate) imports: ImportSection,
    pub(crate) functions: Vec<Function<'a>>,
    /// The ID of each index.
    pub(crate) kept: Vec<u32>,
    /// The indices that code takes references to.
    pub(crate) referenced: BTreeSet<u32>,
    pub(crate) tables: TableSection,
    /// The memory as the guest declares it.
    pub(crate) memory: Option<wasmparser::MemoryType>,
    pub(crate) tags: TagSection,
    pub(crate) globals: Vec<Global>,
    pub(crate) elements: ElementSection,
    pub(crate) data: Vec<DataSegment<'a>>,
    /// Invariant: the first instance is the adapter's.
    pub(crate) instances: Vec<Rc<Spaces>>,
    /// Calls the start functions, and applies the segments that come after one.
    pub(crate) startup: Instructions,
    /// Whether the guest imports `wasi:keyvalue`, or has a path in `/kv` among its data.
    pub(crate) uses_store: bool,
    item_count: usize,
}

impl<'a> Joined<'a> {
    pub(crate) fn count_items(&mut self, count: u32) -> Result<()> {
        self.item_count += count as usize;
        ensure!(
            self.item_count <= ITEMS_MAX,
            "the component has more than {ITEMS_MAX} definitions"
        );
        Ok(())
    }

    pub(crate) fn add_type(&mut self, parameters: Vec<ValType>, results: Vec<ValType>) -> u32 {
        *self.type_indices.entry((parameters, results)).or_insert_with_key(
            |(parameters, results)| {
                self.types.ty().function(parameters.clone(), results.clone());
                self.parameter_counts.push(parameters.len() as u32);
                self.types.len() - 1
            },
        )
    }

    /// The type with this many parameters and results of type `i32`.
    pub(crate) fn plain_type(&mut self, parameters: usize, results: usize) -> u32 {
        self.add_type(vec![ValType::I32; parameters], vec![ValType::I32; results])
    }

    /// Adds a function, and returns its ID.
    pub(crate) fn add_function(&mut self, ty: u32, name: &'a str, code: Code<'a>) -> u32 {
        self.functions.push(Function { ty, name, code, index: None });
        self.functions.len() as u32 - 1
    }

    pub(crate) fn function(&mut self, id: u32) -> &mut Function<'a> {
        &mut self.functions[id as usize]
    }

    /// Returns the index of a function.
    pub(crate) fn keep(&mut self, id: u32) -> u32 {
        *self.functions[id as usize].index.get_or_insert_with(|| {
            self.kept.push(id);
            self.kept.len() as u32 - 1
        })
    }

    pub(crate) fn add_variable(&mut self, value: u32) -> u32 {
        let ty = GlobalType { val_type: ValType::I32, mutable: true, shared: false };
        self.globals.push(Global { ty, initial: Instruction::I32Const(value as i32) });
        self.globals.len() as u32 - 1
    }
}
