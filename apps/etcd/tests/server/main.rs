//! The server with a store and a fake log. Messages are JSON in which bytes and numbers stand for themselves.

mod client;
mod deleting;
mod health;
mod large;
mod limits;
mod locks;
mod maintenance;
mod memory;
mod node;
mod ranges;
mod redis;
mod snapshots;
mod users;
mod watches;

use serde_json::{Value, json};

const MIB: usize = 1 << 20;

/// Objects may have further fields, `null` is a missing one, and an error needs only a part of its text.
fn matches(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Object(_), Value::Object(fields)) => {
            fields.iter().all(|(name, it)| matches(&actual[name], it))
        }
        (Value::Array(all), Value::Array(others)) => {
            all.len() == others.len() && all.iter().zip(others).all(|it| matches(it.0, it.1))
        }
        (Value::String(text), Value::String(part)) if text.starts_with("error") => {
            text.contains(part)
        }
        _ => actual == expected,
    }
}

#[track_caller]
fn expect(actual: Value, expected: Value) -> Value {
    assert!(
        matches(&actual, &expected),
        "{:.600}\nis not {:.600}",
        actual.to_string(),
        expected.to_string()
    );
    actual
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn text(bytes: usize) -> String {
    "x".repeat(bytes)
}

/// The key with this number, as [`node::Node::fill`] writes it.
fn key(number: usize) -> String {
    format!("k{number:06}")
}

/// Adds the range of all numbered keys to a request.
fn all(mut request: Value) -> Value {
    request["key"] = json!("k");
    request["range_end"] = json!("l");
    request
}
