//! The log of a daemon on the host: standard error, which the launcher redirects to a file.

use std::io::Write;

use log::{LevelFilter, Log, Metadata, Record};

const LEVEL: LevelFilter = LevelFilter::Info;

struct Logger {
    prefix: fn() -> String,
}

/// Makes this process log to standard error, unless it has a logger. Each line begins with the result of
/// `prefix` and a space.
pub fn install(prefix: fn() -> String) {
    if log::set_logger(Box::leak(Box::new(Logger { prefix }))).is_ok() {
        log::set_max_level(LEVEL);
    }
}

impl Log for Logger {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.level() <= LEVEL
    }

    fn log(&self, record: &Record<'_>) {
        // `eprintln!` would panic when the disk is full.
        let _ = writeln!(std::io::stderr(), "{} {}", (self.prefix)(), record.args());
    }

    fn flush(&self) {}
}
