//! Clients of the nodes: Redis and HTTP.

mod encrypted;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::Context;
use base::limits;
use serde_json::Value;
use ureq::http::{Request, Response};
use ureq::middleware::MiddlewareNext;

use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{Connector, TcpConnector};

use super::state::Description;
use super::{remote, token, trust};
pub use encrypted::Encrypted;

/// How long a node may take for a report.
pub(super) const PAGE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a node may take for a command of its shell.
pub(super) const SHELL_TIMEOUT: Duration = Duration::from_secs(10);
/// The first line of a Redis reply is a length or an error message.
const REPLY_LINE_MAX_BYTES: u64 = 4_096;
/// The largest value, with the framing of all its elements if it is a collection.
const REPLY_MAX_BYTES: usize = 2 * limits::VALUE_MAX_BYTES;

/// The start of the reply of a locked cluster to a Redis client without TLS, after its code …
const LOCKED_REPLY: &str = "this cluster is locked";
/// … and the field in its response to an HTTP client.
const LOCKED_FIELD: &str = "coterie-clients";

/// Whether the node serves reads, which needs a majority.
pub fn serves(description: &Description, node: u16, timeout: Duration) -> bool {
    let read = || {
        let command: &[&str] = &["GET", "coterie:ready"];
        replies(description.resp(node), &[command], timeout).map_err(|it| it.to_string())
    };
    let is_locked = |error: &str| error.contains(LOCKED_REPLY) && trust::repair();
    match read().or_else(|error| if is_locked(&error) { read() } else { Err(error) }) {
        // The owner has taken the token's rights, and needs running nodes to get them back.
        Err(error) if error.starts_with("NOAUTH") || error.starts_with("NOPERM") => {
            request(description.http(node), "/healthz", None, timeout).is_ok_and(|it| it.0 == 200)
        }
        read => read.is_ok(),
    }
}

/// Sends commands to the Redis port of a node, in one pipeline, and returns their replies in RESP2. A client
/// library would be a quarter of the crates of this program.
///
/// # Errors
/// If the node refuses one, or is silent for `timeout`. `WRONGTYPE` is a reply: it describes the key.
pub(super) fn replies(
    address: SocketAddr,
    commands: &[&[impl AsRef<[u8]>]],
    timeout: Duration,
) -> anyhow::Result<Vec<Vec<u8>>> {
    let stream = TcpStream::connect_timeout(&address, timeout)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.set_write_timeout(Some(timeout))?;
    match trust::anchors() {
        anchors if anchors.is_empty() => pipeline(stream, commands),
        anchors => pipeline(Encrypted::connect(stream, anchors)?, commands),
    }
}

fn pipeline(
    mut stream: impl Read + Write,
    commands: &[&[impl AsRef<[u8]>]],
) -> anyhow::Result<Vec<Vec<u8>>> {
    let (token, mut request) = (token::current(), Vec::new());
    if let Some(token) = &token {
        write!(request, "AUTH {token}\r\n")?;
    }
    for words in commands {
        write!(request, "*{}\r\n", words.len())?;
        for word in words.iter().map(AsRef::as_ref) {
            write!(request, "${}\r\n", word.len())?;
            request.extend([word, b"\r\n"].concat());
        }
    }
    stream.write_all(&request)?;
    let (mut replies, mut login) = (BufReader::new(stream), String::new());
    if token.is_some() {
        // If that has failed, the user default may still read.
        replies.by_ref().take(REPLY_LINE_MAX_BYTES).read_line(&mut login)?;
        anyhow::ensure!(
            !login.contains(LOCKED_REPLY),
            "{}",
            login.trim_start_matches('-').trim_end()
        );
    }
    commands.iter().map(|_| read_reply(&mut replies)).collect()
}

/// Reads a string, a nil, an array of these, or `WRONGTYPE`.
fn read_reply(replies: &mut impl BufRead) -> anyhow::Result<Vec<u8>> {
    let (mut reply, mut values_left) = (Vec::new(), 1);
    while values_left > 0 {
        values_left -= 1;
        let mut line = String::new();
        replies.by_ref().take(REPLY_LINE_MAX_BYTES).read_line(&mut line)?;
        reply.extend(line.bytes());
        let line = line.strip_suffix("\r\n").context("the node has closed the connection")?;
        let room = REPLY_MAX_BYTES.saturating_sub(reply.len());
        let length = |kind| line.strip_prefix(kind)?.parse::<usize>().ok().filter(|it| *it < room);
        if let Some(count) = length('*') {
            values_left += count;
        } else if let Some(bytes) = length('$') {
            let start = reply.len();
            reply.resize(start + bytes + 2, 0);
            replies.read_exact(&mut reply[start..])?;
        } else if line != "$-1" && !line.starts_with("-WRONGTYPE") {
            anyhow::bail!("{}", line.trim_start_matches('-'));
        }
    }
    Ok(reply)
}

/// Gets a JSON document from the HTTP port of a node.
///
/// # Errors
/// If the request fails or takes more than two seconds, or the answer is not JSON.
pub fn page(address: SocketAddr, path: &str) -> anyhow::Result<Value> {
    Ok(serde_json::from_str(&text(address, path)?)?)
}

/// Gets a document from the HTTP port of a node.
///
/// # Errors
/// If the request fails or takes more than two seconds.
pub fn text(address: SocketAddr, path: &str) -> anyhow::Result<String> {
    let (status, text) = request(address, path, None, PAGE_TIMEOUT)?;
    anyhow::ensure!((200..300).contains(&status), "{}", text.trim_end());
    Ok(text)
}

