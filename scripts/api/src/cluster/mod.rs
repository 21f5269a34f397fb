//! The interface of a cluster. It has exactly what differs between a cluster on this host and one elsewhere.
//!
//! An operation takes a `&dyn Cluster`, and never asks which kind it has. If it needs something that the two
//! kinds do differently, that becomes a method here, named after what the operation needs.

pub mod upgrade;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use backup::{Device, MasterKey};
use hostkit::progress::Progress;
use hostkit::script;
use tls::Certificate;

use crate::cluster::upgrade::{ImageChange, UpgradeRequest};
use crate::description::{Accel, Description, Machine, Net, NodeNumbers};
use crate::folder::{Folder, Lock};
use crate::health::NodeStatus;
use crate::transport::{Credentials, LearntAnchors};

/// How long a node may take for a command of its shell.
pub const SHELL_TIMEOUT: Duration = Duration::from_secs(10);

/// A cluster that exists, with all that a command needs to work on it.
pub trait Cluster: Sync {
    // What the cluster is, and how messages refer to it.

    /// The cluster as it was when the command began, with the command's own changes.
    fn description(&self) -> &Description;

    /// The folder for the files that commands keep about the cluster.
    fn folder(&self) -> &Folder;

    /// Keeps other commands on this computer from changing the cluster.
    ///
    /// # Errors
    /// If another command is changing the cluster, or has changed it since this value was made.
    fn lock(&self) -> anyhow::Result<Lock>;

    /// A command line with these words that selects this cluster, for a message.
    fn command(&self, words: &str) -> String;

    /// Tells the user what to do in a situation whose remedy depends on where the machines are.
    fn advice(&self, advice: Advice) -> String;

    /// How the machines are virtualised, as far as that is known.
    fn machine_kind(&self) -> MachineKind;

    /// The size of the machines.
    ///
    /// # Errors
    /// If the nodes have to be asked, and none answers.
    fn machine_size(&self) -> anyhow::Result<MachineSize>;

    /// What `status` reports besides the nodes, one line each.
    fn notices(&self) -> Vec<String>;

    // How the nodes are reached.

    /// The HTTP port of a node. Connections fail at once if its address is unknown.
    fn http(&self, node: u16) -> SocketAddr;

    /// Where a node serves a protocol, if it does and that is known.
    fn address(&self, node: u16, protocol: Protocol) -> Option<SocketAddr>;

    /// Finds a node that does not answer because it has another address, perhaps one of the `candidates`.
    fn look_for(&self, node: u16, candidates: &[SocketAddr]);

    /// Records for later commands where the nodes are now.
    ///
    /// # Errors
    /// If that cannot be stored.
    fn record_addresses(&self) -> anyhow::Result<()>;

    /// The loopback ports among these that the user still has to `allow` before nodes reach them.
    fn ports_to_allow(&self, ports: &BTreeSet<u16>) -> BTreeSet<u16>;

    /// The link to the web console of one of these `running` nodes, of which there is at least one.
    ///
    /// # Errors
    /// If the link would not work.
    fn console_link(&self, running: &[NodeStatus]) -> anyhow::Result<ConsoleLink>;

    // Credentials.

    /// The token and the authorities for the next request.
    fn credentials(&self) -> Credentials;

    /// Replaces the cluster's token for later commands. Returns the path of a file that has the token.
    ///
    /// # Errors
    /// If it cannot be stored.
    fn store_token(&self, token: &str) -> anyhow::Result<PathBuf>;

    /// The authorities that this command trusts beyond the stored ones.
    fn learnt_anchors(&self) -> &LearntAnchors;

    /// Finds the cluster's authorities without trusting the network. The result is empty if there is no way.
    ///
    /// # Errors
    /// If there is a way, but it fails.
    fn anchors_out_of_band(&self) -> anyhow::Result<Vec<Certificate>>;

