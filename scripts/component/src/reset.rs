//! Puts a guest that is not made for many requests back into its initial state.

use wasm_encoder::Instruction;

use crate::joined::{Instructions, Joined};

/// Engines that count on a new instance for each request: text that occurs in their data, and by how many
/// pages they may grow before they are reset.
const ENGINES: [(&str, u32); 2] = [
    // StarlingMonkey, for JavaScript, fails on a second request.
    ("FetchEvent#respondWith", 0),
    // componentize-py leaks about the size of the body with each request.
    ("componentize_py_runtime", 256),
];

impl Joined<'_> {
    fn guest_data(&self) -> impl Iterator<Item = &[u8]> {
        let segments = self.data[self.instances[0].data.len()..].iter();
        segments.filter_map(|(address, bytes)| address.map(|_| &**bytes))
    }

    /// The growth in pages at which the guest is reset, if it needs that.
    pub(crate) fn reset_pages(&self) -> Option<u32> {
        ENGINES.into_iter().find_map(|(marker, pages)| {
            let finder = memchr::memmem::Finder::new(marker);
            self.guest_data().any(|bytes| finder.find(bytes).is_some()).then_some(pages)
        })
    }

    /// Code that restores the guest's globals, and starts it again. Those engines do not change their tables.
    pub(crate) fn reset(&mut self) -> Instructions {
        let mut code = Vec::new();
        for &index in self.instances[1..].iter().flat_map(|it| &it.globals) {
            let (ty, value) = &self.globals[index as usize];
            if ty.mutable {
                code.extend([value.clone(), Instruction::GlobalSet(index)]);
            }
        }
        self.startup
            .retain(|it| !matches!(it, Instruction::DataDrop(_) | Instruction::ElemDrop(_)));
        code.extend(self.startup.iter().cloned());
        code
    }
}
