//! Clients of the nodes: Redis and HTTP.

use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use redis::{Client, Connection, ConnectionAddr, ConnectionInfo, IntoConnectionInfo};
use serde_json::Value;
use ureq::http::{Request, Response};
use ureq::middleware::MiddlewareNext;

use super::token;

/// How long a node may take for a report.
pub(super) const PAGE_WITHIN: Duration = Duration::from_secs(2);

/// Connects to the Redis port of a node.
///
/// # Errors
/// If the connection fails or times out.
pub fn redis(port: u16, timeout: Duration) -> anyhow::Result<Connection> {
    let address = ConnectionAddr::Tcp("127.0.0.1".into(), port);
    let info: ConnectionInfo = address.into_connection_info()?;
    let connection = Client::open(info)?.get_connection_with_timeout(timeout)?;
    connection.set_read_timeout(Some(timeout))?;
    connection.set_write_timeout(Some(timeout))?;
    Ok(connection)
}

/// Whether the node serves reads, which needs a majority.
pub fn serves(port: u16, timeout: Duration) -> bool {
    let read = |mut connection: Connection| {
        redis::cmd("EXISTS").arg("coterie:ready").query::<u64>(&mut connection)
    };
    redis(port, timeout).is_ok_and(|connection| read(connection).is_ok())
}

/// Gets a JSON document from the HTTP port of a node.
///
/// # Errors
/// If the request fails or takes more than two seconds, or the answer is not JSON.
pub fn page(port: u16, path: &str) -> anyhow::Result<Value> {
    Ok(serde_json::from_str(&text(port, path)?)?)
}

/// Gets a document from the HTTP port of a node.
///
/// # Errors
/// If the request fails or takes more than two seconds.
pub fn text(port: u16, path: &str) -> anyhow::Result<String> {
    let (status, text) = request(port, path, None, PAGE_WITHIN)?;
    anyhow::ensure!((200..300).contains(&status), "{}", text.trim_end());
    Ok(text)
}

/// Sends a `GET` to the HTTP port of a node, or a `PUT` if there is JSON for it. Returns the status and the
/// text of the response.
///
/// # Errors
/// If there is no response in time.
pub fn request(
    port: u16,
    path: &str,
    json: Option<&str>,
    timeout: Duration,
) -> anyhow::Result<(u16, String)> {
    let (agent, url) = (agent(timeout), format!("http://127.0.0.1:{port}{path}"));
    let response = match json {
        Some(json) => agent.put(url).content_type("application/json").send(json),
        None => agent.get(url).call(),
    };
    status_and_text(response)
}

/// Sends a request without a body to the HTTP port of a node, and returns the whole response.
///
/// # Errors
/// If there is none in time.
pub fn exchange(
    agent: &ureq::Agent,
    method: &str,
    port: u16,
    path: &str,
) -> anyhow::Result<Response<Vec<u8>>> {
    let request = Request::builder().method(method).uri(format!("http://127.0.0.1:{port}{path}"));
    let response = match method {
        "GET" | "DELETE" => agent.run(request.body(())?),
        _ => agent.run(request.body("")?),
    };
    let (head, mut body) = response.context("no answer on the node's HTTP port")?.into_parts();
    Ok(Response::from_parts(head, body.read_to_vec()?))
}

/// The same for a single request, with the status and the text of the response.
///
/// # Errors
/// If there is none in time.
pub fn call(
    method: &str,
    port: u16,
    path: &str,
    timeout: Duration,
) -> anyhow::Result<(u16, String)> {
    let response = exchange(&agent(timeout), method, port, path)?;
    Ok((response.status().as_u16(), String::from_utf8(response.into_body())?))
}

/// An HTTP client for nodes, to which no status is an error. It sends the token of the cluster whose folder
/// is the working directory.
pub fn agent(timeout: Duration) -> ureq::Agent {
    // The user's `http_proxy` may well name the mesh.
    let config = ureq::Agent::config_builder().proxy(None).http_status_as_error(false);
    let field = token::read(Path::new(".")).and_then(|it| format!("Bearer {it}").parse().ok());
    let authorize = move |mut request: Request<ureq::SendBody<'_>>, next: MiddlewareNext<'_>| {
        request
            .headers_mut()
            .extend(field.clone().map(|field| (ureq::http::header::AUTHORIZATION, field)));
        next.handle(request)
    };
    ureq::Agent::new_with_config(config.middleware(authorize).timeout_global(Some(timeout)).build())
}

/// Reads a response.
///
/// # Errors
/// If there is none.
pub fn status_and_text(
    response: Result<ureq::http::Response<ureq::Body>, ureq::Error>,
) -> anyhow::Result<(u16, String)> {
    let response = response.context("no answer on the node's HTTP port")?;
    Ok((response.status().as_u16(), response.into_body().read_to_string()?))
}

/// Sends a document to the HTTP port of a node.
///
/// # Errors
/// If the request fails or takes more than two seconds.
pub fn put(port: u16, path: &str, body: &str) -> anyhow::Result<()> {
    let (status, text) = request(port, path, Some(body), PAGE_WITHIN)?;
    anyhow::ensure!((200..300).contains(&status), "{}", text.trim_end());
    Ok(())
}

/// The Raft status of a node.
///
/// # Errors
/// If it does not answer.
pub fn raft_status(http_port: u16) -> anyhow::Result<Value> {
    page(http_port, "/v1/raft/status")
}

/// The elections that a node has recorded.
///
/// # Errors
/// If it does not answer.
pub fn elections(http_port: u16) -> anyhow::Result<Value> {
    page(http_port, "/v1/raft/elections")
}
