//! How a local cluster does what operations need: through its processes, its serial ports and its files.

mod retiring;
mod statuses;
mod upgrade;
mod web_console;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use api::cluster::upgrade::{ImageChange, UpgradeRequest};
use api::cluster::{
    Advice, ConsoleLink, DiskFate, DiskHistory, Lack, MachineKind, MachineSize, Protocol,
    ShellAnswer, StoredEntries, TrustChange,
};
use api::description::{Description, MEMORY_MIB_MAX};
use api::folder::{Folder, Lock};
use api::health::NodeStatus;
use api::transport::{Credentials, LearntAnchors};
use api::{Cluster, client, keys, status, trust};
use backup::audit::audit_disk;
use backup::{Device, MasterKey};
use hostkit::file;
use hostkit::progress::Progress;
use tls::Certificate;

use crate::disks::{self, Problem, starts};
use crate::machines::{launch, memory, paused};
use crate::ports::{etcd_ports, optional};
use crate::secrets::{self, anchors, link_keys, master, token};
use crate::{Local, confinement, console, layout, network, serial_log, state, supervisor};
pub use retiring::forget_node;
pub use web_console::web_console_link;

/// Loads the cluster in a folder, and does the upkeep that every command does.
///
/// # Errors
/// If the cluster does not exist, or its description cannot be read.
pub fn open(folder: &Folder) -> anyhow::Result<Local> {
    let description = state::load(folder)?.with_context(|| {
        let up = folder.command("up");
        format!("cluster '{}' does not exist; create it with '{up}'", folder.name())
    })?;
    let cluster = Local::new(folder.clone(), description);
    confinement::protect(&cluster);
    serial_log::limit_all(&cluster);
    Ok(cluster)
}

impl Cluster for Local {
    fn description(&self) -> &Description {
        &self.description
    }

    fn folder(&self) -> &Folder {
        &self.folder
    }

    fn lock(&self) -> anyhow::Result<Lock> {
        let lock = self.folder.lock()?;
        // Saving an outdated description would undo what the other command has done.
        anyhow::ensure!(
            state::load(&self.folder)?.as_ref() == Some(&self.description),
            "another command has just changed this cluster; retry"
        );
        Ok(lock)
    }

    fn command(&self, words: &str) -> String {
        Local::command(self, words)
    }

    fn advice(&self, advice: Advice) -> String {
        match advice {
            Advice::StartNodes => self.how_to_start(),
            Advice::NoOtherMember => format!(
                "no other member is running; start them first with '{}'. To delete the whole cluster, \
                 run '{}'",
                self.command("up"),
                self.command("down --wipe")
            ),
            Advice::EnlargeLedger => format!(
                "to enlarge it, run '{}'",
                self.command(&format!(
                    "up --disk-size {}",
                    2 * u64::from(self.description.disk_mib)
                ))
            ),
            Advice::EnlargeMemory(mib) => format!(
                "enlarge the nodes with '{}' and '{}', which keeps the data",
                self.command("down"),
                self.command(&format!("up --memory {mib}"))
            ),
            Advice::EnlargeDisks(mib) => {
                format!(
                    "enlarge the disks with '{}'",
                    self.command(&format!("up --disk-size {mib}"))
                )
            }
            Advice::FreeLedgerMembers => format!(
                "run '{}', then '{}'",
                self.command("up --ledger-members dynamic"),
                self.command("add")
            ),
            Advice::AddNode => self.command("add"),
            Advice::RecoverFrom(node) => self.command(&format!("recover --from {node}")),
            Advice::NoEtcdPort => format!(
                "no node has an etcd port; if the image is too old, run '{}'",
                self.command("upgrade")
            ),
        }
    }

    fn machine_kind(&self) -> MachineKind {
        let Description { net, machine, accel, .. } = self.description;
        MachineKind { net: Some(net), machine: Some(machine), accel: Some(accel) }
    }

    fn machine_size(&self) -> anyhow::Result<MachineSize> {
        let memory_mib = memory::machine_mib(self).min(MEMORY_MIB_MAX);
        Ok(MachineSize { memory_mib, disk_mib: self.description.disk_mib })
    }

    fn notices(&self) -> Vec<String> {
        let mut notices = Vec::from_iter(self.unfinished_upgrade());
        if supervisor::is_missed(self) {
            let up = self.command("up");
            notices.push(format!(
                "the supervisor, which runs the gateway, has stopped; restart it with '{up}'"
            ));
        }
        notices
    }

