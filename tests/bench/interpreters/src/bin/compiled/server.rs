//! Sends requests to a server over one connection.

use std::sync::Arc;

use ::wasi::{Config, Limits, PoolLimits, Process, Program, Status, StreamId};
use base::Instant;
use wasm::{CodeCache, Module};

const MEMORY_BYTES: u64 = 256 << 20;

pub struct Server {
    pub process: Process,
    stream: StreamId,
    request: String,
}

impl Server {
    pub fn start(module: &Arc<Module>, cache: Option<Arc<CodeCache>>, path: &str) -> Server {
        let mut runtime = wasm::Limits { memory_bytes: 1 << 32, ..wasm::Limits::default() };
        runtime.touched_bytes = MEMORY_BYTES;
        let limits = Limits { runtime, ..Limits::default() };
        let config = Config { arguments: &["server"], listeners: 1, limits, ..Config::default() };
        let program = Arc::new(Program::new(module.clone()).unwrap());
        let mut process = Process::new(program, &config, [0; 32], Instant::ORIGIN).unwrap();
        process.allow_pool(PoolLimits { instances: Some(1), memory_bytes: MEMORY_BYTES });
        process.use_code(cache);
        run(&mut process);
        let stream = process.streams_mut().connect(0).unwrap();
        Server { process, stream, request: format!("GET {path} HTTP/1.1\r\nHost: server\r\n\r\n") }
    }

    /// Asks until the server has used so much more fuel, and returns how often.
    pub fn ask_for(&mut self, fuel: u64) -> u32 {
        let (end, mut requests) = (self.process.fuel_used() + fuel, 0);
        while self.process.fuel_used() < end {
            self.ask();
            requests += 1;
        }
        requests
    }

    fn ask(&mut self) {
        let Server { process, stream, request } = self;
        assert_eq!(process.streams_mut().send(*stream, request.as_bytes()), request.len());
        run(process);
        let mut response = Vec::new();
        process.streams_mut().receive(*stream, &mut |bytes| {
            response.extend_from_slice(bytes);
            bytes.len()
        });
        let log = process.log().read(0).1.escape_ascii();
        assert!(response.starts_with(b"HTTP/1.1 200"), "{}: {log}", response.escape_ascii());
    }

    pub fn digest(&mut self) -> [u8; 32] {
        self.process.digest(Instant::ORIGIN).unwrap().0
    }
}

/// Runs until the server waits. Its clock stands still.
fn run(process: &mut Process) {
    while process.run(crate::SLICE, Instant::ORIGIN) == Status::Runnable {}
    assert_eq!(process.status(), Status::Waiting, "{}", process.describe_stack());
    while process.poll_output().is_some() {}
}
