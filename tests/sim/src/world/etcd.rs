//! Connects the [etcd clients](crate::etcd) and their oracle to the cluster.

use base::{Duration, NodeId};

use super::World;
use super::time::words;
use crate::etcd::Workload;

/// In a cluster that has recovered, all leases must end and all events must arrive within this time.
const DELIVERY: Duration = Duration::from_secs(3);

impl World {
    pub(super) fn serve_etcd(&mut self) {
        let Some(mut etcd) = self.etcd.take() else { return };
        etcd.advance(&mut self.context());
        let (time, is_busy) = (self.reading(), self.are_clients_busy);
        let (etcd, machines, prng) = (self.etcd.insert(etcd), &self.machines, &mut self.prng);
        let leaders = machines.iter().filter(|it| is_busy && it.is_leader() && it.is_ready());
        let Some(leader) = leaders.max_by_key(|it| it.raft().map(raft::RaftNode::term)) else {
            return;
        };
        let id = leader.id;
        let local = leader.local(time.now);
        let lines = etcd.background(prng, time.now);
        if let Some(node) = self.node_mut(id).filter(|_| !lines.is_empty()) {
            lines.iter().for_each(|line| _ = node.execute(words(line), local));
            self.drain(id);
        }
    }

    /// Shows a node's log to the oracle.
    pub(super) fn inspect_log(&mut self, id: NodeId) {
        let time = self.reading();
        let machine = &self.machines[usize::from(id.get()) - 1];
        if let (Some(etcd), Some(raft)) = (&mut self.etcd, machine.raft()) {
            etcd.oracle.follow(raft, &self.checkers, time, &mut self.counts);
        }
    }

    /// Checks that the clients get all that is due to them. Then they leave.
    pub(super) fn check_etcd(&mut self) {
        let outstanding = |world: &World| world.etcd.as_ref().and_then(Workload::outstanding);
        self.run_while(DELIVERY, |world| outstanding(world).is_some());
        if let Some(violation) = outstanding(self) {
            panic!("{violation}");
        }
        if let Some(connection) = self.etcd.take().and_then(Workload::into_wait) {
            self.host().stack.abort(connection);
        }
    }
}
