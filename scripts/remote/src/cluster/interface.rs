//! How a remote cluster does what operations need: always through HTTP, and never through a hypervisor.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, anyhow};
use api::cluster::upgrade::{ImageChange, UpgradeRequest};
use api::cluster::{
    Advice, ConsoleLink, DiskFate, DiskHistory, Lack, MachineKind, MachineSize, NotRun, Protocol,
    SHELL_TIMEOUT, ShellAnswer, StoredEntries, TrustChange,
};
use api::description::{DISK_MIB_MAX, DISK_MIB_MIN, Description, MEMORY_MIB_MAX, MEMORY_MIB_MIN};
use api::folder::{Folder, Lock, Relative};
use api::health::{Health, MachineState, NodeStatus};
use api::transport::{Credentials, LearntAnchors, Reply};
use api::{Cluster, activity, client, status, trust};
use backup::{Device, MasterKey};
use block::SECTOR_BYTES;
use hostkit::file;
use hostkit::progress::Progress;
use tls::Certificate;

use super::Remote;
use super::upgrade::Trials;
use crate::discovery::NOWHERE;
use crate::disk::RemoteDisk;
use crate::{access, log, machine};

/// In the cluster's folder: the latest token that this computer has made.
const TOKEN_FILE: &str = "http-token";

impl Cluster for Remote {
    fn description(&self) -> &Description {
        &self.description
    }

    fn folder(&self) -> &Folder {
        &self.folder
    }

    fn lock(&self) -> anyhow::Result<Lock> {
        self.folder.lock()
    }

    fn command(&self, words: &str) -> String {
        self.folder.state_dir().command(&format!("{} {words}", self.options))
    }

    fn advice(&self, advice: Advice) -> String {
        match advice {
            Advice::StartNodes => "at the hypervisor".into(),
            Advice::NoOtherMember => "no other member answers; start them first".into(),
            Advice::EnlargeLedger => format!(
                "at least double the disks at the hypervisor, and run '{}'",
                self.command("reboot")
            ),
            Advice::EnlargeMemory(mib) => {
                format!("give the machines {mib} MiB of memory at the hypervisor")
            }
            Advice::EnlargeDisks(mib) => format!(
                "enlarge the disks to {mib} MiB at the hypervisor, and run '{}'",
                self.command("reboot")
            ),
            Advice::FreeLedgerMembers => {
                "add a node where the cluster was created, with --ledger-members dynamic".into()
            }
            Advice::AddNode => self.command("export TOOL DIR --node ADDRESS"),
            Advice::RecoverFrom(_) => self.command("recover --output FILE"),
            Advice::NoEtcdPort => {
                "the ports of the nodes are forwarded; name the etcd port of one with --to".into()
            }
        }
    }

    fn machine_kind(&self) -> MachineKind {
        MachineKind::default()
    }

    fn machine_size(&self) -> anyhow::Result<MachineSize> {
        let node = self.nodes().find(|node| self.is_running(*node)).context("no node answers")?;
        let machine = machine::of(self, node)?;
        let disk_mib = machine::to_mib(machine.disk_sectors.saturating_mul(SECTOR_BYTES as u64));
        Ok(MachineSize {
            memory_mib: machine.memory_mib().clamp(MEMORY_MIB_MIN, MEMORY_MIB_MAX),
            disk_mib: disk_mib.clamp(DISK_MIB_MIN, DISK_MIB_MAX),
        })
    }

    fn notices(&self) -> Vec<String> {
        Vec::new()
    }

    fn http(&self, node: u16) -> SocketAddr {
        self.addresses().of(node)
    }

    fn address(&self, node: u16, protocol: Protocol) -> Option<SocketAddr> {
        let http = self.http(node);
        let port = match protocol {
            Protocol::Http => return (http != NOWHERE).then_some(http),
            Protocol::Redis => node::RESP_PORT,
            Protocol::Etcd => node::ETCD_PORT,
            Protocol::Mesh => mesh::MESH_PORT,
            Protocol::Dns => dns::PORT,
        };
        // The other ports are unknown if something forwards the HTTP port.
        (http.port() == node::HTTP_PORT).then(|| SocketAddr::new(http.ip(), port))
    }

