//! Requests to the HTTP API, through any node that can serve them.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context;
use serde_json::Value;

use crate::cluster::state::Description;
use crate::cluster::{client, status};
use crate::{clock, script};

/// Longer than a node needs to report that it has no majority.
const REPLY_TIMEOUT: Duration = Duration::from_secs(15);
/// Long enough for an election, and for the first moments of a new cluster.
const RETRY_FOR: Duration = Duration::from_secs(5);
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// What a node has answered.
#[derive(PartialEq, Eq, Debug)]
pub enum Answer {
    /// The JSON of a success.
    Document(Value),
    /// The message of status 404.
    NotFound(String),
    /// The message of another error.
    Refused(String),
}

/// Sends a `GET`, or a `PUT` if there is a body. It may be sent more than once.
///
/// # Errors
/// If no node serves it.
pub fn ask(description: &Description, path: &str, body: Option<&str>) -> anyhow::Result<Answer> {
    ask_and_wait(description, path, body, Duration::ZERO)
}

/// The same for a request that a node holds for up to `wait`.
///
/// # Errors
/// If no node serves it.
pub fn ask_and_wait(
    description: &Description,
    path: &str,
    body: Option<&str>,
    wait: Duration,
) -> anyhow::Result<Answer> {
    let request = |port| client::request(port, path, body, wait + REPLY_TIMEOUT);
    Nodes::find(description)?.send_as(body.is_some(), request)
}

/// Sends a `GET` for a document that is not JSON. The answer has it as a string.
///
/// # Errors
/// If no node serves it.
pub(super) fn ask_for_text(description: &Description, path: &str) -> anyhow::Result<Answer> {
    Nodes::find(description)?.send_as(false, |port| {
        let (status, text) = client::request(port, path, None, REPLY_TIMEOUT)?;
        Ok((status, if status == 200 { Value::from(text).to_string() } else { text }))
    })
}

/// Sends a request that changes something to the HTTP port of one node after the other, until one serves it.
///
/// # Errors
/// If none does.
pub fn send(
    description: &Description,
    request: impl FnMut(SocketAddr) -> anyhow::Result<(u16, String)>,
) -> anyhow::Result<Answer> {
    Nodes::find(description)?.send(request)
}

/// The running nodes, for a series of requests. Finding them takes longer than a request.
pub struct Nodes {
    ports: Vec<SocketAddr>,
}

impl Nodes {
    /// Finds them; the leader is asked first.
    ///
    /// # Errors
    /// If there are none.
    pub fn find(description: &Description) -> anyhow::Result<Nodes> {
        ports(description).map(|ports| Nodes { ports })
    }

    /// Asks the node with the lowest number first from now on.
    pub fn prefer_first(&mut self) {
        self.ports.sort_unstable();
    }

    /// Asks the node with this HTTP port first, if it is running.
    pub fn prefer(&mut self, port: SocketAddr) {
        self.ports.sort_by_key(|other| *other != port);
    }

    /// The HTTP port that has served the latest request.
    pub fn latest(&self) -> SocketAddr {
        self.ports[0]
    }

    /// Like [`ask`].
    pub fn ask(&mut self, path: &str, body: Option<&str>) -> anyhow::Result<Answer> {
        self.send_as(body.is_some(), |port| client::request(port, path, body, REPLY_TIMEOUT))
    }

    /// Like [`send`]. The node that serves it is asked first the next time.
    pub fn send(
        &mut self,
        request: impl FnMut(SocketAddr) -> anyhow::Result<(u16, String)>,
    ) -> anyhow::Result<Answer> {
        self.send_as(true, request)
    }

    fn send_as(
        &mut self,
        is_change: bool,
        mut request: impl FnMut(SocketAddr) -> anyhow::Result<(u16, String)>,
    ) -> anyhow::Result<Answer> {
        let (mut latest, mut is_in_doubt) = (self.latest(), false);
        let answer = ask_any(&self.ports, RETRY_FOR, |port| {
            latest = port;
            let response = request(port);
            is_in_doubt |= is_change && may_have_run(&response);
            response
        });
        self.ports.sort_by_key(|port| *port != latest);
        conclude(answer, is_in_doubt)
    }
}

/// Whether an attempt has failed in a way that leaves its outcome unknown.
fn may_have_run(response: &anyhow::Result<(u16, String)>) -> bool {
    match response.as_ref().map_err(anyhow::Error::downcast_ref) {
        Ok((status, text)) => *status == 503 && text.contains("may or may not"),
        Err(Some(ureq::Error::Io(error))) => error.kind() != ErrorKind::ConnectionRefused,
        Err(error) => error.is_some(),
    }
}

