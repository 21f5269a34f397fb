//! The containers of a cluster.

use anyhow::Result;
use serde_json::Value;

use crate::Cluster;

impl Cluster {
    /// Runs `scripts/cluster run` with a program of `tests/guests`. Spaces separate the options.
    pub fn run_guest(&self, program: &str, name: &str, options: &str) -> Result<()> {
        let file = self.root.join(format!("target/guests/{program}.wasm"));
        let file = file.to_string_lossy();
        let words = ["run", &file, "--name", name].into_iter().chain(options.split_whitespace());
        self.run(&words.collect::<Vec<_>>()).map(drop)
    }

    /// Creates or changes a container through node 1, without waiting for its replicas.
    pub fn put_container(&self, name: &str, specification: &Value) -> Result<()> {
        let path = format!("/v1/containers/{name}");
        self.http(1).call("PUT", &path, &specification.to_string()).map(drop)
    }

    /// The status of a container according to a node.
    pub fn container(&self, node: u16, name: &str) -> Result<Value> {
        self.json(node, &format!("/v1/containers/{name}/status"))
    }

    /// The replicas whose programs run on a node now, with what they have used.
    pub fn running(&self, node: u16) -> Result<Vec<Value>> {
        Ok(serde_json::from_value(self.json(node, "/v1/schedule")?["replicas"].take())?)
    }

    /// Whether a node has a lease, without which it takes no replica.
    pub fn has_lease(&self, node: u16) -> Result<bool> {
        Ok(self.json(node, "/v1/schedule")?["lease_left_ms"].as_u64() > Some(0))
    }

    /// Asks a node to move a container, and returns its report when the migration has ended.
    pub fn migrate(&self, through: u16, name: &str, to: u16) -> Result<Value> {
        self.http(through).call("POST", &format!("/v1/containers/{name}/migrate?node={to}"), "")
    }
}
