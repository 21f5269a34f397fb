//! Snapshots of a real program with forged bytes and a matching digest: one that is accepted is saved again
//! unchanged, and runs within its limits.
//!
//! The input is two bytes of fuel, after which the snapshot is taken, then positions (two bytes) and values.

use std::sync::Arc;

use crypto::{DIGEST_BYTES, Digest};
use wasm::{Instance, Module, Stop, Trap};

use super::wasm_module::{LIMITS, restorer_with_chunks, run_until};

/// The first has calls of each kind, and each instruction that proceeds in steps.
const PROGRAMS: [&[u8]; 2] = [
    include_bytes!("../../seeds/wasm_module/everything"),
    include_bytes!("../../seeds/wasm_module/vectors_and_exceptions"),
];

/// The versions and the module's identity, which are compared as a whole.
const HEADER_BYTES: usize = 52;

pub(super) fn run(bytes: &[u8]) {
    thread_local! {
        static MODULES: [Arc<Module>; 2] =
            PROGRAMS.map(|it| Arc::new(Module::translate(it, &LIMITS).unwrap()));
    }
    let Some((fuel, changes)) = bytes.split_first_chunk() else { return };
    let module = MODULES.with(|modules| modules[usize::from(fuel[1] >> 7)].clone());
    let mut original = Instance::new(module, LIMITS).unwrap();
    run_until(&mut original, u64::from(u16::from_le_bytes(*fuel)) % 4_096);
    let mut record = original.save_state().unwrap();
    record.truncate(record.len() - DIGEST_BYTES);
    // Few changes, or nothing would be accepted.
    for [high, low, value] in changes.as_chunks().0.iter().take(1 + bytes.len() % 4) {
        // Half of them hit the registers and frames, which come first.
        let position = usize::from(u16::from_be_bytes([high.saturating_sub(127), *low]));
        let length = record.len() - HEADER_BYTES;
        record[HEADER_BYTES + position % length] = *value;
    }
    record.extend(Digest::of(&record).0);
    let Ok(mut copy) = restorer_with_chunks(&mut original).finish(&record) else { return };
    assert_eq!(copy.save_state().unwrap(), record);
    // A record may claim that trap; the runtime must not arrive at it.
    if copy.run(0) != Stop::Trap(Trap::Internal) {
        let end = copy.fuel_used().saturating_add(4_000);
        run_until(&mut copy, end);
    }
}
