//! The runtime through its public interface. One program, so that the text format is linked only once.

mod spec;
mod support;
