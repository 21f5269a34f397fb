//! A timeout for nodes that start. Loading a large store may take any time, so only a standstill counts.

use std::time::{Duration, Instant};

use hostkit::clock;

use crate::cluster::Cluster;
use crate::health::Health;
use crate::{client, status};

/// The nodes are asked so many times within the timeout. Most starts are over before the first time.
const CHECKS: u32 = 12;

/// A timeout that begins anew whenever a node gets ahead with loading its data.
pub struct Patience {
    timeout: Duration,
    progressed: Instant,
    checked: Instant,
    stage: Option<String>,
}

impl Patience {
    /// Starts the clock.
    pub fn new(timeout: Duration) -> Patience {
        let now = clock::now();
        Patience { timeout, progressed: now, checked: now, stage: None }
    }

    /// Whether the timeout has passed since one of these nodes last got ahead.
    pub fn has_run_out(&mut self, cluster: &dyn Cluster, nodes: impl Iterator<Item = u16>) -> bool {
        self.observe(clock::now(), || {
            let stages = status::at_once(nodes, |node| stage_of(cluster, node));
            let stages: Vec<String> = stages.into_iter().flatten().collect();
            (!stages.is_empty()).then(|| stages.join("; "))
        })
    }

    /// How far the nodes had come when they last got ahead, in words.
    pub fn stage(&self) -> Option<&str> {
        self.stage.as_deref()
    }

    fn observe(&mut self, now: Instant, ask: impl FnOnce() -> Option<String>) -> bool {
        if now - self.checked >= self.timeout / CHECKS {
            self.checked = now;
            if let Some(stage) = ask().filter(|stage| self.stage() != Some(stage)) {
                self.stage = Some(stage);
                self.progressed = now;
            }
        }
        now - self.progressed >= self.timeout
    }
}

/// How far a node has come, if it is loading a snapshot or applying its log.
fn stage_of(cluster: &dyn Cluster, node: u16) -> Option<String> {
    let loading = || Some(format!("node {node} has {}", cluster.snapshot_loaded(node)?));
    // A node does not answer while it reads its disk.
    let Ok(raft) = client::raft_status(cluster, node) else { return loading() };
    if !["catching_up", "joining"].contains(&Health::of_raft(&raft).name.as_str()) {
        return None;
    }
    match raft["snapshot"].as_str().filter(|activity| !activity.starts_with("writing")) {
        Some(activity) => loading().or_else(|| Some(format!("node {node} is {activity}"))),
        None => {
            let applied = raft["last_applied"].as_u64().filter(|applied| *applied > 0)?;
            Some(format!("node {node} has applied {applied} entries of its log"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second at which a timeout of a minute runs out, if a node is at `stage` in each second.
    fn runs_out_at(stage: impl Fn(u64) -> Option<u64>) -> u64 {
        let mut patience = Patience::new(Duration::from_secs(60));
        let start = patience.checked;
        let has_run_out = |second: &u64| {
            let ask = || stage(*second).map(|it| it.to_string());
            patience.observe(start + Duration::from_secs(*second), ask)
        };
        (0..10_000).find(has_run_out).unwrap()
    }

    #[test]
    fn only_the_time_since_the_last_progress_counts() {
        assert_eq!(runs_out_at(|_| None), 60);
        assert_eq!(runs_out_at(|_| Some(1)), 65);
        assert_eq!(runs_out_at(|second| Some(second.min(1_000))), 1_060);
        // A node that answers only now and then has not got ahead by that.
        assert_eq!(runs_out_at(|second| (second % 10 == 5).then_some(1)), 65);
    }
}
