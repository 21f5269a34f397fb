//! Protocol Buffers without generated types.
//!
//! A [`Message`] reads fields in place, and an [`Encoder`] appends them. [`messages!`] declares a [`Schema`]
//! for each kind of message, which validates it and converts it to and from JSON.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod convert;
mod from_json;
mod long_json;
mod schema;
mod sink;
pub mod to_json;
mod wire;

pub use convert::FromJson;
pub use from_json::JsonReader;
pub use long_json::ToJson;
pub use schema::{DEPTH_MAX, Definition, Schema, Type};
pub use sink::{Invalid, PIECE_BYTES, Sink, whole_characters};
pub use wire::{DELIMITED, Encoder, FIXED32, FIXED64, Field, Message, VARINT, short_tag};
