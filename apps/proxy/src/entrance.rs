//! The ways in which clients come to the proxy, beside the port of the mesh.

use alloc::rc::Rc;
use alloc::string::String;
use alloc::vec::Vec;

use crate::{Failure, LocalResponse, StreamId};

/// The field of a `CONNECT` in which a [part of the node](crate::Origin::Local) says what a program wants:
/// `http`, `outside` or `outside-tls`. It means nothing on other connections, and is removed from all
/// requests.
pub const CALL_FIELD: &str = "coterie-call";

/// The field that says why a `CONNECT` with [`CALL_FIELD`] is refused, and what to do.
pub const ERROR_FIELD: &str = "coterie-error";

/// The text of a refusal is cut after so many bytes, so that its head fits the smallest buffer of a
/// connection within the node, which has 512 bytes.
const ERROR_MAX_BYTES: usize = 320;

/// How a client has come in. That is settled for the whole connection, whatever the client sends.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum Entrance {
    /// By the port of the mesh, or of a TCP service.
    #[default]
    Mesh,
    /// As a visitor, by a [public port](crate::PortUse::FrontDoor).
    FrontDoor,
    /// As a program on this node.
    Program(Rc<Program>),
}

/// A program that calls one host.
#[derive(PartialEq, Eq, Debug)]
pub struct Program {
    /// Its identity.
    pub caller: Option<base::Name>,
    /// The host name that routes all its requests.
    pub host: String,
    /// What the director has noted in [`Admission::Requests`].
    pub context: Vec<u8>,
}

/// A `CONNECT` with [`CALL_FIELD`].
#[derive(Clone, Copy, Debug)]
pub struct Call<'a> {
    /// The value of the field.
    pub kind: &'a [u8],
    /// The host of the target.
    pub host: &'a str,
    /// The port of the target; 0 if it is invalid.
    pub port: u16,
    /// The connection.
    pub stream: StreamId,
}

/// What becomes of a [`Call`].
#[derive(Debug)]
pub enum Admission {
    /// It is accepted, and requests follow. Each of them shows these bytes to the director again.
    Requests(Vec<u8>),
    /// It is routed like any other `CONNECT`.
    Tunnel,
    /// The director's owner takes over the connection, and answers. The proxy forgets the connection.
    Adopted,
    /// It is refused.
    Refused(LocalResponse),
}

impl LocalResponse {
    /// This failure as the refusal of a [`Call`]: without a body, and with the status 403, 502 or 504.
    pub fn for_call(self) -> LocalResponse {
        let LocalResponse { status, mut fields, mut text, failure } = self;
        text.retain(|it| it == ' ' || it.is_ascii_graphic());
        if text.len() > ERROR_MAX_BYTES {
            // The advice is at the end.
            let excess = text.len() - ERROR_MAX_BYTES + "...".len();
            text.replace_range(ERROR_MAX_BYTES / 4..ERROR_MAX_BYTES / 4 + excess, "...");
        }
        fields.add(ERROR_FIELD, text.trim().as_bytes());
        let status = if matches!(status, 403 | 504) { status } else { 502 };
        LocalResponse { status, fields, text: String::new(), failure }
    }
}

impl Failure {
    /// The response for this failure, with a text of its own.
    pub fn saying(self, text: impl Into<String>) -> LocalResponse {
        LocalResponse { text: text.into(), ..self.into() }
    }
}
