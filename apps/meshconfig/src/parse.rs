//! Parses JSON into settings, with errors that name their field.
//!
//! The path of a field is recovered from the position of the error. That adds no code for each type, whereas
//! `serde_path_to_error` would make this crate a quarter larger, and its build 40 % longer.

mod lenient;

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;
use core::marker::PhantomData;

use base::limits::{MESH_ITEM_MAX_BYTES, MESH_MANIFEST_MAX_BYTES, MESH_SERVICES_MAX};
use base::notation::without_byte_order_mark;
use serde::de::{DeserializeOwned, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use self::lenient::Lenient;
use crate::error::{at_most, require};
use crate::{
    Canary, ConfigError, Manifest, Name, Region, RouteTable, ServiceInstance, TrafficPolicy,
};

macro_rules! impl_parse {
    ($($type:ty: $max_bytes:expr),*) => {$(
        impl $type {
            /// Parses and validates a JSON object. An empty text counts as an empty object.
            ///
            /// # Errors
            /// The first field that is wrong.
            pub fn parse(json: &[u8]) -> Result<Self, ConfigError> {
                let parsed: Self = deserialize(json, $max_bytes)?;
                parsed.validate()?;
                Ok(parsed)
            }
        }
    )*};
}

impl_parse!(
    TrafficPolicy: MESH_ITEM_MAX_BYTES,
    ServiceInstance: MESH_ITEM_MAX_BYTES,
    RouteTable: MESH_ITEM_MAX_BYTES,
    Canary: MESH_ITEM_MAX_BYTES,
    Region: MESH_ITEM_MAX_BYTES,
    Manifest: MESH_MANIFEST_MAX_BYTES
);

fn deserialize<T: DeserializeOwned>(json: &[u8], max_bytes: usize) -> Result<T, ConfigError> {
    let json = object(json, max_bytes)?;
    let mut parser = serde_json::Deserializer::from_slice(json);
    let parsed = T::deserialize(Lenient::new(&mut parser));
    parsed.and_then(|parsed| parser.end().map(|()| parsed)).map_err(|error| explain(json, &error))
}

fn object(json: &[u8], max_bytes: usize) -> Result<&[u8], ConfigError> {
    at_most("", json.len(), max_bytes, "bytes of JSON")?;
    if json.trim_ascii_start().is_empty() {
        return Ok(b"{}");
    }
    // The mark alone is an error, or it would get past the check that an empty body does not prune.
    let json = without_byte_order_mark(json);
    require(json.trim_ascii_start().starts_with(b"{"), "", "expected a JSON object")?;
    Ok(json)
}

/// Rust's types in the messages of the parser, and what they mean to a user.
const EXPECTATIONS: [(&str, &str); 6] = [
    ("u8", "a whole number from 0 to 255"),
    ("u16", "a whole number from 0 to 65535"),
    ("u32", "a whole number from 0 to 4294967295"),
    ("struct ", "an object"),
    ("a boolean", "true or false"),
    ("field identifier", "the name of a field"),
];

fn explain(json: &[u8], error: &serde_json::Error) -> ConfigError {
    let lines = json.split_inclusive(|&byte| byte == b'\n').take(error.line().saturating_sub(1));
    let offset = lines.map(<[u8]>::len).sum::<usize>() + error.column();
    let parsed = json.get(..offset).unwrap_or(json);
    let mut levels = levels_at_end(parsed);
    let message = error.to_string();
    let problem = message.rsplit_once(" at line ").map_or(&*message, |(problem, _)| problem);
    if problem.starts_with(TOO_MANY) && !matches!(parsed.last(), Some(b']' | b'}')) {
        // The parser has stopped within the collection, but the fault is not that of an element.
        levels.pop();
    }
    let path = path_of(&levels);
    if !error.is_data() {
        // The parser reports an enum of the wrong type as an error of syntax.
        return match serde_json::from_slice::<IgnoredAny>(json) {
            Ok(_) if message.starts_with("expected value") => ConfigError::new(
                &path,
                "expected one choice, as a string or an object with one field",
            ),
            _ => ConfigError::new(&path, &format!("malformed JSON: {message}")),
        };
    }
    if let Some(field) = problem.strip_prefix("missing field `") {
        let missing = ConfigError::new(field.trim_end_matches('`'), "is required");
        return if path.is_empty() { missing } else { missing.within(&path) };
    }
    ConfigError::new(&path, &in_plain_words(problem))
}

/// The message of a deserializer, without the name of the type that it has expected.
pub fn in_plain_words(problem: &str) -> String {
    if let Some((found, expected)) = problem.rsplit_once(", expected ")
        && let Some((_, plain)) = EXPECTATIONS.iter().find(|(rust, _)| expected.starts_with(rust))
    {
        return format!("{found}, expected {plain}");
    }
    problem.into()
}

/// Where a scan is within an object or a list.
enum Level<'a> {
    BeforeKey,
    Key(&'a [u8]),
    Index(usize),
}

/// The way to the value in or after which this beginning of a document ends. The parser has accepted the
/// beginning, which bounds its depth.
fn levels_at_end(json: &[u8]) -> Vec<Level<'_>> {
    let mut levels = Vec::new();
    let mut rest = json;
    while let Some((&byte, after)) = rest.split_first() {
        rest = after;
        match (byte, levels.last_mut()) {
            (b'{', _) => levels.push(Level::BeforeKey),
            (b'[', _) => levels.push(Level::Index(0)),
            (b'}' | b']', _) => drop(levels.pop()),
            (b',', Some(Level::Index(index))) => *index += 1,
            (b',', Some(level)) => *level = Level::BeforeKey,
            (b'"', level) => {
                let text = take_string(&mut rest);
                if let Some(level @ Level::BeforeKey) = level {
                    *level = Level::Key(text);
                }
            }
            _ => {}
        }
    }
    levels
}

