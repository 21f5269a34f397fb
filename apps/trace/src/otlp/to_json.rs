//! Converts protobuf to OTLP's JSON: IDs are hexadecimal, and 64-bit integers are strings.

use base64ct::{Base64, Encoding};
use serde::ser::{Serialize, SerializeMap, Serializer};

use super::protobuf::{Field, Message};
use super::schema::{DEPTH_MAX, Schema, Type, any_value, key_value};
use crate::json::Array;

/// A message, and how deeply it is nested.
pub(super) struct Object<'a>(pub &'a Schema, pub Message<'a>, pub usize);

impl Serialize for Object<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Object(schema, fields, depth) = self;
        let bit = |number: u64| 1_u64 << number.min(63);
        let present = fields.clone().fold(0, |all, field| all | bit(field.number));
        let mut object = serializer.serialize_map(None)?;
        for known in schema.0.iter().filter(|known| present & bit(known.number.into()) != 0) {
            let value = |field| Value(known.value, field, *depth);
            if known.is_repeated {
                let all = || fields.all(known.number).flat_map(|it| known.values(it).flatten());
                object.serialize_entry(known.name, &Array(|| all().map(value)))?;
            } else {
                object.serialize_entry(known.name, &value(fields.get(known.number)))?;
            }
        }
        object.end()
    }
}

/// A field, and the depth of its message.
pub(super) struct Value<'a>(pub Type, pub Field<'a>, pub usize);

impl Serialize for Value<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let Value(kind, field, depth) = *self;
        match kind {
            Type::Text => out.serialize_str(field.text()),
            Type::Id(_) => out.serialize_str(&hex::encode(field.bytes)),
            Type::Bytes => out.serialize_str(&Base64::encode_string(field.bytes)),
            Type::Bool => out.serialize_bool(field.bits != 0),
            Type::Uint32 | Type::Fixed32 => out.serialize_u32(field.bits as u32),
            Type::Sint32 => {
                out.serialize_i64(i64::from(field.bits as u32 >> 1) ^ -(field.bits as i64 & 1))
            }
            Type::Int64 | Type::Sfixed64 => out.collect_str(&field.bits.cast_signed()),
            Type::Uint64 | Type::Fixed64 => out.collect_str(&field.bits),
            Type::Double => match f64::from_bits(field.bits) {
                f64::INFINITY => out.serialize_str("Infinity"),
                f64::NEG_INFINITY => out.serialize_str("-Infinity"),
                number if number.is_nan() => out.serialize_str("NaN"),
                number => out.serialize_f64(number),
            },
            Type::Nested(schema) if depth < DEPTH_MAX => {
                Object(schema, field.message(), depth + 1).serialize(out)
            }
            Type::Nested(_) => out.serialize_map(Some(0))?.end(),
        }
    }
}

/// The attributes in a field of a message, as a plain object. Arrays, maps and bytes keep OTLP's form.
pub(crate) struct Attributes<'a>(pub Message<'a>, pub u8);

impl Serialize for Attributes<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut object = serializer.serialize_map(None)?;
        for pair in self.0.all(self.1).map(Field::message) {
            object.serialize_key(pair.get(key_value::KEY).text())?;
            let value = pair.get(key_value::VALUE).message();
            let field = value.clone().last().unwrap_or_default();
            match u8::try_from(field.number) {
                Ok(any_value::STRING) => object.serialize_value(&Value(Type::Text, field, 0)),
                Ok(any_value::BOOL) => object.serialize_value(&Value(Type::Bool, field, 0)),
                Ok(any_value::DOUBLE) => object.serialize_value(&Value(Type::Double, field, 0)),
                Ok(any_value::INT) => object.serialize_value(&field.bits.cast_signed()),
                _ => object.serialize_value(&Object(&any_value::SCHEMA, value, 0)),
            }?;
        }
        object.end()
    }
}
