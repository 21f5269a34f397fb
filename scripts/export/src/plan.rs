//! Everything that the files for the hosts say, whichever tool reads them.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use api::description::{Description, Machine, Net};
use api::folder::Folder;
use launcher::creation::hosts::Host;
use launcher::disks::{self, Format};
use launcher::machines::machine;
use launcher::settings::append;
use launcher::state::upgrade_record::HOLD_KEY;
use launcher::{Local, network};
use node::{Collector, Settings};

use super::layout::{self, Layout};

/// The name of the image in the folders of an export, and on the hosts.
pub(super) const IMAGE: &str = "coterie-node";
/// The outer IPv4, UDP and VXLAN headers, and the inner Ethernet header.
const VXLAN_BYTES: u16 = 50;

/// A cluster on its hosts.
pub(super) struct Plan {
    /// The cluster, with the paths that it has on the hosts.
    pub(super) cluster: Description,
    /// The folder on this computer that has the cluster's secrets until the export is committed.
    pub(super) secrets: Folder,
    pub(super) layout: Layout,
    pub(super) nodes: Vec<Node>,
    /// The MTU of the cluster's network.
    pub(super) mtu: u16,
}

/// One machine.
pub(super) struct Node {
    pub(super) id: u16,
    /// The name of its domain, unit, job or virtual machine.
    pub(super) name: String,
    pub(super) host: Host,
    /// Where clients reach the node.
    pub(super) address: Ipv4Addr,
    /// The node's kernel command line.
    pub(super) settings: String,
}

/// A file for a tool.
pub(super) struct File {
    pub(super) name: String,
    pub(super) content: Vec<u8>,
    pub(super) mode: u32,
}

impl File {
    pub(super) fn text(name: String, text: String) -> File {
        File { name, content: text.into_bytes(), mode: super::files::READABLE }
    }
}

impl Plan {
    /// `knows` tells whether the image has a setting. The image of `cluster` is that on this machine.
    ///
    /// # Errors
    /// If a node would refuse to boot, or the cluster needs something that only `up` provides.
    pub(super) fn new(
        secrets: Folder,
        cluster: &Description,
        layout: Layout,
        knows: impl Fn(&str) -> bool,
    ) -> anyhow::Result<Plan> {
        check(cluster, &layout)?;
        ensure!(
            knows("coterie.mtu"),
            "the image is too old to be exported; use --upgrade, or --image with a newer one"
        );
        let between_hosts = layout.options.mtu.unwrap_or(Settings::MTU_MAX);
        let least = Settings::MTU_MIN + VXLAN_BYTES;
        ensure!(between_hosts >= least, "the MTU between the hosts must be {least} or more");
        let mtu = (between_hosts - VXLAN_BYTES).min(Settings::MTU_MAX);
        let mut common = vec![format!("coterie.mtu={mtu}")];
        let urls = layout.options.client_net.filter(|_| knows("coterie.urls"));
        common.extend(urls.map(|net| format!("coterie.urls={}", net.urls())));
        let dns = cluster.dns.filter(|_| knows("coterie.dns"));
        common.extend(dns.map(|server| format!("coterie.dns={server}")));
        if layout.is_upgraded && knows(HOLD_KEY) {
            common.push(format!("{HOLD_KEY}=hold"));
        }
        // Unlike a microvm, q35 has a real-time clock, and nobody tells these nodes the time of their launch.
        let cluster = Description { net: Net::Bridge, machine: Machine::Q35, ..cluster.clone() };
        let mut plan = Plan { cluster, secrets, layout, nodes: Vec::new(), mtu };
        plan.nodes = plan
            .cluster
            .node_numbers()
            .map(|id| plan.node(id, &common))
            .collect::<Result<_, _>>()?;
        plan.cluster.image = plan.folder().join(IMAGE);
        Ok(plan)
    }

