//! The runtime through its public interface. One program, so that the text format is linked only once.

mod calls;
mod compiled;
mod exceptions;
mod fuel;
mod go;
mod large;
mod limits;
mod modules;
mod snapshots;
mod spec;
mod support;
mod wrong_code;

#[global_allocator]
static ALLOCATOR: hostbox::Allocator = hostbox::Allocator;
