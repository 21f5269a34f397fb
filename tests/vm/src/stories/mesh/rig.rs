//! A cluster of three nodes, with clients for the mesh's API and for its proxy.

use std::fmt;
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use ureq::Agent;

use super::backend::{Backend, Kind};
use crate::cluster::{Cluster, ELECTION_WITHIN};
use crate::stories::World;
use crate::{client, clock};

pub const NODES: [u16; 3] = [1, 2, 3];
/// The distance from the port base to the ports that no node has.
const SPARE_ABOVE: u16 = 50;

/// A response.
pub struct Reply {
    pub status: u16,
    /// The field `coterie-failure`.
    pub failure: Option<String>,
    pub text: String,
}

impl Reply {
    /// Its body as JSON.
    ///
    /// # Errors
    /// If it reports a failure, or is not JSON.
    pub fn json(&self) -> anyhow::Result<Value> {
        ensure!((200..300).contains(&self.status), "{self}");
        serde_json::from_str(&self.text).with_context(|| format!("not JSON: {self}"))
    }
}

impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let failure = self.failure.as_deref().unwrap_or("no failure field");
        write!(f, "status {} ({failure}): {:.500}", self.status, self.text.trim_end())
    }
}

/// A client that keeps its connections, and repeats no request.
pub fn agent() -> Agent {
    let config = Agent::config_builder().proxy(None).http_status_as_error(false);
    Agent::new_with_config(config.timeout_global(Some(client::TIMEOUT)).build())
}

/// Sends a request for `host` to a port of this host.
///
/// # Errors
/// If there is no complete response in time.
pub fn fetch(
    agent: &Agent,
    method: &str,
    port: u16,
    host: &str,
    path: &str,
    body: &str,
) -> anyhow::Result<Reply> {
    let url = format!("http://127.0.0.1:{port}{path}");
    let request = ureq::http::Request::builder().method(method).uri(&url).header("host", host);
    let response = match method {
        "PUT" | "POST" => agent.run(request.body(body)?),
        _ => agent.run(request.body(())?),
    };
    let (head, mut body) = response.with_context(|| format!("{method} {url}"))?.into_parts();
    let failure = head.headers.get("coterie-failure").and_then(|it| it.to_str().ok());
    let text = body.read_to_string().with_context(|| format!("the body of {method} {url}"))?;
    Ok(Reply { status: head.status.as_u16(), failure: failure.map(String::from), text })
}

/// See the module.
pub struct Rig {
    pub cluster: Cluster,
}

impl Rig {
    /// Boots the cluster.
    ///
    /// # Errors
    /// If it does not start.
    pub fn boot(world: &mut World) -> anyhow::Result<Rig> {
        Ok(Rig { cluster: world.boot(&[])? })
    }

    /// A port for the story's own use. It is not an ephemeral one, so it stays free while a server restarts.
    pub fn spare_port(&self, number: u16) -> u16 {
        self.cluster.port_base + SPARE_ABOVE + number
    }

    /// Opens a spare port to the nodes, and returns it.
    ///
    /// # Errors
    /// If the command fails.
    pub fn allow(&self, number: u16) -> anyhow::Result<u16> {
        let port = self.spare_port(number);
        self.cluster.run(&["allow", &port.to_string()]).map(|_| port)
    }

    /// Starts a backend on a spare port that the nodes can reach.
    ///
    /// # Errors
    /// If the port is in use.
    pub fn backend(&self, id: &'static str, number: u16, kind: Kind) -> anyhow::Result<Backend> {
        Backend::start(id, self.allow(number)?, kind)
    }

    /// Sends a request to the API of a node. The path follows `/v1/mesh/`.
    ///
    /// # Errors
    /// If there is no response.
    pub fn api(&self, node: u16, method: &str, path: &str, body: &str) -> anyhow::Result<Reply> {
        let (port, path) = (self.cluster.http_port(node), format!("/v1/mesh/{path}"));
        fetch(&agent(), method, port, "127.0.0.1", &path, body)
    }

    /// Gets a document from the API of a node.
    ///
    /// # Errors
    /// If the request fails.
    pub fn get(&self, node: u16, path: &str) -> anyhow::Result<Value> {
        self.api(node, "GET", path, "")?
            .json()
            .with_context(|| format!("GET {path} on node {node}"))
    }

    /// Makes a change through a node, and repeats it while the node cannot serve it.
    ///
    /// # Errors
    /// If it is refused.
    pub fn change(&self, node: u16, method: &str, path: &str, body: &str) -> anyhow::Result<Value> {
        let what = format!("{method} {path} on node {node}");
        let mut last = None;
        clock::wait(&what, ELECTION_WITHIN, || {
            let reply = last.insert(self.api(node, method, path, body)?);
            ensure!(reply.status != 503, "{reply}");
            Ok(true)
        })?;
        last.context("no reply")?.json().context(what)
    }

    /// Registers an instance on the host through a node. Its ID is also its metadata `version`.
    ///
    /// # Errors
    /// If it is refused.
    pub fn register(&self, node: u16, service: &str, id: &str, port: u16) -> anyhow::Result<()> {
        let instance = json!({ "address": format!("host:{port}"), "metadata": { "version": id } });
        let path = format!("services/{service}/instances/{id}");
        self.change(node, "PUT", &path, &instance.to_string()).map(drop)
    }

    /// Registers an instance, and waits until all nodes see it healthy.
    ///
    /// # Errors
    /// If it is refused, or on a timeout.
    pub fn add(&self, service: &str, id: &str, port: u16) -> anyhow::Result<()> {
        self.register(NODES[usize::from(port) % NODES.len()], service, id, port)?;
        self.wait_for_health(service, id, "healthy", client::TIMEOUT)
    }

    /// Waits until all nodes agree that an instance has this health.
    ///
    /// # Errors
    /// On a timeout.
    pub fn wait_for_health(
        &self,
        service: &str,
        id: &str,
        health: &str,
        within: Duration,
    ) -> anyhow::Result<()> {
        let what = format!("instance {service}/{id} is {health}");
        let holds = |found: &Value| found["instances"][id]["health"] == health;
        self.wait_on_all(&what, &format!("services/{service}"), within, holds)
    }

    /// Waits until a document of the API meets a condition on all nodes.
    ///
    /// # Errors
    /// On a timeout, with the document of a node on which it does not.
    pub fn wait_on_all(
        &self,
        what: &str,
        path: &str,
        within: Duration,
        holds: impl Fn(&Value) -> bool,
    ) -> anyhow::Result<()> {
        clock::wait(what, within, || {
            for node in NODES {
                let found = self.get(node, path)?;
                ensure!(holds(&found), "node {node} says {found}");
            }
            Ok(true)
        })
    }

    /// Sends a `GET` through the proxy of a node.
    ///
    /// # Errors
    /// If there is no response.
    pub fn proxy(&self, node: u16, host: &str, path: &str) -> anyhow::Result<Reply> {
        fetch(&agent(), "GET", self.cluster.mesh_port(node), host, path, "")
    }

    /// The bodies of so many requests through a node.
    ///
    /// # Errors
    /// If one fails.
    pub fn answers(&self, node: u16, host: &str, count: usize) -> anyhow::Result<Vec<String>> {
        let answer = |_| {
            let reply = self.proxy(node, host, "/")?;
            ensure!(reply.status == 200, "{host} through node {node}: {reply}");
            Ok(reply.text)
        };
        (0..count).map(answer).collect()
    }
}
