//! `export --node`: the files for machines that reach each other by IP, each with one network interface.
//!
//! The folder is only needed until the machines exist. From then on the cluster describes itself, and a
//! further node is prepared by asking it.

mod platforms;

use std::fs;
use std::io::{Write, stdout};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use base::{Host, NodeId};
use base64ct::{Base64, Encoding};
use crypto::{Digest, Signature, VerifyingKey};
use hex::FromHex;
use net::addresses::Attachment;
use serde_json::{Value, json};

use super::{Request, Tool};
use launcher::cluster::master_key::{self, MasterKey};
use launcher::cluster::members::NUMBER_MAX;
use launcher::cluster::remote::{self, Access, contexts};
use launcher::cluster::state::{Description, Folder, Reads};
use launcher::cluster::token::{self, Http};
use launcher::cluster::up::{self, DISK_MIB_DEFAULT, NODES_MAX};
use launcher::cluster::{append, enter, keys, link_keys, status, tracing, trust};
use launcher::{file, interrupt, script};

/// A boot loader with UEFI needs more than the 64 MiB of a local node.
const MEMORY_MIB_DEFAULT: u32 = 256;

/// The options for such machines.
#[derive(Clone, Debug, Default, clap::Args)]
#[group(skip)]
pub(super) struct Options {
    /// A node on an ordinary network: its DNS name or IPv4 address if it has that from DHCP, or else
    /// ADDRESS/PREFIX[,GATEWAY]; repeat it for each
    #[arg(long = "node", value_name = "ADDRESS", value_parser = Address::parse)]
    pub(super) addresses: Vec<Address>,
    /// With --node: the bridge of the hosts (default: vmbr0 for Proxmox, else br0)
    #[arg(long, value_name = "NAME", value_parser = parse_bridge)]
    pub(super) bridge: Option<String>,
    /// With --node: do not lock the new cluster, so that Redis clients need neither TLS nor a user
    #[arg(long = "open", conflicts_with = "is_secure")]
    pub(super) is_open: bool,
    /// With --node: the cluster's master key, or that of a backup for it (default: that of the context, or a
    /// new one)
    #[arg(long, value_name = "FILE", value_parser = launcher::arguments::absolute_path())]
    pub(super) key: Option<PathBuf>,
}

fn parse_bridge(text: &str) -> Result<String, &'static str> {
    super::plan::is_device(text).then(|| text.into()).ok_or(super::plan::DEVICE_RULE)
}

/// A value of `--node`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Address {
    /// Where the others find it.
    host: String,
    /// The value of `coterie.network`.
    network: String,
}

impl Address {
    fn parse(text: &str) -> Result<Address, &'static str> {
        let (host, network) = match Attachment::parse(text) {
            Some(attachment) => (attachment.address.to_string(), text),
            None => (text.to_ascii_lowercase(), "dhcp"),
        };
        Host::parse(&host)
            .ok_or("expected a DNS name, an IPv4 address, or ADDRESS/PREFIX[,GATEWAY]")?;
        Ok(Address { host, network: network.into() })
    }
}

/// A new node.
struct Node {
    id: u16,
    /// The name of its machine.
    name: String,
    /// It is the same for every export, so that a DHCP server can be told about it first.
    mac: String,
    address: Address,
    user_data: String,
}

/// New nodes of a cluster, which may be new as well.
struct Plan<'a> {
    request: &'a Request,
    cluster: Description,
    token: String,
    /// New nodes of a cluster without encrypted links get no keys.
    key: Option<MasterKey>,
    is_locked: bool,
    /// The members that new nodes know at their first start, with their hosts.
    members: Vec<(u16, String)>,
    nodes: Vec<Node>,
}

/// Writes the files of a new cluster, or those of new nodes for the remote one.
pub(super) fn run(selected: &Folder, request: &Request) -> anyhow::Result<()> {
    check(request)?;
    let folder = launcher::cluster::absolute(&request.folder)?;
    let is_new = !folder.exists();
    file::create_private_folder(&folder).with_context(|| format!("{}", folder.display()))?;
    let _lock = super::lock(&folder)?;
    let before = entries(&folder)?;
    let plan = write(selected, &folder, request, before.is_empty()).inspect_err(|_| {
        // No machine has any of them yet.
        for path in entries(&folder).into_iter().flatten().filter(|path| !before.contains(path)) {
            let _ = fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path));
        }
        let _ = is_new.then(|| fs::remove_dir(&folder));
    })?;
    let text =
        if request.is_json { format!("{}\n", plan.to_json(&folder)) } else { plan.to_text() };
    Ok(write!(stdout(), "{text}")?)
}

