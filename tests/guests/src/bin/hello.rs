//! The smallest ordinary Rust program.

#![forbid(unsafe_code)]

fn main() {
    println!("hello from Rust");
}
