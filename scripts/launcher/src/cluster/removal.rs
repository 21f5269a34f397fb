//! `remove`: takes a node out of a running cluster, unless that costs a quorum or the last copy of an entry.
//!
//! A file in the node's folder marks it from before its removal is requested until the outcome is known. So a
//! removal that is committed later is finished by the next command, and is never reported as refused.

use std::fs;
use std::io::{Write, stdout};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use anyhow::Context;

use super::containers::{DrainPolicy, drain};
use super::copies::{self, Lack};
use super::disks::{self, Problem};
use super::membership::{self, Membership};
use super::replicas::{Guard, Replicas};
use super::state::{Description, Folder};
use super::status::{self, Health, NodeStatus};
use super::{change, console, handover, is_running, launch, machine, network, remote};
use crate::{interrupt, script};

/// The options of `remove`.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Options {
    /// Do not delete its disk
    #[arg(long = "keep-disk")]
    pub(super) keeps_disk: bool,
    /// Go on even if the ledger loses its quorum
    #[arg(long = "abandon-ledger")]
    pub(super) abandons_ledger: bool,
    #[command(flatten)]
    pub(super) policy: DrainPolicy,
}

/// Removes a node from the cluster, and its machine.
///
/// # Errors
/// If that is refused, or its outcome is unknown.
pub fn remove(folder: Folder, node: &str, options: Options) -> anyhow::Result<()> {
    let (folder, mut description) = change(folder)?;
    let is_former =
        |it: &u16| (1..description.next_node).contains(it) && !description.nodes.contains(it);
    if let Some(node) = node.parse().ok().filter(is_former) {
        if remote::current().is_some() {
            // Nothing records whether the command that has removed it got so far.
            handover::free_seat(&description, node)?;
        }
        return Ok(writeln!(stdout(), "node {node} is already removed")?);
    }
    let node = description.parse_node(node)?;
    interrupt::watch()?;
    let nodes = statuses(&description);
    if !Membership::of(&description, &nodes)
        .is_some_and(|membership| membership.removed.contains(&node))
    {
        try_to_remove(&description, &nodes, node, options)
            .map_err(|error| explain(node, options, &error))?;
    } else {
        handover::free_seat(&description, node)?;
    }
    // The node is no longer a member, so the rest is done even after an interrupt.
    writeln!(stdout(), "{}", finish(&folder, &mut description, node, options.keeps_disk)?)?;
    catch_up(&folder, &mut description)?;
    let replicas = Replicas::of(&description, &status::of(&description));
    if let Some(warning) =
        replicas.filter(|_| description.has_key(node)).and_then(|it| it.warning())
    {
        eprintln!("warning: {warning}");
    }
    Ok(())
}

/// Says whether the error means that the node stays.
fn explain(node: u16, options: Options, error: &anyhow::Error) -> anyhow::Error {
    let (text, refused) = (format!("{error:#}"), format!("node {node} is not removed"));
    let reason =
        text.strip_prefix(&refused).map_or(&text[..], |it| it.trim_start_matches([':', ',', ' ']));
    if mark(node).exists() {
        let keep = if options.keeps_disk { " --keep-disk" } else { "" };
        let abandon = if options.abandons_ledger { " --abandon-ledger" } else { "" };
        let again = script::on_this_cluster(&format!("remove {node}{keep}{abandon}"));
        anyhow::anyhow!(
            "it is unknown whether node {node} will be removed: {reason}\nWhen a majority of the nodes is \
             running and connected, run '{again}' again: that finds out, and finishes the removal"
        )
    } else if text.starts_with(&refused) {
        anyhow::Error::msg(text)
    } else {
        anyhow::anyhow!("{refused}: {text}")
    }
}

