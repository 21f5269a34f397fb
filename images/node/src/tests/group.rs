//! Whole nodes with disks that can be copied, on a wire without delay.

use alloc::collections::BTreeMap;

use base::{Duration, Instant, NodeId};
use bytes::Bytes;
use kv::Reply;
use net::addresses::{cluster_mac, node_of_mac};
use pool::{PAGE_BYTES, Pool};
use replica::admission::AdmissionState;
use service::testing::Disk;
use service::{Nic, Stop};

use crate::node::Node;
use crate::output::Output;
use crate::tests::world::{boot, copy, next_output};

/// The nodes 1, 2 and 3. Two groups that are treated alike behave alike.
pub(super) struct Group {
    pub(super) nodes: BTreeMap<u16, Node>,
    pub(super) disks: BTreeMap<u16, Disk>,
    /// Nodes whose frames are lost, in both directions.
    pub(super) cut_off: Vec<u16>,
    /// Why nodes have stopped.
    pub(super) stops: Vec<(u16, Stop)>,
    /// Further settings of the nodes that start from now on.
    pub(super) settings: &'static str,
    answer: Option<Reply>,
    packets: Pool,
    now: Instant,
}

impl Group {
    pub(super) fn new() -> Group {
        let mut group = Group::switched_off("");
        (1..=3).for_each(|id| group.start(id));
        group.pass_ms(1_500);
        group
    }

    /// Nodes that have never started.
    pub(super) fn switched_off(settings: &'static str) -> Group {
        let (nodes, disks, cut_off, stops, answer) = Default::default();
        let (packets, now) = (Pool::on_heap(512, PAGE_BYTES), Instant::from_millis(1));
        Group { nodes, disks, cut_off, stops, settings, answer, packets, now }
    }

    /// Types a line into the shell of a node, and returns what the node has printed.
    pub(super) fn shell(&mut self, id: u16, line: &str) -> String {
        let (Some(node), Some(disk)) = (self.nodes.get_mut(&id), self.disks.get_mut(&id)) else {
            panic!("node {id} does not run");
        };
        node.handle_console(format!("{line}\r").as_bytes(), self.now);
        let mut printed = Vec::new();
        while let Some(output) = next_output(node, disk, self.now) {
            if let Output::Console(bytes) = output {
                printed.extend_from_slice(&bytes);
            }
        }
        String::from_utf8_lossy(&printed).into_owned()
    }

    /// Starts a node, after a power failure if it runs.
    pub(super) fn start(&mut self, id: u16) {
        self.kill(id);
        let settings = format!("coterie.id={id} coterie.peers=1,2,3 {}", self.settings);
        self.nodes.insert(id, boot(&settings, false, &self.packets, self.now));
    }

    pub(super) fn kill(&mut self, id: u16) {
        self.nodes.remove(&id);
        self.disks.entry(id).or_default().crash();
    }

    /// Kills the leader. The others get its last heartbeat and the switch's notice in one burst.
    pub(super) fn kill_behind_heartbeat(&mut self, leader: u16) {
        self.now += Duration::from_millis(50);
        let frames = self.turn(leader);
        assert!(frames.len() >= 2, "heartbeats were due");
        frames.iter().for_each(|frame| self.deliver(leader, frame));
        self.kill(leader);
        let notice = notice::link_lost(cluster_mac(NodeId::new(leader).unwrap()).0);
        for node in self.nodes.values_mut() {
            node.handle_frame(Nic::Cluster, copy(&self.packets, &notice), self.now);
        }
    }

    /// Runs only this node until it sends something, which arrives, but is not handled yet.
    pub(super) fn run_alone(&mut self, id: u16) {
        for _ in 0..100 {
            self.now += Duration::from_millis(1);
            let frames = self.turn(id);
            if frames.iter().any(|frame| self.nodes.contains_key(&destination(frame))) {
                return frames.iter().for_each(|frame| self.deliver(id, frame));
            }
        }
        panic!("node {id} stays silent");
    }

    /// Starts a node on a copy of this disk.
    pub(super) fn start_on(&mut self, id: u16, disk: &Disk) {
        self.disks.insert(id, disk.copy());
        self.start(id);
    }

    pub(super) fn admission(&self, id: u16) -> AdmissionState {
        self.nodes[&id].admission()
    }

    pub(super) fn leader(&self) -> Option<u16> {
        let leads = |node: &Node| node.raft().is_some_and(raft::RaftNode::is_leader);
        self.nodes.iter().find(|(_, node)| leads(node)).map(|(id, _)| *id)
    }

    /// The leader, and the two others.
    pub(super) fn roles(&self) -> [u16; 3] {
        let leader = self.leader().expect("there is a leader");
        [leader, leader % 3 + 1, (leader + 1) % 3 + 1]
    }

    /// Executes a command, and returns as soon as it is answered.
    pub(super) fn execute(&mut self, id: u16, words: &[&'static str]) -> Reply {
        let words = words.iter().map(|word| Bytes::from_static(word.as_bytes())).collect();
        self.nodes.get_mut(&id).expect("it runs").execute(words, self.now);
        for _ in 0..4_000 {
            self.pass_ms(1);
            if let Some(reply) = self.answer.take() {
                return reply;
            }
        }
        panic!("node {id} does not answer");
    }

    pub(super) fn pass_ms(&mut self, count: u64) {
        for _ in 0..count {
            self.now += Duration::from_millis(1);
            for id in 1..=3 {
                let frames = self.turn(id);
                frames.iter().for_each(|frame| self.deliver(id, frame));
            }
        }
        self.nodes.values().for_each(Node::check_invariants);
    }

    fn turn(&mut self, id: u16) -> Vec<Vec<u8>> {
        let (mut frames, now) = (Vec::new(), self.now);
        let (Some(node), Some(disk)) = (self.nodes.get_mut(&id), self.disks.get_mut(&id)) else {
            return frames;
        };
        if node.poll_timeout(now).is_some_and(|at| at <= now) {
            node.handle_timeout(now);
        }
        while let Some(output) = next_output(node, disk, now) {
            match output {
                Output::Transmit(Nic::Cluster, frame) => frames.push(frame.to_vec()),
                Output::Answer(_, reply) => self.answer = Some(reply),
                Output::Stop(stop) => self.stops.push((id, stop)),
                Output::Transmit(..)
                | Output::Console(_)
                | Output::Disk(_)
                | Output::Job(..)
                | Output::Parcel(..) => {}
            }
        }
        frames
    }

    fn deliver(&mut self, from: u16, bytes: &[u8]) {
        let to = destination(bytes);
        let is_lost = self.cut_off.contains(&from) || self.cut_off.contains(&to);
        if let Some(node) = self.nodes.get_mut(&to).filter(|_| !is_lost) {
            node.handle_frame(Nic::Cluster, copy(&self.packets, bytes), self.now);
        }
    }
}

fn destination(frame: &[u8]) -> u16 {
    let address = frame.first_chunk().expect("a frame begins with its destination");
    node_of_mac(*address).map_or(0, NodeId::get)
}
