//! Steps that many scenarios have in common.

use base::{Duration, Instant, NodeId};
use raft::{Config, Message, Output, RaftNode, TransferError};

use crate::cluster::Cluster;
use crate::disk::Disk;

pub const SECOND: Duration = Duration::from_secs(1);

pub fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// A group after its first election, and its leader.
pub fn settled(size: u16, seed: u64) -> (Cluster, NodeId) {
    settled_with(size, seed, |_| {})
}

pub fn settled_with(size: u16, seed: u64, adjust: fn(&mut Config)) -> (Cluster, NodeId) {
    let mut cluster = Cluster::with(size, seed, adjust);
    cluster.run(SECOND);
    let leader = cluster.leader().expect("a leader within a second");
    (cluster, leader)
}

/// Completes the disk writes of a member immediately, and returns its messages.
pub fn messages(raft: &mut RaftNode, now: Instant) -> Vec<(NodeId, Message)> {
    let mut sent = Vec::new();
    while let Some(output) = raft.poll_output() {
        match output {
            Output::Persist(persist) => raft.handle_persisted(persist.ticket, now),
            Output::Apply(entries) => raft.handle_applied(entries.last().unwrap().index),
            Output::Send { to, message } => sent.push((to, message)),
            _ => {}
        }
    }
    sent
}

impl Cluster {
    pub fn disk(&mut self, id: NodeId) -> &mut Disk {
        &mut self.members.get_mut(&id).unwrap().disk
    }

    pub fn restart(&mut self, id: NodeId) {
        self.crash(id);
        self.start(id);
    }

    pub fn transfer(&mut self, from: NodeId, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        let now = self.now;
        let answer = self.raft(from).transfer_leadership(to, now);
        self.drain(from);
        answer
    }

    pub fn report_unreachable(&mut self, id: NodeId, peer: NodeId) {
        let now = self.now;
        self.raft(id).handle_peer_unreachable(peer, now);
        self.drain(id);
    }

    pub fn propose_at_once(&mut self, leader: NodeId, count: u32) {
        assert!((0..count).all(|number| self.propose(leader, &number.to_le_bytes())));
    }

    pub fn propose_each_ms(&mut self, leader: NodeId, count: u32) {
        for number in 0..count {
            assert!(self.propose(leader, &number.to_le_bytes()));
            self.run(ms(1));
        }
    }

    /// Ends all faults. There must be a leader within this time, and then all members must catch up.
    pub fn assert_recovers(&mut self, within: Duration, seed: u64) {
        self.heal();
        (self.loss, self.corruption) = (0, 0);
        while let Some((&id, _)) = self.members.iter().find(|(_, it)| it.raft.is_none()) {
            self.start(id);
        }
        self.run(within);
        let leader = self.leader().unwrap_or_else(|| panic!("seed {seed}: nobody leads"));
        assert!(self.propose(leader, b"last"), "seed {seed}");
        self.run(Duration::from_secs(2));
        let configuration = self.status(leader).configuration;
        assert!(!configuration.is_joint(), "seed {seed}");
        for id in configuration.members() {
            let applied = self.members[&id].applied.len();
            assert_eq!(applied, self.truth.len(), "seed {seed}: node {id} is behind");
        }
        assert_eq!(self.truth.last().unwrap().payload.bytes(), "last", "seed {seed}");
    }
}
