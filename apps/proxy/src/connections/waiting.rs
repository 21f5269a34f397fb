//! The queue of attempts for which the node has no connection yet.
//!
//! Room goes to the attempt that has waited longest. A connection that becomes idle goes to the first attempt
//! for its own target instead, unless that came much later: replacing it would cost a handshake per request.

use alloc::collections::{BTreeMap, BTreeSet};

use base::limits::{PROXY_OVERTAKE_MS, PROXY_SPARE_FROM_CONNECTIONS};
use base::{Duration, Instant};

use super::{Connections, Io, Link, Release, Reuse};
use crate::schedule::Task;
use crate::{Target, Wire};

/// Tickets from here on are behind those of urgent attempts.
const NORMAL_TICKETS: u64 = 1 << 63;

/// What an attempt does when connections are scarce.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Priority {
    /// It goes before the queue, and waits for no other request: a health check. If it has displaced an idle
    /// connection, it gets that room as soon as the network has freed it.
    Urgent,
    /// It waits for its turn.
    Normal,
    /// It is given up: a hedge or a mirror.
    Optional,
}

/// An attempt's way to its instance. It must be given to [`Connections::give_back`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    Linked(Link),
    /// It has this ticket in the queue.
    Queued(u64),
}

impl Access {
    pub(crate) fn link(self) -> Option<Link> {
        if let Access::Linked(link) = self { Some(link) } else { None }
    }
}

/// The end of a wait.
pub(crate) struct Grant {
    pub owner: Task,
    pub ticket: u64,
    pub link: Link,
}

#[derive(Clone, Copy)]
struct Waiter {
    owner: Task,
    target: Target,
    reuse: Reuse,
    since: Instant,
}

#[derive(Default)]
pub(super) struct Queue {
    by_ticket: BTreeMap<u64, Waiter>,
    by_target: BTreeSet<(Target, u64)>,
    last_ticket: u64,
    /// A target whose pool may have got a vacancy.
    offer: Option<Target>,
    /// Whether a connection may have become idle or gone since the first waiter has tried.
    may_have_room: bool,
    /// Whether the next try may take the last idle connection, which is otherwise left to health checks.
    may_take_spare: bool,
}

impl Queue {
    pub(super) fn note_room(&mut self) {
        self.may_have_room = true;
    }

    pub(super) fn note_vacancy(&mut self, target: Target) {
        self.offer = Some(target);
        self.may_have_room = true;
    }

    fn join(&mut self, waiter: Waiter, priority: Priority) -> u64 {
        self.last_ticket += 1;
        let ticket =
            self.last_ticket + if priority == Priority::Urgent { 0 } else { NORMAL_TICKETS };
        self.by_ticket.insert(ticket, waiter);
        self.by_target.insert((waiter.target, ticket));
        ticket
    }

    fn leave(&mut self, ticket: u64) {
        if let Some(waiter) = self.by_ticket.remove(&ticket) {
            self.by_target.remove(&(waiter.target, ticket));
        }
    }

    fn first_for(&self, target: Target) -> Option<(u64, Waiter)> {
        let (_, ticket) = *self.by_target.range((target, 0)..=(target, u64::MAX)).next()?;
        Some((ticket, *self.by_ticket.get(&ticket)?))
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.by_ticket.len() * 2 * (size_of::<(u64, Waiter)>() + size_of::<(Target, u64)>())
    }
}

impl Connections {
    /// Links a task to an instance, or queues it. Returns `None` if there is no room, and it may not wait.
    pub(crate) fn acquire(
        &mut self,
        target: Target,
        reuse: Reuse,
        priority: Priority,
        owner: Task,
        io: &mut Io,
    ) -> Option<Access> {
        let count_before = self.len();
        let link = if self.queued() == 0 || priority == Priority::Urgent {
            self.open(target, reuse, owner, 0, io)
        } else {
            // A further stream of HTTP/2 takes nothing from those that wait.
            self.open_pooled(target, reuse, owner, usize::MAX, io)
        };
        let may_wait = match priority {
            Priority::Urgent => self.len() < count_before,
            Priority::Normal => true,
            Priority::Optional => false,
        };
        if link.is_some() || !may_wait {
            return link.map(Access::Linked);
        }
        Some(Access::Queued(
            self.queue.join(Waiter { owner, target, reuse, since: io.now }, priority),
        ))
    }

    /// Releases a link, or leaves the queue.
    pub(crate) fn give_back(&mut self, access: Access, release: Release, io: &mut Io) {
        match access {
            Access::Linked(link) => self.release(link, release, io),
            Access::Queued(ticket) => self.queue.leave(ticket),
        }
    }

    /// How many attempts wait.
    pub(crate) fn queued(&self) -> usize {
        self.queue.by_ticket.len()
    }

    /// Lets the first waiter try again, because others may have freed room without notice.
    pub(crate) fn retry_queued(&mut self) {
        self.queue.may_have_room = true;
        self.queue.may_take_spare = true;
    }

    /// Whether [`Connections::grant`] has something to try.
    pub(crate) fn may_grant(&self) -> bool {
        self.queue.may_have_room && self.queued() > 0
    }

    /// Links the next waiter to its instance, if that is possible now.
    pub(crate) fn grant(&mut self, io: &mut Io) -> Option<Grant> {
        if !self.may_grant() {
            return None;
        }
        let (&ticket, &first) = self.queue.by_ticket.first_key_value()?;
        let has_many = self.len() - self.clients >= PROXY_SPARE_FROM_CONNECTIONS;
        let spare = usize::from(!core::mem::take(&mut self.queue.may_take_spare) && has_many);
        let found = self.use_offer(first.since, spare, io).or_else(|| {
            Some((ticket, first, self.open(first.target, first.reuse, first.owner, spare, io)?))
        });
        self.queue.may_have_room = found.is_some();
        let (ticket, Waiter { owner, target, .. }, link) = found?;
        self.queue.leave(ticket);
        if target.wire == Wire::Http2 {
            self.queue.note_vacancy(target);
        }
        Some(Grant { owner, ticket, link })
    }

    /// Gives the latest vacancy to the first waiter for its target.
    fn use_offer(
        &mut self,
        oldest: Instant,
        spare: usize,
        io: &mut Io,
    ) -> Option<(u64, Waiter, Link)> {
        let target = self.queue.offer.take()?;
        let (ticket, waiter) = self.queue.first_for(target)?;
        let is_late = waiter.since > oldest + Duration::from_millis(PROXY_OVERTAKE_MS);
        if is_late && target.wire == Wire::Http1 {
            return None;
        }
        Some((ticket, waiter, self.open_pooled(target, waiter.reuse, waiter.owner, spare, io)?))
    }
}
