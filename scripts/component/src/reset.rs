//! Puts a guest that is not made for many requests back into its initial state.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use wasm_encoder::Instruction::{self, I32Const};

use crate::joined::{Instructions, Joined};

/// Engines that count on a new instance for each request: text that occurs in their data, and by how many
/// pages they may grow before they are reset.
const ENGINES: [(&str, u32); 2] = [
    // StarlingMonkey, for JavaScript, fails on a second request.
    ("FetchEvent#respondWith", 0),
    // componentize-py leaks about the size of the body with each request.
    ("componentize_py_runtime", 256),
];

/// The unit in which nodes allocate memory. They skip those that have not changed.
const CHUNK_BYTES: usize = 4_096;
const COPY_MAX_BYTES: usize = 64 << 20;

impl Joined<'_> {
    fn guest_data(&self) -> impl Iterator<Item = (usize, &[u8])> {
        let segments = self.data[self.instances[0].data.len()..].iter();
        segments.filter_map(|(address, bytes)| Some(((*address)? as usize, &**bytes)))
    }

    /// The growth in pages at which the guest is reset, if it needs that.
    pub(crate) fn reset_pages(&self) -> Option<u32> {
        ENGINES.into_iter().find_map(|(marker, pages)| {
            let finder = memchr::memmem::Finder::new(marker);
            self.guest_data().any(|(_, bytes)| finder.find(bytes).is_some()).then_some(pages)
        })
    }

    /// Code that restores the guest's globals and its first pages, and starts it again. Those engines do not
    /// change their tables.
    pub(crate) fn reset(&mut self, pages: u32) -> Result<Instructions> {
        let (chunks, data_index) = (Vec::from_iter(self.initial_chunks()?), self.data.len() as u32);
        let (mut code, mut copy, mut end) = (Vec::new(), Vec::new(), 0);
        let mut emit = |operands: [usize; 3], instruction| {
            code.extend(operands.map(|it| I32Const(it as i32)).into_iter().chain([instruction]));
        };
        for run in chunks.chunk_by(|a, b| a.0 + 1 == b.0) {
            let (start, length) = (run[0].0 * CHUNK_BYTES, run.len() * CHUNK_BYTES);
            emit([end, 0, start - end], Instruction::MemoryFill(0));
            emit([start, copy.len(), length], Instruction::MemoryInit { mem: 0, data_index });
            run.iter().for_each(|(_, bytes)| copy.extend_from_slice(bytes));
            end = start + length;
        }
        emit([end, 0, ((pages as usize) << 16) - end], Instruction::MemoryFill(0));
        self.data.push((None, copy.into()));
        for &index in self.instances[1..].iter().flat_map(|it| &it.globals) {
            let (ty, value) = &self.globals[index as usize];
            if ty.mutable {
                code.extend([value.clone(), Instruction::GlobalSet(index)]);
            }
        }
        self.startup
            .retain(|it| !matches!(it, Instruction::DataDrop(_) | Instruction::ElemDrop(_)));
        code.extend(self.startup.iter().cloned());
        Ok(code)
    }

    fn initial_chunks(&self) -> Result<BTreeMap<usize, Vec<u8>>> {
        let mut chunks = BTreeMap::new();
        for (mut address, mut bytes) in self.guest_data() {
            while !bytes.is_empty() {
                let chunk =
                    chunks.entry(address / CHUNK_BYTES).or_insert_with(|| vec![0; CHUNK_BYTES]);
                let place = &mut chunk[address % CHUNK_BYTES..];
                let length = place.len().min(bytes.len());
                place[..length].copy_from_slice(&bytes[..length]);
                (address, bytes) = (address + length, &bytes[length..]);
                ensure!(
                    chunks.len() * CHUNK_BYTES <= COPY_MAX_BYTES,
                    "the component starts with more than 64 MiB of data: create less at the top of its script"
                );
            }
        }
        Ok(chunks)
    }
}
