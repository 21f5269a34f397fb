//! Connects the guest and the adapter. `adapter/src/joiner.rs` declares what the adapter expects from here.

use std::collections::BTreeSet;

use anyhow::{Result, bail, ensure};
use wasm::{INITIAL_DATA_END, PAGE_BYTES};
use wasm_encoder::Instruction::{self, Call, GlobalGet, GlobalSet, I32Const, LocalGet};
use wasm_encoder::{BlockType, EntityType, MemArg, MemArgTarget};

use crate::code::Sharing;
use crate::instance::{Exports, Extern};
use crate::joined::{Code, DataSegment, Instructions, Joined};

/// By how much the guest can grow before the adapter has to move.
const GAP_PAGES: u32 = 64;
const PAGES_MAX: u32 = 1 << 16;
const PAGES_PER_MIB: u32 = 16;

/// A function that the guest exports.
#[derive(Clone, Copy)]
pub(crate) struct Lifted {
    pub(crate) function: u32,
    pub(crate) post_return: Option<u32>,
}

#[derive(Clone, Copy)]
pub(crate) enum Entry {
    Handler(Lifted),
    Command(Lifted),
}

pub(crate) struct Glue<'a> {
    pub(crate) joined: Joined<'a>,
    exports: Exports<'a>,
    /// The functions that the adapter imports from here.
    wanted: Vec<u32>,
    adapter_pages: u32,
    /// The guest's allocators, and the global that has the one for the current call.
    reallocs: BTreeSet<u32>,
    current_realloc: u32,
}

