//! The commands for containers and their images.

mod adapter;
pub(crate) mod application;
mod catalog;
mod fit;
mod image;
pub(crate) mod logs;
mod migrate;
mod needs;
mod options;
mod pools;
mod rollout;
mod run;
mod settings;
mod snapshot;
mod source;
mod stacks;
mod status;

use std::io::{Write, stdout};
use std::num::{NonZeroU16, NonZeroU32};
use std::str::FromStr;
use std::time::Duration;

use anyhow::Context;
use api::transport::Reply;
use api::{Cluster, Nodes, client, document, refusal};
use operations::containers::{rows, to_tables};
use operations::{Target, drain};

use crate::arguments::{Output, parse_name};

/// Longer than nodes take to copy an image.
const REPLY_TIMEOUT: Duration = Duration::from_secs(120);
/// How a node begins to refuse a dry run before the cluster's first image.
const TOO_FEW_NODES: &str = "too few nodes have joined";

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Upload a WebAssembly program, create or update its container, and wait until it runs
    ///
    /// Replaces all settings of an existing container, and shows what that changes. A job that has finished
    /// runs again.
    Run(Box<options::Run>),
    /// Replace the replicas of a container one by one, or run a finished or scheduled job now
    Restart {
        /// The container, or only its replica N
        #[arg(value_name = "NAME[/N]")]
        replica: Replica,
        #[command(flatten)]
        output: Output,
    },
    /// Change the number of replicas, and wait until they run
    Scale {
        /// The container
        #[arg(value_parser = parse_name)]
        name: String,
        /// The number of replicas
        #[arg(value_name = "N")]
        replicas: u16,
        #[command(flatten)]
        output: Output,
    },
    /// Return a container to its previous image and settings, and wait until it runs
    ///
    /// The number of replicas stays. During an update, this cancels the update.
    Rollback {
        /// The container
        #[arg(value_parser = parse_name)]
        name: String,
        /// A revision that 'history' lists (default: the previous one)
        #[arg(long, value_name = "REVISION")]
        to: Option<NonZeroU32>,
        #[command(flatten)]
        output: Output,
    },
    /// List the revisions to which a container can roll back
    History {
        /// The container
        #[arg(value_parser = parse_name)]
        name: String,
        #[command(flatten)]
        output: Output,
    },
    /// List containers and their replicas
    Ps(Output),
    /// Capture the complete state of a running replica, and show its digest
    Snapshot(snapshot::Snapshot),
    /// Move a running replica to another node, with its memory and its connections
    Migrate(migrate::Migrate),
    /// Move all replicas off a node, and wait for its connections to end
    Drain(drain::Drain),
    /// Drain and delete a container and its image, whichever exist
    Rm {
        /// The name of both
        #[arg(value_parser = parse_name)]
        name: String,
    },
    /// List the images
    Images(Output),
}

/// `NAME[/N]`: a container, and the number of one of its replicas.
#[derive(Clone, Debug)]
pub(crate) struct Replica {
    name: String,
    number: Option<u16>,
}

impl FromStr for Replica {
    type Err = String;

    fn from_str(text: &str) -> Result<Replica, String> {
        let (name, number) = text.split_once('/').unzip();
        let number = number.map(|number| number.parse().map(NonZeroU16::get)).transpose();
        let number = number.map_err(|_| "expected NAME/NUMBER, from 1 on")?;
        Ok(Replica { name: parse_name(name.unwrap_or(text))?, number })
    }
}

impl Command {
    pub(crate) fn run(self, target: &Target) -> anyhow::Result<()> {
        match self {
            Self::Run(command) => run::run(target, &command),
            Self::Restart { replica, output } => run::restart(target, &replica, output.is_json),
            Self::Scale { name, replicas, output } => {
                run::scale(target, &name, replicas, output.is_json)
            }
            Self::Rollback { name, to, output } => {
                run::roll_back(target, &name, to, output.is_json)
            }
            Self::History { name, output } => {
                list(&*target.open()?, &format!("/v1/containers/{name}/revisions"), output.is_json)
                    .map(drop)
            }
            Self::Ps(output) => list_containers(&*target.open()?, output.is_json),
            Self::Snapshot(command) => snapshot::take(&*target.open()?, &command),
            Self::Migrate(command) => migrate::run(&*target.open()?, &command),
            Self::Drain(command) => drain::run(&*target.open()?, &command),
            Self::Rm { name } => remove(&*target.open()?, &name),
            Self::Images(output) => list(&*target.open()?, "/v1/images", output.is_json).map(drop),
        }
    }
}

/// Sends a request that must not be repeated to the node that has answered last.
fn post_once(
    nodes: &Nodes<'_>,
    path: &str,
    timeout: Duration,
) -> anyhow::Result<serde_json::Value> {
    let cluster = nodes.cluster();
    let unknown = || format!("the result is unknown (see '{}')", cluster.command("ps"));
    match client::call(cluster, "POST", nodes.latest(), path, timeout).with_context(unknown)? {
        Reply { status: 200, text } => Ok(serde_json::from_str(&text)?),
        Reply { text, .. } => Err(refusal(cluster, &text)),
    }
}

/// Prints a report, and returns it.
fn list(cluster: &dyn Cluster, path: &str, is_json: bool) -> anyhow::Result<serde_json::Value> {
    let report = document(api::ask(cluster, path, None)?)?;
    let text = if is_json { format!("{report}\n") } else { to_tables(&report) };
    write!(stdout(), "{text}")?;
    Ok(report)
}

fn list_containers(cluster: &dyn Cluster, is_json: bool) -> anyhow::Result<()> {
    let report = list(cluster, "/v1/containers", is_json)?;
    if !is_json {
        let containers = rows(&report, "containers").iter();
        let schedules = Vec::from_iter(containers.filter(|row| row["next_run_at"].is_string()));
        if !schedules.is_empty() {
            write!(stdout(), "\n{}", to_tables(&serde_json::json!({ "schedules": schedules })))?;
        }
        pools::suggest_instances(cluster, &report);
    }
    Ok(())
}

fn remove(cluster: &dyn Cluster, name: &str) -> anyhow::Result<()> {
    let mut deleted = Vec::new();
    for kind in ["container", "image"] {
        let path = format!("/v1/{kind}s/{name}");
        let request = |port| client::call(cluster, "DELETE", port, &path, REPLY_TIMEOUT);
        if document(api::send(cluster, request)?)?["result"] != "unchanged" {
            deleted.push(kind);
        }
    }
    anyhow::ensure!(!deleted.is_empty(), "no container '{name}'; see '{}'", cluster.command("ps"));
    Ok(writeln!(stdout(), "deleted {} '{name}'", deleted.join(" and "))?)
}
