//! Reads a batch of any size in pieces, with little memory. In one pass, it validates the batch, counts its
//! items, takes an excerpt of its spans, and converts it to the encoding of the collector.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use base::limits::TRACE_SPAN_MAX_BYTES;

use super::excerpt::Excerpt;
use super::from_json::JsonReader;
use super::from_protobuf::ProtobufReader;
use super::protobuf::Field;
use super::schema::{DEPTH_MAX, Definition, Schema, Type};
use super::writer::{Body, Writer};
use super::{Encoding, Signal};

/// Items and strings up to this size are handled as a whole.
pub(super) const PIECE_BYTES: usize = TRACE_SPAN_MAX_BYTES;

/// What is wrong with a batch.
#[derive(Clone, Copy)]
pub(super) enum Invalid {
    Syntax,
    Depth,
    Value(&'static str),
    Scattered(&'static str),
}

impl fmt::Display for Invalid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Invalid::Syntax => f.write_str("invalid syntax"),
            Invalid::Depth => write!(f, "more than {DEPTH_MAX} nested messages"),
            Invalid::Value(name) => write!(f, "invalid value of {name}"),
            Invalid::Scattered(name) => write!(f, "other fields are among the {name}"),
        }
    }
}

enum Parser {
    Protobuf(ProtobufReader),
    Json(JsonReader),
}

/// Reads one batch. The time of a call depends only on the size of its piece.
pub struct BatchReader {
    parser: Parser,
    sink: Sink,
    /// The batch as it is, if it needs no conversion.
    copy: Option<Body>,
}

impl BatchReader {
    /// A reader for a batch in the encoding `from`. It keeps the batch if there is an encoding `to`.
    pub fn new(signal: Signal, from: Encoding, to: Option<Encoding>) -> BatchReader {
        let mut reader = BatchReader::of(signal.schema(), from, to);
        reader.sink.excerpt = (signal == Signal::Traces).then(Excerpt::default);
        reader
    }

    pub(super) fn of(schema: &'static Schema, from: Encoding, to: Option<Encoding>) -> BatchReader {
        let parser = match from {
            Encoding::Protobuf => Parser::Protobuf(ProtobufReader::new(schema)),
            Encoding::Json => Parser::Json(JsonReader::new(schema)),
        };
        let writer = to.filter(|to| *to != from).map(Writer::new);
        let sink = Sink { depth: 0, items: 0, excerpt: None, writer };
        BatchReader { parser, sink, copy: (to == Some(from)).then(Body::default) }
    }

    /// Reads the next piece, which may end anywhere.
    ///
    /// # Errors
    /// What is wrong, and where. The reader cannot be used after that.
    pub fn read(&mut self, bytes: &[u8]) -> Result<(), String> {
        match &mut self.parser {
            Parser::Protobuf(parser) => parser.read(bytes, &mut self.sink)?,
            Parser::Json(parser) => parser.read(bytes, &mut self.sink)?,
        }
        self.copy.iter_mut().for_each(|copy| copy.push(bytes));
        self.sink.writer.iter_mut().for_each(Writer::flush_if_long);
        Ok(())
    }

    /// The spans since the last call, as a batch for [`SpanStore::import`](crate::SpanStore::import). Those
    /// that would be too large for it are shortened.
    pub fn take_spans(&mut self) -> Vec<u8> {
        self.sink.excerpt.as_mut().map(Excerpt::take).unwrap_or_default()
    }

    /// The number of spans, data points or log records so far.
    pub fn items(&self) -> u64 {
        self.sink.items
    }

    /// Takes the whole batch, if it was to be kept.
    ///
    /// # Errors
    /// If it is incomplete.
    pub fn finish(&mut self) -> Result<Body, String> {
        let is_complete = match &self.parser {
            Parser::Protobuf(parser) => parser.is_complete(),
            Parser::Json(parser) => parser.is_complete(),
        };
        if !is_complete {
            return Err("the batch is incomplete".into());
        }
        Ok(self.sink.writer.take().map(Writer::finish).or(self.copy.take()).unwrap_or_default())
    }

    /// The size of its buffers.
    pub fn memory_bytes(&self) -> usize {
        let pending = match &self.parser {
            Parser::Protobuf(parser) => parser.memory_bytes(),
            Parser::Json(parser) => parser.memory_bytes(),
        };
        pending
            + self.copy.as_ref().map_or(0, Body::memory_bytes)
            + self.sink.writer.as_ref().map_or(0, Writer::memory_bytes)
            + self.sink.excerpt.as_ref().map_or(0, Excerpt::memory_bytes)
    }
}

/// Gets the known fields of a batch in their order: each as one value, or opened, filled and closed.
pub(super) struct Sink {
    /// The number of open fields.
    depth: usize,
    items: u64,
    excerpt: Option<Excerpt>,
    writer: Option<Writer>,
}

impl Sink {
    pub(super) fn value(&mut self, field: &Definition, value: Field<'_>) -> Result<(), Invalid> {
        self.items += u64::from(field.is_item);
        self.excerpt.iter_mut().for_each(|excerpt| excerpt.value(field, value));
        self.writer.as_mut().map_or(Ok(()), |writer| writer.value(field, value))
    }

    pub(super) fn open(&mut self, field: &Definition) -> Result<(), Invalid> {
        if self.depth == DEPTH_MAX && matches!(field.value, Type::Nested(_)) {
            return Err(Invalid::Depth);
        }
        self.depth += 1;
        self.items += u64::from(field.is_item);
        self.excerpt.iter_mut().for_each(|excerpt| excerpt.open(field));
        self.writer.as_mut().map_or(Ok(()), |writer| writer.open(field))
    }

    /// Adds to an open field that is not a message.
    pub(super) fn piece(&mut self, field: &Definition, bytes: &[u8]) {
        self.excerpt.iter_mut().for_each(|excerpt| excerpt.piece(bytes));
        self.writer.iter_mut().for_each(|writer| writer.piece(field, bytes));
    }

    pub(super) fn close(&mut self, field: &Definition) {
        self.depth -= 1;
        self.excerpt.iter_mut().for_each(|excerpt| excerpt.close(field));
        self.writer.iter_mut().for_each(|writer| writer.close(field));
    }
}

/// The longest prefix that is UTF-8.
pub(super) fn whole_characters(bytes: &[u8]) -> &[u8] {
    &bytes[..str::from_utf8(bytes).map_or_else(|error| error.valid_up_to(), str::len)]
}