impl<'a> Glue<'a> {
    pub(crate) fn new(adapter: &'a [u8]) -> Result<Glue<'a>> {
        let mut joined = Joined::default();
        let mut wanted = Vec::new();
        let exports = joined.instantiate(adapter, &mut |joined, import, ty| {
            let id = joined.add_function(ty, import.name, Code::None);
            if import.module == "joiner" {
                wanted.push(id);
            } else {
                joined.imports.import(import.module, import.name, EntityType::Function(ty));
                joined.keep(id);
            }
            Ok(Extern::Index(id))
        })?;
        ensure!(joined.startup.is_empty(), "it has a start function");
        let adapter_pages = joined.memory.take().map_or(0, |it| it.initial as u32);
        let reallocs = Default::default();
        let current_realloc = joined.add_variable(0);
        Ok(Glue { joined, exports, wanted, adapter_pages, reallocs, current_realloc })
    }

    pub(crate) fn export(&self, name: &str) -> Result<u32> {
        let Some(Extern::Index(id)) = self.exports.get(name) else {
            bail!("the adapter has no '{name}'")
        };
        Ok(*id)
    }

    /// The core function for a function of WASI, if there is one.
    pub(crate) fn lower(
        &mut self,
        interface: &str,
        name: &'a str,
        realloc: Option<u32>,
    ) -> Option<Extern> {
        // These are all methods of sockets that cannot be created.
        if interface == "wasi:sockets/udp" {
            return Some(Extern::Unreachable);
        }
        let id = self.export(&format!("{interface}#{name}")).ok()?;
        self.joined.uses_store |= interface.starts_with("wasi:keyvalue/");
        let Some(realloc) = realloc else { return Some(Extern::Index(id)) };
        self.reallocs.insert(realloc);
        let ty = self.joined.function(id).ty;
        let mut code = vec![I32Const(realloc as i32), GlobalSet(self.current_realloc)];
        code.extend(forward(self.joined.parameter_counts[ty as usize], id));
        Some(Extern::Index(self.joined.add_function(ty, name, Code::Generated(code))))
    }

    /// The guest's own resources never leave it, so they need no table: a handle is the representation
    /// plus 1, because 0 is no handle.
    pub(crate) fn new_resource(&mut self) -> Extern {
        self.on_handle("resource.new", 1, None)
    }

    pub(crate) fn representation(&mut self) -> Extern {
        self.on_handle("resource.rep", -1, None)
    }

    pub(crate) fn drop_own_resource(&mut self, destructor: Option<u32>) -> Extern {
        self.on_handle("resource.drop", -1, Some(destructor.map_or(Instruction::Drop, Call)))
    }

    fn on_handle(
        &mut self,
        name: &'a str,
        addend: i32,
        consumer: Option<Instruction<'static>>,
    ) -> Extern {
        let ty = self.joined.plain_type(1, consumer.is_none().into());
        let code = [LocalGet(0), I32Const(addend), Instruction::I32Add].into_iter().chain(consumer);
        Extern::Index(self.joined.add_function(ty, name, Code::Generated(code.collect())))
    }

    pub(crate) fn finish(mut self, entry: Entry) -> Result<Vec<u8>> {
        let base_pages = self.initial_pages() + GAP_PAGES;
        let pages = base_pages + self.adapter_pages;
        ensure!(pages <= PAGES_MAX, "the component's memory is too near to 4 GiB: reserve less");
        let base = base_pages * PAGE_BYTES as u32;
        for DataSegment { address, .. } in
            &mut self.joined.data[..self.joined.instances[0].data.len()]
        {
            *address = address.map(|it| it + base);
        }
        let sharing = Sharing {
            base: self.joined.add_variable(base),
            size: self.export("adapter#memory.size")?,
            grow: self.export("adapter#memory.grow")?,
        };
        let reset_pages = self.joined.reset_pages().filter(|_| matches!(entry, Entry::Handler(_)));
        let reset = reset_pages.map(|_| self.joined.reset());
        ensure!(
            reset.is_none() || u64::from(pages) * PAGE_BYTES <= INITIAL_DATA_END,
            "the component starts with {} MiB, and the limit is {}: create less at the top of its script",
            pages.div_ceil(PAGES_PER_MIB),
            INITIAL_DATA_END >> 20
        );
        for id in std::mem::take(&mut self.wanted) {
            self.joined.function(id).code = match (self.joined.function(id).name, entry) {
                ("handle", Entry::Handler(it)) | ("run", Entry::Command(it)) => {
                    Code::Generated(self.call_export(id, it)?)
                }
                ("handle" | "run", _) => Code::None,
                ("instantiate", _) => Code::Generated(std::mem::take(&mut self.joined.startup)),
                ("reset_pages", _) => {
                    Code::Inline(I32Const(reset_pages.unwrap_or(u32::MAX) as i32))
                }
                ("reset", _) => reset.clone().map_or(Code::None, Code::Generated),
                ("realloc", _) => Code::Generated(self.call_realloc()),
                (name, _) => Code::Inline(self.instruction(name, sharing.base)?),
            };
        }
        self.joined.uses_store |= self.joined.mentions("/kv/");
        let start = match entry {
            Entry::Handler(_) => self.export("adapter#serve")?,
            Entry::Command(_) => self.export("adapter#run")?,
        };
        self.joined.encode(start, pages, &sharing)
    }

    fn initial_pages(&self) -> u32 {
        self.joined.memory.map_or(0, |it| it.initial as u32)
    }

    fn call_export(
        &mut self,
        caller: u32,
        Lifted { function, post_return }: Lifted,
    ) -> Result<Instructions> {
        let ty = self.joined.function(caller).ty;
        let name = self.joined.function(caller).name;
        let has_type = self.joined.function(function).ty == ty;
        ensure!(has_type, "the component exports '{name}' with a wrong type");
        let mut code: Instructions =
            forward(self.joined.parameter_counts[ty as usize], function).collect();
        if name == "run" && post_return.is_some() {
            let result = self.joined.add_variable(0);
            code.extend([GlobalSet(result), GlobalGet(result), GlobalGet(result)]);
        }
        code.extend(post_return.map(Call));
        Ok(code)
    }

    fn call_realloc(&self) -> Instructions {
        let mut code = Vec::new();
        for &realloc in &self.reallocs {
            code.extend([GlobalGet(self.current_realloc), I32Const(realloc as i32)]);
            code.extend([Instruction::I32Eq, Instruction::If(BlockType::Empty)]);
            code.extend(forward(4, realloc).chain([Instruction::Return, Instruction::End]));
        }
        code.push(Instruction::Unreachable);
        code
    }

    fn instruction(&self, name: &str, base: u32) -> Result<Instruction<'static>> {
        let plain = MemArg { offset: 0, align: 0, target: MemArgTarget::Memory(0), ordering: None };
        let maximum = self.joined.memory.and_then(|it| it.maximum).unwrap_or(PAGES_MAX.into());
        Ok(match name {
            "initial_pages" => I32Const(self.initial_pages() as i32),
            "maximum_pages" => I32Const(maximum as i32),
            "base" => GlobalGet(base),
            "set_base" => GlobalSet(base),
            "size" => Instruction::MemorySize(0),
            "grow" => Instruction::MemoryGrow(0),
            "copy" => Instruction::MemoryCopy { src_mem: 0, dst_mem: 0 },
            "fill" => Instruction::MemoryFill(0),
            "load32" => Instruction::I32Load(plain),
            "store8" => Instruction::I32Store8(plain),
            "store16" => Instruction::I32Store16(plain),
            "store32" => Instruction::I32Store(plain),
            "store64" => Instruction::I64Store(plain),
            _ => {
                bail!("the adapter imports '{name}': it belongs to another version of this program")
            }
        })
    }
}

/// Calls a function with the caller's arguments.
fn forward(parameters: u32, function: u32) -> impl Iterator<Item = Instruction<'static>> {
    (0..parameters).map(LocalGet).chain([Call(function)])
}
