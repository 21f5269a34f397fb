//! Founds an exported cluster, once.

use anyhow::{Context, ensure};
use api::health::NodeStatus;
use api::readiness::OTHERS_TIMEOUT;
use api::{Cluster, status};
use hostkit::progress::Progress;

use super::Remote;

impl Remote {
    /// Founds the cluster if all its nodes wait for that, and records in the context when it is founded.
    pub(super) fn found_if_ready(&self) -> anyhow::Result<()> {
        let nodes = status::of(self);
        let field =
            |node: &NodeStatus, name: &str| node.raft.as_ref().map(|raft| raft[name].clone());
        let has_begun =
            |node: &NodeStatus| field(node, "term").and_then(|it| it.as_u64()) > Some(0);
        let is_ready = |node: &&NodeStatus| field(node, "founding").is_some_and(|it| it == "ready");
        if nodes.iter().any(has_begun) {
            return self.update_context(|access| access.is_unfounded = false);
        }
        let Some(NodeStatus { node, .. }) = nodes.iter().find(is_ready) else { return Ok(()) };
        // This comes first, so that no interruption leaves the right to found a cluster that exists.
        self.update_context(|access| access.is_unfounded = false)?;
        self.found_at(*node).with_context(|| {
            let again = self.command(&format!("sh {node} 'raft found'"));
            format!("the cluster may not be founded; if its nodes still wait, run: {again}")
        })
    }

    /// Gives the command, and lets the nodes elect a leader before the caller asks them anything.
    fn found_at(&self, node: u16) -> anyhow::Result<()> {
        let answer = self.run(node, "raft found")?;
        ensure!(answer.is_success(), "{}", answer.output.trim_end());
        eprintln!("founded cluster '{}'", self.description.name);
        let mut progress = Progress::new();
        while status::leader(&status::of(self)).is_none() && progress.elapsed() < OTHERS_TIMEOUT {
            progress.pause("waiting for the first leader")?;
        }
        Ok(())
    }
}
