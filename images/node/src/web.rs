//! Routes HTTP requests: the health pages, `/metrics`, the web console, and the routes of services.

mod files;
mod gate;
mod own;
mod visitor;
mod watchers;

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use acl::{Area, Caller, Permission, Refusal};
use net::http::{BodyRule, Request, Response};
use replica::health::{Health, State};
use service::{Capability, Definition, Route};
use telemetry::{HTTP, ROUTINE_HTTP};

use crate::metrics;
use crate::services::{Admitted, SERVICES};
use crate::view::View;
pub(crate) use acl::Transport;
pub(crate) use gate::Gate;
use gate::Refused;
pub(crate) use visitor::{Visitor, Way, transport_of};
pub(crate) use watchers::{ReportId, Subject, Task, Watchers};

/// The result of an HTTP request.
#[derive(Debug)]
pub(crate) enum Answer {
    /// A response, which is available immediately.
    Page(Response),
    /// A request to a service, whose response is sent to the client.
    Request(Admitted),
    /// The response to a client that lacks a credential or a permission.
    Refused { response: Response, refusal: Refusal },
    /// A stream of events about these reports.
    Events(Vec<Subject>),
    /// A command line for the shell, whose output is sent to the client.
    Shell { line: String, caller: Caller },
}

impl From<Box<Refused>> for Answer {
    fn from(refused: Box<Refused>) -> Answer {
        let Refused { response, refusal } = *refused;
        match refusal {
            Some(refusal) => Answer::Refused { response, refusal },
            None => Answer::Page(response),
        }
    }
}

/// Handles a watched report like a request. Its watchers were let in when their streams began.
pub(crate) fn answer_watchers(subject: &Subject, gate: &Gate, view: &View<'_>) -> Answer {
    let visitor = Visitor { caller: view.security.policy.caller(subject.login), way: subject.way };
    answer(&Request::get(&subject.target).unwrap_or_default(), visitor, gate, view)
}

/// Handles the request of a client that the gate has let in.
pub(crate) fn answer(
    request: &Request,
    Visitor { caller, way }: Visitor,
    gate: &Gate,
    view: &View<'_>,
) -> Answer {
    let handler = match find(request) {
        Ok(Handler::Own { own: Own::Page(page), .. }) => return Answer::Page(page(request, view)),
        Ok(Handler::File(file)) => return Answer::Page(file.response(request, way, view)),
        Ok(handler) => handler,
        Err(response) => return Answer::Page(response),
    };
    let permission = handler.permission();
    let caller = match gate.check(request, caller, &permission) {
        Ok(caller) => caller,
        Err(refused) => return refused.into(),
    };
    Answer::Page(match handler {
        Handler::Service { service, route, segment } => match (route.arguments)(request, segment) {
            Ok(arguments) => {
                let is_change = permission.is_change && request.part.is_none_or(|it| it.is_last);
                let request = service::Request {
                    operation: route.operation,
                    arguments,
                    part: request.part,
                    caller,
                };
                return Answer::Request(Admitted { service, request, is_change });
            }
            Err(error) => error.to_http(),
        },
        Handler::Own { own: Own::Metrics, .. } => metrics_page(request, view),
        Handler::Own { own: Own::Log, .. } => own::log(request, &caller, view),
        Handler::Own { own: Own::Console, .. } => own::console(&caller, way, view),
        Handler::Own { own: Own::Events, .. } => {
            return own::events(request, caller.grant.login, way);
        }
        Handler::Own { own: Own::Shell, .. } => return own::shell(request, caller),
        Handler::Own { own: Own::Page(_), .. } | Handler::File(_) => {
            unreachable!("these are answered above")
        }
    })
}

/// The response to a request that is refused whatever its body is.
pub(crate) fn refusal(request: &Request, transport: Transport, gate: &Gate) -> Option<Response> {
    let checked = gate.admit(request, transport).and_then(|visitor| {
        let permission = find(request).map_err(Refused::unrecorded)?.permission();
        visitor.caller.map(|it| gate.check(request, Some(it), &permission)).transpose()
    });
    checked.err().map(|refused| refused.response)
}