fn entries(folder: &Path) -> std::io::Result<Vec<PathBuf>> {
    fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect()
}

fn check(request: &Request) -> anyhow::Result<()> {
    let (addresses, options, changes) =
        (&request.machines.addresses, &request.options, &request.changes);
    ensure!(
        request.tool.takes_addresses(),
        "--node is for proxmox, libvirt, firecracker and cloud"
    );
    ensure!(!addresses.is_empty(), "name the address of each node with --node");
    let changes_hosts =
        changes.moves || changes.upgrades || changes.add.len() + changes.remove.len() > 0;
    ensure!(
        options.export == super::Options::default() && !changes_hosts,
        "--host and the options that go with it are for another kind of export than --node"
    );
    ensure!(
        options.nodes.is_none_or(|it| usize::from(it) == addresses.len()),
        "--nodes differs from the number of --node"
    );
    let repeated = addresses
        .iter()
        .enumerate()
        .find(|(at, it)| addresses[..*at].iter().any(|other| other.host == it.host));
    repeated.map_or(Ok(()), |(_, it)| anyhow::bail!("two nodes have the address {}", it.host))
}

fn write<'a>(
    selected: &Folder,
    folder: &Path,
    request: &'a Request,
    is_empty: bool,
) -> anyhow::Result<Plan<'a>> {
    let mut plan = match remote::current() {
        Some(_) => Plan::joining(enter(selected)?, folder, request)?,
        None => {
            ensure!(
                is_empty,
                "{} is not empty; name a new folder, or add nodes to a running cluster with --context NAME",
                folder.display()
            );
            Plan::founding(selected, folder, request)?
        }
    };
    let writer = platforms::Writer::new(request, folder)?;
    interrupt::watch()?;
    for (id, address) in (plan.cluster.next_node..).zip(&request.machines.addresses) {
        let node = plan.node(id, address, folder)?;
        writer.write(&node, &folder.join(format!("node-{id}")))?;
        plan.nodes.push(node);
    }
    // Without a context, the name of a remote cluster is its ID.
    let known = contexts::find(&plan.cluster.name)?;
    if known.is_some() || remote::current().is_none() {
        let new = || Access { cluster: Some(plan.cluster.id.clone()), ..Access::default() };
        let mut access = Access { token: Some(plan.token.clone()), ..known.unwrap_or_else(new) };
        access.key = plan.key.as_ref().map(MasterKey::to_text).or(access.key);
        if remote::current().is_none() && plan.is_locked {
            access.ca = plan.key.as_ref().map(|key| trust::to_pem(&trust::first_anchors(key)));
        }
        let urls = plan.nodes.iter().map(|node| format!("http://{}", node.address.host));
        access.endpoints.extend(Vec::from_iter(urls.filter(|url| !access.endpoints.contains(url))));
        contexts::save(&plan.cluster.name, &access)?;
    }
    Ok(plan)
}

/// The master key of a running cluster, if its links are encrypted, and whether it is locked.
fn key_of_running(
    cluster: &Description,
    folder: &Path,
    request: &Request,
) -> anyhow::Result<(Option<MasterKey>, bool)> {
    let reports = Vec::from_iter(status::of(cluster).into_iter().filter_map(|it| it.raft));
    if !reports.iter().any(|it| it["links"] == "encrypted") {
        return Ok((None, false));
    }
    // The copy in the folder may be older than that of the context.
    let given = request.machines.key.as_deref();
    let own = || master_key::read(&folder.join(master_key::FILE)).ok();
    let key = master_key::current(given)?.or_else(own).context(
        "new nodes need the cluster's master key; name keys/master of its first export with --key",
    )?;
    master_key::check(cluster, &key)?;
    Ok((Some(key), reports.iter().any(|it| it["clients"] == "locked")))
}

