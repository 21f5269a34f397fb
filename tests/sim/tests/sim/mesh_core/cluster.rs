//! The nodes of a region, the messages between them, and a model of their replicated log: it has one order,
//! and each node applies it with a lag, while it can reach the leader.

use base::Instant;
use mesh::Output;
use mesh::registry::{Command, Registry};
use simkit::{Conditions, Queue};

use super::context::{Context, Count};
use super::node::{Node, node_id};

struct Message {
    from: usize,
    to: usize,
    bytes: Vec<u8>,
}

pub struct Cluster {
    pub nodes: Vec<Node>,
    /// The state after the whole log.
    pub registry: Registry,
    /// The ends of renewals and removals, for the operator to take.
    pub answers: Vec<Output>,
    /// Each command, and the snapshot after it.
    log: Vec<(Vec<u8>, Vec<u8>)>,
    leader: Option<usize>,
    /// The nodes that are cut off from the majority.
    minority: Vec<usize>,
    heals_at: Instant,
    network: Conditions,
    /// The average time that each node takes for a command.
    lags_ms: Vec<u64>,
    messages: Queue<Message>,
}

impl Cluster {
    pub fn new(context: &mut Context) -> Cluster {
        let size = 1 + context.index(5);
        Cluster {
            nodes: (0..size).map(|index| Node::new(index, size, context)).collect(),
            registry: Registry::new(),
            answers: Vec::new(),
            log: Vec::new(),
            leader: Some(0),
            minority: Vec::new(),
            heals_at: Instant::ORIGIN,
            network: Conditions {
                loss_per_mille: context.pick(&[0, 50, 300]),
                ..Conditions::calm()
            },
            lags_ms: (0..size).map(|_| context.pick(&[10, 30, 150])).collect(),
            messages: Queue::default(),
        }
    }

    /// Commits a command of the operator, and returns the length of the log with it.
    pub fn commit(&mut self, command: &Command, context: &Context) -> usize {
        context.log(format_args!("operator: {}", super::settings::describe(command)));
        let bytes = command.encode();
        self.registry.apply(&bytes).expect("the operator's commands are valid");
        self.log.push((bytes, self.registry.save()));
        self.log.len()
    }

    /// Lets all nodes apply the whole log at once.
    pub fn catch_up(&mut self) {
        for index in 0..self.nodes.len() {
            self.install(index, self.log.len());
        }
    }

    pub fn is_caught_up(&self) -> bool {
        self.nodes.iter().all(|node| node.applied == self.log.len())
    }

    pub fn can_reach(&self, from: usize, to: usize) -> bool {
        self.minority.contains(&from) == self.minority.contains(&to)
    }

    /// Whether a node is in touch with the current leader.
    fn has_quorum(&self, index: usize) -> bool {
        self.leader.is_some_and(|leader| self.can_reach(index, leader))
    }

    pub fn step(&mut self, context: &mut Context) {
        if context.is_chaotic() {
            self.inject_faults(context);
        }
        if context.now >= self.heals_at {
            self.minority.clear();
        }
        if self.leader.is_none() && context.once_in(300) {
            let candidate = context.index(self.nodes.len());
            self.leader = Some(candidate).filter(|it| !self.minority.contains(it));
        }
        while let Some((_, message)) = self.messages.pop(context.now) {
            let mesh = self.nodes[message.to].mesh();
            let result = mesh.handle_message(node_id(message.from), &message.bytes, context.now);
            result.expect("nodes understand each other");
        }
        for index in 0..self.nodes.len() {
            self.follow_leader(index, context);
            self.replicate(index, context);
            self.nodes[index].step(context);
            for output in std::mem::take(&mut self.nodes[index].outputs) {
                self.carry_out(index, output, context);
            }
        }
    }

