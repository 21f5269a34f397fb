//! The connection to the cluster that is filled.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use launcher::cluster::state::Description;
use launcher::cluster::{api, client, etcd_ports, remote};
use launcher::script;
use serde_json::Value;

use super::gateway::{self, Gateway, UNAVAILABLE};

/// After this time another node is tried.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Target {
    agent: ureq::Agent,
    /// The HTTP port of the leader.
    http: SocketAddr,
    addresses: Vec<SocketAddr>,
    /// The position of the one that is used.
    current: AtomicUsize,
}

/// The memory of the store, in bytes.
#[derive(Clone, Copy)]
pub(super) struct Memory {
    pub(super) used: u64,
    pub(super) max: u64,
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
        let max = sample("coterie_kv_memory_max_bytes")?;
        Ok(Memory { used: sample("coterie_kv_memory_bytes")?, max })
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
