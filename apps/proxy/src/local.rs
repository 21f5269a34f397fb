//! The responses of the proxy itself.

use alloc::string::String;
use alloc::vec::Vec;

use http1::text::Digits;
use http1::{Framing, Invalid, Response, status_allows_body};

use crate::{Failure, Fields, LocalResponse, RequestHead, ResponseHead};

/// How a client expects to be told about a failure.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Style {
    /// By a status and a line of text.
    Text,
    /// By a status, because the request is `HEAD`.
    HeadOnly,
    /// By `grpc-status` in a response without a body.
    Grpc,
}

impl Style {
    pub(crate) fn of(head: &RequestHead) -> Style {
        let is_grpc = |content_type: &[u8]| content_type.starts_with(b"application/grpc");
        match head.method.as_str() {
            "HEAD" => Style::HeadOnly,
            "POST" if head.fields.get("content-type").is_some_and(is_grpc) => Style::Grpc,
            _ => Style::Text,
        }
    }
}

impl From<Failure> for LocalResponse {
    /// The usual status of a failure, and a general explanation.
    fn from(failure: Failure) -> LocalResponse {
        let (status, text) = match failure {
            Failure::BadRequest => {
                (400, "The request is not valid HTTP: check how its body is framed.")
            }
            Failure::NoRoute => {
                (404, "No service or rule matches the request: check its host and path.")
            }
            Failure::NoInstance => (
                503,
                "No instance is available: register one with a weight and the rule's metadata.",
            ),
            Failure::RateLimited => (429, "The rate limit is exceeded: try again later."),
            Failure::Overloaded => {
                (503, "The node or the service has too many requests: try again later.")
            }
            Failure::Loop => {
                (508, "The request is in a loop: check that no instance is a port of the mesh.")
            }
            Failure::ConnectFailed => {
                (502, "The instance has not accepted a connection: check that it runs.")
            }
            Failure::InstanceReset => {
                (502, "The instance has closed the connection before its response was complete.")
            }
            Failure::BadResponse => (
                502,
                "The instance's response is not valid HTTP, or its head is too large: check the \
                 service's protocol and head_max_bytes.",
            ),
            Failure::Timeout => (504, "The instance has not responded within the route's timeout."),
            Failure::Idle => (504, "No bytes have moved within the route's idle timeout."),
            Failure::Forbidden => (403, "The rules of the service do not allow this caller."),
            Failure::ClientGone => (400, "The request has ended before its body was complete."),
        };
        LocalResponse {
            status,
            fields: Fields::default(),
            text: text.into(),
            failure: Some(failure),
        }
    }
}

/// A head that has more bytes than its service allows.
pub(crate) const HEAD_TOO_LARGE: Invalid = Invalid {
    status: 431,
    text: "The head of the request is too large: shorten it, or raise the service's head_max_bytes.",
};

impl From<Invalid> for LocalResponse {
    fn from(Invalid { status, text }: Invalid) -> LocalResponse {
        let failure = Some(Failure::BadRequest);
        LocalResponse { status, fields: Fields::default(), text: text.into(), failure }
    }
}

/// The head and the body of a local response.
pub(crate) fn render(local: LocalResponse, style: Style) -> (Response, String) {
    let LocalResponse { mut status, mut fields, mut text, failure } = local;
    if let Some(failure) = failure {
        fields.add("coterie-failure", failure.name().as_bytes());
    }
    let mut framing = Framing { length: Some(0), has_body: false };
    if let Some(failure) = failure.filter(|_| style == Style::Grpc) {
        status = 200;
        fields.add("content-type", b"application/grpc");
        add_grpc_status(&mut fields, failure, &text);
    } else if !text.is_empty() && status_allows_body(status) {
        if !text.ends_with('\n') {
            text.push('\n');
        }
        fields.add("content-type", b"text/plain; charset=utf-8");
        framing = Framing { length: Some(text.len() as u64), has_body: style != Style::HeadOnly };
    }
    if !framing.has_body {
        text.clear();
    }
    (Response { head: ResponseHead { status, fields }, framing, ..Response::default() }, text)
}

/// The trailers that end a gRPC call whose response has begun.
pub(crate) fn grpc_trailers(failure: Failure) -> Fields {
    let mut fields = Fields::default();
    fields.add("coterie-failure", failure.name().as_bytes());
    add_grpc_status(&mut fields, failure, &LocalResponse::from(failure).text);
    fields
}

fn add_grpc_status(fields: &mut Fields, failure: Failure, text: &str) {
    fields.add("grpc-status", Digits::decimal(failure.grpc_status().into()).as_bytes());
    fields.add("grpc-message", &percent_encode(text));
}

impl Failure {
    /// The status that a client of gRPC gets.
    pub fn grpc_status(self) -> u8 {
        const CANCELLED: u8 = 1;
        const DEADLINE_EXCEEDED: u8 = 4;
        const PERMISSION_DENIED: u8 = 7;
        const RESOURCE_EXHAUSTED: u8 = 8;
        const UNIMPLEMENTED: u8 = 12;
        const INTERNAL: u8 = 13;
        const UNAVAILABLE: u8 = 14;
        match self {
            Failure::ClientGone => CANCELLED,
            Failure::Timeout | Failure::Idle => DEADLINE_EXCEEDED,
            Failure::RateLimited => RESOURCE_EXHAUSTED,
            Failure::Forbidden => PERMISSION_DENIED,
            Failure::NoRoute => UNIMPLEMENTED,
            Failure::BadRequest | Failure::BadResponse | Failure::Loop => INTERNAL,
            Failure::NoInstance
            | Failure::Overloaded
            | Failure::ConnectFailed
            | Failure::InstanceReset => UNAVAILABLE,
        }
    }
}

fn percent_encode(text: &str) -> Vec<u8> {
    let mut encoded = Vec::with_capacity(text.len());
    for byte in text.trim_ascii().bytes() {
        if (b' '..=b'~').contains(&byte) && byte != b'%' {
            encoded.push(byte);
        } else {
            let digit = |value: u8| b"0123456789ABCDEF"[usize::from(value)];
            encoded.extend_from_slice(&[b'%', digit(byte >> 4), digit(byte & 15)]);
        }
    }
    encoded
}
