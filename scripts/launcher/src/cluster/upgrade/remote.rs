//! `upgrade` for nodes that boot from their own disks. These keep both images and know which is on trial, so
//! the command needs no record, and another computer can finish what this one has begun.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use crypto::Digest;

use super::restart::{Before, Restarts, pause};
use super::{Direction, Options, Outcome, Report, formats};
use crate::cluster::containers::drain;
use crate::cluster::launch::Progress;
use crate::cluster::remote::machine::{self, Machine};
use crate::cluster::{console, remote};
use crate::{image, interrupt, script};

/// A trial lasts this much longer than the command waits, so that it does not end while it is confirmed.
const TRIAL_MARGIN: Duration = Duration::from_secs(5);

/// An image for all nodes.
struct Wanted {
    id: String,
    /// The file, unless the nodes have it as their spare image.
    content: Option<Vec<u8>>,
    direction: Direction,
}

pub(super) fn run(cluster: &Restarts<'_>, options: &Options) -> anyhow::Result<Report> {
    let wanted = match (&options.image, options.is_rollback) {
        (None, true) => {
            let id = previous(&machines(cluster)?).context("there is no upgrade to roll back")?;
            Wanted { id, content: None, direction: Direction::Back }
        }
        (path, true) => read(path.as_deref(), Direction::Back)?,
        (path, false) => read(path.as_deref(), Direction::Forward)?,
    };
    interrupt::watch()?;
    let mut report =
        Report { outcome: Outcome::Upgraded, restarted: Vec::new(), has_new_formats: false };
    replace(cluster, &wanted, &mut report.restarted).map_err(|error| {
        match report.restarted.is_empty() {
            true => error,
            false => anyhow::anyhow!("{error:#}\n{}", notice()),
        }
    })?;
    if options.is_rollback {
        report.outcome = Outcome::RolledBack;
    } else if options.holds {
        report.outcome = Outcome::Held;
    } else {
        report.has_new_formats = formats::enable(cluster, &mut |_| Ok(()))?;
        if report.restarted.is_empty() && !report.has_new_formats {
            report.outcome = Outcome::Unchanged;
        }
    }
    Ok(report)
}

pub(super) fn notice() -> String {
    let back = script::on_this_cluster("upgrade --rollback");
    format!(
        "An upgrade is not finished. Finish it by repeating the command, or go back with '{back}'"
    )
}

fn read(path: Option<&Path>, direction: Direction) -> anyhow::Result<Wanted> {
    let content = super::read_bootable(path)?;
    Ok(Wanted { id: image::id(&content), content: Some(content), direction })
}

fn machines(cluster: &Restarts<'_>) -> anyhow::Result<BTreeMap<u16, Machine>> {
    cluster.check_all()?;
    let of = |node| {
        let machine = machine::of(cluster.description, node)?;
        ensure!(
            machine.has_boot_disk,
            "node {node} gets its image from the hypervisor, not from its disk; upgrade it on its host"
        );
        Ok((node, machine))
    };
    cluster.description.node_numbers().map(of).collect()
}

/// The image before the last upgrade: every node has it as its older image, or has not left it.
fn previous(machines: &BTreeMap<u16, Machine>) -> Option<String> {
    let older = |it: &Machine| it.spare_image.clone().filter(|_| !it.is_spare_newer);
    let has = |id: &String, it: &Machine| [it.image.clone(), older(it)].contains(&Some(id.clone()));
    machines.values().filter_map(older).find(|id| machines.values().all(|it| has(id, it)))
}

/// Restarts the nodes that run another image, the leader last.
fn replace(
    cluster: &Restarts<'_>,
    wanted: &Wanted,
    restarted: &mut Vec<u16>,
) -> anyhow::Result<()> {
    loop {
        let machines = machines(cluster)?;
        let runs_it = |node: &u16| machines[node].image.as_ref() == Some(&wanted.id);
        let (done, left): (Vec<u16>, Vec<u16>) = machines.keys().copied().partition(runs_it);
        // An interrupted command leaves such a node. It is healthy, as all are.
        for node in done.iter().filter(|node| machines[node].is_on_trial) {
            change(cluster, *node, "image/confirm")?;
            drain::end(cluster.description, *node);
        }
        let Some(first) = left.first() else { return Ok(()) };
        let node = *left.iter().find(|node| !cluster.leads(**node)).unwrap_or(first);
        ensure!(!restarted.contains(&node), "node {node} has returned to another image");
        let progress = Progress::new();
        if machines[&node].is_on_trial {
            // Its other image is the only one that is known to work.
            cluster.roll(node, done.first().copied(), &mut |_| Ok(fall_back(cluster, node)))??;
            continue;
        }
        replace_one(cluster, node, done.first().copied(), wanted)?;
        wanted.direction.note_restart(node, Some(progress.elapsed()));
        restarted.push(node);
    }
}

