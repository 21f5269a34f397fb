//! The mesh of the first processor, and its copies in the node's shards.
//!
//! ```text
//! first processor ── Update: the state of changed names ──► shard
//!                 ◄── Report: what its requests have done ──
//! ```
//!
//! A copy routes requests and chooses instances. Everything that counts or judges requests stays with the
//! first processor, which replays the notes of all shards as if it had served their requests itself.

mod notes;
mod updates;

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use base::Instant;

use super::hosts::HostId;
use super::{Counters, ServiceMesh};
use crate::balancer::Locality;
use crate::config::Name;
pub(super) use notes::Note;
pub use notes::Report;
pub use updates::Update;

/// The attempts of a shard at one removed instance.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Draining {
    service: Name,
    id: Name,
    attempts: u32,
}

/// What the first processor knows about a shard.
#[derive(Default)]
pub(super) struct Follower {
    /// The names whose state the shard has yet to be sent. So a shard that stands still costs no more memory
    /// than the registry has names.
    changed: BTreeSet<Name>,
    have_regions_changed: bool,
    /// Whether there is any reason for an update.
    is_outdated: bool,
    /// The version by which the shard has said that it routes.
    version: u64,
    draining: Vec<Draining>,
    /// The requests of clients that the shard has served.
    requests: u64,
    #[cfg(feature = "mutants")]
    is_ignored: bool,
}

/// What a copy has yet to report.
#[derive(Default)]
pub(super) struct Journal {
    notes: Vec<(Option<HostId>, Note)>,
    /// Whether the first processor should hear of them at once.
    is_urgent: bool,
    /// Whether the last report had attempts at removed instances.
    was_draining: bool,
}

impl ServiceMesh {
    /// The copy in a shard. It takes [`Update`]s in place of commands, messages and timeouts.
    pub fn for_shard(locality: Locality, seed: u64, now: Instant) -> ServiceMesh {
        ServiceMesh {
            journal: Some(Journal::default()),
            ..ServiceMesh::new(locality, seed, 0, now)
        }
    }

    /// Gives the mesh so many copies, which are known by their index. Call it before the first command.
    pub fn add_shards(&mut self, count: usize) {
        self.followers.resize_with(count, Follower::default);
        self.outdate_shards();
    }

    /// Plants a bug: removals are confirmed although a shard may still route by an older version.
    #[cfg(feature = "mutants")]
    pub fn ignore_shards_in_removals(&mut self) {
        self.followers.iter_mut().for_each(|it| it.is_ignored = true);
    }

    /// The version by which a shard routes, and the number of requests that it has served.
    pub fn shard_status(&self, shard: usize) -> (u64, u64) {
        (self.followers[shard].version, self.followers[shard].requests)
    }

    /// Something that all updates contain has changed.
    pub(super) fn outdate_shards(&mut self) {
        self.followers.iter_mut().for_each(|it| it.is_outdated = true);
    }

    /// The state of a name has changed.
    pub(super) fn outdate_name(&mut self, name: &Name) {
        for follower in &mut self.followers {
            follower.changed.insert(name.clone());
            follower.is_outdated = true;
        }
    }

    pub(super) fn outdate_regions(&mut self) {
        self.followers.iter_mut().for_each(|it| it.have_regions_changed = true);
        self.outdate_shards();
    }

    /// The oldest version by which any processor routes.
    pub(super) fn oldest_version(&self) -> u64 {
        #[cfg(feature = "mutants")]
        if self.followers.iter().any(|it| it.is_ignored) {
            return self.synchronizer.version;
        }
        self.followers.iter().map(|it| it.version).fold(self.synchronizer.version, u64::min)
    }
}

/// The attempts of all shards at the removed instances of a service and with an ID, where `None` is any.
pub(super) fn draining(followers: &[Follower], service: Option<&Name>, id: Option<&Name>) -> u32 {
    let is_meant = |it: &&Draining| {
        service.is_none_or(|name| *name == it.service) && id.is_none_or(|id| *id == it.id)
    };
    followers.iter().flat_map(|it| &it.draining).filter(is_meant).map(|it| it.attempts).sum()
}

impl Counters {
    fn add(&mut self, more: &Counters) {
        self.requests += more.requests;
        self.mirrored += more.mirrored;
        self.failures.iter_mut().zip(more.failures).for_each(|(sum, count)| *sum += count);
    }
}