    /// Reacts to a node that has asked for TLS, or has shown an unknown authority. Returns whether there are
    /// new authorities with which the request can be repeated.
    ///
    /// # Errors
    /// If only the user can provide them.
    fn renew_trust(&self) -> anyhow::Result<bool>;

    /// Records for later commands how the cluster's authorities or its lock have changed.
    ///
    /// # Errors
    /// If that cannot be stored.
    fn record_trust(&self, change: TrustChange<'_>) -> anyhow::Result<()>;

    /// Whether the next command with the same options knows the authorities that were recorded.
    fn remembers_trust(&self) -> bool;

    /// The master key, if this computer has it.
    ///
    /// # Errors
    /// If the key should be here, but is lost.
    fn master_key(&self) -> anyhow::Result<Option<MasterKey>>;

    /// Replaces the key that [`Cluster::master_key`] gives to later commands.
    ///
    /// # Errors
    /// If it cannot be stored.
    fn store_master_key(&self, key: &MasterKey) -> anyhow::Result<()>;

    /// Whether a node is off, and will get the link key of [`Cluster::store_link_key`] when it starts.
    fn gets_link_key_at_start(&self, node: u16) -> bool;

    /// Keeps a new link key for the next start of a node, unless the node keeps the key itself.
    ///
    /// # Errors
    /// If it cannot be stored.
    fn store_link_key(&self, node: u16, key: &[u8]) -> anyhow::Result<()>;

    // Machines.

    /// Whether the machine of a node is known to run.
    fn is_running(&self, node: u16) -> bool;

    /// Queries these nodes concurrently. The results are in the same order.
    fn statuses(&self, nodes: &[u16]) -> Vec<NodeStatus>;

    /// Whether a node answers a linearizable read in time, for which it needs a majority.
    fn serves(&self, node: u16, timeout: Duration) -> bool;

    /// Checks that the machine of a node is not known to be paused.
    ///
    /// # Errors
    /// If it is paused, with the cause.
    fn check_not_paused(&self, node: u16) -> anyhow::Result<()>;

    /// Runs one command in the shell of a node.
    ///
    /// # Errors
    /// If the node does not answer within [`SHELL_TIMEOUT`]. The error is a [`NotRun`] if it is certain that
    /// the command has not run.
    fn run(&self, node: u16, command: &str) -> anyhow::Result<ShellAnswer>;

    /// Shuts a node down, and starts it again with the present size of its disk. It does not wait for the
    /// start, and the node may still answer for a moment.
    ///
    /// # Errors
    /// If it is certain that the node does not restart.
    fn restart(&self, node: u16) -> anyhow::Result<()>;

    /// Prints the log of a node; with `follow`, until the command is interrupted.
    ///
    /// # Errors
    /// If there is no log, or it cannot be read.
    fn print_log(&self, node: u16, follow: bool) -> anyhow::Result<()>;

    /// How much of a snapshot a node has loaded, if that is the last line of its log and the log can be read.
    fn snapshot_loaded(&self, _node: u16) -> Option<String> {
        None
    }

    // Disks.

    /// Opens the disk of a node for reading, without stopping the node.
    ///
    /// # Errors
    /// If the disk is out of reach.
    fn read_disk(&self, node: u16) -> anyhow::Result<Box<dyn Device>>;

    /// Keeps all nodes from using their disks until they [restart](Cluster::restart), and opens the disks
    /// for durable writes. A disk that is lost may be replaced by a blank one.
    ///
    /// # Errors
    /// If a disk is out of reach. That is found out first, as far as possible.
    fn seize_disks(&self) -> anyhow::Result<BTreeMap<u16, Box<dyn Device>>>;

    /// Whether a node is known to have lost its disk for good.
    fn is_disk_lost(&self, node: u16) -> bool;

    /// What this computer knows about the past of a node's disk, beyond what the disk itself says.
    fn disk_history(&self, node: u16) -> DiskHistory;

    /// The entries of the ledger on the disk of a node.
    fn stored_entries(&self, node: u16, progress: &mut Progress) -> StoredEntries;

    // The removal of a member.

    /// Checks that nothing outside the cluster is in the way of removing a node.
    ///
    /// # Errors
    /// If something is, with what to do about it.
    fn check_removable(&self, node: u16) -> anyhow::Result<()>;

    /// Whether [`Cluster::retire`] would delete the node's own disk, unless the user keeps it.
    ///
    /// # Errors
    /// If the state of the disk cannot be read.
    fn deletes_disk_of(&self, node: u16) -> anyhow::Result<bool>;

    /// Ends the machine of a node that is no member but may be about to join, if that is possible. Returns
    /// whether it has ended a machine.
    ///
    /// # Errors
    /// If the machine does not exit.
    fn stop_joining(&self, node: u16) -> anyhow::Result<bool>;

    /// Stops and forgets a node that is no longer a member. Returns a sentence on what has become of its
    /// machine and its disk. `lack` tells what the other replicas lack of the node's ledger at that moment.
    ///
    /// # Errors
    /// If the machine does not exit, or the change cannot be recorded.
    fn retire(
        &mut self,
        node: u16,
        disk: DiskFate,
        lack: fn(&dyn Cluster, u16) -> Lack,
    ) -> anyhow::Result<String>;

    /// Whether a node stays in the description until all steps of its removal are done. Otherwise it is gone
    /// as soon as it has left the membership.
    fn records_removals(&self) -> bool;

    // Upgrades.

    /// Plans the change of the nodes' image, or takes up a change that was interrupted.
    ///
    /// # Errors
    /// If the image is unsuitable, or there is nothing to roll back.
    fn begin_upgrade(&self, request: &UpgradeRequest) -> anyhow::Result<Box<dyn ImageChange + '_>>;

    /// What to do about an upgrade that is recorded as unfinished, if there is one.
    fn unfinished_upgrade(&self) -> Option<String>;

    // Conveniences.

    /// The numbers of all nodes.
    fn nodes(&self) -> NodeNumbers {
        self.description().node_numbers()
    }

    /// An HTTP client with the cluster's present credentials.
    fn agent(&self, timeout: Duration) -> ureq::Agent {
        self.credentials().agent(timeout)
    }

    /// Makes the commands in a node's message those for this cluster.
    fn translate(&self, message: &str) -> String {
        script::from_node(message, &self.command(""))
    }

    /// Checks that no upgrade is in progress, before a command does what would prevent a rollback. `action`
    /// says what that is.
    ///
    /// # Errors
    /// If an upgrade is in progress.
    fn check_no_upgrade(&self, action: &str) -> anyhow::Result<()> {
        match self.unfinished_upgrade() {
            Some(notice) => anyhow::bail!("cannot {action} now.\n{notice}"),
            None => Ok(()),
        }
    }
}

/// A piece of a message that depends on where the machines are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Advice {
    /// How nodes are started, to follow the words "start them".
    StartNodes,
    /// The whole message for a removal that finds no other member to ask.
    NoOtherMember,
    /// How to get room for a ledger that is nearly full, as a clause.
    EnlargeLedger,
    /// How to give each node this much memory in MiB, as a clause.
    EnlargeMemory(u32),
    /// How to give each node a disk of this size in MiB, as a clause.
    EnlargeDisks(u32),
    /// How to get new replicas for a ledger whose members are fixed, as a clause.
    FreeLedgerMembers,
    /// The command line that gets the cluster another node.
    AddNode,
    /// The command line that saves the data of this node, when the majority is lost.
    RecoverFrom(u16),
    /// The whole message for a cluster in which no node has a known port for etcd clients.
    NoEtcdPort,
}

