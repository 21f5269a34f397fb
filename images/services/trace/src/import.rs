//! `POST /v1/traces`: the spans of applications.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use base::Instant;
use base::limits::{TRACE_IMPORT_MAX_BYTES, TRACE_SPAN_MAX_BYTES};
use bytes::Bytes;
use net::http::{self, GzipError};
use service::{Effect, ErrorCode, RequestId, Response, ServiceError};
use trace::otlp::{self, Encoding, Receipt};

use super::TraceService;
use super::upload::EXPORTER_FIELD;

const WAITING_MAX: usize = 64;
/// The node rests this long after a step for each unit of time that it took, so that imports cannot delay
/// heartbeats for longer than one step takes.
const REST_FACTOR: u64 = 3;
/// The machine may have been paused meanwhile.
const REST_MAX: base::Duration = base::Duration::from_millis(500);

/// Each step passes over the whole body, so each has its own iteration of the event loop.
enum Step {
    /// With the content coding.
    Decompress(Bytes),
    Convert,
    Validate,
    Store,
}

struct Import {
    id: RequestId,
    /// `None` if the content type is not supported.
    encoding: Option<Encoding>,
    /// The result of the previous step.
    body: Bytes,
    next: Step,
}

/// The requests that wait for their turn. Their connections are charged for the bodies, but only until they
/// close.
#[derive(Default)]
pub(super) struct Imports {
    waiting: VecDeque<Import>,
    ready_at: Instant,
}

impl Imports {
    pub(super) fn push(&mut self, id: RequestId, arguments: &[Bytes]) -> Result<(), ServiceError> {
        let bytes =
            self.waiting.iter().fold(arguments[2].len(), |sum, other| sum + other.body.len());
        if bytes > TRACE_IMPORT_MAX_BYTES || self.waiting.len() == WAITING_MAX {
            return Err(ServiceError::new(
                ErrorCode::Busy,
                "too many spans are waiting: try again later",
            ));
        }
        self.waiting.push_back(Import {
            id,
            encoding: Encoding::of_content_type(&String::from_utf8_lossy(&arguments[0])),
            body: arguments[2].clone(),
            next: Step::Decompress(arguments[1].clone()),
        });
        Ok(())
    }

    pub(super) fn cancel(&mut self, id: RequestId) {
        self.waiting.pop_front_if(|first| first.id == id);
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
    /// Takes the next step of the first request, if it is due.
    pub(super) fn advance_imports(&mut self, now: Instant) {
        let Some(mut import) = self.imports.waiting.pop_front_if(|_| self.imports.ready_at <= now)
        else {
            return;
        };
        let outcome = self.take_step(&mut import);
        self.invalid_imports += u64::from(outcome.is_err());
        match outcome.unwrap_or_else(Some) {
            Some(response) => {
                self.effects
                    .push_back(Effect::Respond(import.id, Response::Http(Box::new(response))));
            }
            None => self.imports.waiting.push_front(import),
        }
        let done = self.probe.get().now();
        self.imports.ready_at = done + done.since(now).times(REST_FACTOR).min(REST_MAX);
    }

    /// Returns the receipt after the last step, or a refusal.
    fn take_step(&mut self, import: &mut Import) -> Result<Option<http::Response>, http::Response> {
        let refusal = http::Response::text;
        let encoding = import.encoding.ok_or_else(|| {
            refusal(415, "Content-Type must be application/x-protobuf or application/json")
        })?;
        import.next = match &import.next {
            Step::Decompress(coding) => {
                decompress(coding, &mut import.body)?;
                if encoding == Encoding::Json { Step::Convert } else { Step::Validate }
            }
            Step::Convert => {
                import.body = otlp::from_json(&import.body)
                    .map_err(|error| refusal(400, &format!("invalid OTLP: {error}")))?
                    .into();
                Step::Validate
            }
            Step::Validate if otlp::is_valid(&import.body) => Step::Store,
            Step::Validate => {
                return Err(refusal(400, "invalid OTLP, or too many fields in one batch"));
            }
            Step::Store => return Ok(Some(self.store(&import.body, encoding))),
        };
        Ok(None)
    }

    fn store(&mut self, batch: &[u8], encoding: Encoding) -> http::Response {
        let rejected = self.imported.import(batch);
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
    }
}

fn decompress(coding: &[u8], body: &mut Bytes) -> Result<(), http::Response> {
    let refusal = http::Response::text;
    match &coding.to_ascii_lowercase()[..] {
        b"" | b"identity" => {}
        b"gzip" => {
            *body = http::gunzip(body, TRACE_IMPORT_MAX_BYTES)
                .map_err(|error| match error {
                    GzipError::Malformed => refusal(400, "the body is not valid gzip"),
                    GzipError::TooLarge => {
                        refusal(413, "the body is too large; send smaller batches")
                    }
                    GzipError::OutOfMemory => refusal(503, "out of memory: try again later"),
                })?
                .into();
        }
        _ => return Err(refusal(415, "Content-Encoding must be gzip, or absent")),
    }
    Ok(())
}
