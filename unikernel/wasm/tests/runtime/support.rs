//! What the tests share.

use std::sync::Arc;

use base::Prng;
use hostbox::{HOST, OTHER_HOST, full_cache, run_twins};
use wasm::{
    Chunks, Instance, Limits, Module, Restorer, Stop, TranslateError, Translator, Trap, Value,
};

/// Translates a binary in pieces of the given size.
pub fn translate_in_pieces(
    binary: &[u8],
    size: usize,
    limits: &Limits,
) -> Result<Module, TranslateError> {
    let mut translator = Translator::new(limits);
    for mut piece in binary.chunks(size) {
        while !piece.is_empty() {
            piece = &piece[translator.feed(piece)?..];
        }
    }
    translator.finish()
}

/// Sends the selected chunks to a restorer, and returns their indices.
pub fn send_chunks(instance: &mut Instance, which: Chunks, restorer: &mut Restorer) -> Vec<u32> {
    let mut sent: Vec<u32> = Vec::new();
    while let Some((index, bytes)) = instance.take_chunk(which, sent.last().map_or(0, |i| i + 1)) {
        restorer.put_chunk(index, bytes).unwrap();
        sent.push(index);
    }
    sent
}

/// A copy of an instance, made from a snapshot.
pub fn migrate(instance: &mut Instance, limits: Limits) -> Instance {
    let mut restorer = Restorer::new(Arc::clone(instance.module()), limits).unwrap();
    send_chunks(instance, Chunks::All, &mut restorer);
    restorer.finish(&instance.save_state().unwrap()).unwrap()
}

/// The fuel for a slice of a call that has had so many. Most are long enough for compiled code.
pub fn random_slice(prng: &mut Prng, earlier: u64) -> u64 {
    let most = 256 << prng.below(4 + u64::from((earlier + 1).ilog2()));
    let least = if prng.chance(1, 16) { 1 } else { 133 };
    prng.between(least, most)
}

/// Calls the export `f` compiled and interpreted, in random slices after which both must be the same. Returns
/// how it has ended, and which share of the fuel was compiled.
pub fn compare_with_compiled(
    module: &Arc<Module>,
    limits: Limits,
    arguments: &[i32],
    seed: u64,
) -> (Stop, f64) {
    let [mut compiled, mut interpreted] = [(); 2].map(|()| {
        let mut instance = Instance::new(module.clone(), limits).unwrap();
        assert_eq!(instance.run(u64::MAX), Stop::Returned);
        begin(&mut instance, "f", arguments);
        instance
    });
    compiled.use_code(Some(&full_cache(module, [&HOST, &OTHER_HOST][seed as usize % 2])));
    let prng = &mut Prng::new(seed);
    let stops = (0..)
        .map(|earlier| run_twins(&mut compiled, &mut interpreted, random_slice(prng, earlier)));
    let stop = stops.into_iter().find(|stop| *stop != Stop::OutOfFuel).unwrap();
    (stop, compiled.compiled_fuel() as f64 / compiled.fuel_used() as f64)
}

/// The binary of a module in the text format.
pub fn assemble(text: &str) -> Vec<u8> {
    let buffer = wast::parser::ParseBuffer::new(text).unwrap();
    wast::parser::parse::<wast::Wat<'_>>(&buffer).unwrap().encode().unwrap()
}

/// A module in the text format, translated.
pub fn module(text: &str) -> Arc<Module> {
    Arc::new(Module::translate(&assemble(text), &Limits::default()).unwrap())
}

/// An initialised instance of a module in the text format.
pub fn instance(text: &str, limits: Limits) -> Instance {
    let mut instance = Instance::new(module(text), limits).unwrap();
    assert_eq!(instance.run(u64::MAX), Stop::Returned);
    instance
}

/// Prepares a call of an export that takes 32-bit integers.
pub fn begin(instance: &mut Instance, name: &str, arguments: &[i32]) {
    let arguments: Vec<_> = arguments.iter().copied().map(Value::I32).collect();
    instance.call(instance.module().exported_function(name).unwrap(), &arguments).unwrap();
}

/// Calls an export that takes 32-bit integers, and returns its first result, or 0.
pub fn call(instance: &mut Instance, name: &str, arguments: &[i32]) -> Result<i32, Trap> {
    call_while_moving(instance, name, arguments, u64::MAX)
}

/// Calls an export as [`call`] does, but in slices of the given fuel, with a migration after each.
pub fn call_while_moving(
    instance: &mut Instance,
    name: &str,
    arguments: &[i32],
    fuel: u64,
) -> Result<i32, Trap> {
    begin(instance, name, arguments);
    while instance.run(fuel) == Stop::OutOfFuel {
        *instance = migrate(instance, Limits::default());
    }
    match instance.status() {
        Stop::Returned => Ok(instance.results().next().map_or(0, |value| value.to_bits() as i32)),
        Stop::Trap(trap) => Err(trap),
        other => panic!("{other:?}"),
    }
}
