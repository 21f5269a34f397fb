//! Misbehaves as its argument says.

#![forbid(unsafe_code)]

use std::hint::black_box;

fn main() {
    match std::env::args().nth(1).as_deref() {
        Some("spin") => loop {
            black_box(());
        },
        Some("hog") => loop {
            black_box(vec![1_u8; 100_000]).leak();
        },
        Some("recurse") => println!("{}", recurse(black_box(u64::MAX))),
        _ => crash(),
    }
}

#[inline(never)]
fn recurse(depth: u64) -> u64 {
    if depth == 0 { 0 } else { recurse(depth - 1).rotate_left(1) ^ depth }
}

#[inline(never)]
fn crash() {
    panic!("on purpose");
}
