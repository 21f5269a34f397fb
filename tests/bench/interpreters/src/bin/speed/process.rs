//! A server with the whole system interface, as a node runs it: its start and its memory.

use std::sync::Arc;

use ::wasi::{Config, Limits, Process, Program, Rate, Status};
use base::Instant;
use base::limits::{CONTAINER_LOG_BYTES, CONTAINER_SLICE_FUEL, CONTAINER_STREAM_BUFFER_BYTES};
use stats_alloc::Region;

use crate::{ALLOCATOR, Figures, ours, percentile, timed};

const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nHost: hello\r\n\r\n";

/// Starts the server, and runs it until it waits for a client.
fn start(program: &Arc<Program>) -> Process {
    // The clock stands still here, so the bursts must cover all requests.
    let rate = Some(Rate { per_second: 1 << 32, burst: 1 << 32 });
    let limits = Limits {
        cpu: rate,
        bandwidth: rate,
        stream_buffer_bytes: CONTAINER_STREAM_BUFFER_BYTES,
        log_bytes: CONTAINER_LOG_BYTES,
        ..Limits::default()
    };
    let config = Config { arguments: &["hello"], listeners: 1, limits, ..Config::default() };
    let mut process = Process::new(program.clone(), &config, [0; 32], Instant::ORIGIN).unwrap();
    run(&mut process);
    process
}

fn run(process: &mut Process) {
    while process.run(CONTAINER_SLICE_FUEL, Instant::ORIGIN) == Status::Runnable {}
    assert_eq!(process.status(), Status::Waiting);
    while process.poll_output().is_some() {}
}

fn ask(process: &mut Process) {
    let stream = process.streams_mut().connect(0).unwrap();
    assert_eq!(process.streams_mut().send(stream, REQUEST), REQUEST.len());
    run(process);
    let mut response = Vec::new();
    process.streams_mut().receive(stream, &mut |bytes| {
        response.extend_from_slice(bytes);
        bytes.len()
    });
    assert!(response.ends_with(b"\r\n\r\nhello\n"), "{}", response.escape_ascii());
    process.streams_mut().close(stream);
    run(process);
}

pub fn measure(server: &[u8], figures: &mut Figures) {
    let program = Arc::new(Program::new(ours::translate(server)).unwrap());
    let starts = (0..1_001).map(|_| timed(|| start(&program)).1 * 1e6).collect();
    figures.add("process_start_us", percentile(starts, 50));
    let region = Region::new(ALLOCATOR);
    let overhead_kib = |process: &Process| {
        let (change, written) = (region.change(), process.usage().memory_bytes as usize);
        (change.bytes_allocated - change.bytes_deallocated - written) as f64 / 1_024.0
    };
    let mut process = Box::new(start(&program));
    ask(&mut process);
    let first = overhead_kib(&process);
    while process.log().end() < 2 * CONTAINER_LOG_BYTES as u64 {
        ask(&mut process);
    }
    let full = overhead_kib(&process);
    figures.add("process_overhead_kib", first);
    figures.add("process_overhead_full_log_kib", full);
    figures.add("process_written_kib", process.usage().memory_bytes as f64 / 1_024.0);
}
