//! The routes below `/v1/` that belong to no service: they are about the node as a whole.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use acl::{Caller, Login};
use net::http::{Request, Response};
use shell::{Listing, Record, Report, Value};

use super::watchers::Subject;
use super::{Answer, Handler, Own, Way, find};
use crate::reports;
use crate::view::View;

/// Maximum number of reports that a stream watches.
pub(super) const WATCHED_MAX: usize = 16;
/// Maximum length of the path of a watched report, including its query.
pub(super) const TARGET_MAX_BYTES: usize = 512;
/// Default number of lines of `/v1/log`.
const LOG_LINES: usize = 100;

/// `GET /v1/console`: the nodes, and what the client may do.
pub(super) fn console(caller: &Caller, way: Way, view: &View<'_>) -> Response {
    let mut nodes = Listing::new(&["id", "url"]);
    for (id, url) in view.urls {
        nodes.push([id.get().into(), Value::text(way.url(*id, url))]);
    }
    let access = &view.settings.access;
    let record = Record::default()
        .with("node", view.settings.id.get())
        .with("cluster", Value::text(view.settings.cluster))
        .with("http", if access.is_closed { "token" } else { "open" })
        .with("is_routed", view.routes.is_some())
        .with("may_write", !caller.is_anonymous())
        .with("user", Value::text(caller.name()))
        .with("is_token", view.security.policy.is_of_token(caller.grant.login))
        .with("is_locked", view.security.policy.is_locked())
        .with("has_token", access.token.is_some())
        .with("nodes", nodes);
    Response::json(Report::Record(record).to_json())
}

/// `GET /v1/log`.
pub(super) fn log(request: &Request, caller: &Caller, view: &View<'_>) -> Response {
    let mut after = 0;
    let mut limit = LOG_LINES;
    for (name, value) in request.parameters() {
        match (name, value.and_then(|value| value.parse().ok())) {
            ("after", Some(number)) => after = number as u64,
            ("limit", Some(number)) => limit = number,
            _ => return Response::text(400, "the parameters are after=NUMBER and limit=NUMBER"),
        }
    }
    Response::json(Report::Listing(reports::numbered_log(view.log, caller, after, limit)).to_json())
}

/// `GET /v1/events`: what the client wants to watch.
pub(super) fn events(request: &Request, login: Login, way: Way) -> Answer {
    let refuse = |text: &str| Answer::Page(Response::text(400, text));
    let mut subjects = Vec::new();
    for (count, parameter) in request.parameters().enumerate() {
        let ("watch", Some(target)) = parameter else {
            return refuse("the only parameter is watch=PATH, with the path percent-encoded");
        };
        if count == WATCHED_MAX || target.len() > TARGET_MAX_BYTES {
            return refuse(&format!(
                "a stream watches at most {WATCHED_MAX} paths of at most {TARGET_MAX_BYTES} bytes"
            ));
        }
        let watched = Request::get(&target)
            .filter(|it| it.path.starts_with("/v1/") && !it.path.starts_with(super::MACHINE));
        let is_report = |it| {
            matches!(
                find(it),
                Ok(Handler::Service { .. } | Handler::Own { own: Own::Console | Own::Log, .. })
            )
        };
        if !watched.as_ref().is_some_and(is_report) {
            let target = target.escape_debug();
            return refuse(&format!("'{target}' is not a report below /v1/; see / for a list"));
        }
        let subject = Subject { target, login, way };
        if !subjects.contains(&subject) {
            subjects.push(subject);
        }
    }
    Answer::Events(subjects)
}

/// `POST /v1/shell`: the command line.
pub(super) fn shell(request: &Request, caller: Caller) -> Answer {
    let line = str::from_utf8(&request.content).map(|line| line.trim_end_matches(['\r', '\n']));
    match line {
        Ok(line) if line.len() <= shell::LINE_MAX && !line.contains(['\r', '\n']) => {
            Answer::Shell { line: String::from(line), caller }
        }
        _ => Answer::Page(Response::text(
            400,
            &format!("error: send one line of UTF-8, with at most {} bytes", shell::LINE_MAX),
        )),
    }
}
