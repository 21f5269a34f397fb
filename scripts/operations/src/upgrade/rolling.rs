//! Gives the nodes of a cluster another image, one at a time.

use api::cluster::upgrade::{Comeback, Direction, ImageChange, Standing};
use hostkit::progress::Progress;

use crate::drain;
use crate::restart::Restarts;

/// The restarts of one command.
pub(super) struct Rolling<'a> {
    pub(super) restarts: Restarts<'a>,
    /// The nodes that have got the wanted image, in the order of their restarts.
    pub(super) restarted: Vec<u16>,
}

impl Rolling<'_> {
    /// Restarts the nodes that have the wrong image, the leader last.
    ///
    /// # Errors
    /// If a node is not healthy, cannot be stopped safely, or does not come back.
    pub(super) fn replace_all(
        &mut self,
        change: &mut dyn ImageChange,
        direction: Direction,
    ) -> anyhow::Result<()> {
        let cluster = self.restarts.readiness.cluster;
        self.restarted = change.revive()?;
        loop {
            let Standing { done, left } = change.survey(&|node| drain::end(cluster, node))?;
            let Some(first) = left.first() else { return Ok(()) };
            let node = *left.iter().find(|node| !self.restarts.leads(**node)).unwrap_or(first);
            anyhow::ensure!(
                !self.restarted.contains(&node),
                "node {node} has returned to another image"
            );
            let progress = Progress::new();
            change.prepare(node)?;
            match self.restarts.gracefully(node, done.first().copied(), &mut |before| {
                change.restart(node, before)
            })? {
                Comeback::Switched => {
                    direction.note_restart(node, Some(progress.elapsed()));
                    self.restarted.push(node);
                }
                Comeback::Intermediate => {}
                Comeback::Failed(error) => return Err(change.undo(node, error)),
            }
        }
    }
}
