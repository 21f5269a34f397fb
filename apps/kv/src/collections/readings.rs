//! The commands with which a client reads a stored value, and the replies that it must get.

use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;
use keyspace::{Kind, VALUE_ELEMENTS_MAX};

use super::Shape;
use super::packed::{DAMAGED, split};
use crate::command::CommandError;
use crate::resp::{self, Protocol, Reply};

/// A command that reads a key, and its reply.
#[derive(Debug)]
pub struct Reading {
    /// The database that the client must have selected.
    pub database: u8,
    /// The name of the command, the key, and any further arguments.
    pub words: Vec<Bytes>,
    /// The reply in RESP2.
    pub reply: Vec<u8>,
}

impl Reading {
    /// The key that it reads.
    pub fn key(&self) -> &[u8] {
        &self.words[1]
    }
}

/// The readings of an item.
///
/// # Errors
/// If the value is not an encoding of its kind.
pub fn readings(
    database: u8,
    kind: Kind,
    key: &Bytes,
    value: Bytes,
) -> Result<Vec<Reading>, CommandError> {
    let reading = |name: &'static str, arguments: &[&str], reply: Reply| {
        let arguments = arguments.iter().map(|it| Bytes::from(it.to_string()));
        let words = [name.into(), key.clone()].into_iter().chain(arguments).collect();
        let mut encoded = Vec::new();
        resp::encode(&reply, Protocol::Resp2, &mut encoded);
        Reading { database, words, reply: encoded }
    };
    let elements = if kind.is_collection() { elements(&value, kind)? } else { Vec::new() };
    let all = |shape: Shape| {
        let mut elements = elements.iter().cloned();
        shape.reply(&mut || elements.next())
    };
    Ok(match kind {
        Kind::String => vec![reading("get", &[], Reply::Bulk(value.clone()))],
        Kind::Hash => vec![reading("hgetall", &[], all(Shape::Fields))],
        Kind::Set => vec![reading("smembers", &[], all(Shape::Members))],
        Kind::SortedSet => vec![reading("zrange", &["0", "-1", "withscores"], all(Shape::Scores))],
        Kind::List if elements.len() > VALUE_ELEMENTS_MAX => {
            vec![reading("lrange", &["0", "-1"], all(Shape::Names))]
        }
        // Release 0.3.0 has no command that returns a whole list. These show both ends, and the length.
        Kind::List => {
            Vec::from([0, elements.len().saturating_sub(1), elements.len()].map(|place| {
                let reply =
                    elements.get(place).map_or(Reply::Nil, |[name, _]| Reply::Bulk(name.clone()));
                reading("lindex", &[&place.to_string()], reply)
            }))
        }
        Kind::Lease => Vec::new(),
    })
}

fn elements(value: &Bytes, kind: Kind) -> Result<Vec<[Bytes; 2]>, CommandError> {
    let mut elements = Vec::new();
    let mut rest = &value[..];
    while !rest.is_empty() {
        let mut parts = [Bytes::new(), Bytes::new()];
        for part in &mut parts[..1 + usize::from(kind.has_pairs())] {
            let (content, behind) = split(rest).ok_or(DAMAGED)?;
            *part = value.slice_ref(content);
            rest = behind;
        }
        elements.push(parts);
    }
    Ok(elements)
}