fn try_to_remove(
    description: &Description,
    nodes: &[NodeStatus],
    node: u16,
    options: Options,
) -> anyhow::Result<()> {
    if let Some(problem @ Problem::Unmounted) = disks::problem(description, node)? {
        anyhow::bail!(problem.explain(description, node));
    }
    let asked = find_member(nodes, node)?;
    let voters = Membership::of(description, nodes)
        .map_or_else(|| description.nodes.clone(), |it| it.voters);
    membership::check_removal(&voters, nodes, node)?;
    let leaving =
        description.node_numbers().filter(|other| *other != node && mark(*other).exists());
    let replicas = Replicas::of(description, nodes).map(|it| leaving.fold(it, Replicas::without));
    let guard = || {
        replicas
            .as_ref()
            .map_or(Ok(Guard::On), |it| it.check_removal(node, options.abandons_ledger))
    };
    let dismissing = replicas.as_ref().filter(|it| it.can_dismiss(node));
    if dismissing.is_none() {
        guard()?;
    }
    let is_own = !matches!(disks::problem(description, node)?, Some(Problem::Swapped { .. }));
    if !options.keeps_disk
        && remote::current().is_none()
        && is_own
        && let Lack::Entries(entries) = copies::lack(description, node)
    {
        let abandon = if options.abandons_ledger { " --abandon-ledger" } else { "" };
        anyhow::bail!(
            "its disk has the last copy of the ledger's {entries}. Keep the disk with '{}', or move to a new \
             cluster: '{}', then '{}'",
            script::on_this_cluster(&format!("remove {node} --keep-disk{abandon}")),
            script::on_this_cluster("backup FILE"),
            script::on_cluster("NEW", "restore FILE")
        );
    }
    drain::and_then(description, asked, node, options.policy, &|| {
        interrupt::check()?;
        let guard = match dismissing {
            Some(replicas) if handover::dismiss(description, replicas, node)? => Guard::Off,
            _ => guard()?,
        };
        leave(asked, node, guard, options.keeps_disk)
    })
}

/// The file that marks a node whose removal has an unknown outcome.
fn mark(node: u16) -> PathBuf {
    machine::node_folder(node).join("removing")
}

/// The content of a mark that allows deleting the disk.
const DELETE_DISK: &str = "delete-disk";

/// What a member has answered to `raft remove`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Reply {
    NoMember,
    Refused,
    Unknown,
}

impl Reply {
    /// Earlier versions say "is not removed" in every case; two endings give away that they cannot know.
    fn of_failure(text: &str) -> Reply {
        let is_doubtful = text.ends_with(": try again") || text.ends_with("may still be removed");
        match text.contains("is not removed") && !is_doubtful {
            true if text.contains("no such member") => Reply::NoMember,
            true => Reply::Refused,
            false => Reply::Unknown,
        }
    }
}

/// Asks a member to remove a node from the membership, if it is in that.
fn leave(asked: u16, node: u16, guard: Guard, keeps_disk: bool) -> anyhow::Result<()> {
    let was_marked = mark(node).exists();
    fs::create_dir_all(machine::node_folder(node))?;
    fs::write(mark(node), if keeps_disk { "" } else { DELETE_DISK })?;
    let run = |words| console::on_node(asked, &format!("raft remove {node}{words}"));
    let answer = run(if guard == Guard::Off { " abandon-ledger" } else { "" });
    if !was_marked && answer.as_ref().is_err_and(|error| error.is::<console::NotRun>()) {
        fs::remove_file(mark(node))?;
    }
    let mut answer = answer?;
    if answer.status == 2 {
        // Earlier versions have no guard to turn off.
        answer = run("")?;
    }
    let text = answer.output.trim();
    let text = text.strip_prefix("error: ").unwrap_or(text);
    match Reply::of_failure(text) {
        _ if answer.status == 0 => Ok(()),
        Reply::NoMember if remote::current().is_none() && is_running(node) => {
            // It may be joining; killing it ends that.
            launch::kill_nodes([node].into_iter())?;
            leave(asked, node, guard, keeps_disk)
        }
        Reply::NoMember => Ok(()),
        Reply::Refused => {
            if !was_marked {
                fs::remove_file(mark(node))?;
            }
            let text = text.replace("the word 'abandon-ledger'", "--abandon-ledger");
            anyhow::bail!(script::from_node(&text))
        }
        Reply::Unknown => anyhow::bail!("node {asked} has no confirmation from a majority"),
    }
}

