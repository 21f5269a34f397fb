//! The queue of future events.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use base::{Instant, NodeId};
use node::Card;

/// A future event.
#[derive(Debug)]
pub(super) enum Event {
    /// A frame arrives.
    Arrival { to: NodeId, card: Card, bytes: Vec<u8> },
    /// A disk operation completes.
    DiskDone { id: NodeId, life: u64, operation: u64 },
    /// A node's timeout expires, unless the node has set another one since.
    Wake { id: NodeId, at: Instant },
    /// A node gets the processor that it shares with the others.
    Turn { id: NodeId },
    /// A client sends its next request.
    Client { client: usize },
    /// The users of containers continue their requests.
    Users,
    /// The locks are checked, and another one may be taken.
    Locks,
    /// The operators go on with the replacement of a member.
    Operators,
    /// A random fault is injected.
    Trouble,
    /// A backup takes its next step.
    Backup,
    /// A reaction to a critical moment is carried out.
    Act(super::faults::Deed),
    /// A pause ends, unless it has been extended since.
    Resume { id: NodeId, until: Instant },
    /// A disk hang ends, unless it has been extended since.
    DiskGoesOn { id: NodeId, until: Instant },
    /// The power of a machine is restored.
    Power { id: NodeId, life: u64 },
}

/// An event and its position in the queue: sorted by time, then by the order of insertion.
#[derive(Debug)]
struct Planned {
    at: Instant,
    number: u64,
    event: Event,
}

impl PartialEq for Planned {
    fn eq(&self, other: &Planned) -> bool {
        self.number == other.number
    }
}

impl Eq for Planned {}

impl PartialOrd for Planned {
    fn partial_cmp(&self, other: &Planned) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Planned {
    fn cmp(&self, other: &Planned) -> std::cmp::Ordering {
        (self.at, self.number).cmp(&(other.at, other.number))
    }
}

/// All future events.
#[derive(Debug, Default)]
pub(super) struct Queue {
    events: BinaryHeap<Reverse<Planned>>,
    next_number: u64,
}

impl Queue {
    /// Adds an event.
    pub(super) fn push(&mut self, at: Instant, event: Event) {
        self.events.push(Reverse(Planned { at, number: self.next_number, event }));
        self.next_number += 1;
    }

    /// Removes all events but these.
    pub(super) fn retain(&mut self, keeps: impl Fn(&Event) -> bool) {
        self.events.retain(|Reverse(planned)| keeps(&planned.event));
    }

    /// The next event, if it is due by `end`.
    pub(super) fn pop(&mut self, end: Instant) -> Option<(Instant, Event)> {
        let Reverse(next) = self.events.peek()?;
        if next.at > end {
            return None;
        }
        self.events.pop().map(|Reverse(planned)| (planned.at, planned.event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_come_by_time_and_then_in_the_order_in_which_they_were_planned() {
        let mut queue = Queue::default();
        for (millis, client) in [(5, 0), (3, 1), (5, 2), (3, 3)] {
            queue.push(Instant::from_millis(millis), Event::Client { client });
        }
        let mut order = Vec::new();
        while let Some((_, Event::Client { client })) = queue.pop(Instant::from_millis(5)) {
            order.push(client);
        }
        assert_eq!(order, [1, 3, 0, 2]);
    }
}
