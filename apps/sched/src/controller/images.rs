//! Keeps enough copies of each image, and collects those that nothing uses. The images of previous
//! revisions stay until their room is needed.

use alloc::vec::Vec;

use base::Prng;
use base::limits::SCHED_IMAGE_COPIES;
use crypto::Digest;

use super::slice::Slice;
use crate::NodeKey;
use crate::resources::STORAGE;
use crate::state::{Image, State, Step};

pub(super) fn plan(state: &State, prng: &mut Prng, slice: &mut Slice) {
    for (name, entry) in state.image_names() {
        if entry.upload.is_some_and(|(_, deadline_ms)| slice.has_passed(deadline_ms)) {
            slice.push(Step::Abandon { name: name.clone() });
        }
    }
    let needs = if state.spare_images().next().is_some() { needs(state) } else { Vec::new() };
    if !needs.is_empty()
        && let Some(digest) = state.spare_images().find(|it| is_in_the_way(state, it, &needs))
    {
        slice.push(Step::Collect { digest });
        // No replica is to be preempted for room that is about to be free.
        slice.is_closed = true;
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

/// Whether a spare image takes room on a node that is too full for a waiting replica, or for a missing copy.
fn is_in_the_way(state: &State, spare: &Digest, needs: &[Need]) -> bool {
    let hosts = state.images()[spare].holders.keys().filter_map(|node| state.room().host(*node));
    hosts.filter(|host| host.is_open()).any(|host| {
        let free = state.room().free(host).amounts[STORAGE];
        needs
            .iter()
            .any(|it| it.storage_bytes + host.further_bytes(&it.digest, it.image_bytes) > free)
    })
}

/// Disk space that is wanted on some node.
struct Need {
    digest: Digest,
    image_bytes: u32,
    storage_bytes: u64,
}

/// The needs of waiting replicas and of missing copies, a few at a time.
fn needs(state: &State) -> Vec<Need> {
    const NEEDS_MAX: usize = 8;
    let waiting = state.containers().values().filter(|it| it.unplaced() > 0).map(|it| it.target());
    let of_replicas = waiting.map(|it| Need {
        digest: it.digest,
        image_bytes: it.image_bytes,
        storage_bytes: it.template.resources.storage_bytes,
    });
    let lacking = state.images().iter().filter(|(digest, image)| {
        image.holders.len() < SCHED_IMAGE_COPIES.min(state.nodes().len())
            && !state.is_unused(digest)
    });
    let of_copies =
        lacking.map(|(&digest, it)| Need { digest, image_bytes: it.size_bytes, storage_bytes: 0 });
    of_copies.chain(of_replicas).take(NEEDS_MAX).collect()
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