    fn node(&self, id: u16, common: &[String]) -> anyhow::Result<Node> {
        layout::check_number(id)?;
        let placement =
            self.layout.placements.get(&id).with_context(|| format!("node {id} has no host"))?;
        let host = self.layout.host(&placement.host)?.clone();
        let address = self.address(id)?;
        let mut own = common.to_vec();
        own.extend(
            self.layout
                .options
                .client_net
                .map(|net| format!("coterie.outside={}", net.with(address))),
        );
        let append = merged(&append::of_node(&self.cluster.append, id), &host, own);
        let contact = self.cluster.node_numbers().find(|other| *other != id);
        // Disks are formatted here, so that no start can ever mistake a lost disk for a new one.
        let cluster = Description { append, ..self.cluster.clone() };
        let settings = machine::settings(
            &Local::new(self.secrets.clone(), cluster),
            id,
            Format::Forbidden,
            contact,
        );
        let parsed =
            Settings::parse(&settings).with_context(|| format!("node {id} would not boot"))?;
        ensure!(
            !parsed.may_format,
            "coterie.format=yes would let a node vote after it has lost its disk; omit it"
        );
        Ok(Node { id, name: format!("{}-node-{id}", self.name()), host, address, settings })
    }

    fn address(&self, id: u16) -> anyhow::Result<Ipv4Addr> {
        match self.layout.options.client_net {
            Some(net) => net.address(id).with_context(|| {
                format!(
                    "--client-net has no address for node {id}: it is outside, or the gateway's"
                )
            }),
            None => network::station(id).map(|it| it.ip).context("a node has the number 0"),
        }
    }

    /// What the names of domains, units and jobs begin with.
    pub(super) fn name(&self) -> String {
        format!("coterie-{}", self.cluster.name)
    }

    /// The folder of the cluster on each host. It has the layout of the folder of a local cluster.
    pub(super) fn folder(&self) -> PathBuf {
        Path::new("/var/lib/coterie").join(&self.cluster.name)
    }

    /// The path of a file in that folder, or of another file on the host.
    pub(super) fn path(&self, file: impl AsRef<Path>) -> String {
        let path: PathBuf = self.folder().join(file).components().collect();
        path.to_string_lossy().into_owned()
    }

    pub(super) fn disk(&self, node: u16) -> String {
        self.path(disks::file_of(&self.cluster, node).as_seen_inside())
    }

    /// The 24 bits, in hexadecimal, that tell the cluster's tunnels and devices from those of others.
    pub(super) fn network_id(&self) -> String {
        self.cluster.id.chars().take(6).collect()
    }

    /// The name of the bridge on each host. Those of its ports begin with it, and fit in 15 characters.
    pub(super) fn bridge(&self) -> String {
        format!("cot{}", self.network_id())
    }

    /// The TAP device of a node's NIC on a network.
    pub(super) fn tap(&self, network: u8, node: u16) -> String {
        format!("{}{}{node}", self.bridge(), if network == network::CLUSTER { 'n' } else { 'c' })
    }

    /// The networks on which each node has a NIC, with their bridges.
    pub(super) fn networks(&self) -> Vec<(u8, String)> {
        let clients =
            self.layout.options.client_bridge.clone().map(|name| (network::CLIENTS, name));
        [(network::CLUSTER, self.bridge())].into_iter().chain(clients).collect()
    }

    /// The command that runs a node until it ends, for tools that start processes.
    pub(super) fn command(&self, node: &Node) -> Vec<String> {
        let cluster = &self.cluster;
        let id = node.id;
        let mut words = vec![self.path("host"), "run".into(), id.to_string()];
        words.extend(["qemu-system-x86_64", "-name", &node.name].map(String::from));
        words.extend(machine::board(cluster, &cluster.image, machine::Ram::Private));
        // The script connects this descriptor to its output, so the tool keeps and limits the node's log.
        words.extend(["-add-fd", "fd=3,set=1"].map(String::from));
        words.extend(machine::serial_port(id, Path::new("/dev/fdset/1")));
        words.extend(machine::boot(cluster, id, &node.settings));
        for (network, _) in self.networks() {
            // Without a virtio header there are no offloads, which Open vSwitch lacks in user space.
            let netdev = format!("net{network}");
            let tap = self.tap(network, id);
            words.push("-netdev".into());
            words
                .push(format!("tap,id={netdev},ifname={tap},script=no,downscript=no,vnet_hdr=off"));
            let [option, device] = machine::nic(cluster, &netdev, network, id);
            words.extend([option, format!("{device},rx_queue_size={}", self.ring_size())]);
        }
        words.extend(machine::drive(cluster, id));
        words.extend(machine::entropy(cluster));
        words
    }

