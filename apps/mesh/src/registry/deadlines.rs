//! The leader's deadlines of leases.

use alloc::vec::Vec;

use base::limits::{MESH_EXPIRED_PER_COMMAND_MAX, MESH_INSTANCES_MAX};
use base::{Duration, Instant};

use super::{Command, LeaseId, Registry, Renewal, Service};
use crate::config::Name;

/// Deadlines are compared with the clock at this interval, which gathers expiries into batches.
const TICK: Duration = Duration::from_millis(250);

/// The time until the next batch, if one was full.
const BATCH_GAP: Duration = Duration::from_millis(10);

/// A tick that is late by more than this shows that the node was paused, and may have missed renewals.
const PAUSE: Duration = Duration::from_millis(500);

/// An expiry that has not been applied within this time is proposed again.
const PROPOSE_AGAIN_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug)]
struct Lease {
    id: LeaseId,
    service: Name,
    ttl_seconds: u32,
    /// When its expiry is proposed next.
    deadline: Instant,
    /// Whether its expiry has been proposed. That may commit at any time, so it cannot be renewed any more.
    is_expiring: bool,
}

impl Lease {
    fn extend(&mut self, now: Instant) {
        self.deadline = now + Duration::from_secs(self.ttl_seconds.into());
    }
}

#[derive(Debug, Default)]
pub(super) struct Deadlines {
    /// In the order of their IDs.
    leases: Vec<Lease>,
    /// There is one as long as there are leases.
    next_tick: Option<Instant>,
}

impl Deadlines {
    fn position(&self, id: LeaseId) -> Result<usize, usize> {
        self.leases.binary_search_by_key(&id, |lease| lease.id)
    }

    /// Grants a full TTL to all leases. There must be no deadlines yet.
    pub(super) fn grant_all(&mut self, now: Instant, registry: &Registry) {
        // Sorting once is much cheaper than thousands of insertions in the middle.
        for (name, service) in registry.services() {
            self.leases.extend(leases_of(now, name, service));
        }
        self.leases.sort_unstable_by_key(|lease| lease.id);
        self.schedule(now);
    }

    /// Forgets the leases that a service no longer has, and grants a full TTL to its new ones.
    pub(super) fn update(&mut self, now: Instant, name: &Name, service: Option<&Service>) {
        let current = service.map_or(&[][..], |service| &service.leases);
        self.leases.retain(|lease| lease.service != *name || current.contains(&Some(lease.id)));
        for lease in service.into_iter().flat_map(|service| leases_of(now, name, service)) {
            if let Err(index) = self.position(lease.id) {
                self.leases.insert(index, lease);
            }
        }
        self.schedule(now);
    }

    fn schedule(&mut self, now: Instant) {
        if self.leases.is_empty() {
            *self = Deadlines::default();
        } else {
            self.next_tick.get_or_insert(now + TICK);
        }
    }

    fn extend_all(&mut self, now: Instant) {
        self.leases.iter_mut().for_each(|lease| lease.extend(now));
    }

    pub(super) fn renew(&mut self, now: Instant, id: LeaseId) -> Renewal {
        match self.position(id).map(|index| &mut self.leases[index]) {
            Ok(lease) if !lease.is_expiring => {
                lease.extend(now);
                Renewal::Renewed
            }
            _ => Renewal::Lapsed,
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.next_tick
    }

    /// Returns the command that expires the next batch.
    pub(super) fn handle_timeout(&mut self, now: Instant) -> Option<Command> {
        let tick = self.next_tick.filter(|&tick| tick <= now)?;
        if now.since(tick) > PAUSE {
            self.extend_all(now);
        }
        let mut leases = Vec::new();
        let due = self.leases.iter_mut().filter(|lease| lease.deadline <= now);
        for lease in due.take(MESH_EXPIRED_PER_COMMAND_MAX) {
            lease.is_expiring = true;
            lease.deadline = now + PROPOSE_AGAIN_AFTER;
            leases.push(lease.id);
        }
        self.next_tick =
            Some(now + if leases.len() == MESH_EXPIRED_PER_COMMAND_MAX { BATCH_GAP } else { TICK });
        (!leases.is_empty()).then_some(Command::Expire { leases })
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.leases.capacity() * size_of::<Lease>()
    }

    pub(super) fn check_invariants(&self) {
        assert!(self.leases.len() <= MESH_INSTANCES_MAX, "there are more leases than instances");
        assert!(self.leases.is_sorted_by(|a, b| a.id < b.id), "the leases are out of order");
        assert!(
            self.leases.is_empty() == self.next_tick.is_none(),
            "the timer does not match the leases"
        );
    }
}

/// The leases of a service, each with a full TTL.
fn leases_of(now: Instant, name: &Name, service: &Service) -> impl Iterator<Item = Lease> {
    service.leased().filter_map(move |(registered, id)| {
        let ttl_seconds = registered.instance.ttl_seconds?;
        let mut lease = Lease {
            id: id?,
            service: name.clone(),
            ttl_seconds,
            deadline: now,
            is_expiring: false,
        };
        lease.extend(now);
        Some(lease)
    })
}
