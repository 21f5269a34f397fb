//! Finds out from some endpoints which cluster they belong to, and which nodes it has.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use api::client;
use api::description::{Description, Http, LedgerMembers, Services};
use api::transport::{Credentials, Reply};
use backup::Keys;
use serde::Deserialize;
use serde_json::Value;

use crate::access;

/// The address of a node that nobody knows. Connections to it fail at once.
pub(crate) const NOWHERE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
/// Once an endpoint has answered, a command waits no longer for the next one.
const GRACE: Duration = Duration::from_millis(500);
/// The number of hexadecimal digits in the identity of a cluster.
const ID_DIGITS: usize = 16;
const WRONG_TOKEN: &str = "the token is not that of this cluster";

/// No endpoint has answered as a node of the cluster. The text has a line for each endpoint.
#[derive(Debug, thiserror::Error)]
#[error("cannot use the cluster:{0}")]
pub struct NoEndpoint(String);

/// The HTTP ports of the nodes.
pub(crate) struct Addresses {
    /// Where the user has said they are, which may be the end of a tunnel.
    pub(crate) given: BTreeMap<u16, SocketAddr>,
    /// Where the cluster says they are.
    told: BTreeMap<u16, SocketAddr>,
}

impl Addresses {
    /// The HTTP port of a node, or [`NOWHERE`].
    pub(crate) fn of(&self, node: u16) -> SocketAddr {
        *self.given.get(&node).or(self.told.get(&node)).unwrap_or(&NOWHERE)
    }
}

/// The answer to `GET /v1/console`.
#[derive(Deserialize)]
pub(crate) struct Console {
    pub(crate) node: u16,
    cluster: String,
    http: Http,
    #[serde(default)]
    is_routed: bool,
    may_write: bool,
    nodes: Vec<NodeUrl>,
}

#[derive(Deserialize)]
struct NodeUrl {
    id: u16,
    url: String,
}

impl Console {
    /// Where the answering node says that another one is.
    pub(crate) fn address_of(&self, node: u16) -> Option<SocketAddr> {
        access::resolve(&self.nodes.iter().find(|it| it.id == node)?.url).ok()
    }
}

/// A row of `GET /v1/raft/nodes`.
#[derive(Deserialize)]
pub(crate) struct Member {
    pub(crate) id: u16,
    membership: Option<String>,
    pub(crate) address: Option<String>,
}

/// A cluster according to its best informed endpoint.
pub(crate) struct Discovered {
    /// The name is empty. What only concerns machines on this host has no meaning.
    pub(crate) description: Description,
    pub(crate) addresses: Addresses,
    /// The public keys of the ledger's founders, if there is a ledger.
    pub(crate) keys: Option<Keys>,
}

/// An endpoint that has answered.
struct Endpoint {
    address: SocketAddr,
    console: Console,
    commit_index: Option<u64>,
}

/// The outcome of asking all endpoints.
struct Survey {
    /// The endpoints that have answered.
    endpoints: Vec<Endpoint>,
    /// A line for each endpoint that has failed.
    failures: String,
}

/// Asks addresses at which any machine may answer.
#[derive(Clone)]
pub(crate) struct Probe {
    pub(crate) credentials: Credentials,
    /// The identity of the cluster that is meant, if that is known.
    pub(crate) cluster: Option<String>,
}

impl Probe {
    fn get(&self, address: SocketAddr, path: &str) -> anyhow::Result<Reply> {
        let attempt = self.credentials.clone().attempt(address, path, None, client::PAGE_TIMEOUT);
        ensure!(!attempt.needs_trust(), access::NO_AUTHORITY);
        attempt.reply()
    }

    fn page(&self, address: SocketAddr, path: &str) -> anyhow::Result<Value> {
        Ok(serde_json::from_str(&self.get(address, path)?.into_success()?)?)
    }

    /// Asks who is at an address. Fails unless that is a node of the cluster which accepts the token.
    pub(crate) fn console(&self, address: SocketAddr) -> anyhow::Result<Console> {
        let Reply { status, text } = self.get(address, "/v1/console")?;
        let has_token = self.credentials.token.is_some();
        let console: Console = match status {
            200 => serde_json::from_str(&text).ok().context("this is not a node of Coterie")?,
            401 if has_token => bail!(WRONG_TOKEN),
            401 => bail!(access::NO_TOKEN),
            404 => bail!("this is not a node of Coterie, or its image is too old"),
            _ => bail!("{:.200}", text.trim_end().escape_debug().to_string()),
        };
        let id = &console.cluster;
        ensure!(
            id.len() == ID_DIGITS && u64::from_str_radix(id, 16).is_ok(),
            "this is not a node of Coterie"
        );
        ensure!(self.cluster.as_ref().is_none_or(|it| it == id), "it belongs to another cluster");
        ensure!(console.may_write || !has_token, WRONG_TOKEN);
        Ok(console)
    }