/// A running voter other than `leaving`, preferably the leader.
fn find_member(nodes: &[NodeStatus], leaving: u16) -> anyhow::Result<u16> {
    let leader = status::leader(nodes);
    let votes = |status: &&NodeStatus| {
        let is_voter = status.raft.as_ref().is_some_and(|raft| raft["membership"] == "voter");
        is_voter && status.node != leaving && !status.health.is_out()
    };
    let rank =
        |status: &&NodeStatus| (status.health.name != "healthy", Some(status.node) != leader);
    nodes.iter().filter(votes).min_by_key(rank).map(|status| status.node).with_context(|| {
        if remote::current().is_some() {
            return "no other member answers; start them first".into();
        }
        format!(
            "no other member is running; start them first with '{}'. To delete the whole cluster, run '{}'",
            script::on_this_cluster("up"),
            script::on_this_cluster("down --wipe")
        )
    })
}

/// Removes the machine and the membership of a node that has failed to join.
///
/// # Errors
/// If the description cannot be saved. An unknown outcome is printed.
pub(super) fn take_back(
    folder: &Folder,
    description: &mut Description,
    node: u16,
) -> anyhow::Result<()> {
    // Ctrl-C is a common reason, and would also end the requests to the members.
    interrupt::forget();
    launch::kill_nodes([node].into_iter())?;
    let asked = find_member(&status::of(description), node);
    if asked.and_then(|asked| leave(asked, node, Guard::On, false)).is_ok() {
        // It may have become a replica at the last moment. The others go on after an interrupt.
        let _ = handover::free_seat(description, node);
        return forget(folder, description, node, true);
    }
    let remove = script::on_this_cluster(&format!("remove {node}"));
    eprintln!(
        "it is unknown whether node {node} has become a member; when a majority of the nodes is running and \
         connected, take it back with '{remove}'"
    );
    Ok(())
}

/// The status of all nodes, with the removals that the description does not reflect yet.
pub(super) fn statuses(description: &Description) -> Vec<NodeStatus> {
    let mut nodes = status::of(description);
    let removed = Membership::of(description, &nodes).unwrap_or_default().removed;
    for status in &mut nodes {
        let remove = || script::on_this_cluster(&format!("remove {}", status.node));
        if removed.contains(&status.node) {
            status.health = Health::new("removed", format!("to clean up, run '{}'", remove()));
        } else if mark(status.node).exists() {
            let note =
                format!("the outcome of its removal is unknown; to finish it, run '{}'", remove());
            let before = status.health.reason.take().map(|reason| reason + "; ");
            status.health.reason = Some(before.unwrap_or_default() + &note);
        }
    }
    nodes
}

/// Finishes the removals that were committed after their commands had ended, or were made in a shell.
///
/// # Errors
/// If a machine does not exit, or the description cannot be saved.
pub(super) fn catch_up(folder: &Folder, description: &mut Description) -> anyhow::Result<()> {
    let removed = Membership::of(description, &status::of(description)).unwrap_or_default().removed;
    for node in description.node_numbers().filter(|node| removed.contains(node)) {
        let deletes_disk = fs::read_to_string(mark(node)).is_ok_and(|text| text == DELETE_DISK);
        eprintln!(
            "an earlier removal has taken effect: {}",
            finish(folder, description, node, !deletes_disk)?
        );
    }
    Ok(())
}

/// Stops and forgets a node that is no longer a member, and says what has become of its disk.
fn finish(
    folder: &Folder,
    description: &mut Description,
    node: u16,
    keeps_disk: bool,
) -> anyhow::Result<String> {
    if remote::current().is_some() {
        return finish_remotely(description, node);
    }
    if is_running(node) {
        launch::stop_node(node)?;
    }
    let disk = std::path::absolute(disks::path(description, node))?;
    // Checked again, because the node has stored entries until now.
    let reason = if keeps_disk { Some(String::new()) } else { reason_to_keep(description, node)? };
    forget(folder, description, node, reason.is_none())?;
    Ok(match reason {
        Some(reason) => {
            format!("removed node {node}; its disk is kept{reason}: {}", disk.display())
        }
        None => format!("removed node {node} and its disk"),
    })
}

