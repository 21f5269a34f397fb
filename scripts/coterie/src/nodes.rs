//! The commands for single nodes.

use std::io::{Write, stdout};
use std::process::ExitCode;

use api::Cluster;
use hostkit::program::UsageError;
use launcher::console;
use operations::{Target, power, restart, settings};

use crate::containers::{self, Replica};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Start a stopped node
    Start(Node),
    /// Shut a node down
    Stop(Node),
    /// Restart nodes one by one, while the cluster keeps serving
    ///
    /// Replicas are moved first, as by 'remove'. A node whose disk has at least doubled uses the new space.
    Reboot {
        /// The numbers of the nodes (default: all)
        #[arg(value_name = "NODE")]
        nodes: Vec<String>,
        #[command(flatten)]
        options: restart::Options,
    },
    /// List, set or unset settings of nodes, such as their address, DNS servers and labels
    ///
    /// The nodes restart one by one, and keep the change on their disks. A node that is cut off by a change
    /// goes back by itself. The names are hosts, network, dns, mtu, labels, region, zone, resources, trace,
    /// otlp, otlp_encoding, otlp_compression, urls, etcd_urls, etcd_version, compile and witnesses.
    Settings {
        /// list (default); set; or unset, to return to the hypervisor's value
        action: Option<SettingsAction>,
        /// What to set or unset
        #[arg(value_name = "NAME[=VALUE]")]
        words: Vec<String>,
        /// Only this node; may be repeated (default: all)
        #[arg(long = "node", value_name = "NODE")]
        nodes: Vec<String>,
        #[command(flatten)]
        options: restart::Options,
    },
    /// Tell nodes whose addresses have all changed where the others are, and update the context
    Relocate {
        /// The new addresses of the nodes, in any order
        #[arg(value_name = "ADDRESS", required = true, value_parser = remote::access::parse_endpoint)]
        urls: Vec<String>,
        #[command(flatten)]
        options: restart::Options,
    },
    /// Kill a node's machine, like a power failure
    Kill(Node),
    /// Pause a node's machine
    Pause(Node),
    /// Resume a paused machine
    Resume(Node),
    /// Open a node's shell; Ctrl-] detaches
    ///
    /// With piped commands, the exit status is 0 if all succeed.
    Shell(Node),
    /// Run one shell command; the exit status is 0 if it succeeds
    Sh {
        /// The number of the node
        node: String,
        /// The command in quotes, such as 'raft status'
        command: String,
    },
    /// Print the log of a node, or the output of a container
    Logs {
        /// The number of a node; a container; or its replica N
        #[arg(value_name = "NODE|NAME[/N]", value_parser = parse_source)]
        source: LogSource,
        /// Keep printing what is added; for a container, by all of its replicas
        #[arg(short, long)]
        follow: bool,
        /// The end of a node's previous run; or the output of the replica that has failed in an update, or
        /// was replaced last
        #[arg(short, long, conflicts_with = "follow")]
        previous: bool,
        #[command(flatten)]
        style: containers::logs::Style,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct Node {
    /// The number of the node
    node: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(crate) enum SettingsAction {
    List,
    Set,
    Unset,
}

#[derive(Clone, Debug)]
pub(crate) enum LogSource {
    Node(String),
    Replica(Replica),
}

/// Nodes have numbers, and containers have names.
fn parse_source(text: &str) -> Result<LogSource, String> {
    match text.contains(|letter: char| letter.is_ascii_lowercase() || letter == '/') {
        true => text.parse().map(LogSource::Replica),
        false => Ok(LogSource::Node(text.into())),
    }
}

impl Command {
    pub(crate) fn run(self, target: &Target) -> anyhow::Result<ExitCode> {
        match self {
            Self::Start(Node { node }) => power::start(&target.open_local()?, &node)?,
            Self::Stop(Node { node }) => power::stop(&target.open_local()?, &node)?,
            Self::Reboot { nodes, options } => restart::run(&*target.open()?, &nodes, &options)?,
            Self::Settings { action: None | Some(SettingsAction::List), words, nodes, options } => {
                anyhow::ensure!(words.is_empty(), UsageError("'list' takes no settings".into()));
                settings::list(&*target.open()?, &nodes, options.is_json)?
            }
            Self::Settings { action, words, nodes, options } => {
                let changes = settings::parse_changes(&words, action == Some(SettingsAction::Set))?;
                settings::change(&*target.open()?, &nodes, &changes, &options)?
            }
            Self::Relocate { urls, options } => settings::relocate(target, &urls, &options)?,
            Self::Kill(Node { node }) => power::kill(&target.open_local()?, &node)?,
            Self::Pause(Node { node }) => power::pause(&target.open_local()?, &node)?,
            Self::Resume(Node { node }) => power::resume(&target.open_local()?, &node)?,
            Self::Shell(Node { node }) => {
                let cluster = target.open_local()?;
                return console::attach(&cluster, cluster.description.parse_node(&node)?);
            }
            Self::Sh { node, command } => return run_in_shell(&*target.open()?, &node, &command),
            Self::Logs { source, follow, previous, style } => match source {
                LogSource::Node(node) => {
                    let problem = "--all, --timestamps and --json are for containers";
                    anyhow::ensure!(style == Default::default(), UsageError(problem.into()));
                    let cluster = target.open()?;
                    match cluster.description().parse_node(&node)? {
                        node if previous => remote::log::print_previous(&*cluster, node)?,
                        node => cluster.print_log(node, follow)?,
                    }
                }
                LogSource::Replica(it) => {
                    containers::logs::show(&*target.open()?, &it, previous, follow, style)?
                }
            },
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Runs one command on the shell of a node.
fn run_in_shell(cluster: &dyn Cluster, node: &str, command: &str) -> anyhow::Result<ExitCode> {
    let node = cluster.description().parse_node(node)?;
    let answer = cluster.run(node, command)?;
    let is_success = answer.is_success();
    if is_success {
        write!(stdout(), "{}", answer.output)?;
    } else {
        eprint!("{}", answer.output);
    }
    Ok(if is_success { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
