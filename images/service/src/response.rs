//! Responses of services, and their translation into each protocol.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;
use kvproto::Reply;
use net::http;
use serde_json::{Value, json};
use shell::{Record, Report};

use crate::{AnyOutput, Call};

/// The response to a request.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "each variant explains its fields")]
pub enum Response {
    /// Data as a client stored it.
    Data(Bytes),
    /// The value that this key has in the store, for HTTP routes: it is sent without a copy, and the
    /// conditions and the range of the request apply.
    Stored(Bytes),
    /// A page of the keys in the store, for the arguments of `GET /v1/kv`.
    StoredKeys(Vec<Bytes>),
    /// A response, and the work that its request has caused on other nodes, for tracing.
    Traced(trace::Subject, Box<Response>),
    /// A value was written, and has this version.
    Version(u64),
    /// The request was carried out, as the text says.
    Done(Cow<'static, str>),
    /// The request of an operator was not carried out, for this reason.
    Declined(Cow<'static, str>),
    /// The arguments are wrong.
    Usage,
    /// A JSON document.
    Json(Bytes),
    /// Several named values.
    Fields { names: &'static [&'static str], values: Vec<Response> },
    /// A whole number.
    Integer(i64),
    /// The requested item does not exist; the text says so.
    Nothing(&'static str),
    /// A report for people and programs.
    Report(Report),
    /// A report that is not a table: complete lines for people, and JSON for programs.
    Document { text: String, json: String },
    /// The response to a route whose protocol prescribes it.
    Http(Box<http::Response>),
    /// The reply to a Redis command whose form Redis prescribes.
    Redis(Reply),
    /// The output of a call from another service: see [`Response::returning`].
    Returned(AnyOutput),
    /// The request failed.
    Error(ServiceError),
}

/// Why a request failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServiceError {
    code: ErrorCode,
    text: Cow<'static, str>,
}

/// The kind of error, which tells a client how to react.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ErrorCode {
    /// The request is invalid; repeating it does not help.
    Invalid,
    /// An argument is too large.
    TooLarge,
    /// This node does not offer it; another one may.
    Absent,
    /// It has existed, and was removed for good.
    Gone,
    /// The request contradicts the current state.
    Conflict,
    /// The request was executed before.
    Repeated,
    /// Too many requests are in progress: try again later.
    Busy,
    /// The cluster does not respond at the moment. The command was not executed.
    Unavailable,
    /// The command may have been executed. Clients repeat commands after some other errors without asking.
    Unknown,
    /// There is no space left.
    Full,
    /// The store has no memory left.
    OutOfMemory,
    /// A condition of the request does not hold.
    Precondition,
    /// The user lacks a permission.
    Forbidden,
}

impl ErrorCode {
    /// The error code in Redis replies.
    fn redis(self) -> &'static str {
        match self {
            ErrorCode::Invalid
            | ErrorCode::TooLarge
            | ErrorCode::Absent
            | ErrorCode::Conflict
            | ErrorCode::Precondition => "ERR",
            ErrorCode::Forbidden => "NOPERM",
            ErrorCode::Gone => "GONE",
            ErrorCode::Repeated => "REPEATED",
            ErrorCode::Busy => "TRYAGAIN",
            ErrorCode::Unavailable => "CLUSTERDOWN",
            ErrorCode::Unknown => "TIMEOUT",
            ErrorCode::Full => "MISCONF",
            ErrorCode::OutOfMemory => "OOM",
        }
    }

    /// The HTTP status code.
    fn http(self) -> u16 {
        match self {
            ErrorCode::Invalid => 400,
            ErrorCode::Forbidden => 403,
            ErrorCode::Absent => 404,
            ErrorCode::Conflict | ErrorCode::Repeated => 409,
            ErrorCode::Gone => 410,
            ErrorCode::Precondition => 412,
            ErrorCode::TooLarge => 413,
            ErrorCode::Busy | ErrorCode::Unavailable | ErrorCode::Unknown => 503,
            ErrorCode::Full | ErrorCode::OutOfMemory => 507,
        }
    }
}

impl ServiceError {
    /// An error with a static message.
    pub const fn new(code: ErrorCode, text: &'static str) -> ServiceError {
        ServiceError { code, text: Cow::Borrowed(text) }
    }

    /// An error with a formatted message.
    pub fn of(code: ErrorCode, text: impl fmt::Display) -> ServiceError {
        ServiceError { code, text: Cow::Owned(text.to_string()) }
    }

    /// An error of the store, which begins with its Redis code.
    pub fn of_redis(error: &[u8]) -> ServiceError {
        use ErrorCode::{Busy, Forbidden, Full, Invalid, OutOfMemory, Unavailable, Unknown};
        let error = String::from_utf8_lossy(error);
        let (word, text) = error.split_once(' ').unwrap_or(("", &error));
        let mut codes = [Busy, Unavailable, Unknown, Full, OutOfMemory, Forbidden].into_iter();
        let code = codes.find(|code| code.redis() == word).unwrap_or(Invalid);
        ServiceError { code, text: Cow::Owned(text.into()) }
    }

    /// The kind of the error.
    pub fn code(&self) -> ErrorCode {
        self.code
    }

    /// The explanation for the client.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The error as an HTTP response.
    pub fn to_http(&self) -> http::Response {
        http::Response::text(self.code.http(), &self.text)
    }
}

/// The error for an invalid request, with this explanation.
pub fn invalid(text: impl fmt::Display) -> ServiceError {
    ServiceError::of(ErrorCode::Invalid, text)
}

/// The error for a request that its user may not make, with this explanation.
pub fn forbidden(text: impl fmt::Display) -> ServiceError {
    ServiceError::of(ErrorCode::Forbidden, text)
}