    fn inject_faults(&mut self, context: &mut Context) {
        let size = self.nodes.len();
        if size >= 3 && self.minority.is_empty() && context.once_in(6_000) {
            self.minority = (0..(size - 1) / 2).map(|_| context.index(size)).collect();
            self.heals_at = context.after(300, 4_000);
            self.leader = self.leader.filter(|leader| !self.minority.contains(leader));
            context.log(format_args!("the nodes with the indices {:?} are cut off", self.minority));
            context.count(Count::Partition);
        }
        if context.once_in(6_000) {
            self.leader = None;
            context.count(Count::LeaderChange);
        }
        if context.once_in(6_000) {
            self.restart(context.index(size), context);
        }
    }

    /// A node starts from a snapshot, which may be old, and serves requests when it has caught up.
    fn restart(&mut self, index: usize, context: &mut Context) {
        context.log(format_args!("node {} restarts", index + 1));
        context.count(Count::NodeRestart);
        let snapshot = context.index(self.nodes[index].applied + 1);
        self.nodes[index] = Node::new(index, self.nodes.len(), context);
        self.nodes[index].serves_from = self.log.len();
        self.install(index, snapshot);
        self.leader = self.leader.filter(|leader| *leader != index);
        for peer in self.nodes.iter_mut().filter(|peer| peer.index != index) {
            peer.mesh().handle_peer_unreachable(node_id(index), context.now);
        }
    }

    /// Gives a node the snapshot after so many commands.
    fn install(&mut self, index: usize, applied: usize) {
        if let Some((_, snapshot)) = self.log[..applied].last() {
            self.nodes[index].mesh().restore(snapshot).expect("a snapshot can be restored");
            self.nodes[index].applied = applied;
        }
    }

    /// Nodes learn of changes late, so a former leader may still believe in itself.
    fn follow_leader(&mut self, index: usize, context: &mut Context) {
        let leader = self.leader.filter(|_| self.has_quorum(index)).map(node_id);
        let node = &mut self.nodes[index];
        if node.leader != leader && context.once_in(if leader.is_some() { 20 } else { 300 }) {
            node.leader = leader;
            node.mesh().handle_leader(leader, context.now);
        }
    }

    fn replicate(&mut self, index: usize, context: &mut Context) {
        let applied = self.nodes[index].applied;
        let lag_ms = if self.leader == Some(index) { 10 } else { self.lags_ms[index] };
        if applied == self.log.len() || !self.has_quorum(index) || !context.once_in(lag_ms) {
            return;
        }
        if self.log.len() - applied > 3 && context.prng.chance(1, 3) {
            context.count(Count::SnapshotInstall);
            return self.install(index, self.log.len());
        }
        let batch = &self.log[applied..][..1 + context.index(self.log.len() - applied)];
        let node = &mut self.nodes[index];
        for (command, snapshot) in batch {
            // A refusal is a result like any other.
            let _ = node.mesh().apply(command);
            assert!(node.mesh().registry().save() == *snapshot, "the registries have diverged");
        }
        node.applied += batch.len();
    }

    fn carry_out(&mut self, from: usize, output: Output, context: &mut Context) {
        match output {
            Output::Send { to, message } => {
                let to = (0..self.nodes.len()).find(|index| node_id(*index) == to);
                let to = to.filter(|to| *to != from).expect("messages go to other members");
                if context.is_chaotic() && self.network.draw_loss(&mut context.prng) {
                    context.count(Count::MessageLoss);
                } else if self.can_reach(from, to) {
                    // Messages that arrive in the same step keep their order.
                    let steps = context.prng.between(0, 20).div_ceil(context.tick.as_millis());
                    let due = context.now + context.tick.times(steps.max(1));
                    self.messages.push(due, Message { from, to, bytes: message });
                }
            }
            Output::Propose(command) if self.has_quorum(from) => {
                let before = self.registry.instance_count();
                let result = self.registry.apply(&command);
                context.log(format_args!("node {} proposes a command: {result:?}", from + 1));
                context.counts.add(Count::Expiry, (before - self.registry.instance_count()) as u64);
                self.log.push((command, self.registry.save()));
            }
            Output::Propose(_) => {}
            answer => self.answers.push(answer),
        }
    }
}
