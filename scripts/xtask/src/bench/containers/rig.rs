//! A new cluster, and what a user does with its containers.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::Value;

use super::Setup;
use crate::bench::{machines, wasm};
use launcher::cluster::client;
use launcher::cluster::state::Description;
use launcher::cluster::up::Options;

const TIMEOUT: Duration = Duration::from_secs(15);
/// A request to a machine that was killed must not hide an instance that is ready.
const GREETING_WITHIN: Duration = Duration::from_millis(500);

pub(crate) struct Rig {
    pub(crate) description: Description,
}

impl Rig {
    /// Replaces the previous cluster.
    pub(super) fn boot(setup: &Setup, nodes: u16, memory_mib: u32) -> anyhow::Result<Rig> {
        Rig::of_image(&setup.image, nodes, memory_mib)
    }

    /// The same with any image.
    pub(crate) fn of_image(image: &Path, nodes: u16, memory_mib: u32) -> anyhow::Result<Rig> {
        machines::forget()?;
        let options = Options {
            nodes: Some(nodes),
            memory_mib: Some(memory_mib),
            image: Some(image.into()),
            ..Options::default()
        };
        Ok(Rig { description: machines::boot(machines::NAME, &options)? })
    }

    /// Runs `scripts/cluster run` with a program of `tests/guests`.
    pub(crate) fn run(&self, program: &str, name: &str, options: &[&str]) -> anyhow::Result<()> {
        let file = wasm::guest(program)?.to_string_lossy().into_owned();
        let words = [&["run", &file, "--name", name], options].concat();
        machines::command(&self.description.name, &words).map(drop)
    }

    /// Sends a `GET` to the HTTP port of a node, or a `PUT` if there is a body.
    pub(crate) fn request(
        &self,
        node: u16,
        path: &str,
        body: Option<&Value>,
    ) -> anyhow::Result<String> {
        let (port, body) = (self.description.http_port(node), body.map(Value::to_string));
        let (status, text) = client::request(port, path, body.as_deref(), TIMEOUT)?;
        ensure!((200..300).contains(&status), "{path}: status {status}: {}", text.trim_end());
        Ok(text)
    }

    pub(crate) fn get(&self, node: u16, path: &str) -> anyhow::Result<Value> {
        Ok(serde_json::from_str(&self.request(node, path, None)?)?)
    }

    /// The replicas whose programs run on a node now, with what they have used.
    pub(crate) fn running(&self, node: u16) -> anyhow::Result<Vec<Value>> {
        Ok(serde_json::from_value(self.get(node, "/v1/schedule")?["replicas"].take())?)
    }

    /// The node that runs the only replica of the cluster.
    pub(crate) fn owner(&self) -> anyhow::Result<u16> {
        let mut owners = Vec::new();
        for node in self.description.node_numbers() {
            owners.extend(self.running(node)?.iter().map(|_| node));
        }
        let [owner] = owners[..] else { anyhow::bail!("replicas run on the nodes {owners:?}") };
        Ok(owner)
    }

    /// Whether `server.wasm` answers as this service, through the mesh of a node.
    pub(crate) fn greets(&self, node: u16, service: &str) -> bool {
        let url = format!("http://127.0.0.1:{}/", self.description.mesh_port(node));
        let response = client::agent(GREETING_WITHIN).get(url).header("Host", service).call();
        client::status_and_text(response)
            .is_ok_and(|(status, text)| status == 200 && text == "hello\n")
    }

    /// The sum over all nodes of a metric without labels.
    pub(crate) fn total(&self, metric: &str) -> anyhow::Result<f64> {
        let of_node = |node| {
            let text = self.request(node, "/metrics", None)?;
            let value = text.lines().find_map(|line| line.strip_prefix(metric)?.strip_prefix(' '));
            Ok(value
                .with_context(|| format!("node {node} lacks the metric {metric}"))?
                .parse::<f64>()?)
        };
        self.description.node_numbers().map(of_node).sum()
    }
}