fn path_of(levels: &[Level<'_>]) -> String {
    levels.iter().fold(String::new(), |path, level| match level {
        Level::BeforeKey => path,
        Level::Key(key) if path.is_empty() => String::from_utf8_lossy(key).into(),
        Level::Key(key) => path + "." + &String::from_utf8_lossy(key),
        Level::Index(index) => format!("{path}[{index}]"),
    })
}

/// Takes the rest of a string and its closing quote.
fn take_string<'a>(rest: &mut &'a [u8]) -> &'a [u8] {
    let mut length = 0;
    while let Some(&byte) = rest.get(length).filter(|&&byte| byte != b'"') {
        length += if byte == b'\\' { 2 } else { 1 };
    }
    let text = rest.get(..length).unwrap_or(rest);
    *rest = rest.get(length + 1..).unwrap_or_default();
    text
}

const TOO_MANY: &str = "must have at most";

pub(crate) fn too_many<E: Error>(max: usize) -> E {
    E::custom(format_args!("{TOO_MANY} {max} entries"))
}

/// Deserializes a list, and gives up as soon as it is too long: three bytes of JSON can be a whole rule.
pub(crate) fn list<'de, D: Deserializer<'de>, T: Deserialize<'de>, const MAX: usize>(
    deserializer: D,
) -> Result<Vec<T>, D::Error> {
    deserializer.deserialize_seq(ListVisitor(MAX, PhantomData))
}

struct ListVisitor<T>(usize, PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for ListVisitor<T> {
    type Value = Vec<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Vec<T>, A::Error> {
        let mut elements = Vec::new();
        while let Some(element) = access.next_element()? {
            if elements.len() == self.0 {
                return Err(too_many(self.0));
            }
            elements.push(element);
        }
        elements.shrink_to_fit();
        Ok(elements)
    }
}

/// Deserializes an object of at most [`MESH_SERVICES_MAX`] different names.
pub(crate) fn map<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<BTreeMap<Name, T>, D::Error> {
    deserializer.deserialize_map(MapVisitor(str::parse, &mut Ok))
}

/// Parses keys with the first function. Each value passes through the second as soon as it is parsed, which
/// may end the parsing with a problem.
pub(crate) struct MapVisitor<'a, T, V>(
    pub(crate) fn(&str) -> Result<Name, &'static str>,
    pub(crate) &'a mut dyn FnMut(T) -> Result<V, &'static str>,
);

struct Key(base::TextVisitor<Name>);

impl<'de> serde::de::DeserializeSeed<'de> for Key {
    type Value = Name;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Name, D::Error> {
        deserializer.deserialize_str(self.0)
    }
}

impl<'de, T: Deserialize<'de>, V> Visitor<'de> for MapVisitor<'_, T, V> {
    type Value = BTreeMap<Name, V>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with names as keys")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Self::Value, A::Error> {
        let mut map = BTreeMap::new();
        while let Some(name) = access.next_key_seed(Key(base::TextVisitor(self.0)))? {
            if map.contains_key(&name) {
                return Err(A::Error::custom(format_args!("'{name}' appears twice")));
            }
            if map.len() == MESH_SERVICES_MAX {
                return Err(too_many(MESH_SERVICES_MAX));
            }
            map.insert(name, self.1(access.next_value()?).map_err(A::Error::custom)?);
        }
        Ok(map)
    }
}
