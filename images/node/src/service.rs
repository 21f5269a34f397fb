//! The interface between a node and the services in `services/`.
//!
//! A service is a value without a clock, socket, disk, thread or randomness of its own: requests, messages,
//! completions and the time go in, and [`Effect`]s come out, which can be carried out immediately. Each call
//! does a bounded amount of work. The node knows a service only by its [`Definition`], a table of all its
//! inputs: Redis commands, shell commands, HTTP routes and messages from other nodes.

mod local;
mod response;
mod running;
mod state_machine;
mod stream;

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::SocketAddr;

use base::{Instant, NodeId};
use block::{BlockCompletion, BlockRequest};
use bytes::Bytes;
use kv::command::{Command, Spec};
use net::http;
use wire::ServiceId;

use crate::journal::Level;
use crate::memory::MemoryPlan;
use crate::metrics::Page;
use crate::node::{Hardware, View};
use crate::output::Stop;
use crate::settings::Settings;
use crate::telemetry::Probe;
pub(crate) use local::LocalStreams;
pub(crate) use response::{ErrorCode, Response, ServiceError};
pub(crate) use running::Services;
pub(crate) use state_machine::{MachineDefinition, Outcome, Position, StateMachine, Ticket};
pub(crate) use stream::{Carrier, Stream, StreamId, StreamNews, Streams};

/// Only tests check invariants. Without this, the image would contain the checks, as they are in a vtable.
pub(crate) const CHECKS_INVARIANTS: bool = cfg!(not(target_os = "none"));

/// A running service.
pub(crate) trait Service {
    /// Handles a request from a client of this node. It must be answered by exactly one [`Effect::Respond`]
    /// with this ID, now or later.
    fn handle_request(&mut self, id: RequestId, request: Request, now: Instant);

    /// Nobody waits for the response to this request any more: it has timed out, or its client has left.
    fn handle_cancel(&mut self, _id: RequestId) {}

    /// Handles a message from the same service on another node, which may be malicious.
    fn handle_message(&mut self, _from: NodeId, _content: Bytes, _now: Instant) {}

    /// These are the other nodes of the cluster from now on.
    fn handle_peers(&mut self, _peers: &BTreeSet<NodeId>, _now: Instant) {}

    /// This node knows another leader, or none.
    fn handle_leader(&mut self, _leader: Option<NodeId>, _now: Instant) {}

    /// The time from `since` to `now` must not count against others: the node may have been paused, or its
    /// clock may have jumped. This precedes all other calls at `now`.
    fn handle_pause(&mut self, _since: Instant, _now: Instant) {}

    /// The date is this many milliseconds since 1970. It may have changed in either direction. Returns
    /// whether that has changed anything, which is rare.
    fn handle_date(&mut self, _unix_ms: u64, _now: Instant) -> bool {
        false
    }

    /// Whether this node may take part in consensus from now on. Unless it may, no message leaves or arrives.
    fn handle_permit(&mut self, _permit: crate::admission::Permit) {}

    /// The network reports that this node is gone. The report may be wrong.
    fn handle_peer_unreachable(&mut self, _peer: NodeId, _now: Instant) {}

    /// Handles a disk completion; returns it if it does not belong to this service.
    fn handle_completion(
        &mut self,
        completion: BlockCompletion,
        _now: Instant,
    ) -> Result<(), BlockCompletion> {
        Err(completion)
    }

    /// Called when the deadline of [`Service::poll_timeout`] has passed. May also be called at any other
    /// time.
    fn handle_timeout(&mut self, _now: Instant) {}

    /// When to call [`Service::handle_timeout`].
    fn poll_timeout(&self) -> Option<Instant> {
        None
    }

    /// Whether its deadline depends on the node's telemetry. Otherwise a service that has no more effects is
    /// left alone until its deadline, or until it gets input.
    fn watches_telemetry(&self) -> bool {
        false
    }

    /// The next effect. Called until there is none.
    fn poll_effect(&mut self, now: Instant) -> Option<Effect>;

