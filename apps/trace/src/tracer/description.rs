//! What is only worked out for a span that is kept.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt::Display;

use base::limits::{TRACE_MESSAGE_MAX_BYTES, TRACE_SPAN_MAX_BYTES};
use protobuf::Encoder;

use crate::SpanError;
use crate::otlp::WriteAttribute;
use crate::otlp::schema::span;

/// Longer texts are cut.
const TEXT_MAX_BYTES: usize = 2 * TRACE_MESSAGE_MAX_BYTES;
/// Beyond this size, further texts are left out.
const FULL_BYTES: usize = TRACE_SPAN_MAX_BYTES / 2;

/// The name, the attributes and the error of a span.
#[derive(Debug, Default)]
pub struct Description {
    /// Its name; if it is empty, that of its operation.
    pub name: String,
    /// The return addresses of its error, innermost first.
    pub stack: Vec<u64>,
    pub(super) attributes: Vec<u8>,
    error: Option<[String; 2]>,
}

pub(super) fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_MAX_BYTES)]
}

impl Description {
    /// Adds an attribute with a text, unless that is empty.
    #[inline(never)]
    pub fn text(&mut self, key: &'static str, value: &str) -> &mut Self {
        if !value.is_empty() && self.attributes.len() < FULL_BYTES {
            // Most spans then need one allocation.
            self.attributes.reserve(TEXT_MAX_BYTES.saturating_sub(self.attributes.len()));
            Encoder(&mut self.attributes).text_attribute(span::ATTRIBUTES, key, cut(value));
        }
        self
    }

    /// Adds an attribute with a value as it is displayed.
    #[inline(never)]
    pub fn display(&mut self, key: &'static str, value: &dyn Display) -> &mut Self {
        self.text(key, &value.to_string())
    }

    /// Adds an attribute with a number.
    pub fn integer(&mut self, key: &'static str, value: u64) -> &mut Self {
        Encoder(&mut self.attributes).integer_attribute(span::ATTRIBUTES, key, value.cast_signed());
        self
    }

    /// Sets the type and the message of its error.
    #[inline(never)]
    pub fn fail(&mut self, kind: &dyn Display, message: &str) {
        self.error = Some([kind.to_string(), cut(message).into()]);
    }

    pub(super) fn error(&self) -> Option<SpanError<'_>> {
        self.error.as_ref().map(|[kind, message]| SpanError { kind, message, stack: &self.stack })
    }
}
