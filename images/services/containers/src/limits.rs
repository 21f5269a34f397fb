//! Turns the resources of a replica into the limits of its program, and says which one it has reached.

use alloc::format;
use alloc::string::{String, ToString};

use base::Duration;
use base::limits::{
    CONTAINER_FUEL_PER_CPU_MILLI, CONTAINER_LOG_BYTES, CONTAINER_STREAM_BUFFER_BYTES,
    WASI_DESCRIPTORS_DEFAULT, WASI_FILES_MAX_BYTES, WASI_INODES_MAX, WASI_STREAMS_DEFAULT,
};
use sched::spec::Template;
use wasi::{Rate, StartError};
use wasm::InstantiateError;

/// The stack takes one part in so many of a replica's memory.
const STACK_PART: u64 = 16;
/// The tables of a program have one element for so many bytes of the replica's memory.
const BYTES_PER_ELEMENT: u64 = 8;
/// The limits of the stack and of the tables. A migration saves both in one call.
const STACK_MAX_BYTES: u64 = 1 << 20;
const ELEMENTS_MAX: u64 = 1 << 18;
/// A program may reserve this multiple of its memory. One write to the highest address makes the table of its
/// chunks take half of the memory, before anybody can check that.
const RESERVED_FACTOR: u64 = 256;
const RESERVED_MIN_BYTES: u64 = 32 << 20;
/// All that a program can address.
const RESERVED_MAX_BYTES: u64 = 1 << 32;
/// A quarter of the stack is for calls, each of which takes this much. The rest is for values.
const CALL_BYTES: u32 = 8;
/// A program may create a file for each KiB of its memory, and at least so many.
const INODES_MIN: usize = 256;
/// A program can poll so many streams of both directions, for reading and writing, in one call.
const STREAMS_MAX: usize = 250;

pub(super) const RAISE_MEMORY: &str = "raise --memory (resources.memory_bytes)";

/// The part of a replica's memory that is set aside for its stack.
fn stack_bytes(memory_bytes: u64) -> u64 {
    (memory_bytes / STACK_PART).min(STACK_MAX_BYTES)
}

/// The part of a replica's memory that counts as used from the start: its stack and its log.
pub(super) fn overhead_bytes(memory_bytes: u64) -> u64 {
    stack_bytes(memory_bytes) + CONTAINER_LOG_BYTES as u64
}

pub(super) fn pool_of(template: &Template) -> wasi::PoolLimits {
    let memory = template.resources.memory_bytes;
    wasi::PoolLimits {
        instances: template.instances.map(usize::from),
        memory_bytes: memory.saturating_sub(overhead_bytes(memory)),
    }
}

/// The fuel that a whole processor is worth in this time.
pub(super) fn fuel_worth(time: Duration) -> u64 {
    const FUEL_PER_MILLISECOND: u64 = CONTAINER_FUEL_PER_CPU_MILLI;
    time.as_nanos().saturating_mul(FUEL_PER_MILLISECOND) / Duration::from_millis(1).as_nanos()
}

/// What to say when a program with this much memory has used up its stack.
pub(super) fn explain_stack(memory_bytes: u64) -> String {
    let bytes = stack_bytes(memory_bytes);
    let advice = advice(bytes == STACK_MAX_BYTES);
    format!("it needs more than its {bytes} bytes of stack; {advice}")
}

/// Why a program does not start.
pub(super) fn explain_start(error: StartError) -> String {
    match error {
        StartError::Instance(InstantiateError::MemoryTooLarge { need, .. }) => {
            format!("{error}; {RAISE_MEMORY} to {}Mi", need.div_ceil(RESERVED_FACTOR << 20))
        }
        StartError::Instance(InstantiateError::TablesTooLarge { need, .. }) => {
            format!("{error}; {}", advice(need > ELEMENTS_MAX))
        }
        _ => error.to_string(),
    }
}

fn advice(is_maximum: bool) -> &'static str {
    if is_maximum { "no option raises that" } else { RAISE_MEMORY }
}

/// The limits of a program. Memory, files and streams may each take much of its memory. Their sum is checked
/// between steps.
pub(super) fn limits_of(template: &Template) -> wasi::Limits {
    let resources = &template.resources;
    let rate =
        |per_second: u64| Some(Rate { per_second: per_second.max(1), burst: per_second.max(1) });
    let memory = resources.memory_bytes;
    let defaults = wasm::Limits::default();
    let stack_bytes = stack_bytes(memory) as u32;
    // Clients must not be able to push a program over its limit: with full buffers, they take a quarter.
    // Programs that are large enough for more than the default also spend more on each.
    let most = memory as usize / (8 * CONTAINER_STREAM_BUFFER_BYTES);
    let streams = most.clamp(1, (most / 2).clamp(WASI_STREAMS_DEFAULT, STREAMS_MAX));
    wasi::Limits {
        runtime: wasm::Limits {
            memory_bytes: memory
                .saturating_mul(RESERVED_FACTOR)
                .clamp(RESERVED_MIN_BYTES, RESERVED_MAX_BYTES),
            touched_bytes: memory,
            stack_bytes: stack_bytes / 4 * 3,
            call_depth: stack_bytes / 4 / CALL_BYTES,
            table_elements: (memory / BYTES_PER_ELEMENT).min(ELEMENTS_MAX) as u32,
            ..defaults
        },
        cpu: template
            .cpu_max_millis()
            .and_then(|millis| rate(millis.saturating_mul(CONTAINER_FUEL_PER_CPU_MILLI))),
        bandwidth: rate(resources.bandwidth_bytes_per_second),
        streams,
        descriptors: WASI_DESCRIPTORS_DEFAULT.max(4 * streams),
        stream_buffer_bytes: CONTAINER_STREAM_BUFFER_BYTES,
        file_bytes: (memory as usize / 2).min(WASI_FILES_MAX_BYTES),
        inodes: (memory as usize / 1_024).clamp(INODES_MIN, WASI_INODES_MAX),
        log_bytes: CONTAINER_LOG_BYTES,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_larger_replica_has_more_connections() {
        for (kib, streams) in
            [(1, 1), (1_024, 32), (4_096, 64), (4_160, 65), (16_000, 250), (1 << 30, 250)]
        {
            let resources = sched::ResourceRequirement::new(1, kib << 10, 1);
            let limits = limits_of(&Template { resources, ..Template::default() });
            assert_eq!(limits.streams, streams, "{kib} KiB");
            assert!(limits.descriptors > 2 * streams + 100);
        }
    }
}