fn replace_one(
    cluster: &Restarts<'_>,
    node: u16,
    successor: Option<u16>,
    wanted: &Wanted,
) -> anyhow::Result<()> {
    if let Some(content) = &wanted.content {
        eprintln!("writing the image to the disk of node {node}");
        let route = format!("image?sha256={}", Digest::of(content));
        machine::change::<Machine>(cluster.description, node, ("PUT", &route), content)?;
    }
    let seconds =
        (cluster.timeout + TRIAL_MARGIN).as_secs().min(bootdisk::TRIAL_SECONDS_MAX.into());
    let comeback = cluster.roll(node, successor, &mut |before| {
        change(cluster, node, &format!("image/try?seconds={seconds}"))?;
        reboot(node)?;
        let tried = await_trial(cluster, node, &wanted.id, before);
        let Err(error) = tried.and_then(|()| change(cluster, node, "image/confirm")) else {
            return Ok(Ok(()));
        };
        interrupt::check()
            .with_context(|| format!("node {node} returns to the image that it had, by itself"))?;
        let (new, old) = (wanted.direction.image(), wanted.direction.opposite().image());
        let failure = format!("node {node} has not come back with the {new} image: {error:#}");
        Ok(Err(match fall_back(cluster, node) {
            Ok(()) => anyhow::anyhow!("{failure}\nIt runs the {old} image again"),
            Err(error) => anyhow::anyhow!(
                "{failure}\nReset its machine; it then boots the {old} image ({error:#})"
            ),
        }))
    });
    comeback?
}

fn change(cluster: &Restarts<'_>, node: u16, route: &str) -> anyhow::Result<()> {
    machine::change::<Machine>(cluster.description, node, ("POST", route), &[]).map(drop)
}

/// The node may restart before its answer has arrived.
fn reboot(node: u16) -> anyhow::Result<()> {
    match console::on_node(node, "reboot") {
        Err(error) if error.is::<console::NotRun>() => Err(error),
        _ => Ok(()),
    }
}

/// The machine of a node that restarts, if it answers.
fn glance(cluster: &Restarts<'_>, node: u16) -> Option<Machine> {
    let machine = machine::of(cluster.description, node).ok();
    remote::current().into_iter().filter(|_| machine.is_none()).for_each(|it| it.look_for(node));
    machine
}

/// Waits until a node has proved healthy with the image of this ID.
fn await_trial(cluster: &Restarts<'_>, node: u16, id: &str, before: Before) -> anyhow::Result<()> {
    cluster.wait_until(node, before, &mut || match glance(cluster, node) {
        Some(it) if it.image.as_deref() == Some(id) => Ok(true),
        Some(it) if !it.is_trial_next => {
            anyhow::bail!("it has fallen back by itself; its console shows why")
        }
        _ => Ok(false),
    })
}

/// Waits until a node is healthy with its confirmed image. One that does not answer ends its trial by itself.
fn fall_back(cluster: &Restarts<'_>, node: u16) -> anyhow::Result<()> {
    let (mut progress, mut has_asked) = (Progress::new(), false);
    loop {
        match glance(cluster, node) {
            Some(it) if !it.is_on_trial => break,
            Some(_) if !has_asked => has_asked = reboot(node).is_ok(),
            _ => {}
        }
        ensure!(progress.elapsed() < 2 * (cluster.timeout + TRIAL_MARGIN), "it does not answer");
        pause(&mut progress, &format!("waiting for node {node} to fall back"))?;
    }
    cluster.wait_until(node, Before::default(), &mut || Ok(true))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rollback_undoes_only_the_last_upgrade() {
        let previous = |nodes: &[(&str, &str)]| {
            let machine = |(image, spare): &(&str, &str)| Machine {
                image: Some((*image).into()),
                spare_image: Some((*spare).into()).filter(|_| !spare.is_empty()),
                is_spare_newer: spare > image,
                ..Machine::default()
            };
            previous(&(1..).zip(nodes.iter().map(machine)).collect())
        };
        assert_eq!(previous(&[("2", "1"), ("2", "1")]).unwrap(), "1");
        assert_eq!(previous(&[("2", "1"), ("3", "2")]).unwrap(), "2", "an upgrade was interrupted");
        assert_eq!(previous(&[("1", "2"), ("2", "1")]).unwrap(), "1", "a rollback was interrupted");
        assert_eq!(previous(&[("1", "2"), ("1", "2")]), None, "it is rolled back");
        assert_eq!(previous(&[("1", ""), ("1", "")]), None);
        assert_eq!(previous(&[("2", "1"), ("2", "")]), None, "a node has joined since");
    }
}
