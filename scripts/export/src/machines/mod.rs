//! `export --node`: the files for machines that reach each other by IP, each with one network interface.
//!
//! The folder is only needed until the machines exist. From then on the cluster describes itself, and a
//! further node is prepared by asking it.

mod founding;
mod joining;
mod platforms;

use std::collections::BTreeMap;
use std::fs;
use std::io::{Write, stdout};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use api::description::{Description, Http, Reads, at_least_smallest};
use api::keys;
use backup::MasterKey;
use base::Host;
use base64ct::{Base64, Encoding};
use crypto::Digest;
use hostkit::state_dir::StateDir;
use hostkit::{file, image, interrupt, script, text};
use launcher::creation::DISK_MIB_DEFAULT;
use launcher::machines::memory;
use launcher::secrets::{link_keys, token};
use launcher::settings::{append, tracing};
use net::addresses::Attachment;
use remote::access::Access;
use remote::contexts;
use serde_json::{Value, json};

use super::{Request, Tool};
pub(super) use founding::found;
pub(super) use joining::join;

/// A boot loader with UEFI needs more than 64 MiB.
const MEMORY_MIB_DEFAULT: u32 = 256;
/// The setting that keeps these files from founding the cluster a second time.
const FOUNDING: &str = "coterie.founding";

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
    #[arg(long, value_name = "FILE", value_parser = hostkit::arguments::absolute_path())]
    pub(super) key: Option<PathBuf>,
}

fn parse_bridge(text: &str) -> Result<String, &'static str> {
    super::plan::is_device(text).then(|| text.into()).ok_or(super::plan::DEVICE_RULE)
}

/// A value of `--node`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Address {
    /// Where the other nodes find this one.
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
    /// The name of the node's machine.
    name: String,
    /// The MAC address is the same for every export, so that a DHCP server can be told about it first.
    mac: String,
    address: Address,
    user_data: String,
}

/// New nodes of a cluster, which may be new as well.
struct Plan<'a> {
    state: &'a StateDir,
    request: &'a Request,
    cluster: Description,
    token: String,
    /// New nodes of a cluster without encrypted links get no keys.
    key: Option<MasterKey>,
    is_locked: bool,
    /// The members that new nodes know at their first start, with their hosts.
    members: BTreeMap<u16, String>,
    nodes: Vec<Node>,
}

/// What the user is told to do after an export.
struct NextSteps {
    /// The command that shows the status of the cluster.
    status: String,
    /// What to do with the secrets in the files, if the cluster is locked.
    with_secrets: String,
}

/// Locks the folder of an export, lets `write` fill it, and prints the result. `write` gets the absolute path
/// of the folder. If it fails, the files that it has created are deleted.
fn export<'a>(
    request: &Request,
    next_steps: impl FnOnce(&Plan<'_>) -> NextSteps,
    write: impl FnOnce(&Path) -> anyhow::Result<Plan<'a>>,
) -> anyhow::Result<()> {
    check(request)?;
    if let Some(asked_mib) = request.options.memory_mib {
        memory::announce(asked_mib, request.memory_mib());
    }
    let folder = file::absolute(&request.folder)?;
    let is_new = !folder.exists();
    file::create_private_folder(&folder).with_context(|| format!("{}", folder.display()))?;
    let _lock = super::lock(&folder)?;
    let before = entries(&folder)?;
    let plan = write(&folder).inspect_err(|_| {
        // No machine has any of the new files yet.
        for path in entries(&folder).into_iter().flatten().filter(|path| !before.contains(path)) {
            let _ = fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path));
        }
        if is_new {
            let _ = fs::remove_dir(&folder);
        }
    })?;
    match request.is_json {
        true => writeln!(stdout(), "{}", plan.to_json(&folder))?,
        false => write!(stdout(), "{}", plan.to_text(next_steps(&plan)))?,
    }
    Ok(())
}

fn entries(folder: &Path) -> std::io::Result<Vec<PathBuf>> {
    fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect()
}

