//! Runs a program in wasmi and tinywasm: translated in advance, without fuel, otherwise with their defaults.

use std::cell::RefCell;
use std::rc::Rc;

use tinywasm::types::{ImportKind, WasmValue};

use crate::wasi::{Memory, Wasi};

impl Memory for &mut [u8] {
    fn read(&mut self, address: u32, buffer: &mut [u8]) {
        buffer.copy_from_slice(&self[address as usize..][..buffer.len()]);
    }

    fn write(&mut self, address: u32, bytes: &[u8]) {
        self[address as usize..][..bytes.len()].copy_from_slice(bytes);
    }
}

impl Memory for (tinywasm::Memory, &mut tinywasm::Store) {
    fn read(&mut self, address: u32, buffer: &mut [u8]) {
        self.0.read_exact(self.1, address as usize, buffer).unwrap();
    }

    fn write(&mut self, address: u32, bytes: &[u8]) {
        self.0.copy_from_slice(self.1, address as usize, bytes).unwrap();
    }
}

/// Translates a program, and returns a function that instantiates it, runs it and returns its output.
pub fn wasmi(binary: &[u8]) -> impl Fn() -> Vec<u8> {
    let mut config = wasmi::Config::default();
    let engine = wasmi::Engine::new(config.compilation_mode(wasmi::CompilationMode::Eager));
    let module = wasmi::Module::new(&engine, binary).unwrap();
    let mut linker = wasmi::Linker::<Wasi>::new(&engine);
    for import in module.imports() {
        let (name, ty) = (import.name().to_owned(), import.ty().func().unwrap().clone());
        let defined =
            linker.func_new(import.module(), import.name(), ty, move |mut caller, values, out| {
                let memory = caller.get_export("memory").unwrap().into_memory().unwrap();
                let (mut bytes, wasi) = memory.data_and_store_mut(&mut caller);
                let arguments: Vec<_> =
                    values.iter().map(|it| it.i32().unwrap_or(0) as u32).collect();
                out[0] = wasmi::Val::I32(wasi.call(&name, &arguments, &mut bytes));
                Ok(())
            });
        defined.unwrap();
    }
    move || {
        let mut store = wasmi::Store::new(&engine, Wasi::default());
        let instance = linker.instantiate_and_start(&mut store, &module).unwrap();
        instance.get_func(&store, "_start").unwrap().call(&mut store, &[], &mut []).unwrap();
        store.into_data().output
    }
}

/// Prepares a program for tinywasm. The result runs it, and returns its output.
pub fn tinywasm(binary: &[u8]) -> impl Fn() -> Vec<u8> {
    let module = tinywasm::parse_bytes(binary).unwrap();
    move || {
        let (mut store, mut imports) = (tinywasm::Store::default(), tinywasm::Imports::new());
        let wasi = Rc::new(RefCell::new(Wasi::default()));
        for import in &module.imports {
            let ImportKind::Function(ty) = import.kind else { panic!("not a function") };
            let (name, wasi, ty) =
                (import.name.clone(), wasi.clone(), &module.func_types[ty as usize]);
            let function =
                tinywasm::HostFunction::from_untyped(&mut store, ty, move |mut context, values| {
                    let word = |value: &WasmValue| {
                        if let WasmValue::I32(it) = value { *it as u32 } else { 0 }
                    };
                    let arguments: Vec<_> = values.iter().map(word).collect();
                    let mut memory = (context.memory("memory")?, context.store_mut());
                    Ok(vec![WasmValue::I32(wasi.borrow_mut().call(&name, &arguments, &mut memory))])
                });
            imports.define(&import.module, &import.name, function);
        }
        let instance =
            tinywasm::ModuleInstance::instantiate_no_start(&mut store, &module, Some(imports));
        instance.unwrap().func_untyped(&store, "_start").unwrap().call(&mut store, &[]).unwrap();
        wasi.take().output
    }
}
