//! Clusters whose nodes reach backends on the host, and the mesh's API.

use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use super::backend::Backend;
use crate::bench::machines;
use launcher::cluster::client;
use launcher::cluster::state::{Description, Folder};
use launcher::cluster::up::Options;
use launcher::{clock, interrupt};

/// The longest time for a request.
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_EVERY: Duration = Duration::from_millis(20);
/// The distance from the port base to ports that no node has. Unlike ephemeral ones, they stay free while a
/// backend restarts.
const SPARE_ABOVE: u16 = 70;

/// Boots three nodes, and returns so many ports for their backends.
pub(super) fn boot_three(backends: u16) -> anyhow::Result<(Description, Vec<u16>)> {
    let mut description = machines::prepare(machines::NAME, &Options::default())?;
    let ports: Vec<_> =
        (0..backends).map(|number| description.port_base + SPARE_ABOVE + number).collect();
    allow(&mut description, &ports)?;
    machines::start(&description)?;
    Ok((description, ports))
}

/// Boots a cluster in which this backend is the only instance of a service.
pub(crate) fn boot_with_service(
    options: &Options,
    service: &str,
    backend: &Backend,
) -> anyhow::Result<Description> {
    let mut description = machines::prepare(machines::NAME, options)?;
    allow(&mut description, &[backend.port])?;
    machines::start(&description)?;
    Api::of(&description, 1).register(service, "only", backend.port)?;
    Ok(description)
}

/// Opens ports of the host to the nodes of a cluster that has not started yet.
pub(super) fn allow(description: &mut Description, ports: &[u16]) -> anyhow::Result<()> {
    description.allowed_ports.extend(ports);
    Folder::of(&description.name)?.save(description)
}

/// A client of the mesh's API on one node. It keeps its connection. Paths follow `/v1/mesh/`.
pub(super) struct Api {
    agent: ureq::Agent,
    port: u16,
}

impl Api {
    pub(super) fn of(description: &Description, node: u16) -> Api {
        Api { agent: client::agent(TIMEOUT), port: description.http_port(node) }
    }

    pub(super) fn get(&self, path: &str) -> anyhow::Result<Value> {
        document(self.agent.get(self.url(path)).call()).with_context(|| format!("GET {path}"))
    }

    pub(super) fn status(&self) -> anyhow::Result<Value> {
        let url = format!("http://127.0.0.1:{}/v1/mesh", self.port);
        document(self.agent.get(url).call()).context("GET /v1/mesh")
    }

    pub(super) fn delete(&self, path: &str) -> anyhow::Result<Value> {
        document(self.agent.delete(self.url(path)).call()).with_context(|| format!("DELETE {path}"))
    }

    /// Repeats the request while the node cannot serve it, as in the first moments of a new cluster.
    pub(super) fn put(&self, path: &str, body: &Value) -> anyhow::Result<Value> {
        let started = clock::now();
        loop {
            let response = self.agent.put(self.url(path)).send(body.to_string());
            let is_unavailable = response.as_ref().is_ok_and(|it| it.status() == 503);
            if !is_unavailable || started.elapsed() >= TIMEOUT {
                return document(response).with_context(|| format!("PUT {path}"));
            }
            interrupt::check()?;
            std::thread::sleep(POLL_EVERY);
        }
    }

    /// Registers an instance on this port of the host.
    pub(super) fn register(&self, service: &str, id: &str, port: u16) -> anyhow::Result<Value> {
        self.put(
            &format!("services/{service}/instances/{id}"),
            &json!({ "address": format!("host:{port}") }),
        )
    }

    fn url(&self, path: &str) -> String {
        format!("http://127.0.0.1:{}/v1/mesh/{path}", self.port)
    }
}

fn document(
    response: Result<ureq::http::Response<ureq::Body>, ureq::Error>,
) -> anyhow::Result<Value> {
    let (status, text) = client::status_and_text(response)?;
    ensure!((200..300).contains(&status), "status {status}: {}", text.trim_end());
    Ok(serde_json::from_str(&text)?)
}
