//! Federation: what other regions offer, and how much traffic spills over to them.
//!
//! A region is a cluster with its own log. Every node polls every registered region for a summary of that
//! region's own services, and keeps it in memory until it expires. Nothing that is learned is logged or
//! passed on, so no region can delete the entries of another.

mod marker;
mod remote;
pub(crate) mod summary;
#[cfg(test)]
mod tests;
mod token;

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use base::limits::{MESH_REGION_ADDRESSES_MAX, MESH_SERVICES_MAX};
use base::{Duration, Instant, Prng};

use crate::balancer::Capacity;
use crate::config::{Address, Name, Protocol, Region};
pub(crate) use marker::Marker;
pub use remote::{RegionState, Remote};
pub use summary::SUMMARY_HOST;
use summary::{Poll, Progress};
pub use token::Token;

/// The shortest time between two polls of a region.
const INTERVAL_MIN: Duration = Duration::from_millis(800);
/// The longest time between two polls of a region.
const INTERVAL_MAX: Duration = Duration::from_millis(1_200);

/// Something for the mesh to do.
pub(crate) enum Output {
    /// Make the next request of this poll, and hand it back to [`Federation::handle_poll`].
    Request(Poll),
    /// Propose this token for the region.
    Propose(Token),
    /// Tell operators about the state of a region.
    Changed(Name, RegionState),
}

/// The other regions, as one node sees them.
pub struct Federation {
    /// In the order of their names.
    regions: Vec<Remote>,
    prng: Prng,
    /// The secret from which this node derives tokens, and the number of those.
    pub(crate) entropy: u128,
    proposals: u64,
    is_leader: bool,
    outputs: VecDeque<Output>,
}

impl Federation {
    pub(crate) fn new(seed: u64, entropy: u128) -> Federation {
        Federation {
            regions: Vec::new(),
            prng: Prng::new(seed),
            entropy,
            proposals: 0,
            is_leader: false,
            outputs: VecDeque::new(),
        }
    }

    /// The registered regions, in the order of their names.
    pub fn regions(&self) -> &[Remote] {
        &self.regions
    }

    /// Whether no region is registered.
    pub fn is_empty(&self) -> bool {
        self.regions.is_empty()
    }

    /// Follows the registry. Returns whether the name is or was that of a region.
    pub(crate) fn update(&mut self, name: &Name, region: Option<&Region>, now: Instant) -> bool {
        match (self.regions.binary_search_by(|it| it.name.cmp(name)), region) {
            (Err(_), None) => return false,
            (Ok(index), None) => drop(self.regions.remove(index)),
            (Ok(index), Some(region)) => self.regions[index].set_addresses(&region.addresses),
            (Err(index), Some(region)) => {
                self.regions.insert(index, Remote::new(name.clone(), now));
                self.regions[index].set_addresses(&region.addresses);
            }
        }
        for remote in self.regions.iter_mut().filter(|it| it.name == *name) {
            remote.callee = region.and_then(|it| it.ca.as_deref()).map(crate::callee_of);
        }
        true
    }

    /// Replaces the regions with those of the first processor. A shard polls nobody.
    pub(crate) fn follow(&mut self, regions: Vec<Remote>) {
        self.regions = regions;
    }

    /// Counts an attempt that a shard has sent to this address.
    pub(crate) fn count_attempt(&mut self, address: Address) {
        let is_there =
            |region: &&mut Remote| region.entrances.iter().any(|it| it.address == address);
        if let Some(region) = self.regions.iter_mut().find(is_there) {
            region.requests += 1;
        }
    }

    /// Who the node of another region at this address must be.
    pub(crate) fn callee_at(&self, address: Address) -> Option<proxy::Callee> {
        let is_there = |region: &&Remote| region.entrances.iter().any(|it| it.address == address);
        self.regions.iter().filter(is_there).find_map(|region| region.callee)
    }

    pub(crate) fn set_leading(&mut self, is_leader: bool) {
        self.is_leader = is_leader;
    }

    /// Whether this is the token of a registered region. An expired summary will do: that region may still be
    /// able to reach this one.
    pub(crate) fn recognises(&self, token: Token) -> bool {
        let fingerprint = Some(token.fingerprint());
        let mut summaries = self.regions.iter().filter_map(|region| region.summary.as_ref());
        summaries.any(|summary| summary.fingerprint == fingerprint)
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.regions.iter().map(|region| region.poll_at).min()
    }

