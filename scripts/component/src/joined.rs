//! The module that is being built.
//!
//! A function has an ID from its definition on, and gets its index when something that is kept refers to it.
//! So unreachable functions are left out.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use anyhow::{Result, ensure};
use wasm_encoder::{
    CodeSection, ConstExpr, DataCountSection, DataSection, ElementSection, Elements, ExportKind,
    ExportSection, FunctionSection, GlobalSection, GlobalType, ImportSection, Instruction,
    MemorySection, MemoryType, Module, NameMap, NameSection, TableSection, TagSection, TypeSection,
    ValType,
};
use wasmparser::FunctionBody;

use crate::code::{Sharing, rewrite};
use crate::instance::Spaces;

/// Maximum number of definitions in all instances together. It bounds the memory of a join.
const ITEMS_MAX: usize = 1_000_000;

pub(crate) type Instructions = Vec<Instruction<'static>>;

#[derive(Clone)]
pub(crate) enum Code<'a> {
    /// It is imported, or not defined yet.
    None,
    /// With the number of its instance.
    Body(usize, FunctionBody<'a>),
    /// Its calls name IDs.
    Generated(Instructions),
    /// Replaces each call.
    Inline(Instruction<'static>),
}

pub(crate) struct Function<'a> {
    pub(crate) ty: u32,
    pub(crate) name: &'a str,
    pub(crate) code: Code<'a>,
    index: Option<u32>,
}

#[derive(Default)]
pub(crate) struct Joined<'a> {
    types: TypeSection,
    type_indices: BTreeMap<(Vec<ValType>, Vec<ValType>), u32>,
    /// For each type.
    pub(crate) parameter_counts: Vec<u32>,
    pub(crate) imports: ImportSection,
    pub(crate) functions: Vec<Function<'a>>,
    /// The ID of each index.
    kept: Vec<u32>,
    /// The indices that code takes references to.
    pub(crate) referenced: BTreeSet<u32>,
    pub(crate) tables: TableSection,
    /// As the guest declares it.
    pub(crate) memory: Option<wasmparser::MemoryType>,
    pub(crate) tags: TagSection,
    /// With their initial values.
    pub(crate) globals: Vec<(GlobalType, Instruction<'static>)>,
    pub(crate) elements: ElementSection,
    /// With the addresses of the active ones.
    pub(crate) data: Vec<(Option<u32>, Cow<'a, [u8]>)>,
    /// The first is the adapter's.
    pub(crate) instances: Vec<Rc<Spaces>>,
    /// Calls the start functions, and applies the segments that come after one.
    pub(crate) startup: Instructions,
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

    /// Returns its ID.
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
        self.globals.push((ty, Instruction::I32Const(value as i32)));
        self.globals.len() as u32 - 1
    }

    pub(crate) fn encode(mut self, start: u32, pages: u32, sharing: &Sharing) -> Result<Vec<u8>> {
        let mut exports = ExportSection::new();
        exports.export("memory", ExportKind::Memory, 0);
        exports.export("_start", ExportKind::Func, self.keep(start));
        let (functions, code, names) = self.encode_functions(sharing)?;
        self.elements.declared(Elements::Functions(self.referenced.into_iter().collect()));
        let (mut memories, mut globals, mut data) =
            (MemorySection::new(), GlobalSection::new(), DataSection::new());
        memories.memory(MemoryType {
            minimum: pages.into(),
            maximum: None,
            memory64: false,
            shared: false,
            page_size_log2: None,
        });
        for (ty, value) in self.globals {
            globals.global(ty, &ConstExpr::extended([value]));
        }
        for (address, bytes) in self.data {
            match address {
                Some(it) => data.active(0, &ConstExpr::i32_const(it as i32), bytes.to_vec()),
                None => data.passive(bytes.to_vec()),
            };
        }
        let mut module = Module::new();
        module.section(&self.types).section(&self.imports).section(&functions);
        module.section(&self.tables).section(&memories);
        if !self.tags.is_empty() {
            module.section(&self.tags);
        }
        module.section(&globals).section(&exports).section(&self.elements);
        module.section(&DataCountSection { count: data.len() });
        module.section(&code).section(&data).section(&names);
        Ok(module.finish())
    }

    fn encode_functions(
        &mut self,
        sharing: &Sharing,
    ) -> Result<(FunctionSection, CodeSection, NameSection)> {
        let (mut functions, mut code) = (FunctionSection::new(), CodeSection::new());
        let (mut names, mut section, mut index) =
            (NameMap::new(), NameSection::new(), self.imports.len());
        // The list grows meanwhile.
        while let Some(&id) = self.kept.get(index as usize) {
            let Function { ty, name, .. } = *self.function(id);
            functions.function(ty);
            code.raw(&rewrite(self, id, sharing)?);
            if !name.is_empty() {
                names.append(index, name);
            }
            index += 1;
        }
        section.functions(&names);
        Ok((functions, code, section))
    }
}
