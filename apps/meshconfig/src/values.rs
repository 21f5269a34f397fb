//! Addresses and labels. They are valid by construction.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::net::{Ipv4Addr, SocketAddrV4};
use core::str::FromStr;

use base::TextVisitor;
use base::limits::MESH_LIST_MAX;
use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::parse::too_many;

/// The address of an instance: `IP:PORT`, or `host:PORT` for a program on the host's loopback interface.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Address(SocketAddrV4);

impl Address {
    /// The gateway's address, which `host` stands for.
    pub const HOST: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 0);

    /// Stands for the address of a DNS name that has none. It is never parsed, or connected to.
    pub const UNRESOLVED: Address = Address(SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0));

    /// Checks that a node can connect to this address.
    ///
    /// # Errors
    /// Why it cannot.
    pub fn new(address: SocketAddrV4) -> Result<Address, &'static str> {
        let ip = address.ip();
        if address.port() == 0 {
            Err("the port must be between 1 and 65535")
        } else if ip.is_loopback() {
            Err("a node has no loopback interface; use host:PORT for a program on the host")
        } else if ip.is_unspecified()
            || ip.is_multicast()
            || ip.is_broadcast()
            || ip.is_link_local()
        {
            Err("this is not the address of a single machine that a node may connect to")
        } else {
            Ok(Address(address))
        }
    }

    /// The IP address and the port.
    pub fn socket(self) -> SocketAddrV4 {
        self.0
    }
}

impl FromStr for Address {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Address, &'static str> {
        const SYNTAX: &str = "expected host:PORT or an IPv4 address and a port";
        let address = match text.strip_prefix("host:") {
            Some(port) => format!("{}:{port}", Address::HOST).parse(),
            None => text.parse(),
        };
        Address::new(address.map_err(|_| SYNTAX)?)
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self.0.ip() {
            Address::HOST => write!(f, "host:{}", self.0.port()),
            _ => self.0.fmt(f),
        }
    }
}

/// Pairs of a key and a value, such as the metadata of an instance. In JSON they are an object.
///
/// They are stored as one string of `KEY=VALUE` lines in the order of the keys, because thousands of
/// instances have them.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Labels(Option<Arc<str>>);

impl Labels {
    /// No pairs.
    pub const NONE: Labels = Labels(None);

    /// Collects pairs. Of several with the same key, the last counts.
    ///
    /// # Errors
    /// If a key is empty or has a `=`, or a key or a value has a control character.
    pub fn new<'a>(
        pairs: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Labels, &'static str> {
        let mut sorted = BTreeMap::new();
        for (key, value) in pairs {
            if key.is_empty()
                || key.contains('=')
                || key.chars().chain(value.chars()).any(char::is_control)
            {
                return Err(
                    "a key must not be empty or contain '=', and control characters are not allowed",
                );
            }
            sorted.insert(key, value);
        }
        let lines = sorted
            .iter()
            .fold(String::new(), |lines, (key, value)| lines + key + "=" + value + "\n");
        Ok(Labels((!lines.is_empty()).then(|| lines.into())))
    }

    /// The inverse of [`Labels::as_lines`], or `None` if it cannot have returned these lines.
    pub fn from_lines(lines: &str) -> Option<Labels> {
        let mut previous_key = "";
        for line in lines.split_inclusive('\n') {
            let line = line.strip_suffix('\n')?;
            let (key, _) = line.split_once('=')?;
            if key <= previous_key || line.chars().any(char::is_control) {
                return None;
            }
            previous_key = key;
        }
        Some(Labels((!lines.is_empty()).then(|| lines.into())))
    }

    /// Their storage, which may be replaced by an equal string.
    pub fn storage(&mut self) -> Option<&mut Arc<str>> {
        self.0.as_mut()
    }

    /// The pairs as `KEY=VALUE` lines.
    pub fn as_lines(&self) -> &str {
        self.0.as_deref().unwrap_or_default()
    }

    /// The pairs, in the order of their keys.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.as_lines().lines().filter_map(|line| line.split_once('='))
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Whether it has all pairs of `other`.
    pub fn includes(&self, other: &Labels) -> bool {
        other.iter().all(|wanted| self.iter().any(|pair| pair == wanted))
    }
}

impl Serialize for Address {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Address {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Address, D::Error> {
        deserializer.deserialize_str(TextVisitor(str::parse))
    }
}

impl Serialize for Labels {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter())
    }
}

impl<'de> Deserialize<'de> for Labels {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Labels, D::Error> {
        deserializer.deserialize_map(LabelsVisitor)
    }
}

struct LabelsVisitor;

impl<'de> Visitor<'de> for LabelsVisitor {
    type Value = Labels;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with strings as values")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Labels, A::Error> {
        let mut pairs = Vec::<(String, String)>::new();
        while let Some(pair) = map.next_entry()? {
            if pairs.len() == MESH_LIST_MAX {
                return Err(too_many(MESH_LIST_MAX));
            }
            pairs.push(pair);
        }
        Labels::new(pairs.iter().map(|(key, value)| (&**key, &**value))).map_err(A::Error::custom)
    }
}
