//! Changes of the ledger's replicas, as part of `add` and `remove`.

use std::path::Path;
use std::time::Duration;

use super::launch::Progress;
use super::replicas::{Replicas, members};
use super::state::Description;
use super::{client, console, keys, status};
use crate::{interrupt, script};

/// How long a change may make no progress.
const NO_PROGRESS_MAX: Duration = Duration::from_secs(20);
const SHOW_EVERY: Duration = Duration::from_secs(2);
const ASK_EVERY: Duration = Duration::from_millis(50);

/// Gives a new node keys, if the ledger takes new replicas. Without them it can still serve the store.
pub fn invite(description: &mut Description, node: u16) {
    if description.has_dynamic_ledger() {
        match keys::invite(Path::new("."), node) {
            Ok(()) => _ = description.invited.insert(node),
            Err(error) => eprintln!("warning: node {node} takes no part in the ledger: {error:#}"),
        }
    }
}

/// Waits until a new member is a replica, if there is a seat for it. The nodes go on trying in any case.
pub(super) fn await_seat(description: &Description, node: u16) {
    if !description.has_key(node) {
        return;
    }
    let mut problem =
        Replicas::of(description, &status::of(description)).and_then(|it| it.problem());
    let (mut progress, mut last) = (Progress::new(), (0, Duration::ZERO));
    while problem.is_none() {
        let ledger = client::page(description.http(node), "/v1/ledger").unwrap_or_default();
        if matches!(ledger["state"].as_str(), Some("primary" | "backup" | "standby")) {
            return;
        }
        let entries = ledger["entries"].as_u64().unwrap_or(0);
        progress.show(&format!("node {node} is verifying the ledger: {} entries", last.0));
        if entries > last.0 && progress.elapsed() - last.1 >= SHOW_EVERY {
            last = (entries, progress.elapsed());
        } else if progress.elapsed() - last.1 > NO_PROGRESS_MAX {
            let logs = script::on_this_cluster(&format!("logs {node}"));
            problem = Some(format!(
                "it has stopped at entry {entries}; see '{logs}', and 'bft status' at the others"
            ));
        }
        problem =
            problem.or(interrupt::check().err().map(|_| "it goes on in the background".into()));
        std::thread::sleep(ASK_EVERY);
    }
    eprintln!(
        "warning: node {node} is no replica of the ledger yet: {}",
        problem.unwrap_or_default()
    );
}

/// Tells the running replicas that the owner lets a node go. Returns whether all the others have gone on
/// without it, so that none of them still needs it for the last block.
pub(super) fn dismiss(
    description: &Description,
    replicas: &Replicas,
    node: u16,
) -> anyhow::Result<bool> {
    let (mut progress, command) = (Progress::new(), format!("ledger dismiss {node}"));
    let mut told = replicas.running.clone();
    told.retain(|it| console::on_node(*it, &command).is_ok_and(|answer| answer.status == 0));
    if told.len() < replicas.quorum() {
        return Ok(false);
    }
    told.remove(&node);
    while !told.is_empty() && progress.elapsed() < NO_PROGRESS_MAX {
        progress.show(&format!("node {node} is leaving the ledger"));
        interrupt::check()?;
        std::thread::sleep(ASK_EVERY);
        told.retain(|other| {
            let ledger = client::page(description.http(*other), "/v1/ledger").unwrap_or_default();
            members(&ledger).is_none_or(|members| members.contains(&node))
        });
    }
    Ok(told.is_empty())
}

/// Dismisses a node that has left the cluster already, if it still has a seat.
pub(super) fn free_seat(description: &Description, node: u16) -> anyhow::Result<bool> {
    let replicas =
        Replicas::of(description, &status::of(description)).filter(|it| it.can_dismiss(node));
    replicas.map_or(Ok(false), |replicas| dismiss(description, &replicas, node))
}