    /// A client has connected to a port of the service. [`Service::handle_stream`] follows.
    fn handle_accepted(&mut self, _stream: &Stream<'_>, _now: Instant) {}

    /// A TCP connection of the service is established, has received data, or has room for more output. Data
    /// that is not received now is offered again.
    fn handle_stream(&mut self, _stream: &mut Stream<'_>, _now: Instant) {}

    /// A TCP connection of the service is closed.
    fn handle_stream_closed(&mut self, _id: StreamId, _now: Instant) {}

    /// Called after [`Effect::Relay`], for work that involves several TCP connections.
    fn handle_streams(&mut self, _streams: &mut dyn Streams, _now: Instant) {}

    /// The outcome of an effect that takes time, such as [`Effect::Propose`] or [`Effect::Connect`].
    fn handle_outcome(&mut self, _ticket: Ticket, _outcome: Outcome, _now: Instant) {}

    /// The service's state machine, if its definition names one.
    fn state_machine(&mut self) -> Option<&mut dyn StateMachine> {
        None
    }

    /// What disturbs the service's programs, if it runs any.
    #[cfg(feature = "slicing")]
    fn slicer(&mut self) -> Option<&mut crate::Slicer> {
        None
    }

    /// Its scheduler, if it has one.
    #[cfg(feature = "slicing")]
    fn scheduler(&self) -> Option<&sched::Scheduler> {
        None
    }

    /// Adds the service's metrics to the page.
    fn write_metrics(&self, _page: &mut Page, _view: &View<'_>) {}

    /// Memory usage in bytes.
    fn memory_bytes(&self) -> usize {
        0
    }

    /// Checks the invariants of the service, if [`CHECKS_INVARIANTS`] is set.
    ///
    /// # Panics
    /// If an invariant is violated, which is a bug.
    fn check_invariants(&self) {}
}

/// Identifies a request until it is answered.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct RequestId(pub(crate) u64);

/// A client's request, independent of the protocol.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Request {
    /// A command of the service's tables, such as `ledger.append`.
    pub(crate) command: &'static str,
    /// Its arguments, not validated yet.
    pub(crate) arguments: Vec<Bytes>,
}

/// An action requested by a service.
#[derive(Debug)]
#[cfg_attr(not(any(test, feature = "example")), allow(dead_code, reason = "for services to come"))]
pub(crate) enum Effect {
    /// Submit this request to the disk.
    Disk(BlockRequest),
    /// Send this to the same service on another node. It may be lost.
    Send { to: NodeId, content: Bytes },
    /// The same, but it keeps its order among such messages, whatever their sizes, and never delays a vote.
    SendInOrder { to: NodeId, content: Bytes },
    /// The same, but ignoring flow control.
    #[cfg(feature = "adversary")]
    SendUnbidden { to: NodeId, content: Bytes },
    /// Respond to a request.
    Respond(RequestId, Response),
    /// Respond to a request with what the function finds in the node's state.
    Inspect(RequestId, Request, fn(&Request, &View<'_>) -> Response),
    /// Change the cluster, and respond to the request with the result.
    Administer(RequestId, Operation),
    /// The ledger has this many durable records of what it has signed; `None` if it cannot run. The node does
    /// not ask for admission before it knows.
    Signed(Option<u64>),
    /// Lift the timeout of a request from HTTP or the shell. The service must still respond eventually.
    Defer(RequestId),
    /// Execute a command of the key-value store for a request, whose number is the ticket of the outcome. It
    /// is cancelled when the request ends, or executes another one.
    Execute(RequestId, Box<Command>),
    /// Execute a command of the key-value store that belongs to no request.
    ExecuteAlone(Ticket, Box<Command>),
    /// Send a request to another service of this node. [`Service::handle_outcome`] gets the response.
    Call { ticket: Ticket, service: &'static Definition, request: Request },
    /// Append a command for the service's state machine to the replicated log. All nodes apply it, and
    /// [`Service::handle_outcome`] gets the result within three seconds. Commands of one node are executed in
    /// the order in which they were proposed.
    Propose { ticket: Ticket, command: Bytes },
    /// Wait until the state machine on this node includes everything that was committed until now.
    Read(Ticket),
    /// Open a TCP connection. [`Service::handle_outcome`] follows.
    Connect { ticket: Ticket, to: SocketAddr },
    /// Call [`Service::handle_stream`] soon, because there is something to send.
    Serve(StreamId),
    /// Call [`Service::handle_streams`] now.
    Relay,
    /// Listen on these ports beside those of the definition, and no longer on the previous ones.
    Listen(Vec<u16>),
    /// Until further notice, the service uses this much of the memory for clients.
    Borrow { bytes: usize },
    /// Until further notice, the service wants this memory of the store. [`Service::handle_outcome`] follows
    /// when it is free, unless the service has asked again by then.
    BorrowFromStore(Ticket, Loan),
    /// From now on, connections of other services to IPv4 addresses with this first byte stay in the node,
    /// and lead to this service. It has to [accept](Stream::accept) or refuse each within five seconds.
    Intercept(u8),
    /// Tell tracing what work a request has caused on other nodes. It must precede the response.
    Describe(RequestId, trace::Subject),
    /// Collect the node's metrics. [`Service::handle_outcome`] follows.
    Metrics(Ticket),
    /// Write a line to the node's log.
    Log(Level, String),
}

/// Memory that the store leaves to a service.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Loan {
    /// Memory for data, which [`StateMachine::store_bytes_max`] must keep the data from needing.
    pub(crate) data_bytes: usize,
    /// Memory for values that only replies need.
    pub(crate) reply_bytes: usize,
}

/// A change to the consensus of the cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Operation {
    /// Transfer leadership to this node, or to the best follower.
    Transfer(Option<NodeId>),
    /// Remove a member; if so requested, even though the ledger loses its quorum.
    Remove { node: NodeId, abandons_ledger: bool },
    /// Start or stop the trace on this node's console.
    Trace(bool),
    /// Stop holding back new formats.
    AllowFormats,
    /// Begin or end dropping the traffic with other nodes, and respond with what the function reports.
    Disconnect(bool, fn(&View<'_>) -> Response),
}

/// Static description of a service.
#[derive(Debug)]
pub(crate) struct Definition {
    /// Its name in the log.
    pub(crate) name: &'static str,
    /// Identifies its messages. Numbers are never reused.
    pub(crate) messages: ServiceId,
    /// The TCP ports on which it listens, on both cards.
    pub(crate) ports: &'static [u16],
    /// Its state machine on the replicated log. A service with one runs on every node.
    pub(crate) machine: Option<MachineDefinition>,
    /// Its Redis commands. Their names are used as commands of the [`Request`].
    pub(crate) redis: &'static [Spec],
    /// Its shell commands.
    pub(crate) shell: &'static [ShellCommand],
    /// Its HTTP routes.
    pub(crate) routes: &'static [Route],
    /// The error message on a node that does not run the service.
    pub(crate) absence: &'static str,
    /// Starts the service; `None` if this node does not run it.
    pub(crate) start: fn(Start<'_>) -> Started,
}

/// The started service, or `None` if this node does not run it.
pub(crate) type Started = Result<Option<Box<dyn Service>>, Stop>;

/// What a service receives when the node starts.
#[derive(Debug)]
pub(crate) struct Start<'a> {
    pub(crate) settings: &'a Settings,
    /// Each service takes its own part of the hardware.
    pub(crate) hardware: &'a mut Hardware,
    pub(crate) memory: &'a MemoryPlan,
    /// For spans beyond the one that the node makes of each request.
    pub(crate) probe: &'a Probe,
    /// Seed of all randomness in the service.
    pub(crate) seed: u64,
}

impl Definition {
    /// Whether its requests get spans. Looking at traces must not displace them.
    pub(crate) fn is_traced(&self) -> bool {
        self.messages != crate::telemetry::MESSAGES
    }
}

impl PartialEq for Definition {
    fn eq(&self, other: &Definition) -> bool {
        self.name == other.name
    }
}

impl Eq for Definition {}

/// A shell command that is translated into a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ShellCommand {
    /// Its words, such as `ledger append`.
    pub(crate) path: &'static str,
    /// Its arguments as shown by the help; `[WORD]` is optional, and `...` repeats the last one.
    pub(crate) arguments: &'static str,
    /// What it does.
    pub(crate) summary: &'static str,
    /// The command of the request.
    pub(crate) command: &'static str,
}

impl ShellCommand {
    /// A row of the table; see the fields.
    pub(crate) const fn new(
        path: &'static str,
        arguments: &'static str,
        command: &'static str,
        summary: &'static str,
    ) -> ShellCommand {
        ShellCommand { path, arguments, summary, command }
    }

    /// Whether it accepts this number of arguments.
    pub(crate) fn accepts(&self, count: usize) -> bool {
        let all = self.arguments.split_whitespace().count();
        let optional = self.arguments.split_whitespace().filter(|word| word.starts_with('['));
        let most = if self.arguments.ends_with("...") { usize::MAX } else { all };
        (all - optional.count()..=most).contains(&count)
    }
}

/// An HTTP route that is translated into a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Route {
    /// `GET`, which includes `HEAD`, or another method.
    pub(crate) method: &'static str,
    /// For example `/v1/ledger/POSITION`: a segment in capitals matches any segment. `KEY` also matches
    /// slashes.
    pub(crate) path: &'static str,
    /// The command of the request.
    pub(crate) command: &'static str,
    /// Derives the arguments from the HTTP request and the result of [`Route::segment`].
    pub(crate) arguments: Arguments,
    /// How it takes a body, if not whole and with the usual limit.
    pub(crate) body: Option<http::BodyRule>,
}

type Arguments = fn(&http::Request, &str) -> Result<Vec<Bytes>, ServiceError>;

impl Route {
    /// A row of the table; see the fields.
    pub(crate) const fn new(
        method: &'static str,
        path: &'static str,
        command: &'static str,
        arguments: Arguments,
    ) -> Route {
        Route { method, path, command, arguments, body: None }
    }

    /// The same route with a rule for its body. If that comes in parts, the service gets a request for each,
    /// and asks for the next one with [`NEXT_PART`](crate::web::NEXT_PART).
    pub(crate) const fn taking(self, body: http::BodyRule) -> Route {
        Route { body: Some(body), ..self }
    }

    /// A `GET` route without arguments.
    pub(crate) const fn page(path: &'static str, command: &'static str) -> Route {
        Route::new("GET", path, command, |_, _| Ok(Vec::new()))
    }

    /// Matches a path: returns its part from the first segment in capitals on, or an empty string if the
    /// route has none; `None` if the path does not match.
    pub(crate) fn segment<'a>(&self, path: &'a str) -> Option<&'a str> {
        let Some(start) = self.first_argument() else { return (path == self.path).then_some("") };
        let (folder, pattern) = self.path.split_at(start);
        let rest = path.strip_prefix(folder)?;
        let mut segments = rest.split('/');
        let are_alike = pattern.split('/').all(|wanted| {
            let is_any = wanted.starts_with(|letter: char| letter.is_ascii_uppercase());
            segments.next().is_some_and(|segment| is_any || segment == wanted)
        });
        (are_alike && (pattern == "KEY" || segments.next().is_none())).then_some(rest)
    }

    /// Where the first segment in capitals starts, if there is one.
    pub(crate) fn first_argument(&self) -> Option<usize> {
        self.path.bytes().position(|letter| letter.is_ascii_uppercase())
    }

    /// Whether it handles this method.
    pub(crate) fn is_for(&self, method: &str) -> bool {
        method == self.method || (method == "HEAD" && self.method == "GET")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shell_commands_count_their_arguments() {
        let command = |arguments| ShellCommand::new("", arguments, "", "");
        let accepts =
            |arguments: &'static str| [0, 1, 2, 3].map(|count| command(arguments).accepts(count));
        assert_eq!(accepts(""), [true, false, false, false]);
        assert_eq!(accepts("[again]"), [true, true, false, false]);
        assert_eq!(accepts("KEY VALUE"), [false, false, true, false]);
        assert_eq!(accepts("KEY [VALUE]"), [false, true, true, false]);
    }

    #[test]
    fn segments_in_capitals_are_arguments() {
        let route = |method, path| Route::new(method, path, "", |_, _| Ok(Vec::new()));
        let one = route("GET", "/v1/ledger/POSITION");
        assert_eq!(one.segment("/v1/ledger/7"), Some("7"));
        assert_eq!([one.segment("/v1/ledger"), one.segment("/v1/ledger/7/8")], [None, None]);
        let two = route("GET", "/v1/services/NAME/instances/ID");
        assert_eq!(two.segment("/v1/services/a/instances/b"), Some("a/instances/b"));
        for other in ["a", "a/instances", "a/others/b", "a/instances/b/c"] {
            assert_eq!(two.segment(&format!("/v1/services/{other}")), None);
        }
        let all = route("POST", "/v1/ledger");
        assert_eq!((all.segment("/v1/ledger"), all.segment("/v1/ledger/7")), (Some(""), None));
        assert!(
            one.is_for("HEAD") && one.is_for("GET") && !one.is_for("POST") && !all.is_for("HEAD")
        );
    }
}