/// What a node serves on one of its ports.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Protocol {
    /// The store, for Redis clients.
    Redis,
    /// The HTTP API and the web console.
    Http,
    /// The store, for etcd clients.
    Etcd,
    /// The proxy of the service mesh.
    Mesh,
    /// The names of the mesh's services.
    Dns,
}

/// How the machines of a cluster are virtualised. By default nothing is known.
#[derive(Clone, Copy, Debug, Default)]
pub struct MachineKind {
    /// The network between the machines.
    pub net: Option<Net>,
    /// The machine type.
    pub machine: Option<Machine>,
    /// The accelerator.
    pub accel: Option<Accel>,
}

/// The size of each machine of a cluster.
#[derive(Clone, Copy, Debug)]
pub struct MachineSize {
    /// The memory of a machine.
    pub memory_mib: u32,
    /// The disk of a machine.
    pub disk_mib: u32,
}

/// A link that opens the web console.
#[derive(Clone, Debug)]
pub struct ConsoleLink {
    /// The link, with the token if there is one.
    pub url: String,
    /// The file in which the owner finds the token.
    pub token_file: Option<PathBuf>,
}

/// What a command has changed about a cluster's lock or its authorities.
#[derive(Clone, Copy)]
pub enum TrustChange<'a> {
    /// The cluster is locked, and has these authorities.
    Locked(&'a [Certificate]),
    /// The cluster is no longer locked.
    Unlocked,
    /// The cluster has these authorities now.
    Rotated(&'a [Certificate]),
    /// A master key is retired, so nothing that it has signed may be trusted any longer.
    KeyRetired {
        /// The authorities that the cluster has now.
        anchors: &'a [Certificate],
        /// The master key that remains.
        key: &'a MasterKey,
    },
}

/// The result of a command in a node's shell.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShellAnswer {
    /// What the command has printed.
    pub output: String,
    /// 0 on success, 1 on failure, 2 if the command is invalid.
    pub status: u8,
}

