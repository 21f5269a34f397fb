//! Encodes the joined module.

use anyhow::Result;
use wasm_encoder::{
    CodeSection, ConstExpr, CustomSection, DataCountSection, DataSection, Elements, ExportKind,
    ExportSection, FunctionSection, GlobalSection, MemorySection, MemoryType, Module, NameMap,
    NameSection,
};

use crate::STORE_SECTION;
use crate::code::{Sharing, rewrite};
use crate::joined::{DataSegment, Function, Global, Joined};

/// The sections that have an item for each function that is kept.
struct FunctionSections {
    functions: FunctionSection,
    code: CodeSection,
    names: NameSection,
}

impl Joined<'_> {
    /// The binary of the module, which starts at the function with the ID `start` and has `pages` of memory.
    pub(crate) fn encode(mut self, start: u32, pages: u32, sharing: &Sharing) -> Result<Vec<u8>> {
        let mut exports = ExportSection::new();
        exports.export("memory", ExportKind::Memory, 0);
        exports.export("_start", ExportKind::Func, self.keep(start));
        let FunctionSections { functions, code, names } = self.encode_functions(sharing)?;
        self.elements.declared(Elements::Functions(self.referenced.into_iter().collect()));
        let mut memories = MemorySection::new();
        let mut globals = GlobalSection::new();
        let mut data = DataSection::new();
        memories.memory(MemoryType {
            minimum: pages.into(),
            maximum: None,
            memory64: false,
            shared: false,
            page_size_log2: None,
        });
        for Global { ty, initial } in self.globals {
            globals.global(ty, &ConstExpr::extended([initial]));
        }
        for DataSegment { address, bytes } in self.data {
            match address {
                Some(it) => data.active(0, &ConstExpr::i32_const(it as i32), bytes.to_vec()),
                None => data.passive(bytes.to_vec()),
            };
        }
        let mut module = Module::new();
        if self.uses_store {
            module.section(&CustomSection { name: STORE_SECTION.into(), data: [][..].into() });
        }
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

    fn encode_functions(&mut self, sharing: &Sharing) -> Result<FunctionSections> {
        let mut functions = FunctionSection::new();
        let mut code = CodeSection::new();
        let mut names = NameMap::new();
        let mut section = NameSection::new();
        let mut index = self.imports.len();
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
        Ok(FunctionSections { functions, code, names: section })
    }
}
