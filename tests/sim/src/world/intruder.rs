//! A machine on the cluster's network that sees all frames, and sends any.

use base::{Duration, NodeId};

use super::World;

impl World {
    /// Runs for a while, and returns the frames that have reached nodes.
    pub fn record(&mut self, span: Duration) -> Vec<(NodeId, Vec<u8>)> {
        self.recorded = Some(Vec::new());
        self.run_for(span);
        self.recorded.take().unwrap_or_default()
    }

    /// Hands a frame to a node. Returns how many it has accepted, and how many it has counted as refused.
    ///
    /// # Panics
    /// If the node is off.
    pub fn intrude(&mut self, to: NodeId, frame: &[u8]) -> (u64, u64) {
        let counts = |world: &World| {
            let counters = world.node(to).expect("the machine is on").link_counters();
            (counters.received, counters.refused.iter().sum::<u64>())
        };
        let before = counts(self);
        self.arrive(Some(to), to, frame);
        let after = counts(self);
        (after.0 - before.0, after.1 - before.1)
    }

    /// A node, unless its machine is off.
    pub fn node(&self, id: NodeId) -> Option<&node::Node> {
        self.machine(id).node.as_ref()
    }
}
