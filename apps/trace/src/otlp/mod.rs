//! The OpenTelemetry protocol (OTLP), as protobuf and as JSON.
//!
//! Protobuf is also how spans are stored and sent between nodes. A *batch* is the body of an export request.
//! Concatenated batches are a batch.

mod attributes;
mod excerpt;
mod from_protobuf;
mod logs;
mod metrics;
mod reader;
pub(crate) mod schema;
#[cfg(test)]
mod tests;
mod writer;

use alloc::string::String;
use alloc::vec::Vec;

use protobuf::{Encoder, Message, Schema};

use crate::json;
pub(crate) use attributes::{Attributes, ReadAttribute, WriteAttribute};
pub use logs::{LogRecord, Severity};
pub use metrics::encode_metrics;
pub use reader::BatchReader;
use schema::{partial_success, resource_spans, response, scope_spans, traces};
pub use writer::Body;

/// The service name of the nodes.
pub const SERVICE_NAME: &str = "coterie";

/// A kind of telemetry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Signal {
    /// Spans.
    Traces,
    /// Metrics.
    Metrics,
    /// Log records.
    Logs,
}

impl Signal {
    /// All signals, in the order of their numbers.
    pub const ALL: [Signal; 3] = [Signal::Traces, Signal::Metrics, Signal::Logs];

    /// Its name, which is the last segment of its path.
    pub fn name(self) -> &'static str {
        ["traces", "metrics", "logs"][self as usize]
    }

    fn schema(self) -> &'static Schema {
        [&traces::SCHEMA, &schema::metrics::SCHEMA, &schema::logs::SCHEMA][self as usize]
    }
}

/// An encoding of OTLP over HTTP.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Encoding {
    /// Protocol Buffers.
    #[default]
    Protobuf,
    /// JSON.
    Json,
}

impl Encoding {
    /// Its media type.
    pub fn content_type(self) -> &'static str {
        ["application/x-protobuf", "application/json"][self as usize]
    }

    /// The encoding that a `Content-Type` field names.
    pub fn of_content_type(field: &str) -> Option<Encoding> {
        let name = field.split(';').next()?.trim_ascii();
        [Encoding::Protobuf, Encoding::Json]
            .into_iter()
            .find(|it| name.eq_ignore_ascii_case(it.content_type()))
    }
}

/// The compression of exports.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Compression {
    /// With gzip, unless the collector refuses that.
    #[default]
    Gzip,
    /// None.
    None,
}

/// Converts a batch to JSON. Unknown fields are left out.
pub fn to_json(signal: Signal, batch: &[u8]) -> String {
    signal.schema().to_json(batch)
}

/// Converts a batch of spans from JSON.
///
/// # Errors
/// What is wrong, and where.
pub fn from_json(json: &[u8]) -> Result<Vec<u8>, String> {
    convert(&traces::SCHEMA, json)
}

fn convert(schema: &'static Schema, json: &[u8]) -> Result<Vec<u8>, String> {
    let mut reader = BatchReader::of(schema, Encoding::Json, Some(Encoding::Protobuf));
    reader.read(json)?;
    Ok(reader.finish()?.chunks().concat())
}

/// Whether this is a well-formed batch of spans.
pub fn is_valid(batch: &[u8]) -> bool {
    traces::SCHEMA.accepts(Message(batch), 0)
}

/// The body of a successful response to an export request.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Receipt {
    /// The number of items that the receiver has rejected. They must not be sent again.
    pub rejected: u64,
    /// The reason.
    pub message: String,
}

impl Receipt {
    /// Decodes a body; `None` if it is malformed.
    pub fn decode(body: &[u8], encoding: Encoding) -> Option<Receipt> {
        if encoding == Encoding::Json && !body.is_empty() {
            return Receipt::decode(&convert(&response::SCHEMA, body).ok()?, Encoding::Protobuf);
        }
        let fields = Message(body).get(response::PARTIAL_SUCCESS).message();
        response::SCHEMA.accepts(Message(body), 0).then(|| Receipt {
            rejected: fields.get(partial_success::REJECTED).bits,
            message: fields.get(partial_success::MESSAGE).text().into(),
        })
    }

