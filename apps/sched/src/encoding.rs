//! The binary form of commands, snapshots and messages. Each value has exactly one form.

use alloc::vec::Vec;

use base::codec::{Codec, DecodeError, Decoded, Writer};

/// The first byte of every command and message, and of a snapshot without extensions.
const FORMAT: u8 = 2;

pub(crate) fn encode(value: &impl Codec) -> Vec<u8> {
    let mut bytes = Vec::new();
    value.write(Writer::new(&mut bytes).u8(FORMAT));
    bytes
}

pub(crate) fn decode<T: Codec>(bytes: &[u8]) -> Decoded<T> {
    T::from_bytes(bytes.strip_prefix(&[FORMAT]).ok_or(DecodeError)?)
}

/// The size of a value within another.
pub(crate) fn encoded_bytes(value: &impl Codec) -> usize {
    encode(value).len() - size_of_val(&FORMAT)
}
