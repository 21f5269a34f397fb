//! How votes are spread, repaired and counted.

use alloc::vec::Vec;
use core::cmp::max_by_key;
use core::ops::RangeInclusive;

use base::limits::MESH_HEALTH_ITEMS_MAX;

use super::message::{Message, Vote};
use super::peers::{SELF, Slot, bit, slots};
use super::table::{Alert, Entry};
use super::{Detector, Output};
use meshconfig::{HealthStatus, InstanceKey};

/// The majority of two or three witnesses.
const QUORUM: u32 = 2;

/// So many ticks after votes were sent, they are sent again, in case they were lost.
const REPEAT_TICKS: [u8; 3] = [1, 2, 6];

/// A change of a vote is part of all announcements for so many ticks.
const RECENT_TICKS: u8 = 8;

/// Maximum number of instances that a page covers.
const PAGE_INSTANCES_MAX: usize = 1_024;

/// While a digest is wrong, votes are fetched in each of this many first ticks.
const REPAIR_EAGER_TICKS: u32 = 4;

/// If a digest stays wrong, votes are fetched once in this many ticks: one of the two nodes lags behind the
/// registry.
const REPAIR_RETRY_TICKS: u32 = 8;

/// A recent change of this node's vote on an instance.
#[derive(Clone, Copy, Debug)]
struct RecentChange {
    key: InstanceKey,
    age_ticks: u8,
}

/// The changes of this node's votes. News go out at once, but at most once in a tick.
#[derive(Default)]
pub struct Announcements {
    /// Invariant: the oldest first, with no instance twice.
    recent: Vec<RecentChange>,
    has_news: bool,
    /// The number of ticks since the last message with news, if there was one.
    age: Option<u8>,
}

impl Announcements {
    pub fn add_news(&mut self) {
        self.has_news = true;
    }

    pub fn memory_bytes(&self) -> usize {
        self.recent.capacity() * size_of::<RecentChange>()
    }
}

/// Orders the statuses from good to bad.
pub fn severity(status: HealthStatus) -> u8 {
    match status {
        HealthStatus::Healthy => 0,
        HealthStatus::Degraded => 1,
        HealthStatus::Unhealthy => 2,
    }
}

/// The worst status that `quorum` of the `voters` support.
fn tally(entry: &Entry, voters: u64, quorum: u32) -> HealthStatus {
    if (entry.unhealthy & voters).count_ones() >= quorum {
        HealthStatus::Unhealthy
    } else if (entry.voters() & voters).count_ones() >= quorum {
        HealthStatus::Degraded
    } else {
        HealthStatus::Healthy
    }
}

fn own_vote(entry: &Entry) -> Vote {
    Vote { key: entry.key, status: entry.vote(SELF), reason: entry.reason }
}

impl Detector {
    /// The digest of this node's votes.
    pub(super) fn digest(&self) -> u64 {
        self.peers.all[SELF].counted
    }

    /// Changes this node's vote.
    pub(super) fn cast(&mut self, index: usize, status: HealthStatus) {
        let entry = &mut self.table.entries[index];
        entry.worse = 0;
        entry.better = 0;
        let vote = Vote { key: entry.key, status, reason: entry.reason };
        self.record(index, SELF, vote);
        let Announcements { recent, has_news, .. } = &mut self.announcements;
        recent.retain(|change| change.key != vote.key);
        if recent.len() == MESH_HEALTH_ITEMS_MAX {
            // The digest makes the peers fetch what they have missed.
            recent.remove(0);
        }
        recent.push(RecentChange { key: vote.key, age_ticks: 0 });
        *has_news = true;
    }

    fn record(&mut self, index: usize, voter: Slot, vote: Vote) {
        let entry = &mut self.table.entries[index];
        let before = entry.vote(voter);
        if before == vote.status {
            return;
        }
        self.peers.count_vote(voter, entry.key, before);
        self.peers.count_vote(voter, entry.key, vote.status);
        entry.unhealthy &= !bit(voter);
        entry.degraded &= !bit(voter);
        match vote.status {
            HealthStatus::Healthy => {}
            HealthStatus::Degraded => entry.degraded |= bit(voter),
            HealthStatus::Unhealthy => {
                entry.unhealthy |= bit(voter);
                entry.reason = vote.reason;
            }
        }
        self.recount(index);
    }

    /// The status that follows from the votes about an instance.
    fn verdict(&self, entry: &Entry) -> HealthStatus {
        let worse = |first, second| max_by_key(first, second, |status| severity(*status));
        let live = self.peers.live;
        let judges = self.fitness.judges;
        let trusted = if self.has_misgivings(entry) { judges } else { judges & bit(SELF) };
        let status = worse(tally(entry, live, QUORUM), tally(entry, trusted, 1));
        // It takes less to keep a status than to bring it about, so that it lasts while witnesses change: the
        // votes of nodes that were just lost count, and a witness keeps to any vote until it knows better.
        let recent = live | self.peers.lingering;
        let unrefuted = if entry.alert == Alert::Open { recent & !bit(SELF) } else { 0 };
        let kept = worse(tally(entry, recent, QUORUM), tally(entry, unrefuted, 1));
        if (severity(status)..=severity(kept)).contains(&severity(entry.status)) {
            entry.status
        } else {
            status
        }
    }