    /// Encodes the receipt for a batch of this signal.
    pub fn encode(&self, signal: Signal, encoding: Encoding) -> Vec<u8> {
        let mut body = Vec::new();
        if self.rejected > 0 {
            let mut encoder = Encoder(&mut body);
            let start = encoder.open(response::PARTIAL_SUCCESS);
            encoder.integer(partial_success::REJECTED, self.rejected);
            encoder.text(partial_success::MESSAGE, &self.message).close(start);
        }
        match encoding {
            Encoding::Protobuf => body,
            Encoding::Json if self.rejected == 0 => b"{}".into(),
            Encoding::Json => {
                let name = partial_success::SCHEMA.0[signal as usize].name;
                let count = self.rejected;
                let text = json::to_string(&json::Text(&self.message));
                alloc::format!(
                    r#"{{"partialSuccess":{{"{name}":"{count}","errorMessage":{text}}}}}"#
                )
                .into()
            }
        }
    }
}

/// Where telemetry comes from: an encoded resource and instrumentation scope.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Source {
    pub(crate) resource: Vec<u8>,
    pub(crate) scope: Vec<u8>,
}

impl Source {
    /// A node of a cluster.
    pub fn of_node(cluster: base::ClusterId, node: base::NodeId) -> Source {
        let (mut resource, mut scope) = (Vec::new(), Vec::new());
        let field = schema::resource::ATTRIBUTES;
        Encoder(&mut resource)
            .text_attribute(field, "service.name", SERVICE_NAME)
            .text_attribute(field, "service.version", env!("CARGO_PKG_VERSION"))
            .text_attribute(field, "service.instance.id", &alloc::format!("{cluster}-{node}"))
            .integer_attribute(field, crate::keys::NODE, node.get().into());
        Encoder(&mut scope).text(schema::scope::NAME, SERVICE_NAME);
        Source { resource, scope }
    }

    /// A replica of a container on a node.
    pub fn of_replica(container: &str, number: u16, node: base::NodeId) -> Source {
        let mut source = Source { resource: Vec::new(), scope: Vec::new() };
        let field = schema::resource::ATTRIBUTES;
        Encoder(&mut source.resource)
            .text_attribute(field, "service.name", container)
            .text_attribute(field, "service.instance.id", &alloc::format!("{container}/{number}"))
            .integer_attribute(field, crate::keys::NODE, node.get().into());
        Encoder(&mut source.scope).text(schema::scope::NAME, SERVICE_NAME);
        source
    }

    /// A batch of these encoded log records or metrics.
    pub fn batch(&self, items: &[u8]) -> Vec<u8> {
        let mut batch = Vec::new();
        let mut encoder = Encoder(&mut batch);
        let [inner, outer] = self.open(&mut encoder);
        encoder.raw(items).close(inner).close(outer);
        batch
    }

    /// Starts the items of this source, and returns what to close after them. The field numbers are the same
    /// for all signals.
    pub(crate) fn open(&self, batch: &mut Encoder<'_>) -> [usize; 2] {
        let outer = batch.open(traces::RESOURCES);
        let inner =
            batch.bytes(resource_spans::RESOURCE, &self.resource).open(resource_spans::SCOPES);
        batch.bytes(scope_spans::SCOPE, &self.scope);
        [inner, outer]
    }
}

/// Calls `visit` with the resource, the scope and the fields of each span of a batch.
pub(crate) fn for_each_span<'a>(
    batch: &'a [u8],
    visit: &mut dyn FnMut(&'a [u8], &'a [u8], &'a [u8]),
) {
    for group in Message(batch).all(traces::RESOURCES) {
        let resource = group.message().get(resource_spans::RESOURCE).bytes;
        for spans in group.message().all(resource_spans::SCOPES) {
            let scope = spans.message().get(scope_spans::SCOPE).bytes;
            spans
                .message()
                .all(scope_spans::SPANS)
                .for_each(|span| visit(resource, scope, span.bytes));
        }
    }
}
