//! How far the draining of a node has got.

use alloc::vec::Vec;

use base::limits::SCHED_IMAGE_COPIES;
use crypto::Digest;

use super::{Departure, WORK_MAX};
use crate::controller::{moves, slice::Slice};
use crate::state::{Holding, State};
use crate::{NodeKey, ReplicaId};

/// What would be lost if a node were removed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DrainStatus {
    /// Whether it is being drained.
    pub is_cordoned: bool,
    /// The replicas and reservations that it has or is receiving, and how each leaves if it is being drained.
    pub replicas: Vec<(ReplicaId, Option<Departure>)>,
    /// Its images of which other nodes hold too few copies.
    pub images: Vec<ScarceImage>,
}

/// An image that still needs a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ScarceImage {
    /// Which one it is.
    pub digest: Digest,
    /// The number of copies on other nodes that are up and are not being drained.
    pub copies: usize,
    /// The number of copies that there should be.
    pub wanted: usize,
}

impl DrainStatus {
    /// Whether removing the node loses nothing, now or later.
    pub fn is_done(&self) -> bool {
        self.is_cordoned && self.replicas.is_empty() && self.images.is_empty()
    }
}

/// The status of a node that has joined.
pub fn drain(state: &State, key: NodeKey) -> Option<DrainStatus> {
    let node = state.nodes().get(&key)?;
    let mut work = 0;
    let describe =
        |id: &ReplicaId| (id.clone(), node.is_cordoned.then(|| departure(state, id, &mut work)));
    let replicas = node.replicas.values().chain(node.arrivals.values()).map(describe).collect();
    let stays =
        |other: &NodeKey| *other != key && state.room().host(*other).is_some_and(|it| it.is_open());
    let wanted =
        state.nodes().keys().filter(|other| stays(other)).count().clamp(1, SCHED_IMAGE_COPIES);
    let mut images = Vec::new();
    for (&digest, image) in state.images() {
        let copies = state.sources(image).filter(stays).count();
        // A spare image only gets copies where there is room for them.
        let has_room = |other: &NodeKey| {
            image.holders.get(other) != Some(&Holding::Held) && state.may_copy(&digest, *other)
        };
        if image.holders.get(&key) == Some(&Holding::Held)
            && copies < wanted
            && !state.is_garbage(&digest)
            && (!state.is_unused(&digest) || state.nodes().keys().any(has_room))
        {
            images.push(ScarceImage { digest, copies, wanted });
        }
    }
    Some(DrainStatus { is_cordoned: node.is_cordoned, replicas, images })
}

pub(super) fn departure(state: &State, id: &ReplicaId, work: &mut usize) -> Departure {
    if *work >= WORK_MAX {
        return Departure::Queued;
    }
    let mut slice = Slice::new(state, state.clock_ms());
    let (departure, _) = moves::evacuate(state, id, &mut slice);
    *work += slice.work + state.nodes().len() / 4;
    departure
}
