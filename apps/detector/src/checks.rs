//! When this node probes an instance, and how the results become its vote.

use alloc::vec::Vec;

use base::limits::MESH_HEALTH_ITEMS_MAX;
use base::{Duration, Instant};

use super::message::{Cause, Message, Request};
use super::peers::{SELF, Slot, bit, slots};
use super::schedule::Flight;
use super::table::{Alert, Entry, NEVER};
use super::votes::severity;
use super::{Detector, ProbeResult, Reason, Ticket};
use meshconfig::{HealthStatus, InstanceKey};

/// The least number of ticks between two suspicions of an instance, and from a probe to one on request.
const REQUEST_GAP_TICKS: u16 = 4;

/// A doubt is sent in so many ticks, in case it is lost.
const DOUBT_SENDS: u8 = 3;

/// The news of a recovery is sent in this many ticks, in case it is lost.
const RECOVERY_SENDS: u8 = 2;

/// The longest interval while a vote is uncertain, and right after it has changed.
const UNCERTAIN_TICKS: u32 = 2;

/// A timeout is discarded if this node has lost more than the timeout divided by this during the probe.
const STARVATION_DIVISOR: u64 = 4;

/// A former witness keeps its vote for so many probes, in which the new one makes up its mind.
const HANDOVER_PROBES: u8 = 4;

/// Maximum number of instances whose witnesses are determined in one call of a review.
const REVIEWS_MAX: usize = 64;

struct Pending {
    request: Request,
    receivers: u64,
    sends_left: u8,
}

/// Requests to other nodes. At most one message goes to each peer in a tick.
#[derive(Default)]
pub struct Requests {
    pending: Vec<Pending>,
    is_sent: bool,
}

impl Requests {
    pub fn tick(&mut self) {
        self.is_sent = false;
    }

    /// Without room, the request is dropped: regular checks and votes have the same effect, only later.
    fn push(&mut self, request: Request, receivers: u64, sends_left: u8) {
        if receivers != 0 && self.pending.len() < MESH_HEALTH_ITEMS_MAX {
            self.pending.push(Pending { request, receivers, sends_left });
        }
    }

    pub fn memory_bytes(&self) -> usize {
        self.pending.capacity() * size_of::<Pending>()
    }
}

impl Entry {
    /// Whether this node has seen nothing wrong with it.
    fn is_unsuspected(&self) -> bool {
        self.vote(SELF) == HealthStatus::Healthy && self.worse == 0
    }

    /// Whether this node has a reason to go on probing it.
    pub fn needs_probes(&self) -> bool {
        self.is_checked_by(SELF)
            || self.alert != Alert::None
            || self.is_uncertain()
            || self.voters() & bit(SELF) != 0
    }
}

impl Detector {
    /// Takes the result of a probe. Unknown tickets are ignored.
    pub fn handle_probe(&mut self, ticket: Ticket, result: ProbeResult, now: Instant) {
        self.observe(now);
        let Some(flight) = self.schedule.finish(ticket) else { return };
        if let Some(index) = self.table.find(flight.key)
            && self.table.entries[index].probes > 0
            && !flight.is_overtaken
        {
            self.handle_result(index, &flight, result);
        }
        self.advance();
    }

    /// Notes that an instance has answered live traffic well. It costs a binary search, and has no outputs.
    ///
    /// On the checker, this postpones a check without a path or an identity header by an interval, unless
    /// the instance is in doubt. Other checks prove more than an answer does, and are never postponed.
    pub fn handle_answer(&mut self, key: InstanceKey, now: Instant) {
        let Some(index) = self.table.find(key) else { return };
        let entry = &self.table.entries[index];
        let is_certain =
            !entry.is_doubted && !entry.is_uncertain() && entry.voters() & self.peers.live == 0;
        if entry.due == NEVER || entry.probes > 0 || !is_certain {
            return;
        }
        let settings = &self.table.service(index).settings;
        if settings.is_connect_only {
            self.table.entries[index].due = self.tick_at(now) + settings.interval;
        }
    }

    /// Notes that live traffic has failed to connect to an instance, or has timed out. Its checker probes it
    /// at once, but at most twice per second.
    pub fn handle_suspicion(&mut self, key: InstanceKey, now: Instant) {
        self.observe(now);
        let Some(index) = self.table.find(key) else { return };
        let entry = &mut self.table.entries[index];
        let is_recent = (self.tick as u16).wrapping_sub(entry.suspected) < REQUEST_GAP_TICKS;
        if is_recent || entry.status == HealthStatus::Unhealthy {
            return;
        }
        entry.suspected = self.tick as u16;
        self.counters.suspicions += 1;
        match self.peers.witnesses_of(key).0 {
            SELF => self.hurry(index),
            checker => {
                self.requests.push(Request { key, cause: Cause::Suspicion }, bit(checker), 1)
            }
        }
        self.advance();
    }

