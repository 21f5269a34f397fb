//! Puts a guest that is not made for many requests back into its initial state.

use wasm_encoder::Instruction;

use crate::joined::{Global, Instructions, Joined};

/// An engine that counts on a new instance for each request.
struct Engine {
    /// Text that occurs in its data.
    marker: &'static str,
    /// By how many pages it may grow before it is reset.
    growth_pages: u32,
}

const ENGINES: [Engine; 2] = [
    // StarlingMonkey, for JavaScript, fails on a second request.
    Engine { marker: "FetchEvent#respondWith", growth_pages: 0 },
    // componentize-py leaks about the size of the body with each request.
    Engine { marker: "componentize_py_runtime", growth_pages: 256 },
];

impl Joined<'_> {
    /// Whether a text occurs in the guest's initial memory.
    pub(crate) fn mentions(&self, text: &str) -> bool {
        let finder = memchr::memmem::Finder::new(text);
        let mut segments = self.data[self.instances[0].data.len()..].iter();
        segments.any(|it| it.address.is_some() && finder.find(&it.bytes).is_some())
    }

    /// The growth in pages at which the guest is reset, if it needs that.
    pub(crate) fn reset_pages(&self) -> Option<u32> {
        ENGINES.into_iter().find(|it| self.mentions(it.marker)).map(|it| it.growth_pages)
    }

    /// Code that restores the guest's globals, and starts it again. Those engines do not change their tables.
    pub(crate) fn reset(&mut self) -> Instructions {
        let mut code = Vec::new();
        for &index in self.instances[1..].iter().flat_map(|it| &it.globals) {
            let Global { ty, initial } = &self.globals[index as usize];
            if ty.mutable {
                code.extend([initial.clone(), Instruction::GlobalSet(index)]);
            }
        }
        self.startup
            .retain(|it| !matches!(it, Instruction::DataDrop(_) | Instruction::ElemDrop(_)));
        code.extend(self.startup.iter().cloned());
        code
    }
}
