//! The connection to the cluster that is filled.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use api::cluster::{Advice, Protocol};
use api::transport::Credentials;
use api::{Cluster, client};
use keyspace::{CELL_BYTES, Keyspace};
use serde_json::{Value, json};

use super::gateway::{self, Gateway, UNAVAILABLE};

/// After this time another node is tried.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The format version that has brought longer keys and values, and larger leases.
const WIDE_LIMITS_VERSION: u64 = 12;
/// More revisions than etcd makes until its clients have moved.
const REVISION_GAP: i64 = 1_000_000_000;

pub(super) struct Target {
    credentials: Credentials,
    agent: ureq::Agent,
    /// The HTTP port of the leader.
    http: SocketAddr,
    /// The etcd ports of the nodes. Invariant: there is at least one.
    addresses: Vec<SocketAddr>,
    /// The position of the address that is used.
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

/// Whether the cluster is known to lack format version 12. A user may not have the right to ask; the nodes
/// then refuse what they cannot take.
pub(super) fn has_old_limits(cluster: &dyn Cluster) -> bool {
    let enabled = |node| {
        let answer = cluster.run(node, "raft formats --json").ok()?;
        serde_json::from_str::<Value>(&answer.output).ok()?["enabled"].as_u64()
    };
    cluster.nodes().find_map(enabled).is_some_and(|it| it < WIDE_LIMITS_VERSION)
}

impl Target {
    pub(super) fn find(cluster: &dyn Cluster, given: Option<SocketAddr>) -> Result<Target> {
        let http = api::ports(cluster)?;
        let node = |http: &SocketAddr| cluster.nodes().find(|it| cluster.http(*it) == *http);
        let known =
            http.iter().filter_map(node).filter_map(|it| cluster.address(it, Protocol::Etcd));
        let addresses = given.map_or_else(|| known.collect(), |it| vec![it]);
        ensure!(!addresses.is_empty(), cluster.advice(Advice::NoEtcdPort));
        Ok(Target::new(cluster.credentials(), http[0], addresses))
    }

    fn new(credentials: Credentials, http: SocketAddr, addresses: Vec<SocketAddr>) -> Target {
        let agent = credentials.clone().agent(gateway::TIMEOUT);
        Target { credentials, agent, http, addresses, current: 0.into() }
    }

    /// Another client of the cluster, with a connection of its own that stays open.
    pub(super) fn another(&self) -> Target {
        Target::new(self.credentials.clone(), self.http, self.addresses.clone())
    }

    pub(super) fn memory(&self, cluster: &dyn Cluster) -> Result<Memory> {
        let page = client::request(cluster, self.http, "/metrics", None, client::PAGE_TIMEOUT)?
            .into_success()?;
        let sample = |name: &str| {
            let value = page.lines().find_map(|it| it.strip_prefix(name)?.strip_prefix(' '));
            value.and_then(|it| it.parse().ok()).with_context(|| format!("no metric {name}"))
        };
        let used: u64 = sample("coterie_kv_memory_bytes")?;
        let max = sample("coterie_kv_memory_max_bytes")?;
        let keys = sample("coterie_kv_keys")?;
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