    fn http(&self, node: u16) -> SocketAddr {
        Local::http(self, node)
    }

    fn address(&self, node: u16, protocol: Protocol) -> Option<SocketAddr> {
        let port = match protocol {
            Protocol::Redis => self.description.resp_port(node),
            Protocol::Http => self.description.http_port(node),
            Protocol::Etcd => etcd_ports::forward(self, node)?.host_port,
            Protocol::Mesh => optional::MESH.forward(self, node)?.host_port,
            Protocol::Dns => optional::DNS.forward(self, node)?.host_port,
        };
        Some((Ipv4Addr::LOCALHOST, port).into())
    }

    /// The ports of a local cluster are in its description.
    fn look_for(&self, _: u16, _: &[SocketAddr]) {}

    fn record_addresses(&self) -> anyhow::Result<()> {
        Ok(())
    }

    fn ports_to_allow(&self, ports: &BTreeSet<u16>) -> BTreeSet<u16> {
        ports - &self.description.allowed_ports
    }

    fn console_link(&self, running: &[NodeStatus]) -> anyhow::Result<ConsoleLink> {
        let url = web_console_link(self, web_console::choose_node(self, running))?;
        Ok(ConsoleLink { url, token_file: Some(self.join(token::FILE)) })
    }

    fn credentials(&self) -> Credentials {
        secrets::current_credentials(self)
    }

    fn store_token(&self, token: &str) -> anyhow::Result<PathBuf> {
        let path = self.join(token::FILE);
        file::replace(&path, format!("{token}\n").as_bytes(), file::PRIVATE)?;
        Ok(path)
    }

    fn learnt_anchors(&self) -> &LearntAnchors {
        &self.learnt
    }

    fn anchors_out_of_band(&self) -> anyhow::Result<Vec<Certificate>> {
        anchors::from_serial(self)
    }

    fn renew_trust(&self) -> anyhow::Result<bool> {
        Ok(anchors::renew(self))
    }

    /// Commands only use TLS while the cluster is locked, because talking in clear is faster.
    fn record_trust(&self, change: TrustChange<'_>) -> anyhow::Result<()> {
        match change {
            TrustChange::Locked(current) => anchors::remember(self, current),
            TrustChange::Unlocked => file::remove_if_present(&self.join(anchors::FILE)),
            _ if !self.remembers_trust() => Ok(()),
            TrustChange::Rotated(current) => anchors::remember(self, current),
            TrustChange::KeyRetired { anchors: current, key } => anchors::replace(
                self.folder.path(),
                &[current, &trust::first_anchors(key)].concat(),
            ),
        }
    }

    fn remembers_trust(&self) -> bool {
        !anchors::stored(self.folder.path()).is_empty()
    }

    fn master_key(&self) -> anyhow::Result<Option<MasterKey>> {
        master::ensure(self.folder.path()).map(Some)
    }

    fn store_master_key(&self, key: &MasterKey) -> anyhow::Result<()> {
        master::install(self.folder.path(), key)
    }

    fn gets_link_key_at_start(&self, node: u16) -> bool {
        !self.is_running(node)
    }

    fn store_link_key(&self, node: u16, key: &[u8]) -> anyhow::Result<()> {
        Ok(file::replace(&link_keys::path(self.folder.path(), node), key, file::PRIVATE)?)
    }

    fn is_running(&self, node: u16) -> bool {
        Local::is_running(self, node)
    }

    fn statuses(&self, nodes: &[u16]) -> Vec<NodeStatus> {
        let running = self.running_for_any_user();
        status::at_once(nodes.iter().copied(), |node| statuses::of_node(self, node, &running))
    }

    fn serves(&self, node: u16, timeout: Duration) -> bool {
        launch::serves(self, node, timeout)
    }

    fn check_not_paused(&self, node: u16) -> anyhow::Result<()> {
        paused::check(self, node)
    }

    fn run(&self, node: u16, command: &str) -> anyhow::Result<ShellAnswer> {
        console::run(&self.join(layout::serial_socket(node)), command)
    }

    fn restart(&self, node: u16) -> anyhow::Result<()> {
        if self.is_running(node) {
            launch::stop_node(self, node)?;
        }
        starts::record(self, node);
        network::start(self)?;
        launch::start_node(self, node).map(drop)
    }

    fn print_log(&self, node: u16, follow: bool) -> anyhow::Result<()> {
        serial_log::print(self, node, follow)
    }

