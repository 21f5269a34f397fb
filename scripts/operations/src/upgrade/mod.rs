//! `upgrade`: replaces the image of a running cluster, one node at a time.
//!
//! Nodes with the new image hold back its formats until all have proved healthy. Up to then, the old image
//! can read every disk, and the same steps lead back to it.

mod formats;
mod rolling;

use std::io::{Write, stdout};
use std::path::PathBuf;
use std::time::Duration;

use api::Cluster;
use api::cluster::upgrade::{Direction, Ending, Phase, UpgradeRequest};
use api::readiness::{READY_TIMEOUT, Readiness};
use hostkit::arguments::{absolute_path, timeout};
use hostkit::interrupt;
use serde_json::json;

use crate::drain::{self, DrainPolicy};
use crate::restart::Restarts;
use rolling::Rolling;

/// The options of the command.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// The image to boot (default: that of this command, or for a rollback the previous one)
    #[arg(long, value_name = "FILE", value_parser = absolute_path())]
    image: Option<PathBuf>,
    /// Do not enable the new formats yet, so that --rollback stays possible
    #[arg(long = "hold", conflicts_with = "is_rollback")]
    holds: bool,
    /// Return to the previous image
    #[arg(long = "rollback")]
    is_rollback: bool,
    /// Print the result as JSON
    #[arg(long = "json")]
    is_json: bool,
    /// Stop if a node is not healthy after this time (default 120)
    #[arg(long = "timeout", value_name = "SECONDS", value_parser = timeout())]
    timeout_s: Option<u64>,
    #[command(flatten)]
    policy: DrainPolicy,
}

/// How the command has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Outcome {
    Unchanged,
    Held,
    Upgraded { has_new_formats: bool },
    RolledBack,
}

/// Runs the command.
///
/// # Errors
/// If a node is not healthy, or does not come back. The cluster keeps serving, and the message says how to go
/// on or back.
pub fn run(cluster: &dyn Cluster, options: &Options) -> anyhow::Result<()> {
    let _lock = cluster.lock()?;
    drain::end_after_restarts(cluster);
    let timeout = options.timeout_s.map_or(READY_TIMEOUT, Duration::from_secs);
    let readiness = Readiness { cluster, timeout };
    let mut rolling =
        Rolling { restarts: Restarts { readiness, policy: options.policy }, restarted: Vec::new() };
    let outcome =
        carry_out(&mut rolling, options).map_err(|error| match cluster.unfinished_upgrade() {
            Some(notice) => anyhow::anyhow!("{error:#}\n{notice}"),
            None => error,
        })?;
    print(cluster, outcome, &rolling.restarted, options.is_json)
}

fn carry_out(rolling: &mut Rolling<'_>, options: &Options) -> anyhow::Result<Outcome> {
    let Readiness { cluster, timeout } = rolling.restarts.readiness;
    let direction = if options.is_rollback { Direction::Back } else { Direction::Forward };
    let request = UpgradeRequest { direction, image: options.image.clone(), timeout };
    let mut change = cluster.begin_upgrade(&request)?;
    interrupt::watch()?;
    if change.phase() != Phase::Done {
        rolling.replace_all(&mut *change, direction).map_err(|error| {
            // The caller adds the notice of a cluster that has recorded the upgrade.
            if rolling.restarted.is_empty() || cluster.unfinished_upgrade().is_some() {
                return error;
            }
            anyhow::anyhow!("{error:#}\n{}", how_to_go_on(cluster))
        })?;
        if direction == Direction::Back {
            return change.finish().map(|_| Outcome::RolledBack);
        } else if options.holds && change.phase() == Phase::Replacing {
            return Ok(Outcome::Held);
        }
        formats::enable(rolling.restarts.readiness, &mut |are_new| change.begin_enabling(are_new))?;
    }
    let Ending { has_changed, has_new_formats } = change.finish()?;
    Ok(if has_changed { Outcome::Upgraded { has_new_formats } } else { Outcome::Unchanged })
}

/// What to do about an upgrade that is not finished, if the cluster has no record of it.
fn how_to_go_on(cluster: &dyn Cluster) -> String {
    let back = cluster.command("upgrade --rollback");
    format!(
        "An upgrade is not finished. Finish it by repeating the command, or go back with '{back}'"
    )
}

fn print(
    cluster: &dyn Cluster,
    outcome: Outcome,
    restarted: &[u16],
    is_json: bool,
) -> anyhow::Result<()> {
    let name = &cluster.description().name;
    let (result, text) = match outcome {
        Outcome::Unchanged => {
            ("unchanged", format!("all nodes of cluster '{name}' already run this image"))
        }
        Outcome::Held => {
            ("held", cluster.unfinished_upgrade().unwrap_or_else(|| how_to_go_on(cluster)))
        }
        Outcome::RolledBack => {
            ("rolled_back", format!("cluster '{name}' runs its old image again"))
        }
        Outcome::Upgraded { has_new_formats: true } => {
            ("upgraded", format!("upgraded cluster '{name}', and enabled new formats"))
        }
        Outcome::Upgraded { has_new_formats: false } => {
            let back = cluster.command("upgrade --rollback");
            ("upgraded", format!("upgraded cluster '{name}'; '{back}' undoes that"))
        }
    };
    let report = json!({
        "result": result,
        "restarted": restarted,
        "has_new_formats": outcome == Outcome::Upgraded { has_new_formats: true },
    });
    Ok(writeln!(stdout(), "{}", if is_json { report.to_string() } else { text })?)
}