fn check(request: &Request) -> anyhow::Result<()> {
    let addresses = &request.machines.addresses;
    let options = &request.options;
    let changes = &request.changes;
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

impl Plan<'_> {
    /// Writes the folders of the new nodes. `invite` gives a node its keys for the ledger if it has none.
    fn write(
        &mut self,
        folder: &Path,
        invite: &dyn Fn(u16) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let writer = platforms::Writer::new(self.state, self.request, folder)?;
        interrupt::watch()?;
        for (id, address) in (self.cluster.next_node..).zip(&self.request.machines.addresses) {
            let node = self.node(id, address, folder, invite)?;
            writer.write(&node, &folder.join(format!("node-{id}")))?;
            self.nodes.push(node);
        }
        Ok(())
    }

    /// Saves the cluster's context, with the secrets and the addresses of the new nodes.
    fn save_context(&self, mut access: Access) -> anyhow::Result<()> {
        access.token = Some(self.token.clone());
        access.key = self.key.as_ref().map(MasterKey::to_text).or(access.key);
        let urls = self.nodes.iter().map(|node| format!("http://{}", node.address.host));
        access.endpoints.extend(Vec::from_iter(urls.filter(|url| !access.endpoints.contains(url))));
        contexts::save(self.state, &self.cluster.name, &access)
    }

    fn node(
        &self,
        id: u16,
        address: &Address,
        folder: &Path,
        invite: &dyn Fn(u16) -> anyhow::Result<()>,
    ) -> anyhow::Result<Node> {
        let name = format!("coterie-{}-{id}", self.cluster.name.replace('_', "-"));
        let settings = self.settings(id, address)?;
        node::Settings::parse(&settings.join(" "))
            .with_context(|| format!("node {id} would not boot"))?;
        let mut user_data =
            format!("# {name}. Only one machine may ever run with these settings.\n");
        user_data.extend(settings.iter().map(|setting| format!("{setting}\n")));
        if self.cluster.has_keys {
            invite(id)?;
            let keys = Base64::encode_string(&fs::read(keys::path(folder, id))?);
            user_data += &format!("{}={keys}\n", bootdisk::KEYS_SETTING);
        }
        if let Some(key) = &self.key {
            let key = Base64::encode_string(&link_keys::issue(key, &self.cluster, id)?);
            user_data += &format!("{}={key}\n", bootdisk::LINK_KEY_SETTING);
        }
        let bytes = self.cluster.cluster_id()?.0.to_be_bytes();
        let mac = [2, bytes[0], bytes[1], bytes[2], bytes[3], id as u8]
            .map(|it| format!("{it:02x}"))
            .join(":");
        Ok(Node { id, name, mac, address: address.clone(), user_data })
    }

    fn settings(&self, id: u16, address: &Address) -> anyhow::Result<Vec<String>> {
        let options = &self.request.options;
        let is_founder = self.members.contains_key(&id);
        let own = (!is_founder).then_some((&id, &address.host));
        let members =
            Vec::from_iter(self.members.iter().chain(own).map(|(id, host)| format!("{id}@{host}")));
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
        words.extend(
            options.shards.filter(|it| *it > 1).map(|count| format!("coterie.shards={count}")),
        );
        let appended = append::of_node(options.append.as_deref().unwrap_or_default(), id);
        if is_founder && !appended.contains(FOUNDING) && self.image_has_setting(FOUNDING)? {
            words.push(format!("{FOUNDING}=command"));
        }
        let traced = options.configure_tracing(self.cluster.clone())?;
        super::plan::check_reach(&Description {
            dns: options.dns.and_then(|it| it.0),
            ..traced.clone()
        })?;
        let more = tracing::settings(&traced) + &appended;
        words.extend(more.split_whitespace().map(String::from));
        Ok(words)
    }

    fn image_has_setting(&self, name: &str) -> anyhow::Result<bool> {
        let image = image::read_bootable(self.state, self.request.options.image.as_deref())?;
        Ok(node::image_has_setting(&image, name))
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

    fn to_text(&self, NextSteps { status, with_secrets }: NextSteps) -> String {
        let request = self.request;
        let name = &self.cluster.name;
        let in_folder = |file: &str| script::explicit_word(&request.folder.join(file));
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
        let with_secrets = match self.is_locked {
            true => with_secrets,
            false => super::not_locked(request.options.http.unwrap_or(self.cluster.http)),
        };
        format!(
            "exported cluster '{name}' for {}\n\n{}\n{}\nThen run '{status}'.\n\n\
             The files have secrets. {with_secrets}\n",
            request.tool.name(),
            text::align(&rows),
            platforms::advice(request.tool, &in_folder(platforms::SHARED_DISK)),
        )
    }
}

impl Request {
    fn memory_mib(&self) -> u32 {
        at_least_smallest(self.options.memory_mib.unwrap_or(MEMORY_MIB_DEFAULT))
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
