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
        Route::page("/v1/raft/status", &Operation::Show(Report::Status)),
        Route::page("/v1/raft/nodes", &Operation::Show(Report::Nodes)),
        Route::page("/v1/raft/elections", &Operation::Show(Report::Elections)),
        Route::page("/v1/raft/replication", &Operation::Show(Report::Replication)),
        Route::page("/v1/raft/snapshots", &Operation::Show(Report::Snapshots)),
        Route::new("GET", "/v1/raft/log", &Operation::ShowLog, limit),
        Route::page("/v1/links", &Operation::Show(Report::Links)),
        Route::page("/v1/processors", &Operation::Show(Report::Processors)),
        Route::page("/v1/security/clients", &Operation::ShowInsecureClients)
            .needing(service::Area::Security.read()),
        Route::new("PUT", "/v1/links/disconnected", &Operation::Disconnect, |_, _| Ok(Vec::new())),
        Route::new("DELETE", "/v1/links/disconnected", &Operation::Connect, |_, _| Ok(Vec::new())),
    ],
    ..Definition::new("members", service::Area::Members, ServiceId::MEMBERS, |_| Ok(None))
};

const SHELL: &[ShellCommand] = &[
    ShellCommand::report(
        "raft status",
        "",
        &Operation::Show(Report::Status),
        "role, term, leader, log indexes and followers",
    ),
    ShellCommand::report("raft nodes", "", &Operation::Show(Report::Nodes), "cluster members"),
    ShellCommand::report(
        "raft elections",
        "",
        &Operation::Show(Report::Elections),
        "recent elections",
    ),
    ShellCommand::report(
        "raft replication",
        "",
        &Operation::Show(Report::Replication),
        "replication progress of each follower (on the leader)",
    ),
    ShellCommand::report(
        "raft snapshots",
        "",
        &Operation::Show(Report::Snapshots),
        "latest snapshot and remaining log",
    ),
    ShellCommand::report(
        "raft log",
        "[COUNT]",
        &Operation::ShowLog,
        "latest entries of the log (default 20)",
    ),
    ShellCommand::new(
        "raft transfer",
        "[NODE]",
        &Operation::Transfer,
        "transfer leadership (on the leader)",
    ),
    ShellCommand::report(
        "raft formats",
        "",
        &Operation::Show(Report::Formats),
        "versions of the cluster and of this image",
    ),
    ShellCommand::new(
        "raft enable",
        "",
        &Operation::AllowFormats,
        "stop holding back new formats after an upgrade",
    ),
    ShellCommand::new(
        "raft found",
        "",
        &Operation::Found,
        "begin a new cluster whose nodes all have empty disks",
    ),
    ShellCommand::new(
        "raft trace",
        "on|off",
        &Operation::Trace,
        "print each Raft state transition to this console, as JSON",
    ),
    ShellCommand::new(
        "raft remove",
        "NODE [abandon-ledger]",
        &Operation::Remove,
        "remove a member; its number cannot be reused",
    ),
    ShellCommand::report(
        "links status",
        "",
        &Operation::Show(Report::Links),
        "traffic with each other node",
    ),
    ShellCommand::new(
        "links set",
        "up|down",
        &Operation::SetLinks,
        "down: drop all traffic with other nodes",
    ),
];

/// The argument of `/v1/raft/log`.
fn limit(request: &http::Request, _: &str) -> Result<Vec<Bytes>, ServiceError> {
    let argument = |parameter| match parameter {
        ("limit", Some(count)) => Ok(Bytes::from(count)),
        _ => Err(ServiceError::new(ErrorCode::Invalid, "the only parameter is limit=1..100")),
    };
    request.parameters().map(argument).collect()
}

/// What a command or a route asks for, before its arguments are parsed.
#[derive(Clone, Copy, Debug)]
enum Operation {
    Show(Report),
    ShowLog,
    ShowInsecureClients,
    Transfer,
    Remove,
    Trace,
    AllowFormats,
    Found,
    Disconnect,
    Connect,
    /// Disconnect or connect, as the argument says.
    SetLinks,
}

/// A report about consensus, the links between nodes, or the processors of this one.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Report {
    Status,
    Nodes,
    Elections,
    Replication,
    Snapshots,
    Formats,
    Links,
    Processors,
    /// The latest entries of the log.
    Log(Count),
}

/// The number of entries that a request asks for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Count {
    Default,
    Exactly(u64),
    NotANumber,
}

/// What an operator asks of consensus, with valid arguments.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Command {
    /// Transfer leadership to this node, or to the best follower.
    Transfer(Option<NodeId>),
    /// Remove a member; if so requested, even though the ledger loses its quorum.
    Remove { node: NodeId, abandons_ledger: bool },
    /// Start or stop the trace on this node's console.
    Trace(bool),
    /// Stop holding back new formats.
    AllowFormats,
    /// Let the founders begin, which wait for that.
    Found,
    /// Begin or end dropping the traffic with other nodes.
    Disconnect(bool),
    /// Show the clients that a lock would keep out.
    ShowInsecureClients,
    /// Change nothing, and show a report.
    Show(Report),
}

impl Command {
    /// Parses a request; `None` if its arguments are wrong.
    pub(crate) fn parse(request: Request) -> Option<Command> {
        let Request { operation, arguments, .. } = request.into_typed();
        let node = |word: &[u8]| parse(word).and_then(NodeId::new);
        let words = Vec::from_iter(arguments.iter().map(|word| &word[..]));
        Some(match (operation, &words[..]) {
            (Operation::Show(report), []) => Command::Show(report),
            (Operation::ShowLog, []) => Command::Show(Report::Log(Count::Default)),
            (Operation::ShowLog, [.., count]) => {
                Command::Show(Report::Log(parse(count).map_or(Count::NotANumber, Count::Exactly)))
            }
            (Operation::ShowInsecureClients, _) => Command::ShowInsecureClients,
            (Operation::AllowFormats, []) => Command::AllowFormats,
            (Operation::Found, []) => Command::Found,
            (Operation::Transfer, []) => Command::Transfer(None),
            (Operation::Transfer, [to]) => Command::Transfer(Some(node(to)?)),
            (Operation::Remove, [id]) => {
                Command::Remove { node: node(id)?, abandons_ledger: false }
            }
            (Operation::Remove, [id, b"abandon-ledger"]) => {
                Command::Remove { node: node(id)?, abandons_ledger: true }
            }
            (Operation::Trace, [b"on"]) => Command::Trace(true),
            (Operation::Trace, [b"off"]) => Command::Trace(false),
            (Operation::Disconnect, _) | (Operation::SetLinks, [b"down"]) => {
                Command::Disconnect(true)
            }
            (Operation::Connect, _) | (Operation::SetLinks, [b"up"]) => Command::Disconnect(false),
            _ => return None,
        })
    }
}
