//! `wasi:logging`: one line on standard error for each message.

use alloc::vec::Vec;

use crate::abi::{Slice, exports};
use crate::{keys, system};

/// The node takes the first word of a line as its severity.
const LEVELS: [&str; 6] = ["TRACE ", "DEBUG ", "INFO ", "WARN ", "ERROR ", "CRITICAL "];

/// Longer texts are cut off, so that the node writes the line in one step, before another instance can.
const CONTEXT_MAX_BYTES: u32 = 256;
const MESSAGE_MAX_BYTES: u32 = 4_096;

/// Appends a text without its control characters, so that it cannot forge a further line.
fn append(line: &mut Vec<u8>, text: Slice, bytes_max: u32) {
    let bytes = Slice { length: text.length.min(bytes_max), ..text }.bytes();
    // The cut may have gone through a character.
    let whole = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    for byte in whole.trim_end_matches('\n').bytes() {
        match byte {
            b'\n' => line.extend_from_slice(b"\\n"),
            _ if byte.is_ascii_control() => line.push(b' '),
            _ => line.push(byte),
        }
    }
    if text.length > bytes_max {
        line.extend_from_slice(b"...");
    }
}

fn log(level: u8, context: Slice, message: Slice) {
    let level = LEVELS.get(usize::from(level));
    let Some(level) = level else { panic!("the component logs at a level that does not exist") };
    let mut line = level.as_bytes().to_vec();
    if context.length > 0 {
        append(&mut line, context, CONTEXT_MAX_BYTES);
        line.extend_from_slice(b": ");
    }
    append(&mut line, message, MESSAGE_MAX_BYTES);
    line.push(b'\n');
    keys::settle();
    _ = system::write(2, &line, None);
}

exports! { "wasi:logging/logging@0.1.0-draft":
    "log"(level: u8, context[n]: Slice, message[m]: Slice) -> () { log(level, context, message) }
}
