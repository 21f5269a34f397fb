//! `upgrade` for nodes that boot from their own disks. These keep both images and know which is on trial, so
//! the command needs no record, and another computer can finish what this one has begun.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use api::Cluster;
use api::cluster::upgrade::{
    Before, Comeback, Direction, Ending, ImageChange, Phase, Standing, UpgradeRequest,
};
use api::readiness::Readiness;
use crypto::Digest;
use hostkit::progress::Progress;
use hostkit::{image, interrupt};

use super::{Remote, room};
use crate::machine::{self, Machine};

/// A trial lasts this much longer than the command waits, so that it does not end while it is confirmed.
const TRIAL_MARGIN: Duration = Duration::from_secs(5);

/// Gives each node an image on trial, and confirms the image when the node has proved healthy.
pub(super) struct Trials<'a> {
    cluster: &'a Remote,
    readiness: Readiness<'a>,
    direction: Direction,
    /// The ID of the wanted image.
    id: String,
    /// The file of the wanted image, unless the nodes have it as their spare image.
    content: Option<Vec<u8>>,
    /// The machines at the latest survey.
    machines: BTreeMap<u16, Machine>,
    /// What this command has done so far.
    ending: Ending,
}

impl<'a> Trials<'a> {
    pub(super) fn plan(
        cluster: &'a Remote,
        request: &UpgradeRequest,
    ) -> anyhow::Result<Trials<'a>> {
        let readiness = Readiness { cluster, timeout: request.timeout };
        let direction = request.direction;
        let (id, content) = if request.image.is_none() && direction == Direction::Back {
            (previous(&machines(readiness)?).context("there is no upgrade to roll back")?, None)
        } else {
            let content =
                image::read_bootable(cluster.folder.state_dir(), request.image.as_deref())?;
            (image::id(&content), Some(content))
        };
        if let Some(content) = content.as_ref().filter(|_| direction == Direction::Forward) {
            let mut left = machines(readiness)?;
            left.retain(|_, machine| machine.image.as_ref() != Some(&id));
            room::check(cluster, &left, content.len())?;
        }
        let ending = Ending { has_changed: false, has_new_formats: false };
        Ok(Trials { cluster, readiness, direction, id, content, machines: BTreeMap::new(), ending })
    }

    fn post(&self, node: u16, route: &str) -> anyhow::Result<()> {
        machine::post::<Machine>(self.cluster, node, route, &[]).map(drop)
    }

    /// The machine of a node that restarts, if it answers.
    fn glance(&self, node: u16) -> Option<Machine> {
        let machine = machine::of(self.cluster, node).ok();
        if machine.is_none() {
            self.cluster.look_for(node, &[]);
        }
        machine
    }

    /// Waits until a node has proved healthy with the wanted image.
    fn await_trial(&self, node: u16, before: Before) -> anyhow::Result<()> {
        self.readiness.wait_until(node, before, &mut || match self.glance(node) {
            Some(it) if it.image.as_ref() == Some(&self.id) => Ok(true),
            Some(it) if !it.is_trial_next => {
                anyhow::bail!("it has fallen back by itself; its console shows why")
            }
            _ => Ok(false),
        })
    }

    /// Waits until a node is healthy with its confirmed image. A node that does not answer ends its trial by
    /// itself.
    fn fall_back(&self, node: u16) -> anyhow::Result<()> {
        let mut progress = Progress::new();
        let mut has_asked = false;
        loop {
            match self.glance(node) {
                Some(it) if !it.is_on_trial => break,
                Some(_) if !has_asked => has_asked = self.cluster.restart(node).is_ok(),
                _ => {}
            }
            let limit = 2 * (self.readiness.timeout + TRIAL_MARGIN);
            ensure!(progress.elapsed() < limit, "it does not answer");
            progress.pause(&format!("waiting for node {node} to fall back"))?;
        }
        self.readiness.wait_until(node, Before::default(), &mut || Ok(true))
    }
}

