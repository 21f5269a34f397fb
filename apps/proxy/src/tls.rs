//! Finds the server name in a TLS ClientHello (RFC 8446, section 4.1.2; RFC 6066, section 3).

use alloc::string::String;
use alloc::vec::Vec;

/// The first byte of a record with handshake messages.
pub(crate) const HANDSHAKE_RECORD: u8 = 22;
const CLIENT_HELLO: u8 = 1;
const SERVER_NAME_EXTENSION: [u8; 2] = [0, 0];
const HOST_NAME: u8 = 0;

/// What the first bytes of a connection show.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Hello {
    Incomplete,
    Invalid,
    /// With the server name, if it has a valid one.
    Complete(Option<String>),
}

pub(crate) fn parse_hello(mut records: &[u8]) -> Hello {
    let mut message = Vec::new();
    loop {
        let Some((header, mut rest)) = records.split_at_checked(3) else {
            return Hello::Incomplete;
        };
        if header[..2] != [HANDSHAKE_RECORD, 3] {
            return Hello::Invalid;
        }
        let Some(fragment) = take_vector(&mut rest, 2) else { return Hello::Incomplete };
        message.extend_from_slice(fragment);
        records = rest;
        let Some((&CLIENT_HELLO, mut rest)) = message.split_first() else { return Hello::Invalid };
        if let Some(hello) = take_vector(&mut rest, 3) {
            return Hello::Complete(server_name(hello));
        }
    }
}

fn server_name(hello: &[u8]) -> Option<String> {
    // The version and the random number; then the session, the cipher suites and the compression methods.
    let mut rest = hello.get(2 + 32..)?;
    for length_bytes in [1, 2, 1] {
        take_vector(&mut rest, length_bytes)?;
    }
    let mut extensions = take_vector(&mut rest, 2)?;
    loop {
        let kind = extensions.split_off(..2)?;
        let mut extension = take_vector(&mut extensions, 2)?;
        if kind == SERVER_NAME_EXTENSION {
            let mut entry = take_vector(&mut extension, 2)?.strip_prefix(&[HOST_NAME])?;
            let name = str::from_utf8(take_vector(&mut entry, 2)?).ok()?;
            let is_valid =
                (1..=255).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_graphic());
            return is_valid.then(|| name.into());
        }
    }
}

/// Takes a length of this size from the front of `bytes`, and then as many bytes.
fn take_vector<'a>(bytes: &mut &'a [u8], length_bytes: usize) -> Option<&'a [u8]> {
    let digits = bytes.split_off(..length_bytes)?;
    bytes.split_off(..digits.iter().fold(0, |length, byte| length << 8 | usize::from(*byte)))
}