    fn handle_result(&mut self, index: usize, flight: &Flight, result: ProbeResult) {
        let timeout = Duration::from_millis(self.table.service(index).settings.timeout_ms.into());
        let is_timeout = result == ProbeResult::Failed(Reason::Timeout);
        let time_lost = self.fitness.time_lost - flight.time_lost;
        let is_discarded = is_timeout && time_lost.times(STARVATION_DIVISOR) > timeout;
        let entry = &mut self.table.entries[index];
        let vote = entry.vote(SELF);
        if result != ProbeResult::NotRun {
            entry.is_hanging = is_timeout;
            self.compare_with_votes(index, flight, !matches!(result, ProbeResult::Failed(_)));
        }
        self.count_result(index, result, is_discarded);
        self.hand_over(index);
        self.recount(index);
        self.plan_next_probe(index, vote);
        // A starved node may not be awake when the next probe is due.
        let is_pressed = self.role().is_starved && result != ProbeResult::NotRun;
        if is_discarded || (is_pressed && self.table.entries[index].is_uncertain()) {
            self.repeat_probe(index);
        }
    }

    /// Notes whether a probe contradicts the votes of other nodes, and earlier probes that still wait.
    fn compare_with_votes(&mut self, index: usize, flight: &Flight, is_answered: bool) {
        let entry = &mut self.table.entries[index];
        if is_answered {
            entry.probes = entry.probes.saturating_sub(self.schedule.overtake(flight)).max(1);
        }
        entry.alert = match entry.alert {
            Alert::None => Alert::None,
            _ if !is_answered => Alert::Open,
            Alert::Refuted => Alert::Refuted,
            Alert::Open => {
                // The voters may be waiting for a timeout, and would notice the recovery seconds later.
                let request = Request { key: entry.key, cause: Cause::Recovery };
                self.requests.push(request, entry.unhealthy & !bit(SELF), RECOVERY_SENDS);
                Alert::Refuted
            }
        };
    }

    fn count_result(&mut self, index: usize, result: ProbeResult, is_discarded: bool) {
        match result {
            ProbeResult::Passed => self.weigh(index, HealthStatus::Healthy),
            ProbeResult::Degraded => self.weigh(index, HealthStatus::Degraded),
            ProbeResult::Failed(_) if is_discarded => {
                self.counters.timeouts_discarded += 1;
                self.abstain(index);
            }
            ProbeResult::Failed(reason) => {
                self.counters.probes_failed += 1;
                self.table.entries[index].reason = Some(reason);
                self.weigh(index, HealthStatus::Unhealthy);
            }
            ProbeResult::NotRun => {
                self.abstain(index);
            }
        }
    }

    /// Applies the rise and fall thresholds to what a probe has found.
    fn weigh(&mut self, index: usize, found: HealthStatus) {
        let settings = self.table.service(index).settings;
        let entry = &mut self.table.entries[index];
        let vote = entry.vote(SELF);
        if found == vote {
            entry.worse = 0;
            entry.better = 0;
        } else if severity(found) < severity(vote) {
            entry.worse = 0;
            entry.better = entry.better.saturating_add(1);
            if entry.better >= settings.rise {
                self.cast(index, found);
            }
        } else {
            entry.worse = entry.worse.saturating_add(1);
            entry.better = 0;
            // Confirming a verdict takes one result, so that it soon rests on more than one vote.
            if entry.worse >= settings.fall || found == entry.status {
                self.cast(index, found);
            } else if entry.worse == 1 {
                self.ask_witnesses(index);
            }
        }
    }

    /// When its probe may prove nothing, the checker leaves the check to the others.
    pub(super) fn abstain(&mut self, index: usize) {
        if self.table.entries[index].is_checked_by(SELF) {
            self.ask_witnesses(index);
        }
    }

    fn ask_witnesses(&mut self, index: usize) {
        let key = self.table.entries[index].key;
        // An unfit witness has a deputy: the node that would take its place.
        let deputies = self.peers.witnesses_among(self.fit_peers() | bit(SELF), key).1;
        let others = (self.peers.witnesses_of(key).1 | deputies) & !bit(SELF);
        self.counters.doubts += u64::from(others != 0);
        self.requests.push(Request { key, cause: Cause::Doubt }, others, DOUBT_SENDS);
    }

    /// Withdraws the vote of a node that is not a witness, after a while.
    fn hand_over(&mut self, index: usize) {
        let entry = &mut self.table.entries[index];
        entry.handover =
            if entry.is_witness || !entry.needs_probes() { 0 } else { entry.handover + 1 };
        if entry.handover == HANDOVER_PROBES {
            entry.handover = 0;
            entry.worse = 0;
            entry.better = 0;
            if entry.vote(SELF) != HealthStatus::Healthy {
                self.cast(index, HealthStatus::Healthy);
            }
        }
    }

