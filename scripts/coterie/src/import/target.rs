//! The connection to the cluster that is filled.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use keyspace::{CELL_BYTES, Keyspace};
use launcher::cluster::state::Description;
use launcher::cluster::{api, client, etcd_ports, remote};
use launcher::script;
use serde_json::{Value, json};

use super::gateway::{self, Gateway, UNAVAILABLE};

/// After this time another node is tried.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// More revisions than etcd makes until its clients have moved.
const REVISION_GAP: i64 = 1_000_000_000;

pub(super) struct Target {
    agent: ureq::Agent,
    /// The HTTP port of the leader.
    http: SocketAddr,
    addresses: Vec<SocketAddr>,
    /// The position of the one that is used.
    current: AtomicUsize,
}

/// The memory of the store once its keys are ordered, in bytes.
#[derive(Clone, Copy)]
pub(super) struct Memory {
    pub(super) used: u64,
    pub(super) max: u64,
    /// The number of keys, if no etcd client has made the cluster order them yet.
    pub(super) unordered: Option<u64>,
}

impl Target {
    pub(super) fn find(description: &Description, given: Option<SocketAddr>) -> Result<Target> {
        let running = api::ports(description)?;
        let node = |http: &SocketAddr| {
            description.node_numbers().find(|it| description.http(*it) == *http)
        };
        let known = running.iter().filter_map(node).filter_map(etcd_ports::address);
        let addresses = given.map_or_else(|| known.collect(), |it| vec![it]);
        if addresses.is_empty() && remote::current().is_some() {
            bail!("the ports of the nodes are forwarded; name the etcd port of one with --to");
        } else if addresses.is_empty() {
            let upgrade = script::on_this_cluster("upgrade");
            bail!("no node has an etcd port; if the image is too old, run '{upgrade}'");
        }
        let agent = client::agent(gateway::TIMEOUT);
        Ok(Target { agent, http: running[0], addresses, current: 0.into() })
    }

    /// The same cluster, with a connection of its own that stays open.
    pub(super) fn another(&self) -> Target {
        let (agent, addresses) = (client::agent(gateway::TIMEOUT), self.addresses.clone());
        Target { agent, http: self.http, addresses, current: 0.into() }
    }

    pub(super) fn memory(&self) -> Result<Memory> {
        let page = client::text(self.http, "/metrics")?;
        let sample = |name: &str| {
            let value = page.lines().find_map(|it| it.strip_prefix(name)?.strip_prefix(' '));
            value.and_then(|it| it.parse().ok()).with_context(|| format!("no metric {name}"))
        };
        let used: u64 = sample("coterie_kv_memory_bytes")?;
        let (max, keys) = (sample("coterie_kv_memory_max_bytes")?, sample("coterie_kv_keys")?);
        if sample("coterie_etcd_revision").is_ok_and(|it| it > 0) {
            return Ok(Memory { used, max, unordered: None });
        }
        let max = Keyspace::beside_history(max as usize) as u64;
        Ok(Memory { used: used + keys * CELL_BYTES as u64, max, unordered: Some(keys) })
    }

    /// Lets the cluster continue far above a revision of etcd. A client that resumes at one of those is told
    /// that it is compacted, and fencing tokens keep growing.
    pub(super) fn skip_past(&self, revision: i64) -> Result<()> {
        let revision = (revision / REVISION_GAP + 2).saturating_mul(REVISION_GAP).to_string();
        match self.call("kv/compaction", json!({ "revision": revision, "coterie_skip": true })) {
            // An earlier run has done it.
            Err(error) if format!("{error:#}").contains("has been compacted") => Ok(()),
            result => result.map(drop).context("cannot raise the cluster's revision"),
        }
    }

    fn send(&self, address: SocketAddr, path: &str, body: &str) -> Result<Value> {
        let request = self.agent.post(format!("http://{address}/v3/{path}")).config();
        let request = request.timeout_connect(Some(CONNECT_TIMEOUT)).build();
        let (head, body) = request.content_type("application/json").send(body)?.into_parts();
        gateway::parse(head.status.as_u16(), &gateway::read_bounded(body.into_reader())?)
    }
}

impl Gateway for Target {
    fn post(&self, path: &str, body: &str) -> Result<Value> {
        gateway::retry(|| {
            let position = self.current.load(Ordering::Relaxed);
            let address = self.addresses[position];
            let answer = self.send(address, path, body);
            if answer
                .as_ref()
                .is_err_and(|it| matches!(gateway::code(it), None | Some(UNAVAILABLE)))
            {
                self.current.store((position + 1) % self.addresses.len(), Ordering::Relaxed);
            }
            answer.with_context(|| format!("the node at {address}"))
        })
    }
}