/// Who may make a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Audience {
    /// The request needs no token, whatever the settings are.
    Everybody,
    /// The settings decide.
    Clients,
    /// The request always needs a user.
    Operators,
}

/// Who may make this request. Some are for everybody: load balancers cannot send a token, nor can a browser
/// before it has the page, or with a preflight request.
fn audience(request: &Request) -> Audience {
    match request.path.as_str() {
        _ if request.method == "OPTIONS" => Audience::Everybody,
        "/" | "/healthz" | "/livez" | "/readyz" => Audience::Everybody,
        path if path.starts_with(files::FOLDER) => Audience::Everybody,
        SHELL => Audience::Operators,
        path if path.starts_with(MACHINE) => Audience::Operators,
        _ => Audience::Clients,
    }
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

/// The route to which the path of a gRPC method leads.
pub(crate) fn grpc_route(path: &str) -> Option<&'static Route> {
    SERVICES.iter().flat_map(|service| service.routes).find(|route| route.grpc == Some(path))
}

/// The name and the kind of a request's span, if it has one. Names never contain what a client has chosen.
pub(crate) fn operation(request: &Request) -> Option<(String, trace::Template)> {
    let (method, path, is_routine) = match find(request) {
        _ if request.part.is_some_and(|part| !part.is_last) => return None,
        Ok(Handler::Service { service, .. }) if service.has(Capability::Telemetry) => return None,
        Ok(Handler::Service { route, .. }) => {
            (route.method, route.path, route.method == "GET" && route.first_argument().is_none())
        }
        Ok(Handler::Own { path, own: Own::Page(_) | Own::Metrics | Own::Log }) => {
            ("GET", path, true)
        }
        // The console does not displace the traces that it shows. A shell command has a span of its own.
        Ok(Handler::Own { .. } | Handler::File(_)) => return None,
        Err(_) if request.method == "OPTIONS" => return None,
        Err(_) => return Some(("HTTP".into(), ROUTINE_HTTP)),
    };
    Some((alloc::format!("{method} {path}"), if is_routine { ROUTINE_HTTP } else { HTTP }))
}

/// What handles a request.
enum Handler<'a> {
    Service {
        service: &'static Definition,
        route: &'static Route,
        /// The segment of the path that is an argument.
        segment: &'a str,
    },
    /// A route of the node itself.
    Own { path: &'static str, own: Own },
    /// A file of the web console.
    File(&'static files::File),
}

impl Handler<'_> {
    /// The permission that a user needs. Streams and the shell check each report and command.
    fn permission(&self) -> Permission {
        match self {
            Handler::Service { service, route, .. } => route.needs.within(service.area),
            Handler::Own { own: Own::Metrics, .. } => Permission::METRICS,
            Handler::Own { own: Own::Log, .. } => Area::Members.read(),
            Handler::Own {
                own: Own::Page(_) | Own::Console | Own::Events | Own::Shell, ..
            }
            | Handler::File(_) => Permission::ANY,
        }
    }
}

/// Finds the handler of a request.
///
/// # Errors
/// The response, if there is no such path, or the method is `OPTIONS` or not supported.
fn find(request: &Request) -> Result<Handler<'_>, Response> {
    let mut methods = String::new();
    let mut allow = |method: &str| {
        if !methods.contains(method) {
            methods += if method == "GET" { "GET, HEAD" } else { method };
            methods += ", ";
        }
    };
    for service in SERVICES {
        for route in service.routes {
            let Some(segment) = route.segment(&request.path) else { continue };
            if route.is_for(&request.method) {
                return Ok(Handler::Service { service, route, segment });
            }
            allow(route.method);
        }
    }
    let file = files::find(request).map(|file| ("GET", Handler::File(file)));
    let own = OWN.iter().find(|route| route.path == request.path);
    let own = own.map(|&OwnRoute { method, path, own }| (method, Handler::Own { path, own }));
    if let Some((method, handler)) = file.or(own) {
        if request.method == method || (request.method == "HEAD" && method == "GET") {
            return Ok(handler);
        }
        allow(method);
    }
    if request.path == "*" {
        methods += "GET, HEAD, POST, PUT, DELETE, ";
    }
    if methods.is_empty() {
        return Err(Response::text(404, "no such page; see / for a list"));
    }
    methods += "OPTIONS";
    let response = if request.method == "OPTIONS" {
        Response { content: Vec::new(), ..Response::text(200, "") }
    } else {
        let text = alloc::format!("method not allowed; this path supports {methods}");
        Response::text(405, &text)
    };
    Err(Response { fields: alloc::format!("Allow: {methods}\r\n").into(), ..response })
}

