//! Parsers for values that several commands take.

use std::path::PathBuf;

use base::limits::MESH_REMOVAL_TIMEOUT_MAX_MS;
use clap::builder::{PathBufValueParser, TypedValueParser, ValueParser};

/// A path, made absolute because commands change to the cluster's folder.
pub fn absolute_path() -> ValueParser {
    PathBufValueParser::new().try_map(std::path::absolute).into()
}

/// A path other than `-`, for commands that cannot use standard input or output.
pub fn named_path() -> impl TypedValueParser<Value = PathBuf> {
    let check = |path| if path == *"-" { Err("expected a path, not a stream") } else { Ok(path) };
    PathBufValueParser::new().try_map(check)
}

/// A [`named_path`], made absolute.
pub fn absolute_file() -> ValueParser {
    named_path().try_map(std::path::absolute).into()
}

/// A TCP port.
pub fn port() -> ValueParser {
    clap::value_parser!(u16).range(1..).into()
}

/// The seconds of `--timeout`, up to the longest time for which a node holds a request.
pub fn timeout() -> ValueParser {
    clap::value_parser!(u64).range(1..=MESH_REMOVAL_TIMEOUT_MAX_MS / 1_000).into()
}