impl ShellAnswer {
    /// Whether the command has succeeded.
    pub fn is_success(&self) -> bool {
        self.status == 0
    }

    /// Whether the node does not know the command, or its arguments.
    pub fn is_invalid(&self) -> bool {
        self.status == 2
    }
}

/// Marks the errors of [`Cluster::run`] after which the command has not run, and never will.
#[derive(Debug, thiserror::Error)]
#[error("the command was not run")]
pub struct NotRun;

/// The past of a disk. By default nothing is known.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskHistory {
    /// Whether the disk is known to be older than one that its node has run with.
    pub is_old_copy: bool,
    /// When the disk was last written, in seconds since 1970.
    pub written: Option<u64>,
}

/// The entries of the ledger on one disk. By default nothing is known.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StoredEntries {
    /// The positions of the entries.
    pub ranges: Vec<Range<u64>>,
    /// Whether it is certain that the disk has no others.
    pub is_complete: bool,
}

impl StoredEntries {
    /// Reads `stored` of a node's `bft status`, such as `1-3 9-12`.
    pub fn parse(text: &str) -> Option<StoredEntries> {
        let range = |word: &str| {
            let (first, last) = word.split_once('-')?;
            Some(first.parse().ok()?..last.parse::<u64>().ok()?.checked_add(1)?)
        };
        let ranges = text.split_whitespace().map(range).collect::<Option<_>>()?;
        Some(StoredEntries { ranges, is_complete: true })
    }
}

/// What the other replicas lack of the ledger's entries on a node's disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Lack {
    /// The others have every entry.
    Nothing,
    /// The others lack these entries, in words.
    Entries(String),
    /// The others have all that could be read, but that is not all of the disk.
    Unknown {
        /// Whether the others have all entries up to the last one that they know.
        are_others_gapless: bool,
        /// Whether the others are a quorum, of which some replica has signed each entry.
        are_others_quorum: bool,
    },
}

/// What the user wants to become of the disk of a node that is removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskFate {
    /// The disk is deleted, unless something would be lost with it.
    Delete,
    /// The disk is kept.
    Keep,
}
