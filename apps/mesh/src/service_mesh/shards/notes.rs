//! What a shard tells the first processor about its requests, and how that is replayed.

use alloc::vec::Vec;
use core::mem::take;

use base::{Duration, Instant};
use proxy::{Failure, Outcome};

use super::Draining;
use crate::balancer::{Answer, Lease, Step};
use crate::canary::Assignment;
use crate::config::{Address, InstanceKey};
use crate::routing::{Repeats, RuleId};
use crate::service_mesh::hosts::{HostId, Slot};
use crate::service_mesh::{Counters, ServiceMesh};

/// Something that has happened at a host.
pub(in crate::service_mesh) enum Note {
    /// A request counts towards the demand for a cluster's rate limit.
    Arrived(RuleId),
    Repeated(RuleId, Repeats),
    Attempt(Lease, Step),
    /// An instance may have failed.
    Suspected(InstanceKey),
    /// An address of an instance with a DNS name has worked.
    Worked(InstanceKey, Address),
    /// Such an address has failed.
    Failed(InstanceKey, Address),
    /// An attempt was refused because of `requests_max`.
    Full,
    /// A request that a rule has routed is over.
    Finished(RuleId, Outcome),
    /// A request for the host's service is over.
    Delivered(Option<Failure>),
    /// A request of a release is over, with an error or not, and with this latency.
    Judged(Assignment, bool, Duration),
    /// An attempt has gone to this node of another region.
    Spilled(Address),
    /// Such a node has not responded.
    Unanswered(Address),
}

impl Note {
    /// Whether it may change what the other shards should do.
    fn is_urgent(&self) -> bool {
        match self {
            Note::Attempt(_, Step::Answered(Answer::LocalError | Answer::RemoteError, _)) => true,
            Note::Attempt(lease, _) => lease.is_trial(),
            _ => matches!(self, Note::Suspected(_) | Note::Failed(..) | Note::Unanswered(_)),
        }
    }
}

/// A message from a copy to the mesh of the first processor.
pub struct Report {
    notes: Vec<(Option<HostId>, Note)>,
    counters: Counters,
    version: u64,
    draining: Vec<Draining>,
}

impl ServiceMesh {
    /// In a copy, keeps a note about a host for the next report.
    #[inline(always)]
    pub(in crate::service_mesh) fn note(
        &mut self,
        slot: Option<Slot>,
        note: impl FnOnce() -> Note,
    ) {
        if self.journal.is_some() {
            self.keep_note(slot, note());
        }
    }

    #[inline(never)]
    fn keep_note(&mut self, slot: Option<Slot>, note: Note) {
        let Some(journal) = &mut self.journal else { return };
        journal.is_urgent |= journal.was_draining || note.is_urgent();
        journal.notes.push((slot.and_then(|slot| self.hosts[slot].original), note));
    }

    /// The number of notes in a copy, and whether its report should not wait.
    pub fn unreported(&self) -> (usize, bool) {
        self.journal.as_ref().map_or((0, false), |it| (it.notes.len(), it.is_urgent))
    }

    /// What a copy has done since its last report.
    pub fn take_report(&mut self) -> Report {
        let draining = Vec::from_iter(self.hosts.iter().flat_map(|host| {
            let service = || host.name.clone();
            host.balancer.draining().map(move |(id, attempts)| Draining {
                service: service(),
                id: id.clone(),
                attempts,
            })
        }));
        let journal = self.journal.get_or_insert_default();
        journal.is_urgent = false;
        journal.was_draining = !draining.is_empty();
        self.full.clear();
        let (notes, counters) = (take(&mut journal.notes), take(&mut self.counters));
        Report { notes, counters, version: self.synchronizer.version, draining }
    }

    /// Takes a report of a shard. They must arrive in order.
    pub fn handle_report(&mut self, shard: usize, report: Report, now: Instant) {
        self.counters.add(&report.counters);
        let follower = &mut self.followers[shard];
        follower.requests += report.counters.requests;
        follower.version = report.version;
        follower.draining = report.draining;
        for (host, note) in report.notes {
            match note {
                Note::Suspected(key) => self.detector.handle_suspicion(key, now),
                Note::Worked(key, address) => self.note_working(key, address),
                Note::Failed(key, address) => _ = self.fail_over(key, address, now),
                Note::Spilled(address) => self.federation.count_attempt(address),
                Note::Unanswered(address) => self.note_unanswered(address),
                _ => {
                    if let Some(slot) = host.and_then(|id| self.hosts.slot_of(id)) {
                        self.replay(slot, note, now);
                    }
                }
            }
        }
    }

    fn replay(&mut self, slot: Slot, note: Note, now: Instant) {
        let host = &mut self.hosts[slot];
        match note {
            Note::Arrived(rule) => {
                host.router.count_arrival(rule, now);
                self.watch_demand(slot);
            }
            Note::Repeated(rule, repeats) => host.router.add_repeats(rule, repeats),
            Note::Attempt(lease, step) => self.replay_attempt(slot, lease, step, now),
            Note::Full => self.note_full(slot),
            Note::Finished(rule, outcome) => host.router.finish(rule, outcome),
            Note::Delivered(failure) => host.count_delivery(failure),
            Note::Judged(assignment, is_error, latency) => {
                self.canaries.record(&host.name, assignment, is_error, latency)
            }
            _ => {}
        }
    }

    /// The attempt keeps its host, as a request of this processor would.
    fn replay_attempt(&mut self, slot: Slot, lease: Lease, step: Step, now: Instant) {
        let key = lease.key();
        if !self.hosts[slot].balancer.replay(lease, step, now) {
            return;
        }
        self.collect_events(slot, now);
        match step {
            Step::Picked => self.hosts[slot].users += 1,
            Step::Answered(Answer::Success, _) => self.detector.handle_answer(key, now),
            Step::Answered(..) => {}
            Step::Released(_) => self.hosts.release(slot),
        }
    }
}
