//! The replicas of the ledger, and their quorum, without which they can neither append nor change.

use std::collections::BTreeSet;

use api::cluster::Advice;
use api::health::NodeStatus;
use api::{Cluster, client, membership};
use bft::{FaultBound, Quorums};
use serde_json::{Value, json};

/// `status` warns of a ledger that is so full, as the logs of the nodes do.
const WARNING_PERCENT: u64 = 75;

/// The replicas of a cluster's ledger. Invariant: `running` ⊆ `able` ⊆ `all`.
#[derive(Clone)]
pub(crate) struct Replicas<'a> {
    cluster: &'a dyn Cluster,
    founders: u16,
    is_dynamic: bool,
    all: BTreeSet<u16>,
    /// The replicas that can still take part: they are neither removed nor rejected, and have their disks.
    able: BTreeSet<u16>,
    /// The able replicas that are running.
    pub(crate) running: BTreeSet<u16>,
    /// How full the ledger is on the fullest of their disks, if any of them tells.
    used_percent: Option<u64>,
    /// The fewest entries for which one has room, and the seconds until those have arrived.
    room: Option<(u64, Option<u64>)>,
}

/// What the nodes have to be told about the ledger when one of them is removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Guard {
    /// The nodes check that the ledger keeps its quorum.
    On,
    /// The nodes check nothing: the user gives the ledger up, or it has nothing to lose.
    Off,
}

impl<'a> Replicas<'a> {
    /// `None` if the cluster has no ledger.
    pub(crate) fn of(cluster: &'a dyn Cluster, nodes: &[NodeStatus]) -> Option<Replicas<'a>> {
        cluster.description().has_keys.then_some(())?;
        let mut able = BTreeSet::new();
        let mut running = BTreeSet::new();
        let mut latest = None;
        let mut used_percent = None;
        let mut room = None;
        for status in
            nodes.iter().filter(|it| cluster.description().has_key(it.node) && !it.health.is_out())
        {
            let node = status.node;
            let ask = |_| client::page(cluster, node, "/v1/ledger").ok();
            let ledger = status.raft.as_ref().and_then(ask).unwrap_or_default();
            latest = latest.max(ledger["number"].as_u64().zip(members(&ledger)));
            used_percent = used_percent.max(used_percent_of(&ledger));
            let left =
                ledger["entries_left"].as_u64().map(|it| (it, ledger["seconds_left"].as_u64()));
            room = room.into_iter().chain(left).min();
            if ledger["state"] != "off" && !cluster.is_disk_lost(node) {
                able.insert(node);
                running.extend((status.is_running()).then_some(node));
            }
        }
        let all = latest.map_or_else(|| cluster.description().replicas(), |(_, members)| members);
        let founders = cluster.description().founders;
        let is_dynamic = cluster.description().has_dynamic_ledger();
        let able = &able & &all;
        let running = &running & &all;
        Some(Replicas { cluster, founders, is_dynamic, all, able, running, used_percent, room })
    }

    pub(crate) fn quorum(&self) -> usize {
        quorum_of(self.all.len())
    }

    /// Whether those that run can hand the ledger over to a group without this replica, and go on in that.
    pub(crate) fn can_dismiss(&self, node: u16) -> bool {
        self.is_dynamic
            && self.all.contains(&node)
            && self.running.len() >= self.quorum()
            && self.clone().without(node).running.len() >= quorum_of(self.all.len() - 1)
    }

    /// The replicas after a node has left.
    pub(crate) fn without(mut self, node: u16) -> Replicas<'a> {
        self.able.remove(&node);
        self.running.remove(&node);
        self
    }

    /// Whether a quorum is left, running or not.
    pub(crate) fn has_quorum(&self) -> bool {
        self.able.len() >= self.quorum()
    }

    /// Checks that the removal of a node does not cost the ledger its quorum.
    ///
    /// # Errors
    /// If it does, with what to do instead.
    pub(crate) fn check_removal(&self, node: u16, abandons: bool) -> anyhow::Result<Guard> {
        if !self.all.contains(&node) {
            return Ok(Guard::On);
        } else if abandons || !self.able.contains(&node) || !self.has_quorum() {
            return Ok(Guard::Off);
        }
        let rest = self.clone().without(node);
        anyhow::ensure!(
            rest.has_quorum(),
            "the ledger would lose its quorum for good: {}.\n{}\nTo give the ledger up instead, so that it \
             accepts no more entries, run '{}'",
            rest.count(),
            self.way_out(),
            self.cluster.command(&format!("remove {node} --abandon-ledger"))
        );
        // A replica that is off may never return.
        anyhow::ensure!(
            rest.running.len() >= self.quorum(),
            "the ledger needs a quorum of {} other replicas that are running; first start {} {}",
            self.quorum(),
            membership::names(rest.able.difference(&rest.running).copied()),
            self.cluster.advice(Advice::StartNodes)
        );
        Ok(Guard::On)
    }

    fn count(&self) -> String {
        let left = membership::names(self.able.iter().copied());
        format!(
            "it needs {} of its {} replicas, with only {left} left",
            self.quorum(),
            self.all.len()
        )
    }

    /// Why the ledger accepts no entries, if it lacks a quorum.
    pub(crate) fn problem(&self) -> Option<String> {
        if !self.has_quorum() {
            let count = self.count();
            return Some(format!(
                "the ledger has no quorum and accepts no entries: {count}. {}",
                self.way_out()
            ));
        }
        let off = membership::names(self.able.difference(&self.running).copied());
        (self.running.len() < self.quorum()).then(|| {
            format!(
                "the ledger has no quorum until {} replicas are running; not running: {off}",
                self.quorum()
            )
        })
    }