impl<'a> Plan<'a> {
    /// A new cluster. It is named like its folder, unless it is given a name.
    fn founding(
        selected: &Folder,
        folder: &Path,
        request: &'a Request,
    ) -> anyhow::Result<Plan<'a>> {
        let like_folder =
            folder.file_name().and_then(|it| Folder::within(folder, it.to_str()?).ok());
        let named = like_folder
            .as_ref()
            .filter(|_| selected.name() == script::DEFAULT_CLUSTER)
            .unwrap_or(selected);
        contexts::check_vacant(named.name(), None)?;
        let addresses = &request.machines.addresses;
        let founders = up::check_nodes(addresses.len().try_into().unwrap_or(u16::MAX))
            .map_err(anyhow::Error::msg)?;
        let cluster = Description {
            id: up::random_id()?,
            next_node: 1,
            has_keys: up::has_ledger(request.options.services.unwrap_or_default(), founders)?,
            http: Http::Token,
            ..Description::example(named.name())
        };
        if cluster.has_keys {
            keys::make(folder, &cluster.id, founders)?;
        }
        token::ensure(folder)?;
        let members = (1..).zip(addresses.iter().map(|it| it.host.clone())).collect();
        let token = token::read(folder).context("the token cannot be read")?;
        if let Some(path) = &request.machines.key {
            master_key::install(folder, &master_key::read(path)?)?;
        }
        let is_locked = !request.machines.is_open && request.options.is_secure != Some(false);
        let key = Some(master_key::ensure(folder)?);
        Ok(Plan { request, cluster, token, key, is_locked, members, nodes: Vec::new() })
    }

    /// Further nodes. Their numbers follow those of the cluster, and those of the folder, which may not have
    /// joined yet.
    fn joining(
        mut cluster: Description,
        folder: &Path,
        request: &'a Request,
    ) -> anyhow::Result<Plan<'a>> {
        let token = token::current().context(remote::NO_TOKEN)?;
        let members = remote::hosts(&cluster)?;
        let number =
            |path: PathBuf| path.file_name()?.to_str()?.strip_prefix("node-")?.parse::<u8>().ok();
        let numbers = entries(folder)?.into_iter().filter_map(number);
        cluster.next_node = numbers.map(|it| u16::from(it) + 1).fold(cluster.next_node, u16::max);
        let count = request.machines.addresses.len();
        ensure!(
            cluster.nodes.len() + count <= NODES_MAX.into(),
            "a cluster can have up to {NODES_MAX} nodes"
        );
        ensure!(
            usize::from(cluster.next_node) + count <= usize::from(NUMBER_MAX) + 1,
            "all {NUMBER_MAX} node numbers have been used; numbers are never reused"
        );
        let own = keys::read_public(&keys::public_path(folder)).ok();
        ensure!(
            own.is_none_or(|it| it.cluster.to_string() == cluster.id),
            "{} belongs to another cluster",
            folder.display()
        );
        let (key, is_locked) = key_of_running(&cluster, folder, request)?;
        Ok(Plan { request, cluster, token, key, is_locked, members, nodes: Vec::new() })
    }

    fn node(&self, id: u16, address: &Address, folder: &Path) -> anyhow::Result<Node> {
        let name = format!("coterie-{}-{id}", self.cluster.name.replace('_', "-"));
        let settings = self.settings(id, address)?;
        node::Settings::parse(&settings.join(" "))
            .with_context(|| format!("node {id} would not boot"))?;
        let mut user_data =
            format!("# {name}. Only one machine may ever run with these settings.\n");
        user_data.extend(settings.iter().map(|setting| format!("{setting}\n")));
        if self.cluster.has_keys {
            if remote::current().is_some() {
                self.invite(id, folder)?;
            }
            let keys = Base64::encode_string(&fs::read(keys::path(folder, id))?);
            user_data += &format!("{}={keys}\n", bootdisk::KEYS_SETTING);
        }
        if let Some(key) = &self.key {
            let key = Base64::encode_string(&link_keys::issue(key, &self.cluster, id)?);
            user_data += &format!("{}={key}\n", bootdisk::LINK_KEY_SETTING);
        }
        let bytes = u64::from_str_radix(&self.cluster.id, 16)?.to_be_bytes();
        let mac = [2, bytes[0], bytes[1], bytes[2], bytes[3], id as u8]
            .map(|it| format!("{it:02x}"))
            .join(":");
        Ok(Node { id, name, mac, address: address.clone(), user_data })
    }

    fn settings(&self, id: u16, address: &Address) -> anyhow::Result<Vec<String>> {
        let options = &self.request.options;
        let is_founder = self.members.iter().any(|(member, _)| *member == id);
        let own = (!is_founder).then(|| (id, address.host.clone()));
        let members = Vec::from_iter(
            self.members.iter().chain(&own).map(|(id, host)| format!("{id}@{host}")),
        );
        let mut words = vec![
            format!("coterie.id={id}"),
            format!("coterie.cluster={}", self.cluster.id),
            format!("coterie.{}={}", if is_founder { "peers" } else { "join" }, members.join(",")),
            format!("coterie.network={}", address.network),
            format!("{}={}", token::HASH_SETTING, Digest::of(self.token.as_bytes())),
        ];
        let is_closed = options.http.unwrap_or(self.cluster.http) == Http::Token;
        words.extend(is_closed.then(|| "coterie.http=token".into()));
        words.push(format!("coterie.secure={}", if self.is_locked { "yes" } else { "no" }));
        words.extend((options.reads == Some(Reads::Lease)).then(|| "coterie.reads=lease".into()));
        words.extend(options.dns.and_then(|it| it.0).map(|server| format!("coterie.dns={server}")));
        words.extend(options.ring_size.map(|size| format!("coterie.ring={size}")));
        let traced = tracing::configure(self.cluster.clone(), options)?;
        super::plan::check_reach(&Description {
            dns: options.dns.and_then(|it| it.0),
            ..traced.clone()
        })?;
        let more = tracing::settings(&traced)
            + &append::of_node(options.append.as_deref().unwrap_or_default(), id);
        words.extend(more.split_whitespace().map(String::from));
        Ok(words)
    }

    /// Makes the keys of a node that joins.
    fn invite(&self, id: u16, folder: &Path) -> anyhow::Result<()> {
        let ask = |founder: NodeId, key: &VerifyingKey| {
            let route = format!("ledger/invitation?node={id}&key={}", hex::encode(key.to_bytes()));
            let answer: Value =
                remote::machine::change(&self.cluster, founder.get(), ("POST", &route), &[])
                    .ok()?;
            FromHex::from_hex(answer["signature"].as_str()?).ok().map(Signature)
        };
        let founders = keys::read_public(&keys::public_path(Path::new(".")))?;
        file::create_private_folder(&folder.join("keys"))?;
        file::replace(&keys::public_path(folder), founders.to_toml().as_bytes(), file::SHARED)?;
        keys::invite_with(folder, &founders, id, &ask).context(
            "too few founders of the ledger are running to invite a node; export into the folder of the \
             first export, which has their keys",
        )
    }

    fn to_json(&self, folder: &Path) -> Value {
        let node = |node: &Node| {
            let folder = folder.join(format!("node-{}", node.id));
            json!({
                "id": node.id, "name": node.name, "address": node.address.host, "mac": node.mac,
                "folder": folder.to_string_lossy(),
            })
        };
        let nodes = Vec::from_iter(self.nodes.iter().map(node));
        json!({ "name": self.cluster.name, "id": self.cluster.id, "tool": self.request.tool, "nodes": nodes })
    }

    fn to_text(&self) -> String {
        let (request, name) = (self.request, &self.cluster.name);
        let in_folder = |file: &str| {
            script::escaped(&Path::new(".").join(&request.folder).join(file).to_string_lossy())
        };
        let mut rows = vec![["NODE", "ADDRESS", "MAC", "FILES"].map(String::from)];
        for Node { id, address, mac, .. } in &self.nodes {
            let mac = if request.tool == Tool::Cloud { "any" } else { mac };
            rows.push([
                id.to_string(),
                address.host.clone(),
                mac.into(),
                in_folder(&format!("node-{id}")),
            ]);
        }
        let status = match remote::current() {
            Some(_) => script::on_this_cluster("status"),
            None => script::anywhere(&format!("--context {name} status")),
        };
        format!(
            "exported cluster '{name}' for {}\n\n{}\n{}\nThen see '{status}'.\n\n\
             The files have secrets. {}\n",
            request.tool.name(),
            status::align(&rows),
            platforms::advice(request.tool, &in_folder(platforms::SHARED_DISK)),
            match (self.is_locked, remote::current()) {
                (true, None) => format!(
                    "Keep a copy of {}: backups and new nodes need it.",
                    in_folder(master_key::FILE)
                ),
                (true, Some(_)) => "Delete them once the machines exist.".into(),
                (false, _) => super::not_locked(request.options.http.unwrap_or(self.cluster.http)),
            }
        )
    }
}

impl Request {
    fn memory_mib(&self) -> u32 {
        self.options.memory_mib.unwrap_or(MEMORY_MIB_DEFAULT)
    }

    fn disk_mib(&self) -> u32 {
        self.options.disk_mib.unwrap_or(DISK_MIB_DEFAULT.max(2 * self.memory_mib()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_fixed_or_comes_from_dhcp() {
        let parse = |text| Address::parse(text).map(|it| [it.host, it.network]);
        assert_eq!(parse("A.example").unwrap(), ["a.example", "dhcp"]);
        assert_eq!(parse("192.0.2.1").unwrap(), ["192.0.2.1", "dhcp"]);
        assert_eq!(
            parse("192.0.2.1/32,192.0.2.9").unwrap(),
            ["192.0.2.1", "192.0.2.1/32,192.0.2.9"]
        );
        for text in
            ["", "a b", "a'", "a/24", "192.0.2.1/33", "224.0.0.1", "127.0.0.1/8", "1@a", "a,b"]
        {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