    /// Describes the cluster of these endpoints.
    ///
    /// # Errors
    /// If none of the endpoints answers, they belong to different clusters, or the token is refused.
    pub(crate) fn discover(&self, urls: &[String]) -> anyhow::Result<Discovered> {
        let Survey { mut endpoints, failures } = self.ask_all(urls);
        endpoints.sort_by_key(|endpoint| endpoint.commit_index);
        ensure!(
            endpoints.windows(2).all(|pair| pair[0].console.cluster == pair[1].console.cluster),
            "the endpoints belong to different clusters"
        );
        let best = endpoints.last().ok_or(NoEndpoint(failures))?;
        let told = |it: &NodeUrl| Some((it.id, access::resolve(&it.url).ok()?));
        let addresses = Addresses {
            given: endpoints.iter().map(|it| (it.console.node, it.address)).collect(),
            told: best.console.nodes.iter().filter_map(told).collect(),
        };
        let mut description = self.describe(best)?;
        let others = description.node_numbers().map(|node| addresses.of(node));
        let keys = self.find_keys([best.address].into_iter().chain(others), &description.id)?;
        if let Some(keys) = &keys {
            description.has_keys = true;
            description.services = Services::Both;
            description.founders = keys.keyring.size() as u16;
            description.invited = description.nodes.clone();
        }
        Ok(Discovered { description, addresses, keys })
    }

    /// Asks all endpoints at once, because one may be a node that was removed, has not joined yet, or is gone
    /// for good.
    fn ask_all(&self, urls: &[String]) -> Survey {
        let (sender, answers) = mpsc::channel();
        for url in urls.iter().cloned() {
            let sender = sender.clone();
            let probe = self.clone();
            // Nobody waits for the thread of an endpoint that is silent.
            std::thread::spawn(move || sender.send(probe.ask(&url).context(url)).is_ok());
        }
        drop(sender);
        let mut found = Vec::new();
        let mut failures = String::new();
        while let Ok(answer) =
            answers.recv_timeout(if found.is_empty() { Duration::MAX } else { GRACE })
        {
            match answer {
                Ok(endpoint) => found.push(endpoint),
                Err(error) => failures += &format!("\n  {error:#}"),
            }
        }
        Survey { endpoints: found, failures }
    }

    fn ask(&self, url: &str) -> anyhow::Result<Endpoint> {
        let address = access::resolve(url)?;
        let console = self.console(address)?;
        let commit_index = self.page(address, "/v1/raft/status")?["commit_index"].as_u64();
        Ok(Endpoint { address, console, commit_index })
    }

    fn describe(
        &self,
        Endpoint { address, console, .. }: &Endpoint,
    ) -> anyhow::Result<Description> {
        let rows: Vec<Member> = serde_json::from_value(self.page(*address, "/v1/raft/nodes")?)?;
        let is_member = |row: &&Member| row.membership.as_deref() != Some("retired");
        let mut nodes = BTreeSet::from_iter(rows.iter().filter(is_member).map(|row| row.id));
        if nodes.is_empty() {
            nodes.insert(console.node);
        }
        let highest = rows.iter().map(|row| row.id).fold(console.node, u16::max);
        Ok(Description {
            id: console.cluster.clone(),
            founders: nodes.len() as u16,
            nodes,
            next_node: highest.saturating_add(1),
            http: console.http,
            services: Services::Raft,
            // Verifiers that only know fixed replicas are older than routed networks.
            ledger_members: if console.is_routed {
                LedgerMembers::Dynamic
            } else {
                LedgerMembers::Fixed
            },
            image: Path::new("coterie-node").into(),
            ..Description::example("")
        })
    }

    /// The public keys of the ledger's founders, from the first node that has them.
    fn find_keys(
        &self,
        mut nodes: impl Iterator<Item = SocketAddr>,
        cluster: &str,
    ) -> anyhow::Result<Option<Keys>> {
        let Some(mut page) = nodes.find_map(|it| self.page(it, "/v1/ledger/keys").ok()) else {
            return Ok(None);
        };
        Keys::of_members(cluster, &serde_json::from_value(page["members"].take())?).map(Some)
    }
}