    fn look_for(&self, node: u16, candidates: &[SocketAddr]) {
        let told = || {
            let mut others = self.nodes().filter(|other| *other != node);
            others.find_map(|other| self.console_at(self.http(other)).ok())?.address_of(node)
        };
        let is_there =
            |address: &SocketAddr| *address != self.http(node) && self.is_at(node, *address);
        if let Some(address) =
            candidates.iter().copied().find(is_there).or_else(|| told().filter(is_there))
        {
            self.addresses().given.insert(node, address);
        }
    }

    fn record_addresses(&self) -> anyhow::Result<()> {
        self.update_context(|access| access.endpoints = self.endpoints())
    }

    fn ports_to_allow(&self, _: &BTreeSet<u16>) -> BTreeSet<u16> {
        BTreeSet::new()
    }

    fn console_link(&self, running: &[NodeStatus]) -> anyhow::Result<ConsoleLink> {
        let fragment = self.access.token.as_ref().map(|token| format!("#token={token}"));
        let url = format!("http://{}/{}", self.http(running[0].node), fragment.unwrap_or_default());
        Ok(ConsoleLink { url, token_file: None })
    }

    fn credentials(&self) -> Credentials {
        let Credentials { token, anchors } = self.access.credentials();
        Credentials { token, anchors: self.learnt.with(anchors) }
    }

    fn store_token(&self, token: &str) -> anyhow::Result<PathBuf> {
        let path = self.folder.join(TOKEN_FILE);
        file::replace(&path, format!("{token}\n").as_bytes(), file::PRIVATE)?;
        self.update_context(|access| access.token = Some(token.into()))?;
        Ok(path)
    }

    fn learnt_anchors(&self) -> &LearntAnchors {
        &self.learnt
    }

    fn anchors_out_of_band(&self) -> anyhow::Result<Vec<Certificate>> {
        Ok(self.master_key()?.as_ref().map(trust::first_anchors).unwrap_or_default())
    }

    fn renew_trust(&self) -> anyhow::Result<bool> {
        anyhow::bail!(access::NO_AUTHORITY)
    }

    /// A context keeps its authority when the cluster is unlocked, because the network is not trusted.
    fn record_trust(&self, change: TrustChange<'_>) -> anyhow::Result<()> {
        match change {
            TrustChange::Unlocked => Ok(()),
            TrustChange::Locked(anchors)
            | TrustChange::Rotated(anchors)
            | TrustChange::KeyRetired { anchors, .. } => {
                self.learnt.add(anchors);
                self.update_context(|access| access.ca = Some(trust::to_pem(anchors)))
            }
        }
    }

    fn remembers_trust(&self) -> bool {
        self.context.is_some() || !self.access.credentials().anchors.is_empty()
    }

    fn master_key(&self) -> anyhow::Result<Option<MasterKey>> {
        Ok(self.access.key.as_deref().and_then(MasterKey::parse))
    }

    fn store_master_key(&self, key: &MasterKey) -> anyhow::Result<()> {
        self.update_context(|access| access.key = Some(key.to_text()))
    }

    fn gets_link_key_at_start(&self, _: u16) -> bool {
        false
    }

    /// A node keeps the key on its own disk.
    fn store_link_key(&self, _: u16, _: &[u8]) -> anyhow::Result<()> {
        Ok(())
    }

    fn is_running(&self, node: u16) -> bool {
        self.is_at(node, self.http(node))
    }

    fn statuses(&self, nodes: &[u16]) -> Vec<NodeStatus> {
        status::at_once(nodes.iter().copied(), |node| {
            let status = status::ask(self, node);
            let health = match status.health.name.as_str() {
                "unreachable" => status.health,
                _ if status.raft.is_none() || self.is_running(node) => return status,
                _ => Health::new("unreachable", "another machine answers at its address"),
            };
            NodeStatus::silent(node, MachineState::Unknown, health)
        })
    }

    /// Only the HTTP port of a node need be reachable, so this reads a key through that. A user who may not
    /// read the key asks for the authority, which a node tells everybody once it has caught up.
    fn serves(&self, node: u16, timeout: Duration) -> bool {
        let status = |path| {
            client::request(self, self.http(node), path, None, timeout).map(|it| it.status).ok()
        };
        match status("/v1/kv/coterie:ready") {
            // A node without a link key has no authority, and says so only after the read.
            Some(403) => matches!(status("/v1/security/ca"), Some(200 | 409)),
            status => matches!(status, Some(200 | 404)),
        }
    }

    fn check_not_paused(&self, _: u16) -> anyhow::Result<()> {
        Ok(())
    }

