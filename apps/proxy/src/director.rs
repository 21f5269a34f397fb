//! The decisions that the proxy leaves to its owner.

use alloc::string::String;
use core::net::SocketAddr;

use base::{Duration, Instant};

use crate::{
    Admission, Call, Callee, Entrance, Fields, RequestHead, ResponseHead, StreamId, Termination,
};

/// The field in which a [region or a part of the node](crate::Origin) names the caller. It is removed from
/// all requests.
pub const CALLER_FIELD: &str = "coterie-caller";

/// Where a request comes from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Client {
    /// Its address, which proves nothing.
    pub address: SocketAddr,
    /// The service whose identity it has.
    pub caller: Option<base::Name>,
    /// How it has come in.
    pub entrance: Entrance,
}

impl From<SocketAddr> for Client {
    fn from(address: SocketAddr) -> Client {
        Client { address, caller: None, entrance: Entrance::Mesh }
    }
}

/// Decides where requests go, and learns what became of them.
///
/// A TCP connection counts as one request. Every [`Director::Request`] is handed back to
/// [`Director::end_request`] exactly once, after all of its attempts were handed back to
/// [`Director::end_attempt`], so counters cannot leak.
pub trait Director {
    /// The director's state of a request.
    type Request;
    /// Its state of one attempt to get a response from an instance.
    type Attempt;

    /// About how many bytes those two allocate, which count towards the budget.
    const ALLOCATED_BYTES: usize = 0;

    /// What clients speak on this local port.
    fn port_use(&self, port: u16) -> PortUse;

    /// How to end a handshake of TLS on this port; by default it is passed on.
    fn termination(&self, _port: u16, _server_name: Option<&str>) -> Option<Termination> {
        None
    }

    /// Decides what a program gets that says what kind of call it makes.
    fn admit_call(&mut self, _call: Call<'_>, _client: &Client, _now: Instant) -> Admission {
        Admission::Tunnel
    }

    /// Routes an HTTP request, and may change its head. The proxy has added `Forwarded`, `X-Forwarded-*`
    /// and `Via`.
    fn route(
        &mut self,
        head: &mut RequestHead,
        client: &Client,
        now: Instant,
    ) -> (Self::Request, Routing<Self::Request>);

    /// Routes a TCP connection to this local port, or by the server name of its TLS handshake. The connection
    /// is reset unless the result is [`Routing::Forward`].
    fn route_connection(
        &mut self,
        port: u16,
        server_name: Option<&str>,
        client: &Client,
        now: Instant,
    ) -> (Self::Request, Routing<Self::Request>);

    /// Chooses an instance, and may change the head, which is sent as it is now. If a retry or a hedge is
    /// refused, the request goes on without it.
    ///
    /// # Errors
    /// Why there is no attempt.
    fn begin_attempt(
        &mut self,
        request: &mut Self::Request,
        kind: AttemptKind,
        head: Option<&mut RequestHead>,
        now: Instant,
    ) -> Result<(Self::Attempt, Target), Failure>;

    /// An attempt is about to use this connection. It may move on to another one.
    fn handle_sending(
        &mut self,
        _request: &mut Self::Request,
        _attempt: &mut Self::Attempt,
        _stream: StreamId,
    ) {
    }

    /// An attempt has received the head of its final response, which may be changed. Returns whether to retry
    /// instead of passing it on. It is passed on anyway if there can be no retry.
    fn handle_response(
        &mut self,
        request: &mut Self::Request,
        attempt: &mut Self::Attempt,
        head: &mut ResponseHead,
        now: Instant,
    ) -> bool;

    /// A part of the body of a response has arrived, for a request without a client.
    fn handle_body(&mut self, _request: &mut Self::Request, _data: &[u8]) {}

    /// A TCP connection without HTTP is established.
    fn handle_established(
        &mut self,
        request: &mut Self::Request,
        attempt: &mut Self::Attempt,
        now: Instant,
    );

    /// An attempt is over, and the instance has nothing more to do for it.
    fn end_attempt(
        &mut self,
        request: &mut Self::Request,
        attempt: Self::Attempt,
        outcome: AttemptOutcome,
        now: Instant,
    );

    /// A forwarded request has failed. The director may add what it knows to the text of the response.
    fn explain_failure(&self, _request: &Self::Request, _response: &mut LocalResponse) {}

    /// A request is over.
    fn end_request(&mut self, request: Self::Request, outcome: Outcome, now: Instant);
}

/// What a local port is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PortUse {
    /// HTTP/1.1, HTTP/2 or TLS, as the first bytes show.
    Mesh,
    /// One TCP service. The instance may speak first.
    Tcp,
    /// One TCP service, whose clients begin with TLS.
    Tls,
    /// HTTP from visitors, who are not trusted to say where they come from.
    FrontDoor {
        /// Whether they begin with TLS.
        is_encrypted: bool,
    },
}

/// What to do with a request.
#[derive(Debug)]
pub enum Routing<R> {
    /// Send it to an instance.
    Forward {
        /// How.
        plan: Plan,
        /// Further requests with a copy of the head and the body, whose responses are discarded. They never
        /// delay the original: they end with [`Failure::Overloaded`] if the copy cannot be kept.
        mirrors: alloc::vec::Vec<(R, Plan)>,
    },
    /// Answer it without an instance.
    Respond(LocalResponse),
}