    /// Draws the conclusions from the votes about an instance.
    pub(super) fn recount(&mut self, index: usize) {
        let entry = &mut self.table.entries[index];
        let others = (self.peers.live | self.peers.lingering) & !bit(SELF);
        if !entry.is_witness || entry.voters() & others == 0 {
            entry.alert = Alert::None;
        } else if entry.alert == Alert::None {
            entry.alert = Alert::Open;
            self.doubt(index);
        }
        let status = self.verdict(&self.table.entries[index]);
        let entry = &mut self.table.entries[index];
        if entry.status != status {
            entry.status = status;
            entry.since = self.tick;
            self.counters.changes += 1;
            let key = entry.key;
            let service = self.table.service(index).name.clone();
            self.outputs.push_back(Output::Changed { service, key, status });
        }
    }

    pub(super) fn announce_votes(&mut self) {
        if self.announcements.has_news && self.announcements.age != Some(0) {
            self.announcements.has_news = false;
            self.announcements.age = Some(0);
            self.send_recent_votes();
        }
    }

    fn send_recent_votes(&mut self) {
        let recent =
            self.announcements.recent.iter().filter_map(|change| self.table.find(change.key));
        let votes = recent.map(|index| own_vote(&self.table.entries[index])).collect();
        // A peer that seems lost may only be paused.
        self.send(
            self.peers.members,
            &Message::Votes { role: self.role(), digest: self.digest(), votes },
        );
    }

    pub(super) fn tick_votes(&mut self) {
        self.announcements.recent.retain_mut(|RecentChange { age_ticks: age, .. }| {
            *age += 1;
            *age < RECENT_TICKS
        });
        self.announcements.age = self.announcements.age.and_then(|age| age.checked_add(1));
        self.announce_votes();
        if self.announcements.age.is_some_and(|age| REPEAT_TICKS.contains(&age)) {
            self.send_recent_votes();
        }
        for slot in slots(self.peers.live & !bit(SELF)) {
            let peer = &mut self.peers.all[slot];
            let ticks = peer.repair_ticks;
            if peer.claimed == peer.counted {
                peer.repair_ticks = 0;
                peer.repair_from = InstanceKey(0);
            } else {
                peer.repair_ticks = ticks.wrapping_add(1);
                if ticks < REPAIR_EAGER_TICKS || ticks.is_multiple_of(REPAIR_RETRY_TICKS) {
                    self.fetch(slot);
                }
            }
        }
    }

    pub(super) fn handle_votes(&mut self, from: Slot, digest: u64, votes: &[Vote]) {
        self.peers.all[from].claim(digest);
        for &vote in votes {
            if let Some(index) = self.table.find(vote.key) {
                self.record(index, from, vote);
            }
        }
    }

    fn fetch(&mut self, from: Slot) {
        self.counters.repairs += 1;
        self.send(bit(from), &Message::Fetch { first: self.peers.all[from].repair_from });
    }

    pub(super) fn handle_fetch(&mut self, from: Slot, first: InstanceKey) {
        let mut votes = Vec::new();
        let mut last = InstanceKey(u32::MAX);
        let entries = &self.table.entries[self.table.lower_bound(first)..];
        for (covered, entry) in entries.iter().enumerate() {
            if covered == PAGE_INSTANCES_MAX || votes.len() == MESH_HEALTH_ITEMS_MAX {
                last = InstanceKey(entry.key.0 - 1);
                break;
            }
            if entry.voters() & bit(SELF) != 0 {
                votes.push(own_vote(entry));
            }
        }
        self.send(bit(from), &Message::Page { digest: self.digest(), keys: first..=last, votes });
    }

    pub(super) fn handle_page(
        &mut self,
        from: Slot,
        digest: u64,
        keys: RangeInclusive<InstanceKey>,
        votes: &[Vote],
    ) {
        // This node may know more instances in the range than the sender. It leaves those for the next page.
        let mut next = InstanceKey(keys.end().0.wrapping_add(1));
        let start = self.table.lower_bound(*keys.start());
        for index in start..self.table.entries.len() {
            let entry = &self.table.entries[index];
            let key = entry.key;
            if !keys.contains(&key) {
                break;
            } else if index - start == PAGE_INSTANCES_MAX {
                next = key;
                break;
            }
            if entry.voters() & bit(from) != 0
                && votes.binary_search_by_key(&key, |it| it.key).is_err()
            {
                self.record(index, from, Vote { key, status: HealthStatus::Healthy, reason: None });
            }
        }
        self.handle_votes(from, digest, votes);
        let peer = &mut self.peers.all[from];
        if peer.repair_from == *keys.start() {
            peer.repair_from = next;
            if next > *keys.start() && peer.claimed != peer.counted {
                self.fetch(from);
            }
        }
    }
}
