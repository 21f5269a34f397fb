//! The names that users give to services, containers and other resources.

use alloc::sync::Arc;
use core::borrow::Borrow;
use core::fmt;
use core::str::FromStr;

use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::limits::MESH_NAME_MAX_BYTES;

/// A DNS label in lower case, so that any name can be a host name in the mesh. Clones share the text.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Name(Arc<str>);

impl Name {
    /// The name as text.
    #[inline]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Parses the name of a route table, which may also be a full host name or a wildcard: `*.example.com`.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn of_host(text: &str) -> Result<Name, &'static str> {
        let domain = text.strip_prefix("*.").unwrap_or(text);
        if domain.contains(['*', ':']) || text.len() > 253 {
            return Err(
                "a host name has at most 253 characters, no port, and * only as in *.example.com",
            );
        }
        domain.split('.').try_for_each(|label| label.parse::<Name>().map(drop))?;
        Ok(Name(text.into()))
    }

    /// Whether it is a single label. Only those from [`Name::of_host`] may have more.
    pub fn is_label(&self) -> bool {
        !self.0.contains('.')
    }

    /// Its storage, for interning. It may only be replaced by an equal string.
    pub fn storage(&mut self) -> &mut Arc<str> {
        &mut self.0
    }
}

impl FromStr for Name {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Name, &'static str> {
        let is_word =
            |word: &str| word.bytes().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit());
        if text.is_empty() || text.len() > MESH_NAME_MAX_BYTES {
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
    #[inline]
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Serialize for Name {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Name {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Name, D::Error> {
        deserializer.deserialize_str(TextVisitor(str::parse))
    }
}

/// Parses a string while the deserializer is still at it, so that an error has the right position.
pub struct TextVisitor<T>(pub fn(&str) -> Result<T, &'static str>);

impl<T> Visitor<'_> for TextVisitor<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<T, E> {
        self.0(text).map_err(E::custom)
    }
}