    fn run(&self, node: u16, command: &str) -> anyhow::Result<ShellAnswer> {
        if !self.is_running(node) {
            return Err(anyhow!("node {node} does not answer").context(NotRun));
        }
        let request =
            self.agent(SHELL_TIMEOUT).post(format!("http://{}/v1/shell", self.http(node)));
        let Reply { status, text } =
            Reply::read(request.send(command)).context("the outcome of the command is unknown")?;
        match status {
            200 => Ok(ShellAnswer { output: text, status: 0 }),
            400 => Ok(ShellAnswer { output: text, status: 1 }),
            401 | 403 if self.access.token.is_none() => {
                Err(anyhow!(access::NO_TOKEN).context(NotRun))
            }
            401 | 403 => Err(anyhow!("{}", text.trim_end()).context(NotRun)),
            _ => Err(anyhow!("{}", text.trim_end())),
        }
    }

    /// The node may restart before its answer has arrived, so only a request that was not run is an error.
    fn restart(&self, node: u16) -> anyhow::Result<()> {
        match self.run(node, "reboot") {
            Err(error) if error.is::<NotRun>() => Err(error),
            Ok(answer) if !answer.is_success() => Err(anyhow!("{}", answer.output.trim_end())),
            _ => Ok(()),
        }
    }

    fn print_log(&self, node: u16, follow: bool) -> anyhow::Result<()> {
        log::print(self, node, follow)
    }

    fn read_disk(&self, node: u16) -> anyhow::Result<Box<dyn Device>> {
        activity::announce(&format!("reading the disk of node {node}"));
        Ok(Box::new(RemoteDisk::open(self, node)?))
    }

    fn seize_disks(&self) -> anyhow::Result<BTreeMap<u16, Box<dyn Device>>> {
        let all_run = || {
            let save = self.advice(Advice::RecoverFrom(0));
            format!(
                "every member must be running. Rebuild a lost machine from its files, or move the data to \
                 new machines with '{save}'"
            )
        };
        self.nodes()
            .try_for_each(|node| machine::of(self, node).map(drop))
            .with_context(all_run)?;
        let seize = |node| {
            machine::post::<machine::Machine>(self, node, "disk/seize", &[])?;
            Ok((node, Box::new(RemoteDisk::open(self, node)?) as Box<dyn Device>))
        };
        self.nodes().map(seize).collect()
    }

    fn is_disk_lost(&self, _: u16) -> bool {
        false
    }

    fn disk_history(&self, _: u16) -> DiskHistory {
        DiskHistory::default()
    }

    fn stored_entries(&self, node: u16, _: &mut Progress) -> StoredEntries {
        let stored = self.is_running(node).then(|| client::stored_entries(self, node));
        stored.flatten().unwrap_or_default()
    }

    fn check_removable(&self, _: u16) -> anyhow::Result<()> {
        Ok(())
    }

    fn deletes_disk_of(&self, _: u16) -> anyhow::Result<bool> {
        Ok(false)
    }

    fn stop_joining(&self, _: u16) -> anyhow::Result<bool> {
        Ok(false)
    }

    /// Switches the node off if it answers, and says what the user may do with its machine.
    fn retire(
        &mut self,
        node: u16,
        _: DiskFate,
        lack: fn(&dyn Cluster, u16) -> Lack,
    ) -> anyhow::Result<String> {
        let advice = match lack(self, node) {
            Lack::Entries(entries) => {
                format!("keep its disk, which has the last copy of the ledger's {entries}")
            }
            Lack::Unknown { are_others_gapless: false, .. } => {
                "keep its disk, which may have the last copy of ledger entries".into()
            }
            Lack::Nothing | Lack::Unknown { .. } => "you may now delete its machine".into(),
        };
        // The others refuse the node in any case.
        let _ = self.run(node, "poweroff");
        self.description.nodes.remove(&node);
        let _ = fs::remove_dir_all(self.folder.join(Relative::node_folder(node)));
        Ok(format!("removed node {node}; {advice}"))
    }

    fn records_removals(&self) -> bool {
        false
    }

    fn begin_upgrade(&self, request: &UpgradeRequest) -> anyhow::Result<Box<dyn ImageChange + '_>> {
        Ok(Box::new(Trials::plan(self, request)?))
    }

    /// The nodes know which image is on trial, so nothing is recorded here.
    fn unfinished_upgrade(&self) -> Option<String> {
        None
    }
}