/// What answers a route of the node itself.
#[derive(Clone, Copy)]
enum Own {
    Page(fn(&Request, &View<'_>) -> Response),
    Metrics,
    Log,
    Console,
    Events,
    Shell,
}

const SHELL: &str = "/v1/shell";
/// The routes that expose or replace the whole node begin with this.
const MACHINE: &str = "/v1/machine";

/// A route of the node itself.
struct OwnRoute {
    method: &'static str,
    path: &'static str,
    own: Own,
}

const OWN: [OwnRoute; 9] = [
    OwnRoute { method: "GET", path: "/", own: Own::Page(index) },
    OwnRoute { method: "GET", path: "/healthz", own: Own::Page(health_page) },
    OwnRoute { method: "GET", path: "/livez", own: Own::Page(liveness_page) },
    OwnRoute { method: "GET", path: "/readyz", own: Own::Page(readiness_page) },
    OwnRoute { method: "GET", path: "/metrics", own: Own::Metrics },
    OwnRoute { method: "GET", path: "/v1/console", own: Own::Console },
    OwnRoute { method: "GET", path: "/v1/events", own: Own::Events },
    OwnRoute { method: "GET", path: "/v1/log", own: Own::Log },
    OwnRoute { method: "POST", path: SHELL, own: Own::Shell },
];

/// The methods and paths of all routes. Segments in capitals are arguments.
pub(crate) fn routes() -> impl Iterator<Item = (&'static str, &'static str)> {
    let of_services = SERVICES.iter().flat_map(|service| service.routes);
    let own = OWN.iter().map(|route| (route.method, route.path));
    own.chain(of_services.map(|route| (route.method, route.path)))
}

/// `GET /`: lists all paths that can be read.
fn index(_: &Request, view: &View<'_>) -> Response {
    let mut text = alloc::format!("Coterie node {}:", view.settings.id);
    for (_, path) in routes().filter(|(method, path)| *method == "GET" && *path != "/") {
        text = text + "\n" + path;
    }
    Response::text(200, &text)
}

/// `GET /healthz`: whether the node is healthy.
fn health_page(_: &Request, view: &View<'_>) -> Response {
    let health = view.health();
    let mut response = match health.state {
        State::Healthy => Response { content: b"ok\n".into(), ..verdict(true, &health) },
        _ => verdict(false, &health),
    };
    for (_, text) in view.shortages.warnings(view.now) {
        response.content.extend_from_slice(alloc::format!("warning: {text}\n").as_bytes());
    }
    response
}

/// `GET /livez`: whether to leave the node running.
fn liveness_page(_: &Request, view: &View<'_>) -> Response {
    let health = view.health();
    verdict(health.is_live, &health)
}

/// `GET /readyz`: whether to send clients to the node.
fn readiness_page(_: &Request, view: &View<'_>) -> Response {
    let mut health = view.health();
    if view.is_leaving {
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
    let format = telemetry::Format::accepted(&request.field("accept").unwrap_or_default());
    let content = metrics::text(view, format).into_bytes();
    Response { status: 200, content_type: format.content_type(), content, fields: "".into() }
}

#[cfg(test)]
mod tests;