/// The answer for the user. The last attempt says nothing about an earlier one whose outcome `is_in_doubt`.
fn conclude(answer: anyhow::Result<Answer>, is_in_doubt: bool) -> anyhow::Result<Answer> {
    const NOTE: &str = " (an earlier attempt got no answer, and may have taken effect)";
    let status = || script::on_this_cluster("status");
    match answer {
        Ok(Answer::NotFound(text)) if is_in_doubt => Ok(Answer::NotFound(text + NOTE)),
        Ok(Answer::Refused(text)) if is_in_doubt => Ok(Answer::Refused(text + NOTE)),
        Err(error) if is_in_doubt => Err(error.context(format!(
            "the outcome is unknown; repeat the command when the cluster serves (see '{}')",
            status()
        ))),
        _ => answer.with_context(|| format!("no node can serve the request (see '{}')", status())),
    }
}

/// The HTTP ports of the running nodes.
///
/// # Errors
/// If there are none.
pub fn ports(description: &Description) -> anyhow::Result<Vec<SocketAddr>> {
    let mut nodes = status::of(description);
    let leader = status::leader(&nodes);
    nodes.retain(|node| node.state == "running");
    anyhow::ensure!(
        !nodes.is_empty(),
        "no node is running; start the cluster {} first",
        script::starting()
    );
    // The leader knows the latest changes.
    nodes.sort_by_key(|node| (node.raft.is_none(), Some(node.node) != leader));
    Ok(nodes.iter().map(|node| description.http(node.node)).collect())
}

/// Tries the ports in turn, each at least once, until one gives an answer other than 503.
fn ask_any(
    ports: &[SocketAddr],
    retry_for: Duration,
    mut send: impl FnMut(SocketAddr) -> anyhow::Result<(u16, String)>,
) -> anyhow::Result<Answer> {
    let deadline = clock::now() + retry_for;
    let (mut unavailable, mut failure) = (None, None);
    loop {
        for port in ports {
            match send(*port).map(|(status, text)| (status, text.trim_end().to_owned())) {
                Ok((503, text)) => unavailable = Some(anyhow::Error::msg(text)),
                Ok((404, text)) => return Ok(Answer::NotFound(text)),
                // Status 504 comes with a document that says what the node has waited for.
                Ok((status @ 400.., text)) if status != 504 => return Ok(Answer::Refused(text)),
                Ok((_, text)) => {
                    return serde_json::from_str(&text)
                        .map(Answer::Document)
                        .context("invalid JSON");
                }
                Err(error) => failure = Some(error),
            }
        }
        if clock::now() >= deadline {
            // A node's own words say more than a failed connection.
            return Err(unavailable.or(failure).context("there is no node")?);
        }
        std::thread::sleep(RETRY_AFTER);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Status 0 is a failed connection. Also returns the ports that were asked.
    fn play(statuses: &[u16], retry_for: Duration) -> (anyhow::Result<Answer>, Vec<u16>) {
        let mut asked = Vec::new();
        let answer =
            ask_any(&[1, 2].map(|port| ([127, 0, 0, 1], port).into()), retry_for, |port| {
                let status = statuses[asked.len()];
                asked.push(port.port());
                anyhow::ensure!(status != 0, "refused");
                Ok((status, format!("{status}\n")))
            });
        (answer, asked)
    }

    #[test]
    fn dead_and_unavailable_nodes_are_passed_over() {
        let (answer, asked) = play(&[0, 503, 0, 200], RETRY_FOR);
        assert_eq!((answer.unwrap(), asked), (Answer::Document(200.into()), vec![1, 2, 1, 2]));
    }

    #[test]
    fn an_attempt_with_an_unknown_outcome_is_not_forgotten() {
        let failed = |kind: ErrorKind| client::status_and_text(Err(ureq::Error::Io(kind.into())));
        assert!(may_have_run(&failed(ErrorKind::ConnectionReset)));
        assert!(!may_have_run(&failed(ErrorKind::ConnectionRefused)));
        assert!(may_have_run(&Ok((503, "the command may or may not be executed".into()))));
        assert!(!may_have_run(&Ok((503, "not executed".into()))));
        for is_in_doubt in [false, true] {
            let error = conclude(Err(anyhow::anyhow!("not executed")), is_in_doubt).unwrap_err();
            assert_eq!(error.to_string().contains("unknown"), is_in_doubt);
            let answer = conclude(Ok(Answer::NotFound("gone".into())), is_in_doubt).unwrap();
            assert_eq!(answer != Answer::NotFound("gone".into()), is_in_doubt);
        }
    }

    #[test]
    fn refusals_are_final() {
        assert_eq!(play(&[400], RETRY_FOR).0.unwrap(), Answer::Refused("400".into()));
        assert_eq!(play(&[404], RETRY_FOR).0.unwrap(), Answer::NotFound("404".into()));
    }

    #[test]
    fn the_error_quotes_a_node_if_one_has_answered() {
        assert_eq!(play(&[503, 0], Duration::ZERO).0.unwrap_err().to_string(), "503");
        assert_eq!(play(&[0, 0], Duration::ZERO).0.unwrap_err().to_string(), "refused");
    }
}
