//! Reports and metrics about consensus and the links between nodes.

mod clocks;
mod entries;
mod links;
mod metrics;
mod views;

use service::{Caller, ErrorCode, Response, ServiceError};
use shell::Report::{Listing, Record};
use telemetry::Page;

use crate::services::cluster::{Count, Report};
use crate::view::View;

const BAD_COUNT: ServiceError =
    ServiceError::new(ErrorCode::Invalid, "the number of entries must be 1 to 100");

pub(crate) fn write_metrics(page: &mut Page, view: &View<'_>) {
    metrics::write(page, view);
    clocks::write_metrics(page, view.skews);
}

/// A report, with only what this caller may see.
pub(crate) fn report(report: Report, caller: &Caller, view: &View<'_>) -> Response {
    let (Some(raft), Some(links), Some(members)) = (view.raft, view.links, view.members) else {
        return Response::Declined("this node is still reading its disk".into());
    };
    Response::Report(match report {
        Report::Status => {
            let status = views::status(raft, members, links, view);
            let status = status.with("clock_skew", clocks::describe(view.skews));
            Record(status.with("start", view.store.status().epoch))
        }
        Report::Nodes => Listing(views::nodes(raft, links, view.routes, view.now)),
        Report::Elections => Listing(views::elections(raft)),
        Report::Replication if raft.leader() != Some(view.settings.id) => {
            let text = "only the leader knows this; 'raft status' shows which node that is";
            return Response::Declined(text.into());
        }
        Report::Replication => Listing(views::replication(raft, view.now)),
        Report::Formats => Record(views::formats(members)),
        Report::Snapshots => Record(views::snapshots(view)),
        Report::Links => Record(links::status(links, raft.leader(), view)),
        Report::Processors => {
            let uptime = shell::Record::default().with("uptime_ms", view.now.as_millis());
            Record(uptime.with("processors", super::processors::list(view)))
        }
        Report::Log(Count::Default) => Listing(entries::latest(raft, entries::LISTED, caller)),
        Report::Log(Count::Exactly(count @ 1..=entries::LISTED_MAX)) => {
            Listing(entries::latest(raft, count, caller))
        }
        Report::Log(Count::Exactly(_) | Count::NotANumber) => return Response::Error(BAD_COUNT),
    })
}
