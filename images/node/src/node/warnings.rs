//! Warns of what keeps the node from serving, or soon will, although consensus works.

use base::{Duration, Instant};
use sessions::Work;

use super::Node;
use crate::state::Serving;

/// The warning about a nearly full store begins at this share of its capacity, in percent.
const STORE_WARNING_BEGINS_PERCENT: usize = 90;
/// The warning about a nearly full store ends below this share of its capacity, in percent.
const STORE_WARNING_ENDS_PERCENT: usize = 85;
/// Requests count as failing for this long after the last one has, unless one succeeds.
const FAILING_FOR: Duration = Duration::from_secs(60);

const STORE: &str = "the store is nearly full, and writes that do not fit are refused: delete keys, or give \
                     the nodes more memory and larger disks";
const DISK: &str = "the log on this node's disk is nearly full, so writes may be refused: delete keys, or \
                    enlarge the disk";
const EVICTED: &str = "clients were disconnected because the memory for their commands and replies ran out: \
                       they should read replies as they arrive, or the node needs more memory";

const CLOCKS: &str = "the wall clocks of the nodes disagree, and the cluster's date follows the majority: \
                      'coterie doctor' tells which are wrong";

/// The warning that requests of one kind time out.
struct Timeout {
    work: Work,
    /// The name of the warning in metrics.
    resource: &'static str,
    text: &'static str,
}

const TIMEOUTS: [Timeout; 3] = [
    Timeout {
        work: Work::Write,
        resource: "writes",
        text: "writes time out at this node although it has a leader: see 'raft status'",
    },
    Timeout {
        work: Work::Read,
        resource: "reads",
        text: "reads time out at this node although it has a leader: see 'links status'",
    },
    Timeout {
        work: Work::Other,
        resource: "ledger_entries",
        text: "entries of the ledger time out at this node: see 'bft status'",
    },
];

impl Node {
    /// Begins and ends the warnings.
    #[inline(never)]
    pub(super) fn review_warnings(&mut self, now: Instant) {
        let Some(Serving { kv, coordinator }) = self.state.serving_mut() else { return };
        if !self.monitor.is_connected() {
            // The node is not healthy, and says why.
            coordinator.patience_mut().forget_failures();
        }
        if core::mem::replace(&mut self.evicted, kv.evicted()) != kv.evicted() {
            self.shortages.report("clients", "client_memory", EVICTED.into(), &mut self.log, now);
        }
        let percent = match self.shortages.lasts("store") {
            true => STORE_WARNING_ENDS_PERCENT,
            false => STORE_WARNING_BEGINS_PERCENT,
        };
        let is_store_full =
            kv.machine().memory_bytes() >= kv.machine().memory_max_bytes() / 100 * percent;
        let mut set = |component, resource, text: &'static str, holds: bool| match holds {
            true => self.shortages.begin(component, resource, text.into(), &mut self.log, now),
            false => self.shortages.end(resource, now),
        };
        set("kv", "store", STORE, is_store_full);
        set("disk", "log", DISK, self.replica.is_log_nearly_full());
        set("clock", "clocks", CLOCKS, !self.timekeeper.skews().is_empty());
        for Timeout { work, resource, text } in TIMEOUTS {
            let failed_at = coordinator.patience().failed(work);
            set("clients", resource, text, failed_at.is_some_and(|at| now < at + FAILING_FOR));
        }
    }
}
