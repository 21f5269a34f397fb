//! What a node reports about one container.

use api::{Answer, Cluster, Nodes, document};
use operations::containers::{problem, rows};
use serde_json::Value;

use super::Replica;

/// What a node answers about a container that does not exist.
pub(super) const NO_SUCH_CONTAINER: &str = "no such container";

const SUCCESS: &str = "exited with code 0";
/// How the reasons begin for which the program is to blame, and not its node or an operator.
const FAILURES: [&str; 5] = ["exited", "trapped", "ran out", "could not", "failed"];

pub(super) struct Status(pub(super) Value);

impl Status {
    /// `None` if it does not exist, or is being deleted.
    pub(super) fn fetch(nodes: &mut Nodes<'_>, name: &str) -> anyhow::Result<Option<Status>> {
        let status = match nodes.ask(&format!("/v1/containers/{name}/status"), None)? {
            Answer::NotFound(text) if text == NO_SUCH_CONTAINER => return Ok(None),
            answer => Status(document(answer)?),
        };
        Ok((status.container()["condition"] != "deleting").then_some(status))
    }

    pub(super) fn container(&self) -> &Value {
        &self.0["containers"][0]
    }

    pub(super) fn wanted(&self) -> usize {
        self.container()["wanted"].as_u64().unwrap_or(0) as usize
    }

    pub(super) fn is_updating(&self) -> bool {
        self.container()["condition"] == "updating"
    }

    pub(super) fn problem(&self, cluster: &dyn Cluster) -> Option<String> {
        problem(cluster, self.container())
    }

    /// The replicas of its latest revision that are to stay.
    fn current(&self) -> impl Iterator<Item = &Value> {
        rows(&self.0, "replicas").iter().filter(|it| {
            it["revision"] == self.container()["revision"] && !is_in(it, &["draining", "reserved"])
        })
    }

    pub(super) fn count(&self, phases: &[&str]) -> usize {
        self.current().filter(|replica| is_in(replica, phases)).count()
    }

    pub(super) fn started(&self) -> usize {
        self.count(&["running", "healthy", "succeeded", "backing_off"])
    }

    pub(super) fn lacks_nodes(&self) -> bool {
        self.container()["problem"].is_string() && self.current().count() < self.wanted()
    }

    /// For a job that has finished and now has `wanted` replicas: those to restart, where `None` is all.
    pub(super) fn reruns(&self, wanted: usize) -> Vec<Option<u16>> {
        let ended = self.count(&["succeeded", "failed"]);
        if self.is_updating() || ended < self.wanted().max(1) || wanted == 0 {
            return Vec::new();
        } else if wanted <= ended {
            return vec![None];
        }
        // The additional ones have just started, and must not run twice.
        let replicas = self.current().filter_map(|it| it["replica"].as_str()?.parse().ok());
        replicas.map(|replica: Replica| replica.number).collect()
    }

    /// Whether a replica runs, and is not one that ends and starts again all the time.
    pub(super) fn keeps_running(&self) -> bool {
        self.current().any(|it| {
            it["phase"] == "healthy" || it["phase"] == "running" && it["last_exit"] != SUCCESS
        })
    }

    pub(super) fn has_phase(&self, replica: &str, phases: &[&str]) -> bool {
        rows(&self.0, "replicas").iter().any(|it| it["replica"] == replica && is_in(it, phases))
    }

    pub(super) fn restarts(&self, replica: &str) -> Option<u64> {
        rows(&self.0, "replicas").iter().find(|it| it["replica"] == replica)?["restarts"].as_u64()
    }

    /// A replica whose program has failed, and how. If it runs again, that only counts in a new container.
    pub(super) fn failure(&self, is_new: bool) -> Option<(&str, &str)> {
        let suspects = self.current().filter(|it| is_new || is_in(it, &["failed", "backing_off"]));
        suspects
            .filter_map(|it| it["replica"].as_str().zip(it["last_exit"].as_str()))
            .find(|(_, exit)| *exit != SUCCESS && FAILURES.iter().any(|it| exit.starts_with(it)))
    }
}

fn is_in(replica: &Value, phases: &[&str]) -> bool {
    phases.iter().any(|phase| replica["phase"] == *phase)
}

#[cfg(test)]
mod tests {
    use sched::state::Exit;
    use serde_json::json;

    use super::*;

    fn status(phase: &str, exit: Exit) -> Status {
        Status(json!({
            "containers": [{ "revision": 2, "wanted": 1 }],
            "replicas": [
                { "replica": "a/1", "revision": 1, "phase": "failed", "last_exit": "trapped" },
                { "replica": "a/2", "revision": 2, "phase": phase, "last_exit": exit.to_string() },
            ],
        }))
    }

    #[test]
    fn only_a_present_fault_of_the_program_is_a_failure() {
        let code = |code| Exit::Code { code };
        for exit in [code(10), Exit::Trap, Exit::OutOfMemory, Exit::FailedChecks, Exit::CannotStart]
        {
            assert_eq!(status("backing_off", exit).failure(false).unwrap().0, "a/2");
            let has_failed = |is_new| status("running", exit).failure(is_new).is_some();
            assert_eq!([false, true].map(has_failed), [false, true]);
        }
        for exit in [code(0), Exit::NodeLost, Exit::LeaseLapsed, Exit::Operator] {
            assert_eq!(status("backing_off", exit).failure(true), None);
        }
    }

    #[test]
    fn each_replica_of_a_finished_job_runs_once_more() {
        let reruns = |phase| [0, 1, 2].map(|wanted| status(phase, Exit::Trap).reruns(wanted));
        for phase in ["succeeded", "failed"] {
            assert_eq!(reruns(phase), [vec![], vec![None], vec![Some(2)]]);
        }
        assert!(reruns("backing_off").concat().is_empty());
    }
}
