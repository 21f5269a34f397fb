//! What the first processor tells a shard. An update has states and not changes, so later ones replace
//! earlier ones that were not sent yet.

use alloc::boxed::Box;
use alloc::vec::Vec;

use base::Instant;

use crate::balancer::Standings;
use crate::config::Name;
use crate::federation::{Remote, Token};
use crate::registry::SharedEntry;
use crate::routing::Quota;
use crate::service_mesh::hosts::HostId;
use crate::service_mesh::{FrontDoor, Resolution, ServiceMesh};

/// An update has so many names, so that a large manifest does not delay heartbeats.
const NAMES_AT_ONCE_MAX: usize = 16;

struct NameUpdate {
    name: Name,
    entry: SharedEntry,
    resolutions: Vec<Resolution>,
    host: Option<(HostId, Vec<Quota>, Standings)>,
}

/// A message from the mesh of the first processor to a copy.
pub struct Update {
    names: Vec<NameUpdate>,
    regions: Option<Vec<Remote>>,
    token: Option<Token>,
    front_door: Option<Box<FrontDoor>>,
    is_stale: bool,
    /// Whether no further names wait.
    is_complete: bool,
    /// The copy now has all changes up to this version.
    version: Option<u64>,
}

impl ServiceMesh {
    /// Whether a shard lacks anything.
    pub fn is_ahead_of(&self, shard: usize) -> bool {
        self.followers[shard].is_outdated || self.synchronizer.is_behind
    }

    /// Whether [`ServiceMesh::poll_update`] has anything. The registry and the hosts must agree for that.
    pub fn has_update(&self, shard: usize) -> bool {
        self.followers[shard].is_outdated && !self.synchronizer.is_behind
    }

    /// The next update for a shard, which must get all of them in order.
    pub fn poll_update(&mut self, shard: usize) -> Option<Update> {
        if !self.has_update(shard) {
            return None;
        }
        let follower = &mut self.followers[shard];
        let names = Vec::from_iter(
            core::iter::from_fn(|| follower.changed.pop_last()).take(NAMES_AT_ONCE_MAX),
        );
        let is_complete = follower.changed.is_empty();
        follower.is_outdated = !is_complete;
        let have_regions_changed = core::mem::take(&mut follower.have_regions_changed);
        Some(Update {
            names: names.into_iter().filter_map(|name| self.share_name(name)).collect(),
            regions: have_regions_changed.then(|| self.federation.regions().to_vec()),
            token: self.registry.token(),
            front_door: self.front_door.clone(),
            is_stale: self.is_stale,
            is_complete,
            // A name that waits for DNS may also have earlier changes.
            version: (is_complete && self.resolutions.wait_until.is_none())
                .then_some(self.synchronizer.version),
        })
    }

    /// `None` while the host keeps its old instances until DNS answers. The name changes again then.
    fn share_name(&mut self, name: Name) -> Option<NameUpdate> {
        let host = match self.hosts.find(name.as_str()) {
            Some(slot) if self.hosts[slot].awaits_names => return None,
            Some(slot) => {
                let (id, host) = (self.hosts.id_of(slot), &mut self.hosts[slot]);
                Some((id, host.router.share(), host.balancer.share()))
            }
            None => None,
        };
        let (entry, resolutions) = (self.registry.share(&name), self.resolutions.share(&name));
        Some(NameUpdate { name, entry, resolutions, host })
    }

    /// Brings a copy up to date. [`ServiceMesh::poll_disconnect`] may have something afterwards.
    pub fn follow(&mut self, update: Update, now: Instant) {
        for NameUpdate { name, entry, resolutions, host } in update.names {
            self.registry.follow(&name, entry);
            self.resolutions.follow(&name, resolutions);
            self.update(&name, now);
            if let Some(slot) = self.hosts.find(name.as_str())
                && let Some((id, quotas, standings)) = host
            {
                let host = &mut self.hosts[slot];
                host.original = Some(id);
                host.router.follow(quotas);
                host.balancer.follow(standings, now);
            }
        }
        if let Some(regions) = update.regions {
            self.federation.follow(regions);
            self.forget_remote_hosts();
        }
        self.registry.follow_token(update.token);
        self.front_door = update.front_door;
        self.is_stale = update.is_stale;
        self.synchronizer.is_behind = !update.is_complete;
        if let Some(version) = update.version.filter(|it| *it != self.synchronizer.version) {
            self.synchronizer.version = version;
            self.journal.iter_mut().for_each(|it| it.is_urgent = true);
        }
    }

    /// The address of an instance that is gone, to which a shard should keep no idle connections. A copy has
    /// no other outputs.
    pub fn poll_disconnect(&mut self) -> Option<core::net::SocketAddrV4> {
        core::iter::from_fn(|| self.outputs.pop_front()).find_map(|output| match output {
            crate::Output::Disconnect(address) => Some(address.socket()),
            _ => None,
        })
    }
}