impl ImageChange for Trials<'_> {
    fn phase(&self) -> Phase {
        Phase::Replacing
    }

    /// A node that fails with an image on trial falls back by itself.
    fn revive(&mut self) -> anyhow::Result<Vec<u16>> {
        Ok(Vec::new())
    }

    fn survey(&mut self, on_adopted: &dyn Fn(u16)) -> anyhow::Result<Standing> {
        self.machines = machines(self.readiness)?;
        let runs_it = |node: &u16| self.machines[node].image.as_ref() == Some(&self.id);
        let (done, left): (Vec<u16>, Vec<u16>) = self.machines.keys().copied().partition(runs_it);
        // An interrupted command leaves such a node. It is healthy, as all are.
        for node in done.iter().filter(|node| self.machines[node].is_on_trial) {
            self.post(*node, "image/confirm")?;
            on_adopted(*node);
        }
        Ok(Standing { done, left })
    }

    fn prepare(&mut self, node: u16) -> anyhow::Result<()> {
        // The other image of a node on trial is the only one that is known to work.
        if let Some(content) = &self.content
            && !self.machines[&node].is_on_trial
        {
            eprintln!("writing the image to the disk of node {node}");
            let route = format!("image?sha256={}", Digest::of(content));
            machine::put::<Machine>(self.cluster, node, &route, content)?;
        }
        Ok(())
    }

    fn restart(&mut self, node: u16, before: Before) -> anyhow::Result<Comeback> {
        if self.machines[&node].is_on_trial {
            return self.fall_back(node).map(|()| Comeback::Intermediate);
        }
        let seconds = (self.readiness.timeout + TRIAL_MARGIN).as_secs();
        let seconds = seconds.min(bootdisk::TRIAL_SECONDS_MAX.into());
        self.post(node, &format!("image/try?seconds={seconds}"))?;
        self.cluster.restart(node)?;
        let trial = self.await_trial(node, before).and_then(|()| self.post(node, "image/confirm"));
        let Err(error) = trial else {
            self.ending.has_changed = true;
            return Ok(Comeback::Switched);
        };
        interrupt::check()
            .with_context(|| format!("node {node} returns to the image that it had, by itself"))?;
        let new = self.direction.image();
        let old = self.direction.opposite().image();
        let failure = format!("node {node} has not come back with the {new} image: {error:#}");
        Ok(Comeback::Failed(match self.fall_back(node) {
            Ok(()) => anyhow!("{failure}\nIt runs the {old} image again"),
            Err(error) => {
                anyhow!("{failure}\nReset its machine; it then boots the {old} image ({error:#})")
            }
        }))
    }

    /// The node has fallen back during its restart.
    fn undo(&mut self, _: u16, failure: anyhow::Error) -> anyhow::Error {
        failure
    }

    fn begin_enabling(&mut self, are_new: bool) -> anyhow::Result<()> {
        self.ending.has_changed |= are_new;
        self.ending.has_new_formats = are_new;
        Ok(())
    }

    fn finish(&mut self) -> anyhow::Result<Ending> {
        Ok(self.ending)
    }
}

/// The machines of all nodes, once these are healthy.
fn machines(readiness: Readiness<'_>) -> anyhow::Result<BTreeMap<u16, Machine>> {
    readiness.check_all()?;
    let of = |node| {
        let machine = machine::of(readiness.cluster, node)?;
        ensure!(
            machine.has_boot_disk,
            "node {node} gets its image from the hypervisor, not from its disk; upgrade it on its host"
        );
        Ok((node, machine))
    };
    readiness.cluster.nodes().map(of).collect()
}

/// The image before the last upgrade: every node has it as its older image, or has not left it.
fn previous(machines: &BTreeMap<u16, Machine>) -> Option<String> {
    let older = |it: &Machine| it.spare_image.clone().filter(|_| !it.is_spare_newer);
    let has = |id: &String, it: &Machine| [it.image.clone(), older(it)].contains(&Some(id.clone()));
    machines.values().filter_map(older).find(|id| machines.values().all(|it| has(id, it)))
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
