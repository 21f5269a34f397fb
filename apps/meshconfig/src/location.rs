//! Where an instance listens: at an address, or at those of a DNS name.

use alloc::boxed::Box;
use alloc::sync::Arc;
use core::fmt;
use core::str::FromStr;

use base::TextVisitor;
use base::limits::MESH_NAME_MAX_BYTES;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{Address, HOST_MAX_BYTES};

/// Where an instance listens.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Location {
    /// At this address.
    Fixed(Address),
    /// At the addresses that each node finds for this name.
    Named(Arc<NamedAddress>),
}

/// A DNS name and a port.
#[derive(PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct NamedAddress {
    /// The name, in lower case and without a trailing dot.
    pub name: Box<str>,
    /// The port, which is not 0.
    pub port: u16,
}

impl Location {
    /// Checks a DNS name and a port.
    ///
    /// # Errors
    /// Why an instance cannot be there.
    pub fn named(name: &str, port: u16) -> Result<Location, &'static str> {
        let name = name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase();
        let is_label = |label: &str| {
            (1..=MESH_NAME_MAX_BYTES).contains(&label.len())
                && label.trim_matches('-') == label
                && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
        };
        match name.rsplit('.').next().unwrap_or_default() {
            _ if port == 0 => Err("the port must be between 1 and 65535"),
            _ if name.len() > HOST_MAX_BYTES || !name.split('.').all(is_label) => Err(SYNTAX),
            // These are misspelt addresses.
            last if name == "host" || last.bytes().all(|byte| byte.is_ascii_digit()) => Err(SYNTAX),
            "localhost" => {
                Err("expected host:PORT for a program on the host; a node has no localhost")
            }
            "mesh" => Err("this names a service; make that the backend of a rule instead"),
            _ => Ok(Location::Named(Arc::new(NamedAddress { name: name.into(), port }))),
        }
    }

    /// The address, unless it is a DNS name.
    pub fn fixed(&self) -> Option<Address> {
        match self {
            Location::Fixed(address) => Some(*address),
            Location::Named(_) => None,
        }
    }
}

const SYNTAX: &str = "expected host:PORT, or an IPv4 address or a DNS name with :PORT";

impl FromStr for Location {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Location, &'static str> {
        let (name, port) =
            text.split_once(':').filter(|it| !it.1.starts_with('+')).ok_or(SYNTAX)?;
        if name == "host" || name.parse::<core::net::Ipv4Addr>().is_ok() {
            return text.parse().map(Location::Fixed);
        }
        Location::named(name, port.parse().map_err(|_| SYNTAX)?)
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Location::Fixed(address) => address.fmt(f),
            Location::Named(named) => write!(f, "{}:{}", named.name, named.port),
        }
    }
}

impl Serialize for Location {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Location {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Location, D::Error> {
        deserializer.deserialize_str(TextVisitor(str::parse))
    }
}