    /// A warning if the ledger has no quorum, or would have none after one more failure.
    pub(crate) fn warning(&self) -> Option<String> {
        let is_tight = self.able.len() == self.quorum();
        let tight = || {
            format!("the ledger tolerates no further failure: {}. {}", self.count(), self.way_out())
        };
        self.problem().or_else(|| is_tight.then(tight))
    }

    /// A warning if the ledger is running out of space.
    pub(crate) fn shortage(&self) -> Option<String> {
        let percent = self.used_percent.filter(|percent| *percent >= WARNING_PERCENT)?;
        Some(format!(
            "the ledger is {percent} % full{}; {}. To move old entries to files, run '{}'",
            self.room.map(in_words).unwrap_or_default(),
            self.cluster.advice(Advice::EnlargeLedger),
            self.cluster.command("archive DIR --prune")
        ))
    }

    /// For `status --json`.
    pub(crate) fn to_json(&self) -> Value {
        json!({
            "founders": self.founders,
            "replicas": self.all,
            "is_dynamic": self.is_dynamic,
            "quorum": self.quorum(),
            "left": self.able,
            "running": self.running,
            "has_quorum": self.running.len() >= self.quorum(),
            "problem": self.problem(),
            "used_percent": self.used_percent,
            "entries_left": self.room.map(|(entries, _)| entries),
            "seconds_left": self.room.and_then(|(_, seconds)| seconds),
        })
    }

    fn way_out(&self) -> String {
        let run = |words| self.cluster.command(words);
        let anew = format!(
            "move to a new cluster: '{}', then '{}'",
            run("backup FILE"),
            self.cluster.folder().state_dir().command_for("NEW", "restore FILE")
        );
        let advice = match (self.has_quorum(), self.is_dynamic) {
            (false, _) => anew,
            (true, true) => format!("run '{}'", self.cluster.advice(Advice::AddNode)),
            (true, false) => {
                format!("{}. Or {anew}", self.cluster.advice(Advice::FreeLedgerMembers))
            }
        };
        format!("To get new replicas, {advice}")
    }
}

/// The room that is left, as a clause.
fn in_words((entries, seconds): (u64, Option<u64>)) -> String {
    let time = match seconds {
        _ if entries == 0 => return String::new(),
        None => return format!(", with room for about {entries} entries"),
        Some(seconds @ ..7_200) => format!("{} min", seconds / 60),
        Some(seconds @ ..172_800) => format!("{} hours", seconds / 3_600),
        Some(seconds) => format!("{} days", seconds / 86_400),
    };
    format!(", with room for about {entries} entries, or {time} at the present rate")
}

fn quorum_of(replicas: usize) -> usize {
    Quorums::of(replicas, FaultBound::Quarter).map_or(1, Quorums::quorum)
}

/// The replicas according to the `bft status` of a node. Nodes of 0.2.0 do not tell.
pub(crate) fn members(ledger: &Value) -> Option<BTreeSet<u16>> {
    ledger["members"].as_str()?.split(' ').map(|node| node.parse().ok()).collect()
}

/// How full the ledger is according to the `bft status` of a node. Nodes of 0.2.0 do not tell.
fn used_percent_of(ledger: &Value) -> Option<u64> {
    let used = ledger["disk_bytes_used"].as_u64()?;
    let free = ledger["disk_bytes_free"].as_u64()?;
    used.checked_mul(100)?.checked_div(used.checked_add(free)?)
}

#[cfg(test)]
mod tests {
    use api::description::Description;
    use launcher::Local;

    use super::*;

    fn of_four(able: &[u16], running: &[u16]) -> Replicas<'static> {
        let cluster = Local::example("a");
        let cluster = Box::leak(Box::new(
            cluster.with(Description { disk_mib: 16, ..Description::example("a") }),
        ));
        let [able, running] = [able, running].map(|nodes| nodes.iter().copied().collect());
        let all = (1..=4).collect();
        Replicas {
            cluster,
            founders: 4,
            is_dynamic: false,
            all,
            able,
            running,
            used_percent: None,
            room: None,
        }
    }

    #[test]
    fn a_ledger_that_runs_out_of_space_is_reported() {
        let shortage = |used: u64, free: Option<u64>| {
            let ledger = json!({ "disk_bytes_used": used, "disk_bytes_free": free });
            Replicas { used_percent: used_percent_of(&ledger), ..of_four(&[], &[]) }.shortage()
        };
        assert!(shortage(75, Some(25)).unwrap().contains("is 75 % full"));
        assert_eq!(
            in_words((900, Some(9_000))),
            ", with room for about 900 entries, or 2 hours at the present rate"
        );
        assert!(shortage(9, Some(0)).unwrap().contains("up --disk-size 32'"));
        for (used, free) in [(74, Some(26)), (0, Some(0)), (u64::MAX, Some(1)), (99, None)] {
            assert_eq!(shortage(used, free), None);
        }
    }

    #[test]
    fn only_a_removal_that_costs_the_quorum_is_refused() {
        let check = |able: &[u16], running: &[u16], node| {
            assert!(of_four(able, running).check_removal(node, true).is_ok());
            of_four(able, running).check_removal(node, false).map_err(|error| error.to_string())
        };
        let all = [1, 2, 3, 4];
        let three = [1, 2, 3];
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
