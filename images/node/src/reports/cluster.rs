//! Reports and metrics about consensus and the links between nodes.

mod clocks;
mod entries;
mod links;
mod metrics;
mod views;

use service::{ErrorCode, Request, Response, ServiceError, parse};
use shell::Report;
use telemetry::Page;

use crate::view::View;

const BAD_COUNT: ServiceError =
    ServiceError::new(ErrorCode::Invalid, "the number of entries must be 1 to 100");

pub(crate) fn write_metrics(page: &mut Page, view: &View<'_>) {
    metrics::write(page, view);
    clocks::write_metrics(page, view.skews);
}

/// The report that a request asks for.
pub(crate) fn report(request: &Request, view: &View<'_>) -> Response {
    let (Some(raft), Some(links), Some(members)) = (view.raft, view.links, view.members) else {
        return Response::Declined("this node is still reading its disk".into());
    };
    Response::Report(match request.command {
        "status" => {
            let status = views::status(raft, members, links, view);
            Report::Record(status.with("clock_skew", clocks::describe(view.skews)))
        }
        "nodes" => Report::Listing(views::nodes(raft, links, view.routes, view.now)),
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
            Some(count @ 1..=entries::LISTED_MAX) => {
                Report::Listing(entries::latest(raft, count, &request.caller))
            }
            _ => return Response::Error(BAD_COUNT),
        },
        _ => return Response::Usage,
    })
}
