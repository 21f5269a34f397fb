//! WebAssembly binaries: however they arrive, they are refused for the same reason or become the same module,
//! which keeps to its fuel, and reaches the same state in slices and through snapshots.

use std::sync::Arc;

use wasm::{
    Chunks, ExternType, FUEL_OVERDRAFT_MAX, Instance, Limits, Module, Restorer, Stop, Translator,
    Trap, Value,
};

/// Small, so that programs reach them.
pub(super) const LIMITS: Limits = Limits {
    module_bytes: 1 << 16,
    translated_bytes: 1 << 20,
    memory_bytes: 1 << 20,
    touched_bytes: 1 << 15,
    stack_bytes: 1 << 12,
    call_depth: 40,
    table_elements: 1_000,
};

/// For each call.
const FUEL: u64 = 4_000;

pub(super) fn run(bytes: &[u8]) {
    let (whole, in_pieces) = (Module::translate(bytes, &LIMITS), translate_in_pieces(bytes));
    assert_eq!(whole.as_ref().err(), in_pieces.as_ref().err());
    let (Ok(whole), Ok(in_pieces)) = (whole, in_pieces) else { return };
    assert!(whole.heap_bytes() <= LIMITS.translated_bytes);
    let (whole, in_pieces) = (Arc::new(whole), Arc::new(in_pieces));
    let Ok(mut plain) = Instance::new(whole.clone(), LIMITS) else { return };
    let mut moved = Instance::new(in_pieces.clone(), LIMITS).unwrap();
    let calls = whole.exports().filter_map(|export| match export.ty {
        ExternType::Function(ty) => Some((export.index, ty.params)),
        _ => None,
    });
    for call in [None].into_iter().chain(calls.take(8).map(Some)) {
        if let Some((function, types)) = call {
            let arguments: Vec<_> = types.iter().map(|ty| Value::from_bits(*ty, 1)).collect();
            for instance in [&mut plain, &mut moved] {
                instance.abort();
                instance.call(function, &arguments).unwrap();
            }
        }
        let end = plain.fuel_used() + FUEL;
        run_until(&mut plain, end);
        for slice in [1, 2, 5, 40, 300, 1_000] {
            let until = end.min(moved.fuel_used() + slice);
            run_until(&mut moved, until);
            let record = moved.save_state().unwrap();
            moved = restorer_with_chunks(&mut moved).finish(&record).unwrap();
        }
        run_until(&mut moved, end);
        assert_eq!(plain.digest(), moved.digest());
    }
}

fn translate_in_pieces(bytes: &[u8]) -> Result<Module, wasm::TranslateError> {
    let mut translator = Translator::new(&LIMITS);
    for mut piece in bytes.chunks(1 + bytes.len() % 7) {
        while !piece.is_empty() {
            piece = &piece[translator.feed(piece)?..];
        }
    }
    translator.finish()
}

/// Runs until the call ends or the total fuel has reached `end`. Imports return zeros.
pub(super) fn run_until(instance: &mut Instance, end: u64) {
    while let Some(fuel) = end.checked_sub(instance.fuel_used()).filter(|fuel| *fuel > 0) {
        let stop = instance.run(fuel);
        assert!(instance.fuel_used() <= end.saturating_add(FUEL_OVERDRAFT_MAX));
        assert!(instance.memory().touched_bytes() <= LIMITS.touched_bytes);
        assert!(instance.stack_trace().count() <= LIMITS.call_depth as usize);
        match stop {
            Stop::HostCall { import } => {
                let ty = instance.module().function_type(import).unwrap();
                assert_eq!(instance.arguments().len(), ty.params.len());
                let zeros: Vec<_> = ty.results.iter().map(|ty| Value::from_bits(*ty, 0)).collect();
                instance.resume(&zeros).unwrap();
            }
            Stop::Trap(Trap::Internal) => panic!("the state does not fit the code"),
            Stop::Returned | Stop::Trap(_) => return,
            Stop::OutOfFuel => {}
        }
    }
}

pub(super) fn restorer_with_chunks(instance: &mut Instance) -> Restorer {
    let (mut restorer, mut next) = (Restorer::new(instance.module().clone(), LIMITS).unwrap(), 0);
    while let Some((index, bytes)) = instance.take_chunk(Chunks::All, next) {
        restorer.put_chunk(index, bytes).unwrap();
        next = index + 1;
    }
    restorer
}
