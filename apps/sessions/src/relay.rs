//! Tracks which writes of other nodes this leader has proposed in its term.
//!
//! This only avoids unnecessary log entries. The sessions also reject repeated and early writes, but only
//! after these were written to all disks. So this data can be discarded at any time, and is cleared at the
//! start of each term.

use base::NodeId;

use crate::entry::{Request, RequestId};
use crate::sorted::SortedQueue;
use crate::table::Sessions;

/// What to do with a forwarded request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Advice {
    /// Propose it.
    Propose,
    /// Ignore it: it is already in this leader's log, or settled.
    Ignore,
    /// Reject it: the previous write is not in the log.
    OutOfOrder,
}

/// The forwarded writes in this leader's log, by origin.
#[derive(Debug, Default)]
pub(crate) struct Relay {
    origins: SortedQueue<NodeId, Origin>,
    /// Whether writes that are already applied are proposed again, for tests.
    pub passes_repeats: bool,
}

#[derive(Debug, Default)]
struct Origin {
    epoch: u64,
    /// The sequence numbers proposed in this term. Invariant: they are within the window of the origin.
    proposed: SortedQueue<u64, ()>,
}

impl Relay {
    /// Decides what to do with `request`. If the result is [`Advice::Propose`], it is recorded as proposed.
    pub fn admit(&mut self, request: &Request, sessions: &Sessions) -> Advice {
        let id = request.id;
        let origin = self.origins.get_or_default(id.origin);
        if id.epoch > origin.epoch {
            *origin = Origin { epoch: id.epoch, proposed: SortedQueue::default() };
        }
        if id.epoch < origin.epoch || (sessions.is_settled(id) && !self.passes_repeats) {
            return Advice::Ignore;
        }
        while origin.proposed.pop_below(request.low_water).is_some() {}
        let before = RequestId { sequence: request.after, ..id };
        let in_order = request.after < request.low_water
            || origin.proposed.contains_key(&request.after)
            || sessions.is_settled(before);
        if !in_order {
            return Advice::OutOfOrder;
        }
        if origin.proposed.insert(id.sequence, ()) { Advice::Propose } else { Advice::Ignore }
    }

    /// Allows a request to be proposed again, because it was not added to the log or had no effect.
    pub fn forget(&mut self, id: RequestId) {
        if let Some(origin) = self.origins.get_mut(&id.origin)
            && origin.epoch == id.epoch
        {
            origin.proposed.remove(&id.sequence);
        }
    }

    /// Handles a new term: proposed entries may have been removed from the log.
    pub fn clear(&mut self) {
        self.origins.clear();
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn request(sequence: u64, after: u64, low_water: u64) -> Request {
        let id = RequestId { origin: NodeId::new(2).unwrap(), epoch: 1, sequence };
        Request { id, after, low_water, command: Bytes::new() }
    }

    #[test]
    fn a_request_is_proposed_once_a_term_and_in_order() {
        let sessions = Sessions::default();
        let mut relay = Relay::default();
        assert_eq!(relay.admit(&request(2, 1, 1), &sessions), Advice::OutOfOrder);
        assert_eq!(relay.admit(&request(1, 0, 1), &sessions), Advice::Propose);
        assert_eq!(relay.admit(&request(1, 0, 1), &sessions), Advice::Ignore);
        assert_eq!(relay.admit(&request(2, 1, 1), &sessions), Advice::Propose);
        relay.forget(request(2, 1, 1).id);
        assert_eq!(relay.admit(&request(2, 1, 1), &sessions), Advice::Propose);
        relay.clear();
        assert_eq!(relay.admit(&request(2, 1, 2), &sessions), Advice::Propose);
    }
}