/// Switches a remote node off if it answers, and says what the user may do with its machine.
fn finish_remotely(description: &mut Description, node: u16) -> anyhow::Result<String> {
    let advice = match copies::lack(description, node) {
        Lack::Entries(entries) => {
            format!("keep its disk, which has the last copy of the ledger's {entries}")
        }
        Lack::Unknown { are_others_gapless: false } => {
            "keep its disk, which may have the last copy of ledger entries".into()
        }
        Lack::Nothing | Lack::Unknown { .. } => "you may now delete its machine".into(),
    };
    // The others refuse it in any case.
    let _ = console::on_node(node, "poweroff");
    description.nodes.remove(&node);
    let _ = fs::remove_dir_all(machine::node_folder(node));
    Ok(format!("removed node {node}; {advice}"))
}

/// Why the disk of a stopped node must not be deleted, as a clause.
fn reason_to_keep(description: &Description, node: u16) -> anyhow::Result<Option<String>> {
    let has_data =
        || fs::metadata(disks::path(description, node)).is_ok_and(|file| file.blocks() > 0);
    let has_quorum = || {
        let replicas = Replicas::of(description, &status::of(description));
        replicas.is_none_or(|replicas| replicas.without(node).has_quorum())
    };
    let reason = match disks::problem(description, node)? {
        Some(Problem::Unmounted) => "its volume is not mounted".into(),
        Some(Problem::Swapped { owner, .. }) => format!("it belongs to node {owner}"),
        Some(Problem::Foreign(_)) => "it belongs to another cluster".into(),
        _ if !has_data() => return Ok(None),
        _ => match copies::lack(description, node) {
            Lack::Nothing => return Ok(None),
            // Some replica of every quorum has signed each entry.
            Lack::Unknown { are_others_gapless: true } if has_quorum() => return Ok(None),
            Lack::Unknown { .. } => {
                "it is damaged, and may have the last copy of ledger entries".into()
            }
            Lack::Entries(entries) => format!("it has the last copy of the ledger's {entries}"),
        },
    };
    Ok(Some(format!(", because {reason}")))
}

/// Removes the files and the record of a node that is no longer a member and whose machine is off.
fn forget(
    folder: &Folder,
    description: &mut Description,
    node: u16,
    deletes_disk: bool,
) -> anyhow::Result<()> {
    network::remove_port(description, node);
    let disk = disks::path(description, node);
    if deletes_disk {
        // It may not exist.
        let _ = fs::remove_file(&disk);
    }
    description.nodes.remove(&node);
    folder.save(description)?;
    disks::forget(node)?;
    let folder = machine::node_folder(node);
    // This includes its logs, unless the disk is among them.
    let _ = match disk.starts_with(&folder) && !deletes_disk {
        true => fs::remove_file(mark(node)),
        false => fs::remove_dir_all(folder),
    };
    Ok(())
}

#[cfg(test)]
mod tests {
    use node::members::{Delay, Reason, RemovalError};

    use super::*;

    #[test]
    fn only_a_clear_refusal_counts_as_one() {
        let of = |text: &dyn std::fmt::Display| {
            Reply::of_failure(&format!("node 3 is not removed: {text}"))
        };
        for delay in [Delay::NoLeader, Delay::OtherChange, Delay::NoQuorum, Delay::NoLedgerQuorum] {
            assert_eq!(of(&RemovalError::NotYet(delay)), Reply::Refused);
        }
        assert_eq!(of(&RemovalError::NoAnswer), Reply::Refused);
        assert_eq!(of(&Reason::Ledger), Reply::Refused);
        assert_eq!(of(&Reason::Unknown), Reply::NoMember);
        // The words of 7b64c7b.
        assert_eq!(of(&"no leader is known: try again"), Reply::Unknown);
        assert_eq!(
            of(&"no majority has agreed yet; the member may still be removed"),
            Reply::Unknown
        );
        assert_eq!(Reply::of_failure(&RemovalError::Busy.to_string()), Reply::Unknown);
    }
}
