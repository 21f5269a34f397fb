//! The patterns of `images/link.ld` match mangled names, and the linker says nothing when they stop matching.

use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::suite::World;

const PAGE_BYTES: u64 = 4096;

/// No handler of the interpreter crosses a page, except far behind its start.
pub fn handlers_stay_in_pages(_: &mut World) -> Result<()> {
    let arguments = ["--demangle", "--print-size", "target/coterie-node.debug"];
    let output = Command::new("nm").args(arguments).output().context("cannot run nm")?;
    ensure!(output.status.success(), "nm: {}", String::from_utf8_lossy(&output.stderr));
    let (symbols, mut handlers) = (String::from_utf8(output.stdout)?, 0);
    for line in symbols.lines().filter(|line| line.contains("interpreter::Handler>::run::<")) {
        let mut numbers = line.split(' ').map(|word| u64::from_str_radix(word, 16));
        let (Some(Ok(address)), Some(Ok(size))) = (numbers.next(), numbers.next()) else {
            continue;
        };
        let protected = size.min(if line.contains("Then<") { 256 } else { 128 });
        ensure!(address % PAGE_BYTES + protected <= PAGE_BYTES, "a handler crosses a page: {line}");
        handlers += 1;
    }
    ensure!(handlers >= 1_000, "the image has only {handlers} handlers by the expected name");
    Ok(())
}
