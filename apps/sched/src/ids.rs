//! What identifies containers, images, nodes and replicas.

use alloc::rc::Rc;
use core::borrow::Borrow;
use core::fmt;
use core::str::FromStr;

use base::NodeId;
use base::codec::{DecodeError, Reader, Writer};
use base::limits::SCHED_NAME_MAX_BYTES;

use crate::encoding::{Codec, Decoded, record};

/// The name of a container or an image: a DNS label in lower case, so that it can name a service.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Name(Rc<str>);

impl Name {
    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Name {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Name, &'static str> {
        let is_word =
            |word: &str| word.bytes().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit());
        if text.is_empty() || text.len() > SCHED_NAME_MAX_BYTES {
            Err("a name has 1 to 63 characters")
        } else if !text.split('-').all(is_word) {
            Err("a name has only lower-case letters, digits and hyphens")
        } else if text.starts_with('-') || text.ends_with('-') {
            Err("a name has no hyphen at its ends")
        } else {
            Ok(Name(text.into()))
        }
    }
}

impl Borrow<str> for Name {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Codec for Name {
    fn write(&self, writer: &mut Writer<'_>) {
        writer.u8(self.0.len() as u8).bytes(self.0.as_bytes());
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Name> {
        let length = reader.u8()?;
        let text = str::from_utf8(reader.bytes(length.into())?).map_err(|_| DecodeError)?;
        text.parse().map_err(|_| DecodeError)
    }
}

/// The number of a node. Unlike a [`NodeId`], it also covers simulated clusters of thousands.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct NodeKey(pub u16);

record!(NodeKey { 0 });

impl From<NodeId> for NodeKey {
    fn from(id: NodeId) -> NodeKey {
        NodeKey(id.get())
    }
}

impl fmt::Display for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Identifies one node's ownership of one replica. Each placement gets a higher one than all before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Epoch(pub u64);

record!(Epoch { 0 });

/// The name of a replica, such as `web/2`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ReplicaId {
    /// Its container.
    pub container: Name,
    /// From 1 on. A new replica gets the lowest number that is free.
    pub number: u16,
}

record!(ReplicaId { container, number });

impl fmt::Display for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.container, self.number)
    }
}