    /// Polls the addresses that work in turn, and beside them those that have failed. So a dead address
    /// neither delays the summary, nor needs a client's request to find out that it is back.
    ///
    /// Until the region has a token, the leader proposes one with each poll.
    pub(crate) fn handle_timeout(&mut self, has_token: bool, now: Instant) {
        if self.is_leader && !has_token && self.poll_timeout().is_some_and(|due| due <= now) {
            self.proposals += 1;
            self.outputs.push_back(Output::Propose(Token::derive(self.entropy, self.proposals)));
        }
        for region in self.regions.iter_mut().filter(|region| region.poll_at <= now) {
            region.poll_at = now + self.prng.duration_between(INTERVAL_MIN, INTERVAL_MAX);
            self.outputs.extend(region.begin_poll(|it| !it.has_failed, now).map(Output::Request));
            self.outputs.extend(region.begin_poll(|it| it.has_failed, now).map(Output::Request));
            let state = region.state(now);
            if core::mem::replace(&mut region.reported, state) != state {
                self.outputs.push_back(Output::Changed(region.name.clone(), state));
            }
        }
    }

    pub(crate) fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// A request of a poll has ended.
    pub(crate) fn handle_poll(&mut self, mut poll: Poll, now: Instant) {
        let Some(region) = self.regions.iter_mut().find(|it| it.name == poll.region) else {
            return;
        };
        if region.entrance(poll.address).is_none() {
            return;
        }
        let is_good = match core::mem::replace(&mut poll.progress, Progress::Unanswered) {
            Progress::Partial => return self.outputs.push_back(Output::Request(poll)),
            Progress::Complete => region.accept(poll.summary, now),
            Progress::Unanswered => false,
        };
        let Some(entrance) = region.entrance(poll.address) else { return };
        let had_failed = core::mem::replace(&mut entrance.has_failed, !is_good);
        entrance.is_polled = false;
        if !is_good && !had_failed {
            self.outputs.extend(region.begin_poll(|it| !it.has_failed, now).map(Output::Request));
        }
    }

    /// An attempt has had no response from this address, which is avoided until it answers a poll.
    pub(crate) fn handle_failure(&mut self, address: Address) {
        for entrance in self.regions.iter_mut().filter_map(|region| region.entrance(address)) {
            entrance.has_failed = true;
        }
    }

    /// The name of an HTTP service that is in a summary, even an expired one.
    pub(crate) fn name_of(&self, service: &str) -> Option<&Name> {
        self.regions.iter().find_map(|region| region.offer(service)).map(|offer| &offer.name)
    }

    /// The available weight of a service in each region that is in this state, and 0 for the others.
    fn weights(
        &self,
        service: &str,
        state: RegionState,
        now: Instant,
    ) -> impl Iterator<Item = u64> {
        self.regions.iter().map(move |region| {
            let offer = region.offer(service).filter(|_| region.state(now) == state);
            offer.map_or(0, |offer| offer.weight.into())
        })
    }

    /// The regions that can help a service whose own instances can take the share `local` of its traffic.
    pub(crate) fn relief(&self, service: &str, local: u32, now: Instant) -> Option<Relief> {
        let in_state = |state| {
            let weight = self.weights(service, state, now).sum();
            (weight > 0).then_some(Relief { state, weight })
        };
        in_state(RegionState::Fresh)
            .or_else(|| if local == 0 { in_state(RegionState::Unreachable) } else { None })
    }

    /// Chooses one of those regions and one of its addresses, and counts the attempt.
    pub(crate) fn choose(
        &mut self,
        service: &str,
        relief: Relief,
        prng: &mut Prng,
        now: Instant,
    ) -> Option<(Address, Protocol)> {
        let position = prng.below(relief.weight);
        let mut end = 0;
        let index = self.weights(service, relief.state, now).position(|weight| {
            end += weight;
            position < end
        })?;
        let region = &mut self.regions[index];
        region.requests += 1;
        region.draw_address(&mut self.prng).zip(region.offer(service).map(|offer| offer.protocol))
    }

    /// The regions that get first attempts for such a service, with their shares of [`Capacity::WHOLE`].
    pub(crate) fn shares(&self, service: &str, local: u32, now: Instant) -> Vec<(Name, u32)> {
        let Some(relief) = self.relief(service, local, now) else { return Vec::new() };
        let parts = |weight| (u64::from(Capacity::WHOLE - local) * weight / relief.weight) as u32;
        let all = self.regions.iter().zip(self.weights(service, relief.state, now).map(parts));
        all.filter(|(_, parts)| *parts > 0).map(|(it, parts)| (it.name.clone(), parts)).collect()
    }

    /// An estimate of its memory, without the polls in progress.
    pub fn memory_bytes(&self) -> usize {
        self.regions.iter().map(Remote::memory_bytes).sum()
    }

    /// Checks its order and its bounds.
    ///
    /// # Panics
    /// If they are violated, which is a bug.
    pub fn check_invariants(&self) {
        assert!(self.regions.is_sorted_by(|first, second| first.name < second.name));
        for region in &self.regions {
            assert!((1..=MESH_REGION_ADDRESSES_MAX).contains(&region.entrances.len()));
            assert!(region.services().count() <= MESH_SERVICES_MAX);
            assert!(region.services().is_sorted_by(|first, second| first.0 < second.0));
        }
    }
}

/// The regions that can take requests for a service.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Relief {
    /// The state that they are in.
    state: RegionState,
    /// The weight of their available instances, which is not 0.
    weight: u64,
}
