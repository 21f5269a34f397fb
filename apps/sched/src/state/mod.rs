//! Nodes, images, containers and replicas: a state machine on the replicated log.
//!
//! Users send a [`Command`] for images and containers, agents report, and the controller plans. Nothing
//! that a proposer has checked is taken on trust, because the state may have changed since.

mod allocations;
mod apply;
pub(crate) mod capacities;
mod command;
mod container;
mod containers;
mod extensions;
mod forecast;
mod groups;
mod images;
mod migrations;
mod nodes;
mod outcome;
mod reasons;
mod replicas;
mod restarts;
mod revisions;
mod snapshot;
mod timetable;

use alloc::collections::BTreeMap;
use alloc::rc::Rc;
use alloc::vec::Vec;

use base::{LiteMap, LogIndex};
use crypto::Digest;

pub use capacities::Capacities;
use capacities::Usage;
pub use command::{Command, Observation, Step};
pub use container::{Container, Phase, Replica, Revision, Spot, Update};
pub(crate) use extensions::SMALL_IMAGE_MAX_BYTES;
pub(crate) use images::transfer_ms;
pub use images::{Holding, Image, ImageName, Upload};
pub use migrations::{Ending, Measurement, Migration, Move, Reason};
pub use nodes::{ControllerTerm, Node};
pub use outcome::{Effect, Outcome, Refusal, RefusalKind, decode_outcome, encode_outcome};
pub use reasons::{Cause, Exit, Failure, Pending};
pub use restarts::Former;
pub(crate) use restarts::Vacancy;
pub use revisions::PreviousRevision;
pub use timetable::Timetable;

use crate::capacity::Capacity;
use crate::packing::Demand;
use crate::resources::MEMORY;
use crate::spec::Settings;
use crate::{Epoch, Name, NodeKey, ReplicaId};

/// The replicated state. Every node has a copy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct State {
    capacities: Capacities,
    index: LogIndex,
    clock_ms: u64,
    /// It is told, and not saved.
    clock_offset_ms: i64,
    is_extended: bool,
    /// Whether a command that release 0.3.0 does not know has been accepted.
    keeps_revisions: bool,
    last_epoch: Epoch,
    term: Option<ControllerTerm>,
    nodes: LiteMap<NodeKey, Node>,
    images: LiteMap<Digest, Image>,
    image_names: LiteMap<Name, ImageName>,
    containers: BTreeMap<Name, Container>,
    settings: Settings,
    history: Vec<Move>,
    /// Of all containers, the oldest first.
    previous_revisions: Vec<PreviousRevision>,
    /// It has the groups. All else in it follows from the other fields, or is told and not saved.
    room: Capacity,
    /// All replicas, by their first epochs.
    origins: BTreeMap<Epoch, ReplicaId>,
    /// The number of members of each group that has any.
    members: LiteMap<Name, usize>,
    usage: Usage,
    demand: Rc<Demand>,
}

impl State {
    /// An empty state. All copies must have the same capacities.
    pub fn new(capacities: Capacities) -> State {
        State {
            capacities,
            index: LogIndex(0),
            clock_ms: 0,
            clock_offset_ms: 0,
            is_extended: false,
            keeps_revisions: false,
            last_epoch: Epoch(0),
            term: None,
            nodes: LiteMap::new(),
            images: LiteMap::new(),
            image_names: LiteMap::new(),
            containers: BTreeMap::new(),
            settings: Settings::default(),
            history: Vec::new(),
            previous_revisions: Vec::new(),
            room: Capacity::default(),
            origins: BTreeMap::new(),
            members: LiteMap::new(),
            usage: Usage::default(),
            demand: Rc::default(),
        }
    }

    /// How much it can hold.
    pub fn capacities(&self) -> &Capacities {
        &self.capacities
    }

    /// The index of the last command that was accepted.
    pub fn index(&self) -> LogIndex {
        self.index
    }

