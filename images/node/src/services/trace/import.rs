//! `POST /v1/traces`: the spans of applications.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use base::Instant;
use base::limits::{TRACE_IMPORT_MAX_BYTES, TRACE_SPAN_MAX_BYTES};
use bytes::Bytes;
use net::http::{self, GzipError};
use trace::otlp::{self, Encoding, Receipt};

use super::TraceService;
use super::upload::EXPORTER_FIELD;
use crate::service::{Effect, ErrorCode, RequestId, Response, ServiceError};

const WAITING_MAX: usize = 64;
/// The node rests this long after an import for each unit of time that it took, so that imports cannot delay
/// heartbeats for longer than one of them takes.
const REST_FACTOR: u64 = 3;
/// The machine may have been paused meanwhile.
const REST_MAX: base::Duration = base::Duration::from_millis(500);

/// The requests that wait for their turn. Their connections are charged for the bodies, but only until they
/// close.
#[derive(Default)]
pub(super) struct Imports {
    pub(super) waiting: VecDeque<(RequestId, Vec<Bytes>)>,
    ready_at: Instant,
}

impl Imports {
    pub(super) fn push(
        &mut self,
        id: RequestId,
        arguments: Vec<Bytes>,
    ) -> Result<(), ServiceError> {
        let bytes =
            self.waiting.iter().fold(arguments[2].len(), |sum, (_, other)| sum + other[2].len());
        if bytes > TRACE_IMPORT_MAX_BYTES || self.waiting.len() == WAITING_MAX {
            return Err(ServiceError::new(
                ErrorCode::Busy,
                "too many spans are waiting: try again later",
            ));
        }
        self.waiting.push_back((id, arguments));
        Ok(())
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.waiting.front().map(|_| self.ready_at)
    }
}

/// Content type, content coding and body.
pub(super) fn arguments(request: &http::Request, _: &str) -> Result<Vec<Bytes>, ServiceError> {
    // Imported spans are exported, so they would circulate forever.
    if request.field(EXPORTER_FIELD).is_some() {
        return Err(ServiceError::new(
            ErrorCode::Invalid,
            "coterie.otlp must name a collector, not a node",
        ));
    }
    let field = |name| Bytes::from(request.field(name).unwrap_or_default());
    Ok(Vec::from([field("content-type"), field("content-encoding"), request.content.clone()]))
}

impl TraceService {
    /// Handles the next request, if it is due.
    pub(super) fn advance_imports(&mut self, now: Instant) {
        let Some((id, arguments)) =
            self.imports.waiting.pop_front_if(|_| self.imports.ready_at <= now)
        else {
            return;
        };
        let response = self.import(&arguments[0], &arguments[1], &arguments[2]);
        self.effects.push_back(Effect::Respond(id, response));
        let done = self.probe.get().now();
        self.imports.ready_at = done + done.since(now).times(REST_FACTOR).min(REST_MAX);
    }

    fn import(&mut self, content_type: &[u8], coding: &[u8], body: &[u8]) -> Response {
        let response = decode(content_type, coding, body).map(|(encoding, batch)| {
            let rejected = self.imported.import(&batch);
            self.invalid_spans += rejected;
            let message =
                format!("a span needs both IDs, and has at most {TRACE_SPAN_MAX_BYTES} bytes");
            let content = Receipt { rejected, message }.encode(encoding);
            http::Response {
                status: 200,
                content_type: encoding.content_type(),
                content,
                fields: "".into(),
            }
        });
        self.invalid_imports += u64::from(response.is_err());
        Response::Http(Box::new(response.unwrap_or_else(|refusal| refusal)))
    }
}

/// The encoding of a request, and its spans as a valid batch.
fn decode<'a>(
    content_type: &[u8],
    coding: &[u8],
    body: &'a [u8],
) -> Result<(Encoding, Cow<'a, [u8]>), http::Response> {
    let refusal = http::Response::text;
    let encoding =
        Encoding::of_content_type(&String::from_utf8_lossy(content_type)).ok_or_else(|| {
            refusal(415, "Content-Type must be application/x-protobuf or application/json")
        })?;
    let mut batch = match &coding.to_ascii_lowercase()[..] {
        b"" | b"identity" => Cow::Borrowed(body),
        b"gzip" => {
            Cow::Owned(http::gunzip(body, TRACE_IMPORT_MAX_BYTES).map_err(|error| match error {
                GzipError::Malformed => refusal(400, "the body is not valid gzip"),
                GzipError::TooLarge => refusal(413, "the body is too large; send smaller batches"),
                GzipError::OutOfMemory => refusal(503, "out of memory: try again later"),
            })?)
        }
        _ => return Err(refusal(415, "Content-Encoding must be gzip, or absent")),
    };
    if encoding == Encoding::Json {
        batch = otlp::from_json(&batch)
            .map_err(|error| refusal(400, &format!("invalid OTLP: {error}")))?
            .into();
    }
    if otlp::is_valid(&batch) {
        Ok((encoding, batch))
    } else {
        Err(refusal(400, "invalid OTLP, or too many fields in one batch"))
    }
}
