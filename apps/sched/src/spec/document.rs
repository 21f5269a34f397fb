//! Reads JSON documents into types with derives, with errors that name their field.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;

use base::limits::SCHED_JSON_MAX_BYTES;
use base::notation::{Unit, known_name, without_byte_order_mark};
use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Error, Expected, IntoDeserializer, Unexpected, Visitor};
use serde::{Deserializer, Serialize, forward_to_deserialize_any};
use serde_json::Value;

use super::SpecError;

pub(super) type Parsed<T> = Result<T, SpecError>;

pub(super) fn parse<T: DeserializeOwned>(json: &[u8]) -> Parsed<T> {
    serde_path_to_error::deserialize(Strict(&tree(json)?, None)).map_err(|error| {
        let is_nested = error.path().iter().next().is_some();
        let path = if is_nested { error.path().to_string() } else { String::new() };
        SpecError::new(&path, &error.inner().problem)
    })
}

pub(super) fn tree(json: &[u8]) -> Parsed<Value> {
    if json.len() > SCHED_JSON_MAX_BYTES {
        let problem = format!("must have at most {SCHED_JSON_MAX_BYTES} bytes of JSON");
        return Err(SpecError::new("", &problem));
    }
    let json = without_byte_order_mark(json);
    let tree = serde_json::from_slice(json)
        .map_err(|error| SpecError::new("", &format!("malformed JSON: {error}")))?;
    super::repeats::first(json).map_or(Ok(tree), |path| Err(SpecError::new(&path, "appears twice")))
}

pub(super) fn to_json(document: &impl Serialize) -> Value {
    // Only a map with keys that are not strings could fail.
    serde_json::to_value(document).unwrap_or_default()
}

/// Says what was expected in the terms of JSON, not of Rust.
impl Error for SpecError {
    fn custom<T: fmt::Display>(problem: T) -> SpecError {
        SpecError::new("", &problem.to_string())
    }

    fn invalid_type(_: Unexpected<'_>, expected: &dyn Expected) -> SpecError {
        let expected = expected.to_string();
        let plain = match expected.as_str() {
            "u16" => "a whole number from 0 to 65535",
            "u32" => "a whole number from 0 to 4294967295",
            "u64" => "a whole number from 0 to 18446744073709551615",
            "a boolean" => "true or false",
            "a sequence" => "a list",
            "a map" => "an object",
            other => other,
        };
        SpecError::custom(format!("expected {plain}"))
    }

    fn invalid_value(found: Unexpected<'_>, expected: &dyn Expected) -> SpecError {
        SpecError::invalid_type(found, expected)
    }

    fn unknown_variant(_: &str, variants: &[&str]) -> SpecError {
        let (last, others) = variants.split_last().unwrap_or((&"", &[]));
        SpecError::custom(format!("expected {} or {last}", others.join(", ")))
    }

    fn unknown_field(_: &str, fields: &[&str]) -> SpecError {
        SpecError::custom(format!("unknown field, expected one of {}", fields.join(", ")))
    }
}

/// Unlike the deserializer of `serde_json`, it takes a null field as left out, only an object as a struct,
/// and only a string as an enum. It follows [`base::notation`], for which it has the unit of its field.
struct Strict<'a>(&'a Value, Option<Unit>);

impl<'de> Deserializer<'de> for Strict<'de> {
    type Error = SpecError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Parsed<V::Value> {
        match self.0 {
            Value::Bool(flag) => visitor.visit_bool(*flag),
            Value::String(text) if let Some(unit) = self.1 => {
                visitor.visit_u64(unit.parse(text).map_err(SpecError::custom)?)
            }
            Value::String(text) => visitor.visit_str(text),
            Value::Array(list) => visitor.visit_seq(SeqDeserializer::new(list.iter().map(element))),
            Value::Object(map) => visitor.visit_map(MapDeserializer::new(map.iter().map(entry))),
            other => match other.as_u64() {
                Some(number) => visitor.visit_u64(number),
                // No field takes a negative number or a fraction.
                None => visitor.visit_unit(),
            },
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Parsed<V::Value> {
        visitor.visit_some(self)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        known: &'static [&'static str],
        visitor: V,
    ) -> Parsed<V::Value> {
        visitor.visit_map(MapDeserializer::new(fields(self.0, known)?))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        known: &[&str],
        visitor: V,
    ) -> Parsed<V::Value> {
        let choice = self.0.as_str().and_then(|choice| known_name(choice, known));
        visitor.visit_enum(choice.unwrap_or_default().into_deserializer())
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit unit_struct
        newtype_struct seq tuple tuple_struct map identifier ignored_any
    }
}

impl<'de> IntoDeserializer<'de, SpecError> for Strict<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

type Entry<'a> = (&'a str, Strict<'a>);

fn element(value: &Value) -> Strict<'_> {
    Strict(value, None)
}

fn entry<'a>((name, value): (&'a String, &'a Value)) -> Entry<'a> {
    (name, element(value))
}

/// The fields of an object in their standard spelling, without the known ones that are null.
fn fields<'a>(value: &'a Value, known: &[&'a str]) -> Parsed<impl Iterator<Item = Entry<'a>>> {
    let map = value.as_object().ok_or_else(|| SpecError::new("", "expected an object"))?;
    let mut fields: Vec<Entry<'a>> = Vec::new();
    for (written, value) in map {
        let name = known_name(written, known);
        if name.is_some_and(|name| fields.iter().any(|(other, _)| *other == name)) {
            return Err(SpecError::custom(format!("{written} appears twice, with - and with _")));
        }
        fields.push((name.unwrap_or(written), Strict(value, name.and_then(Unit::of_field))));
    }
    fields.retain(|(name, value)| !value.0.is_null() || !known.contains(name));
    Ok(fields.into_iter())
}
