//! A `wasi:cli` component: a job that keeps its arguments in the replicated store.

use std::{env, fs, io};

fn main() -> io::Result<()> {
    let words: Vec<String> = env::args().skip(1).collect();
    fs::write("/kv/note", words.join(" "))?;
    println!("stored: {}", fs::read_to_string("/kv/note")?);
    Ok(())
}