    /// The size of the NICs' receive rings. QEMU fixes that of the others.
    pub(super) fn ring_size(&self) -> u16 {
        self.cluster.ring_size.max(machine::RING_SIZE_MIN_QEMU)
    }
}

/// The words of a command with one option in each line. They may be in quotes.
pub(super) fn lines(words: &[String], separator: &str) -> Vec<String> {
    let lines = words.chunk_by(|_, next| !next.trim_start_matches('"').starts_with('-'));
    lines.map(|line| line.join(separator)).collect()
}

/// The user's settings of a node, with the labels of its host and `own`. The user's win.
fn merged(words: &str, host: &Host, mut own: Vec<String>) -> String {
    const LABELS: &str = "coterie.labels=";
    let (labels, words): (Vec<_>, Vec<_>) =
        words.split_whitespace().partition(|it| it.starts_with(LABELS));
    let mut labels: Vec<String> =
        labels.iter().flat_map(|word| word[LABELS.len()..].split(',')).map(String::from).collect();
    let has = |labels: &[String], key: &str| labels.iter().any(|label| label.starts_with(key));
    if !has(&labels, "host:") {
        labels.push(format!("host:{}", host.label()));
    }
    let has_zone =
        has(&labels, "zone:") || words.iter().any(|word| word.starts_with("coterie.zone="));
    if let Some(zone) = host.zone.as_ref().filter(|_| !has_zone) {
        labels.push(format!("zone:{zone}"));
        // The mesh does not look at labels.
        own.push(format!("coterie.zone={zone}"));
    }
    own.retain(|own| words.iter().all(|word| word.split('=').next() != own.split('=').next()));
    own.push(format!("{LABELS}{}", labels.join(",")));
    own.extend(words.into_iter().map(String::from));
    own.join(" ")
}

fn check(cluster: &Description, layout: &Layout) -> anyhow::Result<()> {
    let options = &layout.options;
    ensure!(
        options.client_bridge.is_some() == options.client_net.is_some(),
        "--client-bridge and --client-net need each other"
    );
    ensure!(options.client_bridge.as_deref().is_none_or(is_device), DEVICE_RULE);
    let disk_dir = cluster.disk_dir.as_ref().map_or(Some(""), |folder| folder.to_str());
    ensure!(
        disk_dir.is_some_and(|folder| !folder.contains(char::is_control)),
        "--disk-dir must be text without control characters"
    );
    check_reach(cluster)
}

/// What [`is_device`] checks.
pub(super) const DEVICE_RULE: &str =
    "the name of a bridge has 1 to 15 letters, digits, '-', '_' and '.'";

pub(super) fn is_device(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    name.len() <= 15 && name.starts_with(char::is_alphanumeric) && name.bytes().all(is_plain)
}

/// Checks that the nodes need nothing on this computer.
pub(super) fn check_reach(cluster: &Description) -> anyhow::Result<()> {
    let collector = cluster.otlp.as_deref().and_then(Collector::parse);
    ensure!(
        !collector.is_some_and(|collector| collector.is_on_host()),
        "exported nodes cannot reach a collector on 127.0.0.1; use --otlp off, or the address that a host \
         has on their network: --otlp http://10.77.0.254:4318 is the first host"
    );
    ensure!(
        !cluster.dns.is_some_and(|server| server.ip().is_loopback()),
        "exported nodes cannot reach a DNS server on 127.0.0.1; give --dns an address that they reach, or \
         use --dns host for none"
    );
    Ok(())
}
