//! Converts protobuf to OTLP's JSON: IDs are hexadecimal, and 64-bit integers are strings.

use alloc::string::String;
use core::fmt::Write;

use base64ct::{Base64, Encoding};

use super::protobuf::{Field, Message};
use super::schema::{DEPTH_MAX, Schema, Type};

pub(super) fn message(json: &mut String, schema: &Schema, fields: &Message<'_>, depth: usize) {
    let bit = |number: u64| 1_u64 << number.min(63);
    let present = fields.clone().fold(0, |all, field| all | bit(field.number));
    json.push('{');
    for known in schema.0.iter().filter(|known| present & bit(known.number.into()) != 0) {
        member(json, known.name);
        if known.is_repeated {
            json.push('[');
            for field in fields.all(known.number) {
                separate(json);
                value(json, known.value, field, depth);
            }
            json.push(']');
        } else {
            value(json, known.value, fields.get(known.number), depth);
        }
    }
    json.push('}');
}

pub(super) fn value(json: &mut String, value: Type, field: Field<'_>, depth: usize) {
    match value {
        Type::Text => string(json, field.text()),
        Type::Id(_) => {
            let digits = field.bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
            json.push('"');
            json.extend(digits.filter_map(|digit| char::from_digit(digit.into(), 16)));
            json.push('"');
        }
        Type::Bytes => string(json, &Base64::encode_string(field.bytes)),
        Type::Bool => json.push_str(if field.bits == 0 { "false" } else { "true" }),
        // Writing to a string does not fail.
        Type::Uint32 | Type::Fixed32 => _ = write!(json, "{}", field.bits as u32),
        Type::Int64 => _ = write!(json, "\"{}\"", field.bits.cast_signed()),
        Type::Fixed64 => _ = write!(json, "\"{}\"", field.bits),
        Type::Double => match f64::from_bits(field.bits) {
            f64::INFINITY => string(json, "Infinity"),
            f64::NEG_INFINITY => string(json, "-Infinity"),
            number if number.is_nan() => string(json, "NaN"),
            number => _ = write!(json, "{}", serde_json::Value::from(number)),
        },
        Type::Nested(schema) if depth < DEPTH_MAX => {
            message(json, schema, &field.message(), depth + 1)
        }
        Type::Nested(_) => json.push_str("{}"),
    }
}

/// Starts a member of an object.
pub(crate) fn member(json: &mut String, name: &str) {
    separate(json);
    string(json, name);
    json.push(':');
}

/// Adds a comma, except in front of the first element.
pub(crate) fn separate(json: &mut String) {
    if !json.ends_with(['{', '[']) {
        json.push(',');
    }
}

pub(crate) fn string(json: &mut String, text: &str) {
    json.push_str(&serde_json::to_string(text).unwrap_or_default());
}
