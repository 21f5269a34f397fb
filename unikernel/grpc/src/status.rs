//! How calls fail.

use alloc::borrow::Cow;
use alloc::string::String;
use core::fmt::Write;

use http1::Fields;
use http1::text::Digits;

/// The text of a failure is cut to this length.
const TEXT_MAX_BYTES: usize = 512;

/// The status codes of gRPC, other than that of success.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "gRPC defines them")]
pub enum Code {
    Cancelled = 1,
    Unknown = 2,
    InvalidArgument = 3,
    DeadlineExceeded = 4,
    NotFound = 5,
    AlreadyExists = 6,
    PermissionDenied = 7,
    ResourceExhausted = 8,
    FailedPrecondition = 9,
    Aborted = 10,
    OutOfRange = 11,
    Unimplemented = 12,
    Internal = 13,
    Unavailable = 14,
    DataLoss = 15,
    Unauthenticated = 16,
}

impl Code {
    /// The names of success and of all codes, by their numbers, as Go's servers show them in metrics.
    pub const NAMES: [&str; 17] = [
        "OK",
        "Canceled",
        "Unknown",
        "InvalidArgument",
        "DeadlineExceeded",
        "NotFound",
        "AlreadyExists",
        "PermissionDenied",
        "ResourceExhausted",
        "FailedPrecondition",
        "Aborted",
        "OutOfRange",
        "Unimplemented",
        "Internal",
        "Unavailable",
        "DataLoss",
        "Unauthenticated",
    ];

    /// Adds the fields that report a failure with this code and text.
    pub fn add_fields(self, text: &[u8], fields: &mut Fields) {
        let mut message = String::new();
        for &byte in text.trim_ascii().iter().take(TEXT_MAX_BYTES) {
            match byte {
                b' '..=b'~' if byte != b'%' => message.push(byte.into()),
                _ => _ = write!(message, "%{byte:02X}"),
            }
        }
        fields.add("grpc-status", Digits::decimal(self as u64).as_bytes());
        fields.add("grpc-message", message.as_bytes());
    }

    /// The HTTP status with which the gateway reports this code.
    pub fn http_status(self) -> u16 {
        match self {
            Code::InvalidArgument | Code::OutOfRange => 400,
            Code::Unauthenticated => 401,
            Code::PermissionDenied => 403,
            Code::NotFound => 404,
            Code::Cancelled => 408,
            Code::AlreadyExists | Code::Aborted => 409,
            Code::FailedPrecondition => 412,
            Code::ResourceExhausted => 429,
            Code::Unknown | Code::Internal | Code::DataLoss => 500,
            Code::Unimplemented => 501,
            Code::Unavailable => 503,
            Code::DeadlineExceeded => 504,
        }
    }

    /// The code for an error of a node's HTTP routes.
    pub fn of_http(status: u16) -> Code {
        match status {
            400 => Code::InvalidArgument,
            401 => Code::Unauthenticated,
            403 => Code::PermissionDenied,
            404 => Code::NotFound,
            409 | 412 => Code::FailedPrecondition,
            413 | 507 => Code::ResourceExhausted,
            415 | 501 => Code::Unimplemented,
            503 => Code::Unavailable,
            _ => Code::Internal,
        }
    }
}

/// Why a call has failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Status {
    /// The kind of the failure.
    pub code: Code,
    /// The text for the client.
    pub message: &'static str,
}

/// A status whose text may be computed.
pub struct Failure {
    pub code: Code,
    pub text: Cow<'static, str>,
}

impl Failure {
    pub const fn new(code: Code, text: &'static str) -> Failure {
        Failure { code, text: Cow::Borrowed(text) }
    }
}