    /// The cluster's clock at that command.
    pub fn clock_ms(&self) -> u64 {
        self.clock_ms
    }

    /// The time since 1970 is so far ahead of the cluster's clock. Restarts are dated with it, so all nodes
    /// must set the same offset before each command.
    pub fn set_clock_offset_ms(&mut self, offset_ms: i64) {
        self.clock_offset_ms = offset_ms;
    }

    /// The date of the last command that was accepted, in seconds since 1970.
    pub fn unix_seconds(&self) -> u32 {
        self.unix_seconds_at(self.clock_ms)
    }

    pub(crate) fn unix_seconds_at(&self, clock_ms: u64) -> u32 {
        (clock_ms.saturating_add_signed(self.clock_offset_ms) / 1_000)
            .try_into()
            .unwrap_or(u32::MAX)
    }

    /// What the cluster's clock shows at this date.
    pub(crate) fn clock_ms_at(&self, unix_seconds: u32) -> u64 {
        (u64::from(unix_seconds) * 1_000).saturating_sub_signed(self.clock_offset_ms)
    }

    /// Whose controller is obeyed.
    pub fn term(&self) -> Option<ControllerTerm> {
        self.term
    }

    /// The nodes that have joined, including those whose lease has expired.
    pub fn nodes(&self) -> &LiteMap<NodeKey, Node> {
        &self.nodes
    }

    /// The images, including those that are being uploaded or are about to be collected.
    pub fn images(&self) -> &LiteMap<Digest, Image> {
        &self.images
    }

    /// The names of images.
    pub fn image_names(&self) -> &LiteMap<Name, ImageName> {
        &self.image_names
    }

    /// The containers, including deleted ones whose replicas still drain.
    pub fn containers(&self) -> &BTreeMap<Name, Container> {
        &self.containers
    }

    /// The replica with this name.
    pub fn replica(&self, id: &ReplicaId) -> Option<&Replica> {
        Some(self.containers.get(&id.container)?.replicas.get(&id.number)?)
    }

    /// All replicas, by their first epochs.
    pub fn origins(&self) -> &BTreeMap<Epoch, ReplicaId> {
        &self.origins
    }

    /// The settings of the cluster.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// What the nodes have and use, and the groups.
    pub fn room(&self) -> &Capacity {
        &self.room
    }

    /// What all containers ask for.
    pub(crate) fn demand(&self) -> &Rc<Demand> {
        &self.demand
    }

    /// The store takes so much of every node's memory, which replicas cannot get. Commands depend on it, so
    /// all nodes must set the same amount before each of them. Returns the previous amount.
    pub fn set_store_bytes(&mut self, bytes: u64) -> u64 {
        core::mem::replace(&mut self.room.store_bytes, bytes)
    }

    /// How much memory replicas leave to the store on the node where that is least; `None` without replicas.
    pub fn store_bytes_max(&self) -> Option<u64> {
        let hosts = self.room.hosts().iter().filter(|host| !host.allocations.is_empty());
        hosts.map(|host| host.capacity.minus(&host.held).amounts[MEMORY]).min()
    }

    /// Whether `epoch` still owns a replica on this node. Streams and writes on behalf of any other epoch
    /// must be rejected. For a write, ask when it is applied: then the answer is the same on all nodes.
    pub fn is_owner(&self, node: NodeKey, epoch: Epoch) -> bool {
        self.nodes.get(&node).is_some_and(|node| node.replicas.contains_key(&epoch))
    }

    /// Whether `epoch` still owns the replica with this name. See [`State::is_owner`].
    pub fn is_current(&self, id: &ReplicaId, epoch: Epoch) -> bool {
        self.replica(id)
            .is_some_and(|replica| replica.epoch == epoch && self.is_owner(replica.node, epoch))
    }

    /// How many more replicas can be placed, whatever they need.
    pub(crate) fn replicas_left(&self) -> usize {
        self.capacities.placed_max().saturating_sub(self.origins.len())
    }
}
