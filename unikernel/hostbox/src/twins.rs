//! Compares compiled code with the interpreter.

use std::sync::Arc;

use sandbox::Sandboxes;
use wasm::{CHUNK_BYTES, Chunks, CodeBudget, CodeCache, Instance, Module, Stop};

/// An empty cache whose budget has no limit.
pub fn empty_cache(module: &Arc<Module>, host: &'static dyn Sandboxes) -> CodeCache {
    let budget = CodeBudget::default();
    budget.set_limit(usize::MAX);
    CodeCache::new(module.clone(), host, Arc::new(budget))
}

/// A cache with all functions of a module.
///
/// # Panics
/// If one cannot be compiled.
pub fn full_cache(module: &Arc<Module>, host: &'static dyn Sandboxes) -> Arc<CodeCache> {
    Arc::new(empty_cache(module, host).filled().expect("all functions are compiled"))
}

/// Runs an instance that has compiled code, and a copy that has none, for the same slice.
///
/// # Panics
/// If their fuel or their digests differ then.
pub fn run_twins(compiled: &mut Instance, interpreted: &mut Instance, fuel: u64) -> Stop {
    let before = interpreted.fuel_used();
    let outcome = |it: &mut Instance| (it.run(fuel), it.fuel_used(), it.digest());
    let expected = outcome(interpreted);
    assert_eq!(outcome(compiled), expected, "a slice of {fuel} after {before}");
    // Hashing has made all chunks read-only, so that first stores would never be compiled ones.
    let mut next = if expected.1 % 4 == 0 { u32::MAX } else { 0 };
    while let Some((index, &[first, ..])) = compiled.take_chunk(Chunks::All, next) {
        compiled
            .memory_mut()
            .write(index * CHUNK_BYTES as u32, &[first])
            .expect("the chunk exists");
        next = index + 1;
    }
    expected.0
}
