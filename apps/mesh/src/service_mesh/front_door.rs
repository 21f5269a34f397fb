//! The front door: serves the public route tables to visitors, and answers the challenges of ACME.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use proxy::{Failure, Fields, LocalResponse, PortUse, RequestHead, Termination};

use super::ServiceMesh;
use super::hosts::Slot;
use crate::routing;

/// The beginning of the path of a challenge (RFC 8555, section 8.3).
const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";
const TOKEN_MAX_BYTES: usize = 128;
const HTTPS_PORT: u16 = 443;

/// An open front door.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FrontDoor {
    /// The port for visitors without TLS.
    pub http_port: u16,
    /// The port for visitors with TLS.
    pub https_port: u16,
    /// The port in redirects to HTTPS.
    pub redirect_port: u16,
    /// The host names whose challenges are answered.
    pub certified: Vec<String>,
    /// The hash of the key of the ACME account. An answer is of no use to any other account.
    pub thumbprint: String,
}

impl FrontDoor {
    fn answer_challenge(&self, host: &str, head: &RequestHead) -> Option<LocalResponse> {
        let token = head.target.strip_prefix(CHALLENGE_PATH)?;
        let is_token = (1..=TOKEN_MAX_BYTES).contains(&token.len())
            && token.as_bytes().iter().all(base::host::is_plain);
        (is_token && self.certified.iter().any(|it| it == host)).then(|| {
            let text = format!("{token}.{}", self.thumbprint);
            LocalResponse { status: 200, fields: Fields::default(), text, failure: None }
        })
    }

    fn redirect(&self, host: &str, head: &RequestHead) -> LocalResponse {
        let target = if head.target.starts_with('/') { &head.target } else { "/" };
        let location = match self.redirect_port {
            HTTPS_PORT => format!("https://{host}{target}"),
            port => format!("https://{host}:{port}{target}"),
        };
        let mut fields = Fields::default();
        fields.add("location", location.as_bytes());
        // Unlike 301, this status keeps the method and the body.
        LocalResponse { status: 308, fields, text: String::new(), failure: None }
    }
}

impl ServiceMesh {
    /// Opens the front door, or closes it. Visitors that are still connected get nothing from a closed one.
    pub fn set_front_door(&mut self, door: Option<FrontDoor>) {
        self.front_door = door.map(Into::into);
        self.outdate_shards();
    }

    /// The front door, if it is open.
    pub fn front_door(&self) -> Option<&FrontDoor> {
        self.front_door.as_deref()
    }

    /// The use of a port that belongs to the front door. A TCP service keeps its port.
    pub(super) fn use_by_visitors(&self, port: u16) -> Option<PortUse> {
        let door =
            self.front_door.as_ref().filter(|it| [it.http_port, it.https_port].contains(&port))?;
        self.find_on_port(port)
            .is_none()
            .then_some(PortUse::FrontDoor { is_encrypted: port == door.https_port })
    }

    fn find_public(&self, host: &str) -> Option<Slot> {
        self.hosts.find_table(host).filter(|slot| self.hosts[*slot].is_public)
    }

    /// How to end the TLS of a visitor who asks for this server, if it is public.
    pub(super) fn public_termination(&self, name: Option<&str>) -> Option<Termination> {
        let host = routing::full_host_name(name?)?;
        self.find_public(&host).map(|_| Termination {
            host: host.into(),
            is_http: true,
            is_public: true,
        })
    }

    /// The host that routes the request of a visitor, or else the response.
    pub(super) fn admit_visitor(&self, head: &RequestHead) -> Result<Slot, LocalResponse> {
        let unknown = || match self.is_stale {
            true => Failure::NoInstance.saying("This server is starting: try again later."),
            false => Failure::NoRoute.saying("No public route table has this host name."),
        };
        let (door, host) =
            self.front_door().zip(routing::full_host_name(&head.authority)).ok_or_else(unknown)?;
        if let Some(answer) = door.answer_challenge(&host, head) {
            return Err(answer);
        }
        let slot = self.find_public(&host).ok_or_else(unknown)?;
        // The proxy has written this field, whatever the visitor has sent.
        let is_encrypted = head.fields.get("x-forwarded-proto") == Some(b"https");
        if is_encrypted || self.hosts[slot].allows_http {
            Ok(slot)
        } else {
            Err(door.redirect(&host, head))
        }
    }
}