    fn plan_next_probe(&mut self, index: usize, former_vote: HealthStatus) {
        let interval = self.table.service(index).settings.interval;
        let entry = &mut self.table.entries[index];
        entry.probes -= 1;
        entry.due = NEVER;
        if entry.probes > 0 || !entry.needs_probes() {
            return;
        }
        if entry.is_uncertain() || entry.vote(SELF) != former_vote {
            entry.due = self.tick + interval.min(UNCERTAIN_TICKS);
        } else {
            // Jitter only shortens the interval, so that it does not delay detection.
            entry.due = self.tick + interval - self.prng.below(u64::from(interval / 8 + 1)) as u32;
        }
    }

    /// Probes an instance as soon as the rate limit allows.
    fn hurry(&mut self, index: usize) {
        let entry = &mut self.table.entries[index];
        if entry.probes == 0 {
            let wait =
                REQUEST_GAP_TICKS.saturating_sub((self.tick as u16).wrapping_sub(entry.probed));
            entry.due = entry.due.min(self.tick + u32::from(wait));
            if wait == 0 {
                self.schedule.prefer(entry.key);
            }
        }
    }

    /// Gives a second opinion. One timeout has passed already, and there is no time for two more in a row, so
    /// the first two probes overlap if the first one takes longer than a tick.
    pub(super) fn doubt(&mut self, index: usize) {
        let entry = &mut self.table.entries[index];
        if !entry.is_unsuspected() {
            return;
        }
        match entry.probes {
            0 => {
                entry.is_doubted = true;
                self.hurry(index);
            }
            1 => entry.due = entry.due.min(self.tick + 1),
            _ => {}
        }
    }

    /// Probes an instance again without a pause.
    fn repeat_probe(&mut self, index: usize) {
        let entry = &mut self.table.entries[index];
        if entry.probes == 0 && entry.needs_probes() {
            entry.is_doubted = entry.alert == Alert::Open && entry.is_unsuspected();
            self.probe_at_once(index);
        }
    }

    /// Probes an instance against which this node votes, without waiting for a probe that may hang.
    fn reconsider(&mut self, index: usize) {
        let entry = &mut self.table.entries[index];
        if entry.voters() & bit(SELF) != 0 && entry.better == 0 && entry.probes < 2 {
            entry.due = entry.due.min(self.tick);
        }
    }

    pub(super) fn handle_requests(&mut self, requests: &[Request]) {
        for request in requests {
            match (self.table.find(request.key), request.cause) {
                (Some(index), Cause::Suspicion) => self.hurry(index),
                (Some(index), Cause::Doubt) => self.doubt(index),
                (Some(index), Cause::Recovery) => self.reconsider(index),
                (None, _) => {}
            }
        }
    }

    pub(super) fn send_requests(&mut self) {
        if self.requests.is_sent || self.requests.pending.is_empty() {
            return;
        }
        let mut pending = core::mem::take(&mut self.requests.pending);
        let receivers = pending.iter().fold(0, |set, it| set | it.receivers);
        for slot in slots(receivers & self.peers.live) {
            let requests = pending.iter().filter(|it| it.receivers & bit(slot) != 0);
            self.send(bit(slot), &Message::Check(requests.map(|it| it.request).collect()));
        }
        pending.retain_mut(|it| {
            it.sends_left -= 1;
            it.sends_left > 0
        });
        self.requests = Requests { pending, is_sent: true };
    }

    pub(super) fn start_review(&mut self) {
        self.review.restart(self.table.entries.len());
        self.peers.witnesses_reviewed = 0;
    }

    pub(super) fn continue_review(&mut self) {
        for _ in 0..REVIEWS_MAX {
            let Some(index) = self.review.next(self.table.entries.len()) else { return };
            self.assign(index);
            if self.review.is_done() {
                self.peers.witnesses = self.peers.witnesses_reviewed;
            }
        }
    }

    /// Takes up this node's role for an instance. A former checker still runs the probe that it has planned.
    pub(super) fn assign(&mut self, index: usize) {
        let interval = self.table.service(index).settings.interval;
        let entry = &mut self.table.entries[index];
        let (checker, witnesses) = self.peers.witnesses_of(entry.key);
        let former = entry.checker.replace(checker as u8);
        entry.is_witness = witnesses & bit(SELF) != 0;
        if entry.needs_probes() && entry.probes == 0 && entry.due > self.tick + interval {
            entry.due = self.tick + 1 + self.prng.below(interval.into()) as u32;
        }
        // The former checker may have been waiting for a timeout when it fell silent.
        let is_silent = |slot: Slot| {
            self.peers.live & bit(slot) == 0 || (slot != checker && self.peers.all[slot].pings > 0)
        };
        if entry.is_witness && former.map(Slot::from).is_some_and(is_silent) {
            self.doubt(index);
        }
        self.recount(index);
        // New witnesses have not heard of this node's doubt.
        if self.table.entries[index].worse > 0 {
            self.ask_witnesses(index);
        }
        // Their answers have their digests, from which a node that has restarted learns the votes.
        self.ping(witnesses & !self.peers.witnesses);
        self.peers.witnesses |= witnesses;
        self.peers.witnesses_reviewed |= witnesses;
    }
}
