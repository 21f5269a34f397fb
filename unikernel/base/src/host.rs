//! Where a machine is on an IP network.

use alloc::string::String;
use core::fmt;
use core::net::Ipv4Addr;

use crate::codec::{Codec, DecodeError, Decoded, Reader, Writer};

/// The longest DNS name, without a final dot.
pub const NAME_MAX_BYTES: usize = 253;

/// Whether this is the name of a host, with or without a final dot. A mistyped IP address is not.
pub fn is_host_name(name: &str) -> bool {
    let name = name.strip_suffix('.').unwrap_or(name).as_bytes();
    let is_label = |label: &[u8]| {
        (1..=63).contains(&label.len())
            && label.iter().all(is_plain)
            && !matches!(label, [b'-', ..] | [.., b'-'])
    };
    let mut labels = name.split(|byte| *byte == b'.');
    name.len() <= NAME_MAX_BYTES
        && labels.clone().all(is_label)
        && labels.next_back().is_some_and(|last| !last.iter().all(u8::is_ascii_digit))
}

/// Whether a label of a host name may have this character.
pub fn is_plain(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_')
}

/// Whether one machine on a network can have this address.
pub fn is_unicast(address: Ipv4Addr) -> bool {
    matches!(address.octets()[0], 1..=126 | 128..224)
}

/// The address or the DNS name of a machine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Host {
    /// A unicast address.
    Address(Ipv4Addr),
    /// A name in lower case, without a final dot.
    Name(String),
}

impl Host {
    /// Parses either.
    pub fn parse(text: &str) -> Option<Host> {
        match text.parse() {
            Ok(address) => is_unicast(address).then_some(Host::Address(address)),
            Err(_) => is_host_name(text)
                .then(|| Host::Name(text.trim_end_matches('.').to_ascii_lowercase())),
        }
    }

    /// The name, if it is one.
    pub fn name(&self) -> Option<&str> {
        if let Host::Name(name) = self { Some(name) } else { None }
    }

    /// Its encoded size.
    pub fn encoded_length(&self) -> usize {
        1 + self.name().map_or(4, str::len)
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Host::Address(address) => address.fmt(f),
            Host::Name(name) => name.fmt(f),
        }
    }
}

/// The length of the name in one byte and the name; or 0 and the address.
impl Codec for Host {
    fn write(&self, writer: &mut Writer<'_>) {
        match self {
            Host::Address(address) => writer.u8(0).bytes(&address.octets()),
            Host::Name(name) => writer.u8(name.len() as u8).bytes(name.as_bytes()),
        };
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Host> {
        let host = match reader.u8()? {
            0 => Some(Ipv4Addr::from(<[u8; 4]>::read(reader)?))
                .filter(|it| is_unicast(*it))
                .map(Host::Address),
            length => {
                let text = str::from_utf8(reader.bytes(length.into())?).unwrap_or_default();
                Host::parse(text).filter(|host| host.name() == Some(text))
            }
        };
        host.ok_or(DecodeError)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_parsed_and_encoded() {
        let longest = ["a".repeat(63), "b".repeat(63), "c".repeat(63), "d".repeat(61)].join(".");
        for (text, shown) in
            [("192.0.2.1", "192.0.2.1"), ("DB-1.Example.", "db-1.example"), (&longest, &longest)]
        {
            let host = Host::parse(text).unwrap();
            assert_eq!(
                (host.to_string(), host.to_bytes().len()),
                (shown.into(), host.encoded_length())
            );
            assert_eq!(Host::from_bytes(&host.to_bytes()), Ok(host));
        }
        for wrong in
            ["", "0.0.0.0", "127.0.0.1", "224.0.0.1", "192.0.2", "a b", "a/b", &(longest + "d")]
        {
            assert_eq!(Host::parse(wrong), None, "{wrong}");
        }
        assert!(
            [&b"\x01A"[..], b"\x071.2.3.4", b"\0\xff\0\0\x01"]
                .iter()
                .all(|it| Host::from_bytes(it).is_err())
        );
    }
}
