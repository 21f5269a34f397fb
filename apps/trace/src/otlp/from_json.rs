//! Converts OTLP's JSON to protobuf while it is parsed, so that no tree of values is built.

use alloc::vec::Vec;
use core::fmt;

use base64ct::{Base64, Encoding};
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use super::protobuf::Encoder;
use super::schema::{Definition, Schema, Type};

pub(super) fn convert(schema: &'static Schema, json: &[u8]) -> serde_json::Result<Vec<u8>> {
    let mut output = Vec::new();
    // Protobuf is always shorter.
    output.try_reserve_exact(json.len()).map_err(|_| Error::custom("out of memory"))?;
    let mut parser = serde_json::Deserializer::from_slice(json);
    let root =
        Definition { number: 0, is_repeated: false, name: "request", value: Type::Nested(schema) };
    Converter {
        output: Encoder(&mut output),
        position: Position::Value(&root),
        depth: 0,
        left: &mut (base::limits::TRACE_IMPORT_FIELDS_MAX + 1),
    }
    .deserialize(&mut parser)?;
    parser.end()?;
    Ok(output)
}

/// What the next JSON value is.
#[derive(Clone, Copy)]
enum Position<'a> {
    /// The name of a field of this message.
    Name(&'static Schema),
    /// All values of a repeated field.
    List(&'a Definition),
    Value(&'a Definition),
    /// Part of an unknown field, which OTLP requires receivers to ignore.
    Unknown,
}

/// One type handles all positions, because the parser is compiled once for each visitor.
struct Converter<'a> {
    output: Encoder<'a>,
    position: Position<'a>,
    depth: usize,
    /// How many more fields are allowed.
    left: &'a mut usize,
}

/// For a name: where its value belongs.
type Next = Position<'static>;

impl Converter<'_> {
    fn at<'a>(&'a mut self, position: Position<'a>) -> Converter<'a> {
        Converter {
            output: Encoder(self.output.0),
            position,
            depth: self.depth + 1,
            left: self.left,
        }
    }

    /// The result of a value, which is an error unless it was converted or is ignored.
    fn finish<E: Error>(&self, converted: Option<()>) -> Result<Next, E> {
        match (converted, self.position) {
            (None, Position::List(field) | Position::Value(field)) => {
                Err(E::custom(format_args!("invalid value of {}", field.name)))
            }
            _ => Ok(Position::Unknown),
        }
    }

    fn integer(&mut self, value: i128) -> Option<()> {
        let Position::Value(field) = self.position else { return None };
        let signed = i64::try_from(value).ok();
        match field.value {
            Type::Uint32 => self.output.integer(field.number, u32::try_from(value).ok()?.into()),
            Type::Int64 => self.output.integer(field.number, signed?.cast_unsigned()),
            Type::Fixed32 => self.output.fixed32(field.number, value.try_into().ok()?),
            Type::Fixed64 => self.output.fixed64(field.number, value.try_into().ok()?),
            _ => return self.double(value as f64),
        };
        Some(())
    }

    fn double(&mut self, value: f64) -> Option<()> {
        let Position::Value(Definition { number, value: Type::Double, .. }) = self.position else {
            return None;
        };
        self.output.fixed64(*number, value.to_bits());
        Some(())
    }

    fn text(&mut self, text: &str) -> Option<()> {
        let Position::Value(field) = self.position else { return None };
        match (field.value, text) {
            (Type::Text, _) | (Type::Id(_), "") => self.output.text(field.number, text),
            (Type::Id(bytes), _) => {
                let id = hex::decode(text).ok().filter(|id| id.len() == usize::from(bytes))?;
                self.output.bytes(field.number, &id)
            }
            (Type::Bytes, _) => self.output.bytes(field.number, &Base64::decode_vec(text).ok()?),
            (_, "NaN") => return self.double(f64::NAN),
            (_, "Infinity") => return self.double(f64::INFINITY),
            (_, "-Infinity") => return self.double(f64::NEG_INFINITY),
            _ => return self.integer(text.parse().ok()?),
        };
        Some(())
    }
}

impl<'de> DeserializeSeed<'de> for Converter<'_> {
    type Value = Next;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<Next, D::Error> {
        let weight = match self.position {
            Position::Value(field) => field.weight(),
            Position::Unknown => 1,
            Position::Name(_) | Position::List(_) => 0,
        };
        *self.left = self
            .left
            .checked_sub(weight)
            .ok_or_else(|| Error::custom("too many fields; send smaller batches"))?;
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Converter<'_> {
    type Value = Next;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OTLP")
    }

    fn visit_unit<E: Error>(self) -> Result<Next, E> {
        Ok(Position::Unknown)
    }

    fn visit_bool<E: Error>(mut self, value: bool) -> Result<Next, E> {
        let Position::Value(Definition { number, value: Type::Bool, .. }) = self.position else {
            return self.finish(None);
        };
        self.output.integer(*number, value.into());
        Ok(Position::Unknown)
    }

    fn visit_u64<E: Error>(mut self, value: u64) -> Result<Next, E> {
        let converted = self.integer(value.into());
        self.finish(converted)
    }

    fn visit_i64<E: Error>(mut self, value: i64) -> Result<Next, E> {
        let converted = self.integer(value.into());
        self.finish(converted)
    }

    fn visit_f64<E: Error>(mut self, value: f64) -> Result<Next, E> {
        let converted = self.double(value);
        self.finish(converted)
    }

    fn visit_str<E: Error>(mut self, text: &str) -> Result<Next, E> {
        if let Position::Name(schema) = self.position {
            return Ok(match schema.0.iter().find(|field| field.name == text) {
                Some(field) if field.is_repeated => Position::List(field),
                Some(field) => Position::Value(field),
                None => Position::Unknown,
            });
        }
        let converted = self.text(text);
        self.finish(converted)
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<Next, A::Error> {
        let element = match self.position {
            Position::List(field) => Position::Value(field),
            _ => self.finish(None)?,
        };
        while list.next_element_seed(self.at(element))?.is_some() {}
        Ok(Position::Unknown)
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Next, A::Error> {
        let (name, start) = match self.position {
            Position::Value(Definition { number, value: Type::Nested(schema), .. }) => {
                (Position::Name(schema), (self.depth > 0).then(|| self.output.open(*number)))
            }
            _ => (self.finish(None)?, None),
        };
        while let Some(position) = map.next_key_seed(self.at(name))? {
            map.next_value_seed(self.at(position))?;
        }
        if let Some(start) = start {
            self.output.close(start);
        }
        Ok(Position::Unknown)
    }
}
