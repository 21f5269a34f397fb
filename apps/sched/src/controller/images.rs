//! Keeps enough copies of each image, and collects those that nothing uses.

use alloc::vec::Vec;

use base::Prng;
use base::limits::SCHED_IMAGE_COPIES;
use crypto::Digest;

use super::slice::Slice;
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
    let is_open = |node: &&NodeKey| state.room().host(**node).is_some_and(|host| host.is_open());
    let missing = SCHED_IMAGE_COPIES.saturating_sub(image.holders.keys().filter(is_open).count());
    if missing == 0 || state.sources(image).next().is_none() {
        return;
    }
    slice.work += state.nodes().len();
    let others = state.nodes().keys().copied().filter(|key| !image.holders.contains_key(key));
    let mut others: Vec<NodeKey> = others.filter(|key| state.may_copy(&digest, *key)).collect();
    for _ in 0..missing.min(others.len()) {
        let node = others.swap_remove(prng.below(others.len() as u64) as usize);
        slice.push(Step::Copy { digest, node });
    }
}
