//! Keeps enough copies of each image, and collects those that nothing uses.

use alloc::vec::Vec;

use base::Prng;
use base::limits::SCHED_IMAGE_COPIES;
use crypto::Digest;

use super::planner::Slice;
use crate::NodeKey;
use crate::state::{Image, State, Step};

pub(super) fn plan(state: &State, prng: &mut Prng, slice: &mut Slice) {
    for (name, entry) in state.image_names() {
        if entry.upload.is_some_and(|(_, deadline_ms)| slice.has_passed(deadline_ms)) {
            slice.push(Step::Abandon { name: name.clone() });
        }
    }
    for (&digest, image) in state.images() {
        slice.work += 1 + image.holders.len();
        if state.is_garbage(&digest) {
            slice.push(Step::Collect { digest });
        } else if !slice.is_full() {
            plan_copies(state, digest, image, prng, slice);
        }
    }
}

/// Chooses at random, which spreads the images and gets around a node that cannot store any.
fn plan_copies(state: &State, digest: Digest, image: &Image, prng: &mut Prng, slice: &mut Slice) {
    let copies = image.holders.keys().filter(|node| state.is_live(**node)).count();
    let missing = SCHED_IMAGE_COPIES.min(slice.room.node_count()).saturating_sub(copies);
    if missing == 0 || state.sources(image).next().is_none() {
        return;
    }
    slice.work += state.nodes().len();
    let live = state.nodes().iter().filter(|(_, node)| node.is_live).map(|(key, _)| *key);
    let mut others: Vec<NodeKey> = live.filter(|key| !image.holders.contains_key(key)).collect();
    for _ in 0..missing {
        let node = others.swap_remove(prng.below(others.len() as u64) as usize);
        slice.push(Step::Copy { digest, node });
    }
}
