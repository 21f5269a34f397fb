//! `images/link.ld` and `images/link-in-pages` match names, and the linker is silent when they stop matching.

use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::suite::World;

const PAGE_BYTES: u64 = 4096;

/// No handler of the interpreter crosses a page, except far behind its start. Other functions in Rust only do
/// if they are longer than a page, and then start one.
pub fn functions_stay_in_pages(_: &mut World) -> Result<()> {
    let arguments = ["--demangle", "--print-size", "target/coterie-node.debug"];
    let output = Command::new("nm").args(arguments).output().context("cannot run nm")?;
    ensure!(output.status.success(), "nm: {}", String::from_utf8_lossy(&output.stderr));
    let (symbols, mut handlers, mut others) = (String::from_utf8(output.stdout)?, 0, 0);
    for line in symbols.lines().filter(|line| line.contains("::")) {
        let [address, size, "t" | "T", name] = line.splitn(4, ' ').collect::<Vec<_>>()[..] else {
            continue;
        };
        let (address, size) = (u64::from_str_radix(address, 16)?, u64::from_str_radix(size, 16)?);
        let (count, protected) = match name.contains("interpreter::Handler>::run::<") {
            true => (&mut handlers, if name.contains("Then<") { 256 } else { 128 }),
            false => (&mut others, PAGE_BYTES),
        };
        ensure!(
            address % PAGE_BYTES + size.min(protected) <= PAGE_BYTES,
            "it crosses a page: {line}"
        );
        *count += 1;
    }
    ensure!(handlers >= 1_000, "the image has only {handlers} handlers by the expected name");
    ensure!(others >= 5_000, "the image has only {others} other functions");
    Ok(())
}
