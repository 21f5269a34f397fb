//! Which nodes can judge instances.
//!
//! A starved node answers pings now and then, but cannot tell a hung instance from its own pauses. A node
//! that has just started or returned has had no time for probes. Waiting for the vote of either would leave
//! dead instances in service. So a node without a fit peer is the *sole judge*: its own vote is its verdict.
//! Others accept that verdict only while they are unfit themselves, and their own probes get no answer.

use base::Duration;

use super::peers::{SELF, Slot, bit};
use super::table::{Alert, Entry};
use super::{Detector, TICK};

/// A node is starved once its debt, the recent time by which it was late for its ticks, reaches this.
const DEBT_MAX: Duration = TICK.times(2);

/// Each tick that a node handles reduces its debt by this much.
const DEBT_REPAID: Duration = Duration::from_millis(30);

/// A node is unfit for so many ticks after its start, its return or its last long pause. With the default
/// check, that is time for a discarded timeout and two that count.
pub const UNFIT_TICKS: u8 = 32;

/// A probe that has no answer after so many ticks backs the vote of a sole judge.
const OVERDUE_TICKS: u16 = 2;

/// What a node says about itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Role {
    pub is_starved: bool,
    pub is_sole_judge: bool,
}

/// What a node knows about its own ability to judge.
#[derive(Default)]
pub struct Fitness {
    /// The total time by which the node has been late for its ticks.
    pub time_lost: Duration,
    /// The recent part of `time_lost`.
    debt: Duration,
    /// The tick in which it ceases to be starved.
    starved_until: u32,
    /// The tick from which it has had time to probe its first instances.
    new_until: u32,
    /// The nodes whose single vote was enough when the votes were last counted.
    pub judges: u64,
}

impl Fitness {
    pub fn begin(&mut self, tick: u32) {
        self.new_until = tick + u32::from(UNFIT_TICKS);
    }

    pub fn handle_delay(&mut self, delay: Duration, tick: u32) {
        self.time_lost = self.time_lost + delay;
        self.debt = self.debt + delay;
        if self.debt > DEBT_MAX {
            self.debt = Duration::ZERO;
            self.starved_until = tick + u32::from(UNFIT_TICKS);
        }
    }
}

impl Detector {
    pub(super) fn fit_peers(&self) -> u64 {
        self.peers.live & !self.peers.starved & !self.peers.returning & !bit(SELF)
    }

    pub(super) fn role(&self) -> Role {
        Role {
            is_starved: self.tick < self.fitness.starved_until,
            is_sole_judge: self.fit_peers() == 0,
        }
    }

    /// The nodes whose single vote is enough for this one.
    pub(super) fn judges(&self) -> u64 {
        let is_unfit = self.tick < self.fitness.starved_until.max(self.fitness.new_until);
        let fit = self.fit_peers();
        let mut judges = if fit == 0 { bit(SELF) } else { 0 };
        if is_unfit {
            // Either of the two may be the first to notice that nobody else is left.
            judges |= self.peers.sole_judges & self.peers.live;
            judges |= if fit.is_power_of_two() { fit } else { 0 };
        }
        judges
    }

    /// Whether this node's own probes point the same way as the votes of others, although it cannot be sure.
    pub(super) fn has_misgivings(&self, entry: &Entry) -> bool {
        let waited = (self.tick as u16).wrapping_sub(entry.probed);
        let is_overdue = entry.probes > 0 && waited >= OVERDUE_TICKS;
        // After a pause, the vote may be as old as the pause, and there has been no time for a probe.
        let has_just_woken = self.tick + u32::from(UNFIT_TICKS)
            <= self.fitness.starved_until + u32::from(OVERDUE_TICKS);
        entry.alert == Alert::Open
            && (entry.is_hanging || entry.worse > 0 || is_overdue || has_just_woken)
    }

    pub(super) fn tick_fitness(&mut self) {
        self.fitness.debt = self.fitness.debt - self.fitness.debt.min(DEBT_REPAID);
        if self.fitness.judges & !bit(SELF) != 0 {
            for key in self.schedule.keys_in_flight() {
                if let Some(index) = self.table.find(key) {
                    self.recount(index);
                }
            }
        }
    }

    pub(super) fn handle_role(&mut self, from: Slot, role: Role) {
        let with = |set: u64, is_member| set & !bit(from) | u64::from(is_member) << from;
        self.peers.starved = with(self.peers.starved, role.is_starved);
        self.peers.sole_judges = with(self.peers.sole_judges, role.is_sole_judge);
    }

    /// Counts all votes again if the rules for that have changed.
    pub(super) fn follow_roles(&mut self) {
        let judges = self.judges();
        let changed = core::mem::replace(&mut self.fitness.judges, judges) ^ judges;
        if changed & bit(SELF) != 0 {
            self.announcements.add_news();
        }
        if changed != 0 {
            self.start_review();
        }
    }
}
