//! The quorum of the ledger. Only the founders of a cluster take part in it, and nobody can replace them.

use std::collections::BTreeSet;

use bft::{FaultBound, Quorums};
use serde_json::{Value, json};

use super::membership::names;
use super::state::Description;
use super::status::NodeStatus;
use super::{client, disks};
use crate::script;

/// The founders that are left.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Founders {
    /// How many there were.
    all: u16,
    quorum: usize,
    /// Those that can still take part: they are not removed or rejected, and have not lost their disks.
    able: BTreeSet<u16>,
    /// Those of them that are running.
    running: BTreeSet<u16>,
}

/// What the nodes have to be told about the ledger when one of them is removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Guard {
    /// They check that it keeps its quorum.
    On,
    /// They do not: the user gives it up, or it has nothing to lose, which they cannot know.
    Off,
}

impl Founders {
    /// `None` if the cluster has no ledger.
    pub(super) fn of(description: &Description, nodes: &[NodeStatus]) -> Option<Founders> {
        let all = Some(description.founders).filter(|_| description.has_keys)?;
        let quorum = Quorums::of(all.into(), FaultBound::Quarter).ok()?.quorum();
        let (mut able, mut running) = (BTreeSet::new(), BTreeSet::new());
        for status in nodes.iter().filter(|status| status.node <= all && !status.health.is_out()) {
            let node = status.node;
            let problem = disks::problem(description, node).ok().flatten();
            let ask = || client::page(description.http_port(node), "/v1/ledger");
            let is_off =
                status.raft.is_some() && ask().is_ok_and(|ledger| ledger["state"] == "off");
            if !is_off && !problem.is_some_and(|problem| problem.is_lost()) {
                able.insert(node);
                running.extend((status.state == "running").then_some(node));
            }
        }
        Some(Founders { all, quorum, able, running })
    }

    /// The same after a node has left.
    pub(super) fn without(mut self, node: u16) -> Founders {
        self.able.remove(&node);
        self.running.remove(&node);
        self
    }

    /// Whether a quorum is left, running or not.
    pub(super) fn has_quorum(&self) -> bool {
        self.able.len() >= self.quorum
    }

    /// Checks that the removal of a node does not cost the ledger its quorum.
    ///
    /// # Errors
    /// If it does, with what to do instead.
    pub(super) fn check_removal(&self, node: u16, abandons: bool) -> anyhow::Result<Guard> {
        if node > self.all {
            return Ok(Guard::On);
        } else if abandons || !self.able.contains(&node) || !self.has_quorum() {
            return Ok(Guard::Off);
        }
        let rest = self.clone().without(node);
        anyhow::ensure!(
            rest.has_quorum(),
            "the ledger would lose its quorum for good: {}, and nodes that were added later cannot replace \
             founders.\n{}\nTo give the ledger up instead, so that it accepts no more entries, run '{}'",
            rest.count(),
            way_out(),
            script::on_this_cluster(&format!("remove {node} --abandon-ledger"))
        );
        // A founder that is off may never return.
        anyhow::ensure!(
            rest.running.len() >= self.quorum,
            "the ledger needs a quorum of {} other founders that are running; first start {} with '{}'",
            self.quorum,
            names(rest.able.difference(&rest.running).copied()),
            script::on_this_cluster("up")
        );
        Ok(Guard::On)
    }

    fn count(&self) -> String {
        let left = names(self.able.iter().copied());
        format!("it needs {} of its {} founders, with only {left} left", self.quorum, self.all)
    }

    /// Why the ledger accepts no entries, if it lacks a quorum.
    pub(super) fn problem(&self) -> Option<String> {
        if !self.has_quorum() {
            let count = self.count();
            return Some(format!(
                "the ledger has no quorum and accepts no entries: {count}. {}",
                way_out()
            ));
        }
        let off = names(self.able.difference(&self.running).copied());
        (self.running.len() < self.quorum).then(|| {
            format!(
                "the ledger has no quorum until {} founders are running; not running: {off}",
                self.quorum
            )
        })
    }

    /// A warning if the ledger has no quorum, or would have none after one more failure.
    pub(super) fn warning(&self) -> Option<String> {
        let is_tight = self.able.len() == self.quorum;
        let tight =
            || format!("the ledger tolerates no further failure: {}. {}", self.count(), way_out());
        self.problem().or_else(|| is_tight.then(tight))
    }

    /// For `status --json`.
    pub(super) fn to_json(&self) -> Value {
        json!({
            "founders": self.all,
            "quorum": self.quorum,
            "left": self.able,
            "running": self.running,
            "has_quorum": self.running.len() >= self.quorum,
            "problem": self.problem(),
        })
    }
}

fn way_out() -> String {
    format!(
        "To get new founders, move to a new cluster: '{}', then '{}'",
        script::on_this_cluster("backup FILE"),
        script::on_cluster("NEW", "restore FILE")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_four(able: &[u16], running: &[u16]) -> Founders {
        let [able, running] = [able, running].map(|nodes| nodes.iter().copied().collect());
        Founders { all: 4, quorum: 3, able, running }
    }

    #[test]
    fn only_a_removal_that_costs_the_quorum_is_refused() {
        let check = |able: &[u16], running: &[u16], node| {
            assert!(of_four(able, running).check_removal(node, true).is_ok());
            of_four(able, running).check_removal(node, false).map_err(|error| error.to_string())
        };
        let (all, three) = ([1, 2, 3, 4], [1, 2, 3]);
        assert_eq!(check(&all, &all, 1), Ok(Guard::On));
        assert_eq!(check(&all, &three, 4), Ok(Guard::On), "the one that is off");
        assert!(check(&all, &three, 1).unwrap_err().contains("first start node 4"));
        for running in [&three[..], &[1]] {
            let refusal = check(&three, running, 3).unwrap_err();
            assert!(
                refusal.contains("backup FILE") && refusal.contains("restore FILE"),
                "{refusal}"
            );
        }
        assert_eq!(check(&three, &three, 4), Ok(Guard::Off), "its disk is lost");
        assert_eq!(check(&three, &three, 5), Ok(Guard::On), "it is no founder");
        assert_eq!(check(&[1, 2], &[1, 2], 1), Ok(Guard::Off), "the quorum is lost");
    }

    #[test]
    fn a_quorum_that_is_lost_or_in_danger_is_reported() {
        let warning = |able: &[u16], running: &[u16]| of_four(able, running).warning();
        assert_eq!(warning(&[1, 2, 3, 4], &[1, 2, 3]), None);
        assert!(warning(&[1, 2, 3, 4], &[1, 2]).unwrap().contains("not running: nodes 3, 4"));
        assert!(warning(&[1, 2, 3], &[1, 2, 3]).unwrap().contains("no further failure"));
        assert!(warning(&[1, 2], &[1, 2]).unwrap().contains("accepts no entries"));
        assert_eq!(of_four(&[1, 2, 3], &[1, 2, 3]).problem(), None);
    }
}