impl From<Record> for Response {
    fn from(record: Record) -> Response {
        Response::Report(Report::Record(record))
    }
}

const USAGE: Response = Response::error(ErrorCode::Invalid, "wrong arguments");

impl Response {
    /// Success, with nothing to say about it.
    pub const DONE: Response = Response::Done(Cow::Borrowed(""));

    /// For requests that need the store's data while a snapshot replaces it.
    pub const RESTORING: Response =
        Response::error(ErrorCode::Busy, "this node is restoring its data: try again later");

    /// An error with a static message.
    pub const fn error(code: ErrorCode, text: &'static str) -> Response {
        Response::Error(ServiceError::new(code, text))
    }

    /// The response to a successful call of type `C`.
    pub fn returning<C: Call>(output: C::Output) -> Response {
        Response::Returned(AnyOutput::of::<C>(output))
    }

    /// A JSON document.
    ///
    /// # Panics
    /// If the value has no JSON form, as a map whose keys are not text.
    pub fn json(value: &impl serde::Serialize) -> Response {
        Response::Json(serde_json::to_vec(value).expect("it has a JSON form").into())
    }

    /// The response as a Redis reply.
    pub fn into_redis(self) -> Reply {
        match self {
            Response::Data(data) | Response::Json(data) => Reply::Bulk(data),
            Response::Fields { values, .. } => {
                Reply::Array(values.into_iter().map(Response::into_redis).collect())
            }
            Response::Integer(number) => Reply::Integer(number),
            Response::Version(version) => Reply::Integer(version.cast_signed()),
            Response::Done(_) => Reply::Ok,
            Response::Declined(text) => Reply::Error(format!("ERR {text}").into()),
            Response::Traced(_, response) => response.into_redis(),
            Response::Usage | Response::Returned(_) => USAGE.into_redis(),
            Response::Stored(_) | Response::StoredKeys(_) => Response::RESTORING.into_redis(),
            Response::Document { json, .. } => Reply::Bulk(json.into()),
            Response::Http(response) => Reply::Bulk(response.content.into()),
            Response::Redis(reply) => reply,
            Response::Nothing(_) => Reply::Nil,
            Response::Report(report) => Reply::Bulk(report.to_json().into()),
            Response::Error(ServiceError { code, text }) => {
                Reply::Error(format!("{} {text}", code.redis()).into())
            }
        }
    }

    /// The response as an HTTP response.
    pub fn to_http(&self) -> http::Response {
        match self {
            Response::Data(text) => http::Response::text(200, &String::from_utf8_lossy(text)),
            Response::Json(text) => {
                http::Response::json(String::from_utf8_lossy(text).into_owned())
            }
            Response::Fields { .. } | Response::Integer(_) => {
                http::Response::json(self.to_json().to_string())
            }
            Response::Report(report) => http::Response::json(report.to_json()),
            Response::Version(version) => http::Response {
                fields: format!("ETag: \"{version}\"\r\n").into(),
                ..http::Response::json(json!({ "version": version }).to_string())
            },
            Response::Document { json, .. } => http::Response::json(json.clone()),
            Response::Http(response) => (**response).clone(),
            Response::Done(text) => http::Response::text(200, text),
            Response::Declined(text) => http::Response::text(409, text),
            Response::Traced(_, response) => response.to_http(),
            Response::Usage | Response::Redis(_) | Response::Returned(_) => USAGE.to_http(),
            Response::Stored(_) | Response::StoredKeys(_) => Response::RESTORING.to_http(),
            Response::Nothing(text) => http::Response::text(404, text),
            Response::Error(error) => error.to_http(),
        }
    }

    fn to_json(&self) -> Value {
        match self {
            Response::Data(text) | Response::Json(text) => String::from_utf8_lossy(text).into(),
            Response::Fields { names, values } => {
                names.iter().zip(values).map(|(name, value)| (*name, value.to_json())).collect()
            }
            Response::Traced(_, response) => response.to_json(),
            Response::Integer(number) => (*number).into(),
            Response::Version(version) => (*version).into(),
            Response::Done(text) | Response::Declined(text) => text.as_ref().into(),
            Response::Nothing(_)
            | Response::Stored(_)
            | Response::StoredKeys(_)
            | Response::Usage
            | Response::Redis(_)
            | Response::Returned(_)
            | Response::Http(_) => Value::Null,
            Response::Document { json, .. } => json.as_str().into(),
            Response::Report(report) => report.to_json().into(),
            Response::Error(error) => error.text.as_ref().into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_protocol_shows_the_same_response() {
        let values = Vec::from([Response::Integer(7), Response::Data(Bytes::from_static(b"ab"))]);
        let receipt = Response::Fields { names: &["seq", "digest"], values };
        let page = receipt.to_http();
        assert_eq!(
            (page.status, str::from_utf8(&page.content).unwrap()),
            (200, "{\"digest\":\"ab\",\"seq\":7}\n")
        );
        let parts = Vec::from([Reply::Integer(7), Reply::text("ab")]);
        assert_eq!(receipt.into_redis(), Reply::Array(parts));
    }

    #[test]
    fn the_code_of_an_error_decides_its_status() {
        let error = |code| Response::error(code, "it is too long");
        let shown = |code| (error(code).to_http().status, error(code).into_redis());
        assert_eq!(shown(ErrorCode::TooLarge), (413, Reply::error("ERR it is too long")));
        assert_eq!(shown(ErrorCode::Full), (507, Reply::error("MISCONF it is too long")));
        assert_eq!(shown(ErrorCode::Busy), (503, Reply::error("TRYAGAIN it is too long")));
    }
}
