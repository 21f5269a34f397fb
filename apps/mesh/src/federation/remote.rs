//! What a node knows about one other region.

use alloc::vec::Vec;

use base::{Instant, Prng};

use super::summary::{Offer, Poll, Summary};
use crate::config::{Address, Name};

/// Whether a region can be used.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RegionState {
    /// It has never sent a summary.
    Unknown,
    /// Its summary is valid, and one of its addresses works.
    Fresh,
    /// Its summary is still valid, but all of its addresses have failed. It is only a last resort.
    Unreachable,
    /// Its summary has expired. It gets no requests.
    Stale,
}

impl RegionState {
    /// Its name in the API.
    pub fn name(self) -> &'static str {
        match self {
            RegionState::Unknown => "unknown",
            RegionState::Fresh => "fresh",
            RegionState::Unreachable => "unreachable",
            RegionState::Stale => "stale",
        }
    }
}

/// The mesh port of a node of another region.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entrance {
    pub address: Address,
    /// Whether a poll or a request has failed here, and no poll has succeeded since.
    pub has_failed: bool,
    /// When its last poll began.
    polled_at: Instant,
    pub is_polled: bool,
}

/// Another region, as this node sees it.
#[derive(Clone, Debug)]
pub struct Remote {
    /// Its name.
    pub name: Name,
    /// The attempts that this node has sent to it.
    pub requests: u64,
    /// Who its nodes must be.
    pub(super) callee: Option<proxy::Callee>,
    pub(super) entrances: Vec<Entrance>,
    /// It stays when it expires, until a valid one replaces it.
    pub(super) summary: Option<Summary>,
    pub(super) poll_at: Instant,
    /// The state of which operators have heard.
    pub(super) reported: RegionState,
}

impl Remote {
    pub(super) fn new(name: Name, now: Instant) -> Remote {
        let entrances = Vec::new();
        let reported = RegionState::Unknown;
        Remote { name, requests: 0, callee: None, entrances, summary: None, poll_at: now, reported }
    }

    /// Whether it can be used.
    pub fn state(&self, now: Instant) -> RegionState {
        match &self.summary {
            None => RegionState::Unknown,
            Some(summary) if summary.expires_at <= now => RegionState::Stale,
            Some(_) if self.working().next().is_none() => RegionState::Unreachable,
            Some(_) => RegionState::Fresh,
        }
    }

    /// The version of its registry in the last summary.
    pub fn version(&self) -> Option<u64> {
        self.summary.as_ref().map(|summary| summary.version)
    }

    /// From when to when that summary is valid.
    pub fn validity(&self) -> Option<(Instant, Instant)> {
        self.summary.as_ref().map(|summary| (summary.asked_at, summary.expires_at))
    }

    /// The services in that summary, with the numbers of their available instances.
    pub fn services(&self) -> impl Iterator<Item = (&Name, u16)> {
        let offers = self.summary.iter().flat_map(|summary| &summary.offers);
        offers.map(|offer| (&offer.name, offer.available))
    }

    /// Its addresses that have not failed.
    pub fn working(&self) -> impl Iterator<Item = Address> {
        self.entrances.iter().filter(|it| !it.has_failed).map(|it| it.address)
    }

    pub(super) fn offer(&self, service: &str) -> Option<&Offer> {
        self.summary.as_ref()?.offer(service)
    }

    pub(super) fn entrance(&mut self, address: Address) -> Option<&mut Entrance> {
        self.entrances.iter_mut().find(|it| it.address == address)
    }

    /// Addresses that stay keep their state. The summary stays only if one does.
    pub(super) fn set_addresses(&mut self, addresses: &[Address]) {
        if self.entrances.iter().all(|it| !addresses.contains(&it.address)) {
            self.summary = None;
        }
        let entrance = |&address: &Address| {
            let new = Entrance {
                address,
                has_failed: false,
                polled_at: Instant::ORIGIN,
                is_polled: false,
            };
            self.entrance(address).map_or(new, |old| *old)
        };
        self.entrances = addresses.iter().map(entrance).collect();
    }

    /// Begins a poll at the address that has waited longest, among those that meet a condition.
    pub(super) fn begin_poll(
        &mut self,
        is_meant: fn(&Entrance) -> bool,
        now: Instant,
    ) -> Option<Poll> {
        let idle = self.entrances.iter_mut().filter(|it| !it.is_polled && is_meant(it));
        let entrance = idle.min_by_key(|it| it.polled_at)?;
        entrance.polled_at = now;
        entrance.is_polled = true;
        Some(Poll::new(self.name.clone(), entrance.address, now))
    }

    /// Takes a summary, unless a newer one is still valid. Returns whether its sender is up to date.
    ///
    /// After the expiry any version will do, because a region that was wiped starts again from 0.
    pub(super) fn accept(&mut self, mut new: Summary, now: Instant) -> bool {
        match self.summary.as_ref().filter(|old| now < old.expires_at) {
            _ if new.expires_at <= now => false,
            // The answer may have been overtaken.
            Some(old) if new.version <= old.version && new.asked_at < old.asked_at => true,
            Some(old) if new.version < old.version => false,
            old => {
                // A token changes no version, so a node that lags may not have it yet.
                let same = old.filter(|old| old.version == new.version);
                new.fingerprint = new.fingerprint.or(same.and_then(|old| old.fingerprint));
                new.offers.shrink_to_fit();
                self.summary = Some(new);
                true
            }
        }
    }

    /// One of the addresses that work, or of all if none does.
    pub(super) fn draw_address(&self, prng: &mut Prng) -> Option<Address> {
        match self.working().count() as u64 {
            0 => self
                .entrances
                .get(prng.below(self.entrances.len() as u64) as usize)
                .map(|it| it.address),
            count => self.working().nth(prng.below(count) as usize),
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        const TYPICAL_NAME_BYTES: usize = 32;
        let offers = self.summary.as_ref().map_or(0, |summary| summary.offers.len());
        size_of::<Remote>()
            + self.entrances.len() * size_of::<Entrance>()
            + offers * (size_of::<Offer>() + TYPICAL_NAME_BYTES)
    }
}
