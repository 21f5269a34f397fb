//! Messages as they pass between the two sides of an exchange, in any version of HTTP.

use alloc::boxed::Box;

use crate::{Fields, RequestHead, ResponseHead};

/// What a head says about its body.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Framing {
    /// The value of `Content-Length`. A response to `HEAD` has one without having a body.
    pub length: Option<u64>,
    pub has_body: bool,
}

/// The version of HTTP in which a message has arrived.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Version {
    Http10,
    #[default]
    Http11,
    Http2,
}

/// The head of a request, and the meaning of its hop-by-hop fields.
#[derive(Clone, Debug, Default)]
pub(crate) struct Request {
    pub head: RequestHead,
    pub framing: Framing,
    pub version: Version,
    /// The protocols that the client wants to switch to.
    pub upgrade: Option<Box<[u8]>>,
    /// Whether it has `TE: trailers`, which gRPC servers insist on.
    pub accepts_trailers: bool,
}

impl Request {
    pub(crate) fn memory_bytes(&self) -> usize {
        let RequestHead { method, authority, target, fields } = &self.head;
        let upgrade_bytes = self.upgrade.as_ref().map_or(0, |upgrade| upgrade.len());
        method.capacity()
            + authority.capacity()
            + target.capacity()
            + fields.memory_bytes()
            + upgrade_bytes
    }
}

/// The head of a response, and the meaning of its hop-by-hop fields.
#[derive(Debug, Default)]
pub(crate) struct Response {
    pub head: ResponseHead,
    pub framing: Framing,
    /// The protocol that the instance has switched to.
    pub upgrade: Option<Box<[u8]>>,
}

/// Whether a response may have a body, unless it answers `HEAD`.
pub(crate) fn status_allows_body(status: u16) -> bool {
    status >= 200 && status != 204 && status != 304
}

/// Whether this may be a host with an optional port. User information is refused (RFC 9110, section 4.2.4).
pub(crate) fn is_authority(authority: &[u8]) -> bool {
    authority
        .iter()
        .all(|byte| byte.is_ascii_alphanumeric() || b".:-_[]~%!$&'()*+;=".contains(byte))
}

/// Whether this may stand between the spaces of a request line.
pub(crate) fn is_target(target: &[u8]) -> bool {
    !target.is_empty() && target.iter().all(|byte| *byte > b' ' && *byte != 0x7f)
}

#[derive(Clone, Copy)]
pub(crate) enum Head<'a> {
    Request(&'a Request),
    Response(&'a Response),
}

/// Consecutive parts of a message, which are sent together.
#[derive(Clone, Copy)]
pub(crate) struct Piece<'a> {
    pub head: Option<Head<'a>>,
    pub data: &'a [u8],
    /// The trailer fields, usually none, if the message ends here.
    pub end: Option<&'a Fields>,
}

/// Why nothing more can be received from a peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Broken {
    /// The connection could not be opened.
    Unreachable,
    /// The instance has declared that it has not processed the request.
    Refused,
    /// The same, because the connection has had enough other requests: in all, or at a time.
    Retired,
    /// A connection from the pool has ended before any byte of the response.
    Stale,
    /// The connection or the stream has ended within a message.
    Reset,
    /// The peer has violated the protocol.
    Malformed,
}

/// Why a message is not accepted, as a client is told.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Invalid {
    pub status: u16,
    pub text: &'static str,
}

impl Invalid {
    pub(crate) const TOO_LARGE: Invalid = Invalid {
        status: 431,
        text: "The head of the request is too large: send fewer or shorter fields.",
    };

    pub(crate) const fn bad(text: &'static str) -> Invalid {
        Invalid { status: 400, text }
    }
}
