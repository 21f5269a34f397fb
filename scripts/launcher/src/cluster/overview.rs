//! `status` and `list`: what runs on this host.

use std::io::{Write, stdout};

use super::state::Description;
use super::{removal, replicas, state_dir, status, strays, supervisor, upgrade};
use crate::script;

/// Prints the status of all nodes.
///
/// # Errors
/// With `is_check`, if the cluster does not serve.
pub fn show_status(description: &Description, is_json: bool, is_check: bool) -> anyhow::Result<()> {
    let nodes = removal::statuses(description);
    let replicas = replicas::Replicas::of(description, &nodes);
    if is_json {
        let mut report = status::to_json(description, &nodes);
        report["ledger"] = replicas.map(|replicas| replicas.to_json()).into();
        writeln!(stdout(), "{report}")?;
    } else {
        write!(stdout(), "{}", status::to_table(description, &nodes))?;
        // That a stopped cluster has no quorum is no news.
        let is_on = nodes.iter().any(|status| status.pid.is_some() || status.raft.is_some());
        if let Some(replicas) = replicas.filter(|it| is_on || !it.has_quorum()) {
            let notes = [replicas.problem(), replicas.shortage(description.disk_mib)];
            notes.iter().flatten().try_for_each(|note| writeln!(stdout(), "{note}"))?;
        }
    }
    if let Some(notice) = upgrade::notice() {
        eprintln!("{notice}");
    }
    if supervisor::is_missed() {
        let up = script::on_this_cluster("up");
        eprintln!("the supervisor, which runs the gateway, has stopped; restart it with '{up}'");
    }
    anyhow::ensure!(!is_check || status::serves(description, &nodes), "the cluster does not serve");
    Ok(())
}

/// Prints a line for each cluster, and for machines that belong to none.
///
/// # Errors
/// If the user has no state directory.
pub fn list() -> anyhow::Result<()> {
    let folders = state_dir::all()?;
    let mut last = None;
    for folder in &folders {
        let Ok(Some(description)) = folder.load() else { continue };
        let running = status::processes(folder.path(), &description);
        let nodes = running.keys().filter(|role| role.is_node()).count();
        let is_hidden = last.replace(folder.name()) == Some(folder.name());
        let note = match is_hidden {
            true => format!(" in {}, hidden by the one above", folder.path().display()),
            false => String::new(),
        };
        writeln!(
            stdout(),
            "{}: {nodes} of {} nodes running{note}",
            folder.name(),
            description.nodes.len()
        )?;
    }
    for stray in strays::find(&folders) {
        writeln!(stdout(), "{}", stray.describe())?;
    }
    Ok(())
}