    fn snapshot_loaded(&self, node: u16) -> Option<String> {
        let line = launch::last_log_line(self, node);
        Some(line[line.find("loaded ")?..].into()).filter(|_| line.ends_with("MiB of the snapshot"))
    }

    fn read_disk(&self, node: u16) -> anyhow::Result<Box<dyn Device>> {
        disks::copying::open(self, node)
    }

    fn seize_disks(&self) -> anyhow::Result<BTreeMap<u16, Box<dyn Device>>> {
        self.nodes().try_for_each(|node| disks::seizing::check(self, node))?;
        launch::kill_nodes(self, self.nodes())?;
        self.nodes().map(|node| Ok((node, disks::seizing::open(self, node)?))).collect()
    }

    fn is_disk_lost(&self, node: u16) -> bool {
        matches!(disks::problem(self, node), Ok(Some(problem)) if problem.is_lost())
    }

    fn disk_history(&self, node: u16) -> DiskHistory {
        let file = disks::path(self, node).metadata().ok();
        DiskHistory {
            is_old_copy: starts::setback(self, node).is_some()
                || starts::verdict(self, node).is_some(),
            written: file.map(|it| it.mtime().max(0).cast_unsigned()),
        }
    }

    fn stored_entries(&self, node: u16, progress: &mut Progress) -> StoredEntries {
        // A running machine may hold a file that has been deleted or replaced.
        let is_in_place = matches!(disks::problem(self, node), Ok(None));
        if is_in_place
            && self.is_running(node)
            && let Some(stored) = client::stored_entries(self, node)
        {
            return stored;
        }
        audit_ledger(self, node, progress).unwrap_or_default()
    }

    fn check_removable(&self, node: u16) -> anyhow::Result<()> {
        disks::check_mounted(self, node)
    }

    fn deletes_disk_of(&self, node: u16) -> anyhow::Result<bool> {
        Ok(!matches!(disks::problem(self, node)?, Some(Problem::Swapped { .. })))
    }

    fn stop_joining(&self, node: u16) -> anyhow::Result<bool> {
        let is_running = self.is_running(node);
        if is_running {
            launch::kill_nodes(self, [node])?;
        }
        Ok(is_running)
    }

    fn retire(
        &mut self,
        node: u16,
        disk: DiskFate,
        lack: fn(&dyn Cluster, u16) -> Lack,
    ) -> anyhow::Result<String> {
        retiring::retire(self, node, disk, lack)
    }

    fn records_removals(&self) -> bool {
        true
    }

    fn begin_upgrade(&self, request: &UpgradeRequest) -> anyhow::Result<Box<dyn ImageChange + '_>> {
        Ok(Box::new(upgrade::Restarts::plan(self, request)?))
    }

    fn unfinished_upgrade(&self) -> Option<String> {
        upgrade::notice(self)
    }
}

/// Reads the ledger on the disk of a node. What a running machine writes meanwhile may look like damage.
fn audit_ledger(
    cluster: &Local,
    node: u16,
    progress: &mut Progress,
) -> anyhow::Result<StoredEntries> {
    let mut show = |done: u64, of: u64| {
        progress
            .show(&format!("read {} % of the ledger of node {node}", done * 10 / of.max(1) * 10));
    };
    let keys = keys::read_public(&keys::public_path(cluster.folder.path()))?;
    let audit = audit_disk(&File::open(disks::path(cluster, node))?, &keys, None, &mut show)?;
    Ok(StoredEntries { ranges: audit.stored, is_complete: audit.flaw.is_none() })
}

#[cfg(test)]
mod tests {
    use hostkit::state_dir::StateDir;

    use super::*;

    #[test]
    fn a_cluster_that_has_changed_since_it_was_opened_cannot_be_locked() {
        let parent = tempfile::tempdir().unwrap();
        let folder = Folder::within(&StateDir::default(), parent.path(), "races").unwrap();
        drop(folder.lock().unwrap());
        state::save(&folder, &Description::example("races")).unwrap();
        let load = || Local::new(folder.clone(), state::load(&folder).unwrap().unwrap());

        let slow = load();
        let mut fast = load();
        let lock = fast.lock().unwrap();
        fast.description.allowed_ports.insert(8080);
        state::save(&folder, &fast.description).unwrap();
        drop(lock);

        let error = slow.lock().map(drop).unwrap_err();
        assert!(error.to_string().contains("has just changed"), "{error}");
        assert!(load().lock().is_ok());
    }
}
