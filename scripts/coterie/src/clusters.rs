//! The commands for a cluster as a whole.

use std::time::Duration;

use export::disk_image;
use hostkit::state_dir::StateDir;
use launcher::creation::config::UpArguments;
use operations::members::{adding, removal};
use operations::{Target, down, overview, up, upgrade};

use crate::arguments::{Output, Reach};
use crate::{contexts, security, traces};

/// How long `status --wait` gives machines to boot.
const BOOT_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Start the cluster and wait until it serves; creates it if it does not exist
    ///
    /// Node N serves Redis clients at 127.0.0.1:7100+N, HTTP at port 8100+N, etcd clients at port 2378+N, and
    /// the service mesh at port 9100+N. Clusters with different names run side by side on different ports.
    ///
    /// --net bridge and --net ovs need root; for ovs, install Open vSwitch with DPDK: the package
    /// openvswitch-switch-dpdk, or in a checkout 'scripts/setup --ovs'.
    Up(UpArguments),
    /// Stop all machines
    Down {
        /// Also delete the cluster and its disks
        #[arg(long)]
        wipe: bool,
    },
    /// Show the state, role and addresses of all nodes
    Status {
        /// Print the result as JSON
        #[arg(long = "json")]
        is_json: bool,
        /// Fail unless the cluster serves
        #[arg(long)]
        check: bool,
        /// First wait until all nodes are healthy, and fail if they are not
        #[arg(long)]
        wait: bool,
        /// How long --wait waits (default 300)
        #[arg(long = "timeout", value_name = "SECONDS", requires = "wait")]
        #[arg(value_parser = hostkit::arguments::timeout())]
        timeout_s: Option<u64>,
    },
    /// Print the link to the web console, with the token that allows changes
    ///
    /// Browsers do not know the authority of a locked cluster. For that, the command keeps running as a proxy
    /// on this computer, until Ctrl-C.
    Console {
        /// The port of the proxy (default: any free one)
        #[arg(long, value_parser = hostkit::arguments::port())]
        port: Option<u16>,
        #[command(flatten)]
        output: Output,
    },
    /// List all clusters
    List,
    /// List, add, choose or remove the names of clusters that run elsewhere
    Context(contexts::Request),
    /// Add a node, and wait until it is a voting member
    Add {
        /// Additional kernel parameters for this node
        #[arg(long, value_name = "WORDS")]
        append: Option<String>,
        /// Print the result as JSON
        #[arg(long = "json")]
        is_json: bool,
    },
    /// Drain a node, remove it from the cluster for good, and delete its disk
    ///
    /// The last copy of a ledger entry is never deleted.
    Remove {
        /// The number of the node
        node: String,
        #[command(flatten)]
        options: removal::Options,
    },
    /// Restart the nodes one by one with a new image, and then enable its formats
    ///
    /// Replicas are moved first, as by 'remove'.
    Upgrade(upgrade::Options),
    /// List the latest traces, or draw one
    Trace(traces::Query),
    /// Write or update the files that run a cluster on several hosts
    ///
    /// Takes the options of 'up'. With --node, each node is an ordinary virtual machine, and the cluster gets
    /// a context; with --context or --endpoint as well, the nodes will join that cluster. With --host, the
    /// nodes get a network of their own between these hosts.
    Export {
        #[command(flatten)]
        request: Box<export::Request>,
        #[command(flatten)]
        up: UpArguments,
    },
    /// Write a disk that boots a node with BIOS or UEFI, and holds its data
    DiskImage(disk_image::Options),
}

impl Command {
    pub(crate) fn reach(&self) -> Reach {
        match self {
            Self::Export { .. } => Reach::Named,
            Self::Context(request) if request.connects() => Reach::Named,
            Self::List | Self::Context(_) | Self::DiskImage(_) => Reach::None,
            _ => Reach::Any,
        }
    }

    pub(crate) fn run(self, state: &StateDir, target: &Target) -> anyhow::Result<()> {
        match self {
            Self::Up(arguments) => up::up(target.folder()?, &arguments.load()?),
            Self::Down { wipe } => down::down(target.folder()?, wipe),
            Self::Status { is_json, wait: true, timeout_s, .. } => {
                let timeout = timeout_s.map_or(BOOT_TIMEOUT, Duration::from_secs);
                overview::await_health(target, timeout, is_json)
            }
            Self::Status { is_json, check, .. } => {
                overview::show_status(&*target.open()?, is_json, check)
            }
            Self::Console { port, output } => {
                security::show_console(&*target.open()?, port, output.is_json)
            }
            Self::List => overview::list(state),
            Self::Context(request) => request.run(state, target),
            Self::DiskImage(options) => disk_image::run(state, &options),
            Self::Add { append, is_json } => {
                adding::run(&mut target.open_local()?, &append.unwrap_or_default(), is_json)
            }
            Self::Remove { node, options } => removal::remove(&mut *target.open()?, &node, options),
            Self::Upgrade(options) => upgrade::run(&*target.open()?, &options),
            Self::Trace(query) => traces::show(&*target.open()?, &query),
            Self::Export { request, up } => export::run(target, *request, up.load()?),
        }
    }
}