/// Sends a `GET` to the HTTP port of a node, or a `PUT` if there is JSON for it. Returns the status and the
/// text of the response.
///
/// # Errors
/// If there is no response in time.
pub fn request(
    address: SocketAddr,
    path: &str,
    json: Option<&str>,
    timeout: Duration,
) -> anyhow::Result<(u16, String)> {
    let url = format!("http://{address}{path}");
    let send = || match json {
        Some(json) => agent(timeout).put(&url).content_type("application/json").send(json),
        None => agent(timeout).get(&url).call(),
    };
    // Every command begins with such a request. In both cases, the node has not executed it.
    let needs_trust = |it: &Result<Response<_>, _>| {
        it.as_ref()
            .map_or_else(encrypted::is_distrust, |it| it.headers().contains_key(LOCKED_FIELD))
    };
    let mut response = send();
    if needs_trust(&response) && trust::repair() {
        response = send();
    }
    anyhow::ensure!(!needs_trust(&response) || remote::current().is_none(), remote::NO_AUTHORITY);
    status_and_text(response)
}

/// Sends a request without a body to the HTTP port of a node, and returns the whole response.
///
/// # Errors
/// If there is none in time.
pub fn exchange(
    agent: &ureq::Agent,
    method: &str,
    address: SocketAddr,
    path: &str,
) -> anyhow::Result<Response<Vec<u8>>> {
    let request = Request::builder().method(method).uri(format!("http://{address}{path}"));
    let response = match method {
        "GET" | "DELETE" => agent.run(request.body(())?),
        _ => agent.run(request.body("")?),
    };
    let (head, mut body) = response.map_err(explain)?.into_parts();
    Ok(Response::from_parts(head, body.read_to_vec()?))
}

/// The same for a single request, with the status and the text of the response.
///
/// # Errors
/// If there is none in time.
pub fn call(
    method: &str,
    address: SocketAddr,
    path: &str,
    timeout: Duration,
) -> anyhow::Result<(u16, String)> {
    let response = exchange(&agent(timeout), method, address, path)?;
    Ok((response.status().as_u16(), String::from_utf8(response.into_body())?))
}

/// An HTTP client for nodes, to which no status is an error. It sends the cluster's token, and uses TLS if
/// it knows the cluster's authority.
pub fn agent(timeout: Duration) -> ureq::Agent {
    // The user's `http_proxy` may well name the mesh.
    let config = ureq::Agent::config_builder().proxy(None).http_status_as_error(false);
    let field = token::current().and_then(|it| format!("Bearer {it}").parse().ok());
    let authorize = move |mut request: Request<ureq::SendBody<'_>>, next: MiddlewareNext<'_>| {
        request
            .headers_mut()
            .extend(field.clone().map(|field| (ureq::http::header::AUTHORIZATION, field)));
        next.handle(request)
    };
    let config = config.middleware(authorize).timeout_global(Some(timeout)).build();
    let connector = ().chain(TcpConnector::default()).chain(encrypted::WhenTrusted);
    ureq::Agent::with_parts(config, connector, DefaultResolver::default())
}

/// Says why a request has no response. A node whose certificate was refused has answered, and never got the
/// request.
pub fn explain(error: ureq::Error) -> anyhow::Error {
    match encrypted::cause(&error).filter(|it| it.is_distrust()) {
        Some(refusal) => refusal.clone().into(),
        None => anyhow::Error::new(error).context("no answer on the node's HTTP port"),
    }
}

/// Reads a response.
///
/// # Errors
/// If there is none.
pub fn status_and_text(
    response: Result<ureq::http::Response<ureq::Body>, ureq::Error>,
) -> anyhow::Result<(u16, String)> {
    let response = response.map_err(explain)?;
    Ok((response.status().as_u16(), response.into_body().read_to_string()?))
}

/// Sends a document to the HTTP port of a node.
///
/// # Errors
/// If the request fails or takes more than two seconds.
pub fn put(address: SocketAddr, path: &str, body: &str) -> anyhow::Result<()> {
    let (status, text) = request(address, path, Some(body), PAGE_TIMEOUT)?;
    anyhow::ensure!((200..300).contains(&status), "{}", text.trim_end());
    Ok(())
}

/// The Raft status of a node.
///
/// # Errors
/// If it does not answer.
pub fn raft_status(address: SocketAddr) -> anyhow::Result<Value> {
    page(address, "/v1/raft/status")
}

/// The elections that a node has recorded.
///
/// # Errors
/// If it does not answer.
pub fn elections(address: SocketAddr) -> anyhow::Result<Value> {
    page(address, "/v1/raft/elections")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_are_values_or_errors() {
        let valid = [
            "$4\r\na\r\nb\r\n",
            "$-1\r\n",
            "$0\r\n\r\n",
            "*2\r\n$1\r\na\r\n$-1\r\n",
            "-WRONGTYPE no\r\n",
        ];
        let all = valid.concat() + "-CLUSTERDOWN no leader\r\n";
        let mut replies = all.as_bytes();
        for reply in valid {
            assert_eq!(read_reply(&mut replies).unwrap(), reply.as_bytes());
        }
        assert_eq!(read_reply(&mut replies).unwrap_err().to_string(), "CLUSTERDOWN no leader");
        for wrong in
            ["", "$3", "$3\r\nab", "$-2\r\n", "$99999999999\r\n", ":1\r\n", "*2\r\n$-1\r\n"]
        {
            assert!(read_reply(&mut wrong.as_bytes()).is_err(), "{wrong}");
        }
    }
}
