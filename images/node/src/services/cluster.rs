//! The commands that show and change the members and the leader of the cluster. They have no state of their
//! own, so the node carries them out itself.

use alloc::vec::Vec;

use base::NodeId;
use bytes::Bytes;
use net::http;
use service::{Definition, ErrorCode, Request, Route, ServiceError, ShellCommand, parse};
use wire::ServiceId;

/// Everything that leads to the service.
pub(crate) const DEFINITION: Definition = Definition {
    shell: SHELL,
    routes: &[
        Route::page("/v1/raft/status", "status"),
        Route::page("/v1/raft/nodes", "nodes"),
        Route::page("/v1/raft/elections", "elections"),
        Route::page("/v1/raft/replication", "replication"),
        Route::page("/v1/raft/snapshots", "snapshots"),
        Route::new("GET", "/v1/raft/log", "log", limit),
        Route::page("/v1/links", "links"),
        Route::page("/v1/security/clients", "exposed").needing(service::Area::Security.read()),
        Route::new("PUT", "/v1/links/disconnected", "disconnect", |_, _| Ok(Vec::new())),
        Route::new("DELETE", "/v1/links/disconnected", "connect", |_, _| Ok(Vec::new())),
    ],
    ..Definition::new("members", service::Area::Members, ServiceId::MEMBERS, |_| Ok(None))
};

const SHELL: &[ShellCommand] = &[
    ShellCommand::report(
        "raft status",
        "",
        "status",
        "role, term, leader, log indexes and followers",
    ),
    ShellCommand::report("raft nodes", "", "nodes", "cluster members"),
    ShellCommand::report("raft elections", "", "elections", "recent elections"),
    ShellCommand::report(
        "raft replication",
        "",
        "replication",
        "replication progress of each follower (on the leader)",
    ),
    ShellCommand::report("raft snapshots", "", "snapshots", "latest snapshot and remaining log"),
    ShellCommand::report("raft log", "[COUNT]", "log", "latest entries of the log (default 20)"),
    ShellCommand::new("raft transfer", "[NODE]", "transfer", "transfer leadership (on the leader)"),
    ShellCommand::report(
        "raft formats",
        "",
        "formats",
        "versions of the cluster and of this image",
    ),
    ShellCommand::new(
        "raft enable",
        "",
        "enable",
        "stop holding back new formats after an upgrade",
    ),
    ShellCommand::new(
        "raft trace",
        "on|off",
        "trace",
        "print each Raft state transition to this console, as JSON",
    ),
    ShellCommand::new(
        "raft remove",
        "NODE [abandon-ledger]",
        "remove",
        "remove a member; its number cannot be reused",
    ),
    ShellCommand::report("links status", "", "links", "traffic with each other node"),
    ShellCommand::new("links set", "up|down", "set", "down: drop all traffic with other nodes"),
];

/// The argument of `/v1/raft/log`.
fn limit(request: &http::Request, _: &str) -> Result<Vec<Bytes>, ServiceError> {
    let argument = |parameter| match parameter {
        ("limit", Some(count)) => Ok(Bytes::from(count)),
        _ => Err(ServiceError::new(ErrorCode::Invalid, "the only parameter is limit=1..100")),
    };
    request.parameters().map(argument).collect()
}

/// What an operator asks of consensus.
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
    /// Begin or end dropping the traffic with other nodes.
    Disconnect(bool),
    /// Show the clients that a lock would keep out.
    Exposed,
    /// Change nothing, and show what the request names.
    Report,
}

impl Operation {
    /// Parses a request; `None` if its arguments are wrong.
    pub(crate) fn of(request: &Request) -> Option<Operation> {
        let node = |word| parse(word).and_then(NodeId::new);
        match (request.command, request.arguments.first().map(|word| &word[..])) {
            ("exposed", _) => Some(Operation::Exposed),
            ("enable", None) => Some(Operation::AllowFormats),
            ("transfer", None) => Some(Operation::Transfer(None)),
            ("transfer", Some(word)) => node(word).map(|to| Operation::Transfer(Some(to))),
            ("remove", Some(word)) => {
                let abandons_ledger = request.arguments.len() > 1;
                let is_valid = request.arguments[1..].iter().all(|word| word == "abandon-ledger");
                node(word)
                    .filter(|_| is_valid)
                    .map(|node| Operation::Remove { node, abandons_ledger })
            }
            ("trace", Some(word @ (b"on" | b"off"))) => Some(Operation::Trace(word == b"on")),
            ("disconnect", _) | ("set", Some(b"down")) => Some(Operation::Disconnect(true)),
            ("connect", _) | ("set", Some(b"up")) => Some(Operation::Disconnect(false)),
            ("log", _) | (_, None) => Some(Operation::Report),
            (_, Some(_)) => None,
        }
    }
}
