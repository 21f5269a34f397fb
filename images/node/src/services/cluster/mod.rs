//! Shows and changes the members and the leader of the cluster.

mod clocks;
mod entries;
mod links;
mod metrics;
mod views;

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

use base::{Instant, NodeId};
use bytes::Bytes;
use net::http;
use shell::Report;
use wire::ServiceId;

use crate::commands::parse;
use crate::metrics::Page;
use crate::node::View;
use crate::service::{
    Definition, Effect, ErrorCode, Operation, Request, RequestId, Response, Route, Service,
    ServiceError, ShellCommand,
};

/// Everything that leads to the service.
pub(crate) const DEFINITION: Definition = Definition {
    name: "members",
    messages: ServiceId::MEMBERS,
    ports: &[],
    machine: None,
    redis: &[],
    shell: SHELL,
    routes: &[
        Route::page("/v1/raft/status", "status"),
        Route::page("/v1/raft/nodes", "nodes"),
        Route::page("/v1/raft/elections", "elections"),
        Route::page("/v1/raft/replication", "replication"),
        Route::page("/v1/raft/snapshots", "snapshots"),
        Route::new("GET", "/v1/raft/log", "log", limit),
        Route::page("/v1/links", "links"),
        Route::new("PUT", "/v1/links/disconnected", "disconnect", |_, _| Ok(Vec::new())),
        Route::new("DELETE", "/v1/links/disconnected", "connect", |_, _| Ok(Vec::new())),
    ],
    absence: "",
    start: |_| Ok(Some(Box::new(Cluster::default()))),
};

const SHELL: &[ShellCommand] = &[
    ShellCommand::new("raft status", "", "status", "role, term, leader, log indexes and followers"),
    ShellCommand::new("raft nodes", "", "nodes", "cluster members"),
    ShellCommand::new("raft elections", "", "elections", "recent elections"),
    ShellCommand::new(
        "raft replication",
        "",
        "replication",
        "replication progress of each follower (on the leader)",
    ),
    ShellCommand::new("raft snapshots", "", "snapshots", "latest snapshot and remaining log"),
    ShellCommand::new("raft log", "[COUNT]", "log", "latest entries of the log (default 20)"),
    ShellCommand::new("raft transfer", "[NODE]", "transfer", "transfer leadership (on the leader)"),
    ShellCommand::new("raft formats", "", "formats", "versions of the cluster and of this image"),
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
    ShellCommand::new("links status", "", "links", "traffic with each other node"),
    ShellCommand::new("links set", "up|down", "set", "down: drop all traffic with other nodes"),
];

const BAD_COUNT: ServiceError =
    ServiceError::new(ErrorCode::Invalid, "the number of entries must be 1 to 100");

/// The argument of `/v1/raft/log`.
fn limit(request: &http::Request, _: &str) -> Result<Vec<Bytes>, ServiceError> {
    let argument = |parameter| match parameter {
        ("limit", Some(count)) => Ok(Bytes::from(count)),
        _ => Err(ServiceError::new(ErrorCode::Invalid, "the only parameter is limit=1..100")),
    };
    request.parameters().map(argument).collect()
}

#[derive(Default)]
struct Cluster {
    effects: VecDeque<Effect>,
}

impl Service for Cluster {
    fn handle_request(&mut self, id: RequestId, request: Request, _: Instant) {
        let node = |word| parse(word).and_then(NodeId::new);
        let operation = match (request.command, request.arguments.first().map(|word| &word[..])) {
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
            ("disconnect", _) | ("set", Some(b"down")) => {
                Some(Operation::Disconnect(true, report_links))
            }
            ("connect", _) | ("set", Some(b"up")) => {
                Some(Operation::Disconnect(false, report_links))
            }
            ("log", _) | (_, None) => {
                return self.effects.push_back(Effect::Inspect(id, request, report));
            }
            (_, Some(_)) => None,
        };
        self.effects.push_back(match operation {
            Some(operation) => Effect::Administer(id, operation),
            None => Effect::Respond(id, Response::Usage),
        });
    }

    fn poll_effect(&mut self, _: Instant) -> Option<Effect> {
        self.effects.pop_front()
    }

    fn write_metrics(&self, page: &mut Page, view: &View<'_>) {
        metrics::write(page, view);
        clocks::write_metrics(page, view.skews);
    }
}

fn report_links(view: &View<'_>) -> Response {
    report(&Request { command: "links", arguments: Vec::new() }, view)
}

fn report(request: &Request, view: &View<'_>) -> Response {
    let (Some(raft), Some(links), Some(members)) = (view.raft, view.links, view.members) else {
        return Response::Declined("this node is still reading its disk".into());
    };
    Response::Report(match request.command {
        "status" => {
            let status = views::status(raft, members, links, view);
            Report::Record(status.with("clock_skew", clocks::describe(view.skews)))
        }
        "nodes" => Report::Listing(views::nodes(raft, links, view.now)),
        "elections" => Report::Listing(views::elections(raft)),
        "replication" if raft.leader() != Some(view.settings.id) => {
            let text = "only the leader knows this; 'raft status' shows which node that is";
            return Response::Declined(text.into());
        }
        "replication" => Report::Listing(views::replication(raft, view.now)),
        "formats" => Report::Record(views::formats(members)),
        "snapshots" => Report::Record(views::snapshots(view)),
        "links" => Report::Record(links::status(links, raft.leader(), view)),
        "log" => match request.arguments.last().map_or(Some(entries::LISTED), |word| parse(word)) {
            Some(count @ 1..=entries::LISTED_MAX) => Report::Listing(entries::latest(raft, count)),
            _ => return Response::Error(BAD_COUNT),
        },
        _ => return Response::Usage,
    })
}
