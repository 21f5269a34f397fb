//! `wasi:cli`, `wasi:clocks` and `wasi:random`.

use alloc::vec;
use alloc::vec::Vec;

use http1::text::split_at_byte;

use crate::abi::{Slice, exports, give_list};
use crate::filesystem::FileStream;
use crate::handles::{self, Own};
use crate::memory::address;
use crate::stream::{Pollable, input, output, pollable};
use crate::system::{self, MONOTONIC, REALTIME, datetime};
use crate::{channel, event_loop, http, joiner};

/// Ends the program, once what it has written is on its way.
pub fn exit(status: u32) -> ! {
    handles::clear();
    http::stop();
    event_loop::block(&mut |_| channel::is_all_sent());
    system::proc_exit(status)
}

/// The arguments or the environment, with a zero after each item.
fn strings(
    sizes: fn(u32) -> system::Result<usize>,
    get: fn(u32, u32) -> system::Result<()>,
) -> Vec<u8> {
    let mut count = 0usize;
    let mut buffer = vec![0; sizes(address(&raw mut count)).unwrap_or(0)];
    let mut pointers = vec![0u32; count];
    _ = get(address(pointers.as_mut_ptr()), address(buffer.as_mut_ptr()));
    buffer
}

fn items(strings: &[u8]) -> impl Iterator<Item = &[u8]> {
    strings.split_inclusive(|byte| *byte == 0).map(|item| &item[..item.len() - 1])
}

/// The environment, for [`variables`].
pub fn environment() -> Vec<u8> {
    strings(system::environ_sizes_get, system::environ_get)
}

/// The name and the value of each variable.
pub fn variables(environment: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    items(environment).filter_map(|item| split_at_byte(item, b'='))
}

exports! { "wasi:cli/environment":
    "get-arguments"() -> memory {
        give_list(items(&strings(system::args_sizes_get, system::args_get)).collect())
    }
    "get-environment"() -> memory { give_list(variables(&environment()).collect()) }
    "initial-cwd"() -> memory { Some("/") }
}

exports! { "wasi:cli/exit":
    "exit"(has_failed: bool) -> () { exit(has_failed.into()) }
    "exit-with-code"(status: u8) -> () { exit(status.into()) }
}

exports! { "wasi:cli/stdin": "get-stdin"() -> u32 { input(FileStream::standard(0)) } }
exports! { "wasi:cli/stdout": "get-stdout"() -> u32 { output(FileStream::standard(1)) } }
exports! { "wasi:cli/stderr": "get-stderr"() -> u32 { output(FileStream::standard(2)) } }

// As for other programs, the log looks like a terminal, so that each line is written at once.
exports! { "wasi:cli/terminal-stdin": "get-terminal-stdin"() -> memory { None::<Own<()>> } }
exports! { "wasi:cli/terminal-stdout": "get-terminal-stdout"() -> memory { Some(handles::own(())) } }
exports! { "wasi:cli/terminal-stderr": "get-terminal-stderr"() -> memory { Some(handles::own(())) } }

fn timer(time: u64) -> Own<Pollable> {
    pollable(move |wait| wait.has_reached(time))
}

exports! { "wasi:clocks/monotonic-clock":
    "now"() -> u64 { system::now() }
    "resolution"() -> u64 { system::clock_res_get(MONOTONIC).unwrap_or(1) }
    "subscribe-instant"(time: u64) -> u32 { timer(time) }
    "subscribe-duration"(nanos: u64) -> u32 { timer(system::now().saturating_add(nanos)) }
}

exports! { "wasi:clocks/wall-clock":
    "now"() -> memory { datetime(system::clock_time_get(REALTIME, 0).unwrap_or(0)) }
    "resolution"() -> memory { datetime(system::clock_res_get(REALTIME).unwrap_or(1)) }
}

fn random_bytes(length: u64) -> Slice {
    let length = length.try_into().unwrap_or(u32::MAX);
    let bytes = Slice { at: joiner::realloc(0, 0, 1, length), length };
    system::fill_randomly(bytes);
    bytes
}

fn random_number() -> u64 {
    let mut number = 0;
    system::fill_randomly(Slice { at: address(&raw mut number), length: 8 });
    number
}

exports! { "wasi:random/random":
    "get-random-bytes"(length: u64) -> memory { random_bytes(length) }
    "get-random-u64"() -> u64 { random_number() }
}

exports! { "wasi:random/insecure":
    "get-insecure-random-bytes"(length: u64) -> memory { random_bytes(length) }
    "get-insecure-random-u64"() -> u64 { random_number() }
}

exports! { "wasi:random/insecure-seed": "insecure-seed"() -> memory { (random_number(), random_number()) } }
