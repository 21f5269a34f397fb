//! What makes life hard for a cluster without being a failure.

use anyhow::Result;
use serde_json::json;

use crate::{Cluster, qmp, threads};

/// Ten times slower than a hard disk.
const SLOW_DISK_WRITES_PER_SECOND: u32 = 20;

/// A condition of the host, the network or the disks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// None of the others.
    Quiet,
    /// Eight threads on the host use all the processor time that they get.
    BusyHost,
    /// The round trip between any two nodes takes so many milliseconds.
    RoundTrip(u16),
    /// One packet in a hundred between nodes is lost.
    Loss,
    /// All disks are slow.
    SlowDisks,
}

impl Cluster {
    /// Runs `event` while the nodes 1 to `nodes` are under this condition.
    pub fn under<T>(
        &self,
        condition: Condition,
        nodes: u16,
        event: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        let limit_disks = |rate| (1..=nodes).try_for_each(|node| self.limit_disk(node, rate));
        let faults = match condition {
            Condition::Quiet => return event(),
            Condition::BusyHost => return threads::while_busy(8, event),
            Condition::SlowDisks => {
                limit_disks(SLOW_DISK_WRITES_PER_SECOND)?;
                let result = event();
                return limit_disks(0).and(result);
            }
            Condition::RoundTrip(ms) => format!("--delay={}", ms / 2),
            Condition::Loss => "--drop=1%".into(),
        };
        for (a, b) in (1..nodes).flat_map(|a| (a + 1..=nodes).map(move |b| (a, b))) {
            self.run(&["link", &a.to_string(), &b.to_string(), &faults])?;
        }
        // A sudden delay is a silence at first, which may cause an election.
        let result = (1..=nodes)
            .try_for_each(|node| self.write(node, "settled", "yes"))
            .and_then(|()| event());
        self.run(&["heal"]).and(result)
    }

    /// Lets the disk of a node complete so many writes per second; 0 ends the limit.
    pub fn limit_disk(&self, node: u16, writes_per_second: u32) -> Result<()> {
        self.throttle_disk(node, writes_per_second, 0)
    }

    /// Lets the disk of a node write so many bytes per second; 0 ends the limit.
    pub fn limit_disk_bytes(&self, node: u16, bytes_per_second: u32) -> Result<()> {
        self.throttle_disk(node, 0, bytes_per_second)
    }

    fn throttle_disk(
        &self,
        node: u16,
        writes_per_second: u32,
        bytes_per_second: u32,
    ) -> Result<()> {
        let arguments = json!({
            "device": "disk", "iops_wr": writes_per_second,
            "iops": 0, "iops_rd": 0, "bps": 0, "bps_rd": 0, "bps_wr": bytes_per_second,
        });
        qmp::monitor(self, node)?.execute("block_set_io_throttle", arguments).map(drop)
    }
}
