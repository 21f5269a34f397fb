//! Why messages are refused.

/// Why a message is not accepted, as a client is told.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Invalid {
    /// The status code of the response.
    pub status: u16,
    /// The problem and its remedy.
    pub text: &'static str,
}

impl Invalid {
    /// Too many bytes, fields or connection options.
    pub const TOO_LARGE: Invalid = Invalid {
        status: 431,
        text: "The head of the request is too large: send fewer or shorter fields.",
    };

    /// A request line that alone is too large.
    pub const TOO_LONG: Invalid =
        Invalid { status: 414, text: "The target of the request is too long: send a shorter one." };

    /// A bare LF.
    pub const LINE_END: Invalid = Invalid::bad("A line ends without CR: end all lines with CR LF.");
    /// A malformed request line.
    pub const START: Invalid =
        Invalid::bad("The first line is not valid: send METHOD TARGET HTTP/1.1.");
    /// A request target in none of the known forms.
    pub const TARGET: Invalid =
        Invalid::bad("The target is not valid: send a path or an http:// URL.");
    /// A malformed field line.
    pub const FIELD: Invalid = Invalid::bad("A field is not valid: send NAME: VALUE on one line.");
    /// Not exactly one valid `Host`.
    pub const HOST: Invalid =
        Invalid::bad("Host is missing, repeated or not valid: send exactly one.");
    /// Ambiguous framing, which would allow request smuggling (RFC 9112, section 6.3).
    pub const LENGTH: Invalid = Invalid::bad(
        "The length of the body is unclear: send one Content-Length, or chunks in HTTP/1.1.",
    );
    /// A transfer coding other than `chunked`.
    pub const CODING: Invalid =
        Invalid { status: 501, text: "The transfer coding is not supported: use only chunked." };
    /// An unsupported version.
    pub const VERSION: Invalid = Invalid {
        status: 505,
        text: "The version is not supported: use HTTP/1.0, HTTP/1.1 or HTTP/2.",
    };

    const fn bad(text: &'static str) -> Invalid {
        Invalid { status: 400, text }
    }
}
