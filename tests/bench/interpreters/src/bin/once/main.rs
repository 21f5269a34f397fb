//! Runs a program once in our runtime. Prints the seconds that it took on a line, and then its output.
//!
//! Usage: once FILE FUEL_OF_A_SLICE

#![forbid(unsafe_code)]
#![allow(clippy::disallowed_methods, reason = "this program measures time")]

#[path = "../speed/ours.rs"]
mod ours;
#[path = "../speed/wasi.rs"]
mod wasi;

fn main() {
    let arguments: Vec<_> = std::env::args().collect();
    let [_, file, slice] = &arguments[..] else { panic!("usage: once FILE FUEL_OF_A_SLICE") };
    let module = ours::translate(&std::fs::read(file).unwrap());
    let start = std::time::Instant::now();
    let output = ours::finish(&mut ours::start(&module), slice.parse().unwrap());
    let seconds = start.elapsed().as_secs_f64();
    print!("{seconds}\n{}", String::from_utf8(output).unwrap());
}
