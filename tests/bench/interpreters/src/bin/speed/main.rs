//! The figures of `scripts/bench wasm`, as one JSON object.
//!
//! Usage: speed FOLDER_OF_GUESTS ROUNDS

#![forbid(unsafe_code)]
#![allow(clippy::disallowed_methods, reason = "this program measures time")]

mod ours;
mod peers;
mod process;
mod wasi;

use std::alloc::System;
use std::path::Path;
use std::time::Instant;

use serde_json::{Map, Value};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use wasm::{CHUNK_BYTES, Chunks, Instance, Limits, Restorer, Stop, Translator};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const PROGRAMS: [&str; 6] = ["coremark", "lua", "zlib", "json", "orbits", "rays"];

/// The fuel of a slice: some tens of microseconds.
const SLICE: u64 = 10_000;

struct Figures(Map<String, Value>);

impl Figures {
    fn add(&mut self, name: impl Into<String>, value: f64) {
        self.0.insert(name.into(), value.into());
    }
}

fn timed<T>(work: impl FnOnce() -> T) -> (T, f64) {
    let start = Instant::now();
    (work(), start.elapsed().as_secs_f64())
}

fn percentile(mut samples: Vec<f64>, percent: usize) -> f64 {
    samples.sort_by(f64::total_cmp);
    samples[(samples.len() - 1) * percent / 100]
}

/// Runs a program in all runtimes by turns. Returns our speed relative to wasmi, and sliced to unsliced time.
fn compare(name: &str, binary: &[u8], rounds: usize, figures: &mut Figures) -> (f64, f64) {
    let module = ours::translate(binary);
    let run = |slice| ours::finish(&mut ours::start(&module), slice);
    let (wasmi, tinywasm) = (peers::wasmi(binary), peers::tinywasm(binary));
    let runtimes: [&dyn Fn() -> Vec<u8>; 4] =
        [&|| run(SLICE), &|| run(u64::MAX), &wasmi, &tinywasm];
    let (mut best, mut expected) = ([f64::INFINITY; 4], None);
    for _ in 0..rounds {
        for (runtime, best) in runtimes.iter().zip(&mut best) {
            let (output, seconds) = timed(runtime);
            let output = String::from_utf8(output).unwrap();
            assert!(
                name != "coremark" || output.contains("Correct operation validated"),
                "{output}"
            );
            assert_eq!(expected.get_or_insert_with(|| output.clone()), &output, "{name}");
            *best = best.min(seconds);
        }
    }
    let [sliced, whole, wasmi, tinywasm] = best;
    figures.add(format!("{name}_ms"), sliced * 1e3);
    figures.add(format!("{name}_to_wasmi"), wasmi / sliced);
    figures.add(format!("{name}_to_tinywasm"), tinywasm / sliced);
    (wasmi / sliced, sliced / whole)
}

fn migrate(instance: &mut Instance) -> Instance {
    let mut restorer = Restorer::new(instance.module().clone(), Limits::default()).unwrap();
    let mut next = 0;
    while let Some((index, bytes)) = instance.take_chunk(Chunks::All, next) {
        restorer.put_chunk(index, bytes).unwrap();
        next = index + 1;
    }
    restorer.finish(&instance.save_state().unwrap()).unwrap()
}

/// Copies a program that is in the middle of its work, with 1 MiB of chunks that all need hashing.
fn snapshots(binary: &[u8], figures: &mut Figures) {
    let module = ours::translate(binary);
    let sample = |_| {
        let mut instance = ours::start(&module);
        while instance.memory().touched_bytes() < 1 << 20 {
            assert_eq!(instance.run(SLICE), Stop::OutOfFuel);
        }
        let (mut copy, seconds) = timed(|| migrate(&mut instance));
        assert_eq!(copy.digest(), instance.digest());
        seconds * 1e3
    };
    figures.add("snapshot_restore_ms", percentile((0..11).map(sample).collect(), 50));
}

/// The time to start a small program, and its heap memory besides the chunks that it has written.
fn footprint(language: &str, binary: &[u8], figures: &mut Figures) {
    let module = ours::translate(binary);
    let starts = (0..1_001).map(|_| timed(|| ours::start(&module)).1 * 1e6).collect();
    figures.add(format!("start_{language}_us"), percentile(starts, 50));
    let region = Region::new(ALLOCATOR);
    let mut instance = Box::new(ours::start(&module));
    assert!(ours::finish(&mut instance, SLICE).starts_with(b"hello from"));
    let (change, touched) = (region.change(), instance.memory().touched_bytes() as usize);
    let overhead = change.bytes_allocated - change.bytes_deallocated - touched;
    figures.add(format!("overhead_{language}_kib"), overhead as f64 / 1_024.0);
    figures.add(format!("touched_{language}_chunks"), (touched / CHUNK_BYTES) as f64);
}

/// How long the node's thread is kept busy by one call of the translator or the interpreter.
fn steps(binary: &[u8], figures: &mut Figures) {
    let (mut translator, mut rest, mut feeds) =
        (Translator::new(&Limits::default()), binary, vec![]);
    while !rest.is_empty() {
        let (taken, seconds) = timed(|| translator.feed(rest).unwrap());
        rest = &rest[taken..];
        feeds.push(seconds * 1e6);
    }
    let module = std::sync::Arc::new(translator.finish().unwrap());
    figures.add("translate_mb_per_s", binary.len() as f64 / feeds.iter().sum::<f64>());
    figures.add("translate_step_max_us", percentile(feeds, 100));
    figures.add("translated_to_binary", module.heap_bytes() as f64 / binary.len() as f64);
    let mut instance = ours::start(&module);
    let slices = std::iter::repeat_with(|| timed(|| instance.run(SLICE)));
    let slices =
        slices.take_while(|(stop, _)| *stop == Stop::OutOfFuel).map(|(_, time)| time * 1e6);
    figures.add("slice_p99_us", percentile(slices.collect(), 99));
}

fn main() {
    let arguments: Vec<_> = std::env::args().collect();
    let [_, folder, rounds] = &arguments[..] else {
        panic!("usage: speed FOLDER_OF_GUESTS ROUNDS")
    };
    let read = |name: &str| std::fs::read(Path::new(folder).join(format!("{name}.wasm"))).unwrap();
    let mut figures = Figures(Map::new());
    let ratios =
        PROGRAMS.map(|name| compare(name, &read(name), rounds.parse().unwrap(), &mut figures));
    let mean = |ratios: [f64; 6]| ratios.iter().product::<f64>().powf(1.0 / 6.0);
    figures.add("mean_to_wasmi", mean(ratios.map(|ratio| ratio.0)));
    figures.add("slicing_percent", 100.0 * (mean(ratios.map(|ratio| ratio.1)) - 1.0));
    snapshots(&read("zlib"), &mut figures);
    footprint("rust", &read("hello"), &mut figures);
    footprint("c", &read("greet"), &mut figures);
    process::measure(&read("server"), &mut figures);
    steps(&read("json"), &mut figures);
    println!("{}", Value::Object(figures.0));
}