/// The limits of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Plan {
    /// The longest time from the end of the request until the head of the response, for all attempts.
    pub timeout: Option<Duration>,
    /// The longest time from the end of the request until the head of the response, for one attempt.
    pub attempt_timeout: Option<Duration>,
    /// The longest time to open a connection, and before that to wait until the node has room for one.
    pub connect_timeout: Option<Duration>,
    /// The longest time without any bytes in either direction.
    pub idle_timeout: Option<Duration>,
    /// The longest time from now until the end of the response, as with `grpc-timeout`.
    pub call_timeout: Option<Duration>,
    /// Whether an attempt may be repeated after an instance may have seen it.
    pub is_repeatable: bool,
    /// If there is no response after this time, a second attempt races the first. It must be repeatable.
    pub hedge_after: Option<Duration>,
    /// Whose share of the node it uses.
    pub tenant: Tenant,
    /// Maximum number of the tenant's requests on one HTTP/2 connection of a client; 0 is no limit.
    pub streams_max: u32,
    /// Maximum size of the head of the request and of the response.
    pub head_max_bytes: u32,
}

impl Plan {
    /// A request of the node itself, without timeouts or retries.
    pub const UNLIMITED: Plan = Plan {
        timeout: None,
        attempt_timeout: None,
        connect_timeout: None,
        idle_timeout: None,
        call_timeout: None,
        is_repeatable: false,
        hedge_after: None,
        tenant: Tenant::NODE,
        streams_max: 0,
        head_max_bytes: base::limits::PROXY_HEAD_MAX_BYTES as u32,
    };
}

/// Identifies requests that have one share of the node's memory and connections: those of a service. The
/// number is an index, so it must be small.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Tenant(pub u16);

impl Tenant {
    /// The node's own requests, such as health checks.
    pub const NODE: Tenant = Tenant(0);
}

/// A response of the proxy itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LocalResponse {
    /// The status code.
    pub status: u16,
    /// Fields such as `Location` and `Retry-After`.
    pub fields: Fields,
    /// A line that says what has happened and what to do next. It may be empty.
    pub text: String,
    /// The reason, unless it is a redirect.
    pub failure: Option<Failure>,
}

/// Why an attempt is made.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AttemptKind {
    /// It is the first.
    First,
    /// No instance has processed the request: a connection could not be opened, or a stream was refused.
    Unsent,
    /// An instance may have processed it.
    Retry,
    /// The first attempt is slow.
    Hedge,
}

/// Where an attempt goes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Target {
    /// The address of the instance.
    pub address: core::net::SocketAddrV4,
    /// What it speaks. TCP connections ignore this.
    pub wire: Wire,
    /// Who it must be, if it is reached with TLS.
    pub callee: Option<Callee>,
}

/// A version of HTTP.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Wire {
    /// HTTP/1.1.
    Http1,
    /// HTTP/2 without TLS, with prior knowledge.
    Http2,
}

/// What became of an attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AttemptOutcome {
    /// The response or the TCP connection is complete. gRPC has a status in the trailer.
    Completed {
        /// The value of `grpc-status`.
        grpc_status: Option<u8>,
    },
    /// The instance has failed, or cannot be reached.
    Failed(Failure),
    /// The proxy has given it up for a reason that is not the instance's: the client has left, another
    /// attempt has won or follows, or the node has no room.
    Cancelled,
}

/// What became of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Outcome {
    /// The status that the client has got, if any.
    pub status: Option<u16>,
    /// What went wrong, if the response is not a complete one of an instance.
    pub failure: Option<Failure>,
}

/// Why a request or an attempt has failed. Responses name it in the field `coterie-failure`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Failure {
    /// The request is not valid HTTP, or too large.
    BadRequest,
    /// No service or rule matches.
    NoRoute,
    /// No instance is available.
    NoInstance,
    /// A rate limit is exceeded.
    RateLimited,
    /// The node has no room for the request, or the service has too many.
    Overloaded,
    /// The request has passed through the mesh too often.
    Loop,
    /// The instance has refused the connection, or has not accepted it in time.
    ConnectFailed,
    /// It has closed or reset the connection before its response was complete.
    InstanceReset,
    /// Its response is not valid HTTP.
    BadResponse,
    /// It has not responded in time.
    Timeout,
    /// No bytes have moved for too long.
    Idle,
    /// The client has left.
    ClientGone,
    /// The caller may not call the service.
    Forbidden,
}

impl Failure {
    /// All failures, in the order of their numbers.
    pub const ALL: [Failure; 13] = [
        Failure::BadRequest,
        Failure::NoRoute,
        Failure::NoInstance,
        Failure::RateLimited,
        Failure::Overloaded,
        Failure::Loop,
        Failure::ConnectFailed,
        Failure::InstanceReset,
        Failure::BadResponse,
        Failure::Timeout,
        Failure::Idle,
        Failure::ClientGone,
        Failure::Forbidden,
    ];

    /// Its name in responses, metrics and spans.
    pub const fn name(self) -> &'static str {
        match self {
            Failure::BadRequest => "bad_request",
            Failure::NoRoute => "no_route",
            Failure::NoInstance => "no_instance",
            Failure::RateLimited => "rate_limited",
            Failure::Overloaded => "overloaded",
            Failure::Loop => "loop",
            Failure::ConnectFailed => "connect_failed",
            Failure::InstanceReset => "instance_reset",
            Failure::BadResponse => "bad_response",
            Failure::Timeout => "timeout",
            Failure::Idle => "idle",
            Failure::ClientGone => "client_gone",
            Failure::Forbidden => "forbidden",
        }
    }
}
