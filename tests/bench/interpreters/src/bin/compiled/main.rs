//! The figures of `scripts/bench wasm` that compare compiled code with the interpreter, as one JSON object.
//!
//! Usage: compiled ROUNDS FILE...
//!
//! A file is a program that ends, or a server if `=PATH` follows its name.

#![forbid(unsafe_code)]
#![allow(clippy::disallowed_methods, reason = "this program measures time")]

#[path = "../speed/ours.rs"]
mod ours;
mod server;
#[path = "../speed/wasi.rs"]
mod wasi;

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use serde_json::{Map, Value};
use wasm::{CodeBudget, CodeCache, Module};

#[global_allocator]
static ALLOCATOR: hostbox::Allocator = hostbox::Allocator;

/// The fuel of a step of compiled code in a node.
const SLICE: u64 = 40_000;
/// Less than a node of 256 MiB has for code.
const BUDGET_BYTES: usize = 6 << 20;
/// A server gets requests for about so much fuel before it is measured, and in each round.
const WARM_UP_FUEL: u64 = 3_000_000_000;
const ROUND_FUEL: u64 = 200_000_000;

/// Each figure of a file is named after it.
struct Figures<'a>(&'a mut Map<String, Value>, &'a str);

impl Figures<'_> {
    fn add(&mut self, name: &str, value: f64) {
        self.0.insert(format!("{}_{name}", self.1), value.into());
    }

    /// Takes the best times of the interpreter and of compiled code.
    fn compare(&mut self, [interpreted, compiled]: [f64; 2], share: f64, code_bytes: usize) {
        self.add("compiled_ms", compiled * 1e3);
        self.add("to_interpreter", interpreted / compiled);
        self.add("compiled_percent", 100.0 * share);
        self.add("code_kib", code_bytes as f64 / 1_024.0);
    }
}

fn empty_cache(module: &Arc<Module>) -> (Arc<CodeCache>, Arc<CodeBudget>) {
    let budget = Arc::new(CodeBudget::default());
    budget.set_limit(BUDGET_BYTES);
    (Arc::new(CodeCache::new(module.clone(), &hostbox::HOST, budget.clone())), budget)
}

/// Each round begins without code, so its time includes the compiler's.
fn measure_program(module: &Arc<Module>, rounds: usize, figures: &mut Figures<'_>) {
    let (mut best, mut share, mut code_bytes) = ([f64::INFINITY; 2], 0.0, 0);
    for _ in 0..rounds {
        let [expected, found] = [0, 1].map(|is_compiled| {
            let (start, (cache, budget)) = (Instant::now(), empty_cache(module));
            let mut instance = ours::start(module);
            instance.use_code(Some(&cache).filter(|_| is_compiled == 1));
            let output = ours::finish(&mut instance, SLICE);
            best[is_compiled] = best[is_compiled].min(start.elapsed().as_secs_f64());
            share = instance.compiled_fuel() as f64 / instance.fuel_used() as f64;
            code_bytes = budget.used_bytes();
            (output, instance.digest())
        });
        assert!(found == expected, "compiled code ends in another state");
    }
    figures.compare(best, share, code_bytes);
}

fn measure_server(module: &Arc<Module>, path: &str, rounds: usize, figures: &mut Figures<'_>) {
    let (cache, budget) = empty_cache(module);
    let mut servers = [None, Some(cache)].map(|cache| server::Server::start(module, cache, path));
    servers.iter_mut().for_each(|server| _ = server.ask_for(WARM_UP_FUEL));
    let (mut best, before) = ([f64::INFINITY; 2], servers[1].process.usage());
    for _ in 0..rounds {
        for (server, best) in servers.iter_mut().zip(&mut best) {
            let start = Instant::now();
            let requests = server.ask_for(ROUND_FUEL);
            *best = best.min(start.elapsed().as_secs_f64() / f64::from(requests));
        }
    }
    let [expected, found] = servers.each_mut().map(server::Server::digest);
    assert!(found == expected, "compiled code ends in another state");
    let after = servers[1].process.usage();
    let share =
        (after.compiled_fuel - before.compiled_fuel) as f64 / (after.fuel - before.fuel) as f64;
    figures.compare(best, share, budget.used_bytes());
}

fn main() {
    let arguments: Vec<_> = std::env::args().collect();
    let [_, rounds, files @ ..] = &arguments[..] else { panic!("usage: compiled ROUNDS FILE...") };
    let (mut all, rounds) = (Map::new(), rounds.parse().unwrap());
    for argument in files {
        let (file, path) = argument.split_once('=').unwrap_or((argument, ""));
        let module = ours::translate(&std::fs::read(file).unwrap());
        let figures =
            &mut Figures(&mut all, Path::new(file).file_stem().unwrap().to_str().unwrap());
        match path {
            "" => measure_program(&module, rounds, figures),
            _ => measure_server(&module, path, rounds, figures),
        }
    }
    println!("{}", Value::Object(all));
}
