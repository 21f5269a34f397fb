//! Runs a program in our runtime.

use std::sync::Arc;

use wasm::{Instance, Limits, Module, Stop, Value};

use crate::wasi::{Memory, Wasi};

impl Memory for wasm::Memory {
    fn read(&mut self, address: u32, buffer: &mut [u8]) {
        wasm::Memory::read(self, address, buffer).unwrap();
    }

    fn write(&mut self, address: u32, bytes: &[u8]) {
        wasm::Memory::write(self, address, bytes).unwrap();
    }
}

pub fn translate(binary: &[u8]) -> Arc<Module> {
    Arc::new(Module::translate(binary, &Limits::default()).unwrap())
}

/// An instance that is about to run `_start`.
pub fn start(module: &Arc<Module>) -> Instance {
    let mut instance = Instance::new(module.clone(), Limits::default()).unwrap();
    assert_eq!(instance.run(u64::MAX), Stop::Returned);
    instance.call(module.exported_function("_start").unwrap(), &[]).unwrap();
    instance
}

/// Runs to the end in slices, and returns the output.
pub fn finish(instance: &mut Instance, slice: u64) -> Vec<u8> {
    let (module, mut wasi) = (instance.module().clone(), Wasi::default());
    loop {
        match instance.run(slice) {
            Stop::Returned => return wasi.output,
            Stop::OutOfFuel => {}
            Stop::HostCall { import } => {
                let name = module.imports().nth(import as usize).unwrap().name;
                let arguments: Vec<_> =
                    instance.arguments().map(|it| it.to_bits() as u32).collect();
                let errno = wasi.call(name, &arguments, instance.memory_mut());
                instance.resume(&[Value::I32(errno)]).unwrap();
            }
            Stop::Trap(trap) => panic!("{trap}: {:?}", instance.stack_trace().collect::<Vec<_>>()),
        }
    }
}
