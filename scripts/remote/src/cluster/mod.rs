//! A remote cluster that has described itself.

mod founding;
mod interface;
mod room;
mod upgrade;

use std::fs;
use std::io::{Write, stdout};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Context, ensure};
use api::description::Description;
use api::folder::{Folder, Relative};
use api::transport::LearntAnchors;
use api::{Cluster, Nodes, keys};
use hostkit::file;
use hostkit::state_dir::StateDir;

use crate::access::{self, Access};
use crate::contexts;
use crate::discovery::{Addresses, Console, Discovered, Member, NOWHERE, Probe};

/// In the state directory: what commands remember about remote clusters, none of which they need to begin.
const FOLDERS: &str = ".remote";

/// The folder in which commands keep the public keys and the old ledgers of the cluster with this identity.
/// It need not exist.
///
/// # Errors
/// If the user has no state directory.
pub fn folder_of(state: &StateDir, cluster: &str) -> anyhow::Result<Folder> {
    Folder::within(state, &state.path()?.join(FOLDERS), cluster)
}

/// A cluster that is reached through the HTTP ports of its nodes. Clones share what they learn.
#[derive(Clone)]
pub struct Remote {
    description: Description,
    folder: Folder,
    /// The options that select the cluster, for commands in messages.
    options: String,
    /// The name of the cluster's context, if that is how it was selected.
    context: Option<String>,
    access: Access,
    addresses: Arc<Mutex<Addresses>>,
    learnt: LearntAnchors,
}

impl Remote {
    pub(crate) fn connect(
        state: &StateDir,
        options: String,
        context: Option<String>,
        access: Access,
    ) -> anyhow::Result<Remote> {
        let is_https = access.endpoints.iter().any(|url| url.starts_with("https://"));
        ensure!(access.ca.is_some() || !is_https, access::NO_AUTHORITY);
        let probe = Probe { credentials: access.credentials(), cluster: access.cluster.clone() };
        let Discovered { mut description, addresses, keys } = probe.discover(&access.endpoints)?;
        description.name = context.as_ref().unwrap_or(&description.id).clone();
        let folder = folder_of(state, &description.id)?;
        for node in description.node_numbers() {
            let path = folder.join(Relative::node_folder(node));
            fs::create_dir_all(&path).with_context(|| format!("{}", path.display()))?;
        }
        if let Some(keys) = keys {
            fs::create_dir_all(folder.join("keys"))?;
            file::replace(
                &keys::public_path(folder.path()),
                keys.to_toml().as_bytes(),
                file::SHARED,
            )?;
        }
        let addresses = Arc::new(Mutex::new(addresses));
        let learnt = LearntAnchors::default();
        let remote = Remote { description, folder, options, context, access, addresses, learnt };
        if remote.access.is_unfounded {
            remote.found_if_ready()?;
        }
        Ok(remote)
    }

    /// The host of each member, at which a new node finds it.
    ///
    /// # Errors
    /// If no node answers, or the nodes are not on a routed network.
    pub fn hosts(&self) -> anyhow::Result<std::collections::BTreeMap<u16, String>> {
        let mut nodes = Nodes::find(self)?;
        let mut get = |path| api::document(nodes.ask(path, None)?);
        ensure!(
            get("/v1/console")?["is_routed"] == true,
            "the nodes of this cluster have a network of their own; add one where they run"
        );
        let rows: Vec<Member> = serde_json::from_value(get("/v1/raft/nodes")?)?;
        let members = rows.into_iter().filter(|row| self.description.nodes.contains(&row.id));
        Ok(members.filter_map(|row| Some((row.id, row.address?))).collect())
    }

    /// `context add`: remembers the cluster with all its nodes.
    ///
    /// # Errors
    /// If the name is that of another cluster.
    pub fn add_context(&self, name: &str) -> anyhow::Result<()> {
        let state = self.folder.state_dir();
        let cluster = Some(self.description.id.clone());
        let mut access = Access { cluster, endpoints: self.endpoints(), ..self.access.clone() };
        let known = contexts::find(state, name)?.unwrap_or_default();
        access.token = access.token.or(known.token);
        access.ca = access.ca.or(known.ca);
        access.key = access.key.or(known.key);
        access.is_unfounded = known.is_unfounded;
        contexts::save(state, name, &access)?;
        let default = contexts::command(state, &format!("use {name}"));
        Ok(writeln!(
            stdout(),
            "added context '{name}'; select it with --context {name}, or with '{default}'"
        )?)
    }

    /// The URLs of all nodes whose addresses are known.
    fn endpoints(&self) -> Vec<String> {
        let mut members = Vec::from_iter(self.nodes().map(|node| self.http(node)));
        let mut endpoints = self.access.endpoints.clone();
        // Names stay names, and nodes that have left are forgotten.
        endpoints.retain(|url| {
            let address = access::resolve(url).ok();
            members.extract_if(.., |it| Some(*it) == address).count() > 0
        });
        members.retain(|address| *address != NOWHERE);
        endpoints.extend(members.iter().map(|address| format!("http://{address}")));
        endpoints
    }

    /// Changes the cluster's context, if it has one.
    fn update_context(&self, change: impl FnOnce(&mut Access)) -> anyhow::Result<()> {
        let Some(name) = &self.context else { return Ok(()) };
        let mut access = contexts::load(self.folder.state_dir(), name)?;
        change(&mut access);
        contexts::save(self.folder.state_dir(), name, &access)
    }

    fn addresses(&self) -> MutexGuard<'_, Addresses> {
        self.addresses.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Asks who is at an address. Fails unless that is a node of this cluster.
    fn console_at(&self, address: SocketAddr) -> anyhow::Result<Console> {
        let cluster = Some(self.description.id.clone());
        Probe { credentials: self.credentials(), cluster }.console(address)
    }

    /// Whether this node, and no other machine, answers at an address.
    fn is_at(&self, node: u16, address: SocketAddr) -> bool {
        self.console_at(address).is_ok_and(|console| console.node == node)
    }
}
