//! Routes HTTP requests: the health pages, `/metrics`, and the routes of services.

use alloc::string::String;

use net::http::{BodyRule, Request, Response};

use crate::health::{Health, State};
use crate::metrics;
use crate::node::View;
use crate::service::{self, Definition, Route};
use crate::services::SERVICES;
use crate::telemetry::{HTTP, ROUTINE_HTTP};

/// The status by which a service asks for the next part of a body. It is not sent.
pub(crate) const NEXT_PART: u16 = 100;

/// A request to a service of the node.
pub(crate) type ServiceRequest = (&'static Definition, service::Request);

/// The result of an HTTP request.
#[derive(Debug)]
pub(crate) enum Answer {
    /// A response, which is available immediately.
    Page(Response),
    /// A request to a service, whose response is sent to the client.
    Request(ServiceRequest),
}

/// Handles an HTTP request.
pub(crate) fn answer(request: &Request, view: &View<'_>) -> Answer {
    match find(request) {
        Ok(Handler::Service(service, route, segment)) => {
            match (route.arguments)(request, segment) {
                Ok(arguments) => Answer::Request((
                    service,
                    service::Request { command: route.command, arguments },
                )),
                Err(error) => Answer::Page(error.to_http()),
            }
        }
        Ok(Handler::Page(page)) => Answer::Page(page(request, view)),
        Err(response) => Answer::Page(response),
    }
}

/// The response to a request that is refused whatever its body is.
pub(crate) fn refusal(request: &Request) -> Option<Response> {
    find(request).err()
}

/// How the route of a request takes its body, if it says so.
pub(crate) fn body_rule(request: &Request) -> Option<BodyRule> {
    let mut routes = SERVICES.iter().flat_map(|service| service.routes);
    routes.find_map(|route| {
        route
            .body
            .filter(|_| route.is_for(&request.method) && route.segment(&request.path).is_some())
    })
}

/// The name and the kind of a request's span, if it has one. Names never contain what a client has chosen.
pub(crate) fn operation(request: &Request) -> Option<(String, trace::Template)> {
    let (method, path, is_routine) = match find(request) {
        _ if request.part.is_some_and(|part| !part.is_last) => return None,
        Ok(Handler::Service(service, ..)) if !service.is_traced() => return None,
        Ok(Handler::Service(_, route, _)) => {
            (route.method, route.path, route.method == "GET" && route.first_argument().is_none())
        }
        Ok(Handler::Page(_)) => ("GET", request.path.as_str(), true),
        Err(_) => return Some(("HTTP".into(), ROUTINE_HTTP)),
    };
    Some((alloc::format!("{method} {path}"), if is_routine { ROUTINE_HTTP } else { HTTP }))
}

/// What handles a request.
enum Handler<'a> {
    /// A route of a service, and the segment of the path that is an argument.
    Service(&'static Definition, &'static Route, &'a str),
    Page(Page),
}

/// Finds the handler of a request.
///
/// # Errors
/// The response, if there is no such path, or the method is `OPTIONS` or not supported.
fn find(request: &Request) -> Result<Handler<'_>, Response> {
    let mut methods = String::new();
    for service in SERVICES {
        for route in service.routes {
            let Some(segment) = route.segment(&request.path) else { continue };
            if route.is_for(&request.method) {
                return Ok(Handler::Service(service, route, segment));
            }
            methods += if route.method == "GET" { "GET, HEAD" } else { route.method };
            methods += ", ";
        }
    }
    let mut pages = [("/", index as Page)].into_iter().chain(PAGES);
    if let Some((_, page)) = pages.find(|(path, _)| *path == request.path) {
        if matches!(request.method.as_str(), "GET" | "HEAD") {
            return Ok(Handler::Page(page));
        }
        methods += "GET, HEAD, ";
    }
    if request.path == "*" {
        methods += "GET, HEAD, POST, PUT, DELETE, ";
    }
    if methods.is_empty() {
        return Err(Response::text(404, "no such page; see / for a list"));
    }
    methods += "OPTIONS";
    let response = if request.method == "OPTIONS" {
        Response { content: alloc::vec::Vec::new(), ..Response::text(200, "") }
    } else {
        let text = alloc::format!("method not allowed; this path supports {methods}");
        Response::text(405, &text)
    };
    Err(Response { fields: alloc::format!("Allow: {methods}\r\n").into(), ..response })
}

/// A page of the node itself.
type Page = fn(&Request, &View<'_>) -> Response;

/// The node's own pages, beside the list of all of them.
const PAGES: [(&str, Page); 4] = [
    ("/healthz", health_page),
    ("/livez", liveness_page),
    ("/readyz", readiness_page),
    ("/metrics", metrics_page),
];

/// All paths that can be read.
fn index(_: &Request, view: &View<'_>) -> Response {
    let mut text = alloc::format!("Coterie node {}:", view.settings.id);
    let routes = SERVICES.iter().flat_map(|service| service.routes);
    let paths = routes.filter(|route| route.method == "GET").map(|route| route.path);
    for path in PAGES.into_iter().map(|(path, _)| path).chain(paths) {
        text = text + "\n" + path;
    }
    Response::text(200, &text)
}

/// Whether the node is healthy.
fn health_page(_: &Request, view: &View<'_>) -> Response {
    let health = view.health();
    match health.state {
        State::Healthy => Response { content: b"ok\n".into(), ..verdict(true, &health) },
        _ => verdict(false, &health),
    }
}

/// Whether to leave the node running.
fn liveness_page(_: &Request, view: &View<'_>) -> Response {
    let health = view.health();
    verdict(health.is_live, &health)
}

/// Whether to send clients to the node.
fn readiness_page(_: &Request, view: &View<'_>) -> Response {
    let mut health = view.health();
    if view.is_leaving() {
        health.reason.get_or_insert_with(|| "this node is shutting down".into());
    }
    verdict(health.reason.is_none(), &health)
}

/// The answer of a health page, which names the state.
fn verdict(passes: bool, health: &Health) -> Response {
    let state = health.state.name();
    let text = health.reason.as_ref().map(|reason| alloc::format!("{state}: {reason}"));
    let fields = alloc::format!("Coterie-Health: {state}\r\n").into();
    let status = if passes { 200 } else { 503 };
    Response { fields, ..Response::text(status, text.as_deref().unwrap_or(state)) }
}

fn metrics_page(request: &Request, view: &View<'_>) -> Response {
    let format = metrics::Format::accepted(&request.field("accept").unwrap_or_default());
    let content = metrics::text(view, format).into_bytes();
    Response { status: 200, content_type: format.content_type(), content, fields: "".into() }
}

#[cfg(test)]
mod tests;
