//! The mesh of a cluster: its API and its proxy.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::backend::{Backend, Kind};
use crate::http::{Client, Reply};
use crate::{Cluster, ELECTION_WITHIN, TIMEOUT, wait};

/// The distance from the port base to the ports that no node has.
const SPARE_OFFSET: u16 = 50;

/// A client of the mesh's API on one node. It keeps its connection. Paths follow `/v1/mesh/`.
pub struct MeshApi(Client);

impl MeshApi {
    /// Sends a request once. No status is an error.
    pub fn request(&self, method: &str, path: &str, body: &str) -> Result<Reply> {
        self.0.request(method, &format!("/v1/mesh/{path}"), body)
    }

    /// Gets a document.
    pub fn get(&self, path: &str) -> Result<Value> {
        self.0.call("GET", &format!("/v1/mesh/{path}"), "")
    }

    /// The status of the node's mesh.
    pub fn status(&self) -> Result<Value> {
        self.0.call("GET", "/v1/mesh", "")
    }

    /// Makes a change, and repeats it while the node cannot serve it, as during an election.
    pub fn change(&self, method: &str, path: &str, body: &str) -> Result<Value> {
        let what = format!("{method} {path}");
        let reply = wait::retry(&what, 2 * ELECTION_WITHIN, || {
            let reply = self.request(method, path, body)?;
            ensure!(reply.status != 503, "{reply}");
            Ok(reply)
        })?;
        reply.json().context(what)
    }

    /// Creates or replaces a document, by [`Self::change`].
    pub fn put(&self, path: &str, body: impl ToString) -> Result<Value> {
        self.change("PUT", path, &body.to_string())
    }

    /// Deletes a document, by [`Self::change`].
    pub fn delete(&self, path: &str) -> Result<Value> {
        self.change("DELETE", path, "")
    }

    /// Registers an instance on this port of the host.
    pub fn register(&self, service: &str, id: &str, port: u16) -> Result<Value> {
        let instance = json!({ "address": format!("host:{port}") });
        self.put(&format!("services/{service}/instances/{id}"), instance)
    }
}

impl Cluster {
    /// A client of the mesh's API on a node.
    pub fn mesh(&self, node: u16) -> MeshApi {
        MeshApi(self.http(node))
    }

    /// A port for a server on the host. It is not ephemeral, so it stays free while the server restarts.
    pub fn spare_port(&self, number: u16) -> u16 {
        self.port_base + SPARE_OFFSET + number
    }

    /// Opens a spare port to the nodes, and returns it.
    pub fn allow(&self, number: u16) -> Result<u16> {
        let port = self.spare_port(number);
        self.run(&["allow", &port.to_string()]).map(|_| port)
    }

    /// Starts a backend on a spare port that the nodes can reach.
    pub fn backend(&self, id: &'static str, number: u16, kind: Kind) -> Result<Backend> {
        Backend::start(id, self.allow(number)?, kind)
    }

    /// A client of a service, through the proxy of a node.
    pub fn service(&self, node: u16, host: &str) -> Client {
        Client::new(self.mesh_port(node), TIMEOUT).with_host(host)
    }

    /// Sends a `GET` through the proxy of a node, on a new connection. No status is an error.
    pub fn proxy(&self, node: u16, host: &str, path: &str) -> Result<Reply> {
        self.service(node, host).get(path)
    }

    /// The bodies of `count` requests through a node, which must all succeed.
    pub fn answers(&self, node: u16, host: &str, count: usize) -> Result<Vec<String>> {
        let answers: Result<_> = (0..count).map(|_| self.proxy(node, host, "/")?.ok()).collect();
        answers.with_context(|| format!("{host} through node {node}"))
    }
}
