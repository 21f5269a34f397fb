//! Reads of this node that wait for a read index.
//!
//! A read may be executed on this node's state once that state includes everything that was committed when
//! the read arrived (ReadIndex, section 6.4 of Ongaro's dissertation). The read index says how far that is.
//! Consensus determines it in a round, which is identified by a context. There is one round at a time, and
//! the reads that arrive meanwhile share the next one. A failed round is repeated with a new context, because
//! a late response to the old one proves nothing about reads that arrived later.

use alloc::collections::{BTreeSet, VecDeque};

use base::{Duration, Instant, LogIndex, limits};

use crate::coordinator::Ticket;

/// Number of bits in a context that count the rounds of an epoch. The higher bits contain the epoch.
const CONTEXT_BITS: u32 = 40;

/// Waiting reads, grouped by round.
#[derive(Debug)]
pub(crate) struct Reads<S> {
    /// The context of the next round. It was never used before, not even before a restart of this node.
    next_context: u64,
    /// The reads for the next round.
    collecting: BTreeSet<Ticket<S>>,
    /// The earliest start of the next round.
    begin_at: Instant,
    /// The current round.
    round: Option<Round<S>>,
    /// Completed rounds whose read index is not applied yet, in order.
    confirmed: VecDeque<(LogIndex, BTreeSet<Ticket<S>>)>,
}

#[derive(Debug)]
struct Round<S> {
    context: u64,
    tickets: BTreeSet<Ticket<S>>,
    /// When the round times out.
    end_at: Instant,
}

impl<S: Copy + Ord> Reads<S> {
    /// Creates an empty set of reads. `epoch` is the number of starts of this node.
    pub fn new(epoch: u64) -> Reads<S> {
        Reads {
            next_context: epoch << CONTEXT_BITS,
            collecting: BTreeSet::new(),
            begin_at: Instant::ORIGIN,
            round: None,
            confirmed: VecDeque::new(),
        }
    }

    /// Number of waiting reads.
    pub fn len(&self) -> usize {
        let in_round = self.round.as_ref().map_or(0, |round| round.tickets.len());
        let confirmed: usize = self.confirmed.iter().map(|(_, tickets)| tickets.len()).sum();
        self.collecting.len() + in_round + confirmed
    }

    /// Adds a read to the next round.
    #[inline(never)]
    pub fn add(&mut self, ticket: Ticket<S>) {
        self.collecting.insert(ticket);
    }

    /// Removes a read that is no longer needed.
    pub fn cancel(&mut self, ticket: Ticket<S>) {
        self.collecting.remove(&ticket);
        if let Some(round) = &mut self.round {
            round.tickets.remove(&ticket);
        }
        for (_, tickets) in &mut self.confirmed {
            tickets.remove(&ticket);
        }
    }

    /// Starts the next round, if there are reads for it and it may start. Returns its context.
    pub fn begin(&mut self, now: Instant) -> Option<u64> {
        if self.round.is_some() || self.collecting.is_empty() || now < self.begin_at {
            return None;
        }
        let context = self.next_context;
        self.next_context += 1;
        let tickets = core::mem::take(&mut self.collecting);
        let end_at = now + Duration::from_millis(limits::KV_RETRY_AFTER_MS);
        self.round = Some(Round { context, tickets, end_at });
        Some(context)
    }

    /// Completes the round with this context. Its reads may be executed once `index` is applied.
    pub fn confirm(&mut self, context: u64, index: LogIndex) {
        if let Some(round) = self.round.take_if(|round| round.context == context) {
            self.confirmed.push_back((index, round.tickets));
        }
    }

    /// Handles the failure of the round with this context. Its reads wait for the next round.
    pub fn fail(&mut self, context: u64, now: Instant) {
        if self.round.as_ref().is_some_and(|round| round.context == context) {
            self.restart(now + Duration::from_millis(limits::KV_REFUSED_RETRY_AFTER_MS));
        }
    }

    /// Aborts the current round, if there is one. Its reads wait for the next round, which may start at
    /// `begin_at`.
    pub fn restart(&mut self, begin_at: Instant) {
        self.begin_at = begin_at;
        if let Some(round) = self.round.take() {
            round.tickets.into_iter().for_each(|ticket| self.add(ticket));
        }
    }

    /// Aborts the current round if it has timed out.
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.round.as_ref().is_some_and(|round| round.end_at <= now) {
            self.restart(now);
        }
    }

    /// When the current round times out, or the next one may start.
    pub fn poll_timeout(&self) -> Option<Instant> {
        match &self.round {
            Some(round) => Some(round.end_at),
            None if self.collecting.is_empty() => None,
            None => Some(self.begin_at),
        }
    }

    /// The next reads that may be executed when everything up to `applied` is applied. Rounds keep their
    /// order, so that a client never sees an older state after a newer one.
    pub fn take_answerable(&mut self, applied: LogIndex) -> Option<BTreeSet<Ticket<S>>> {
        let (_, tickets) = self.confirmed.pop_front_if(|(index, _)| *index <= applied)?;
        Some(tickets)
    }

    /// Checks all invariants.
    ///
    /// # Panics
    /// If one is violated.
    pub fn check_invariants(&self) {
        if let Some(round) = &self.round {
            assert!(round.context < self.next_context, "a context is never used again");
            assert!(round.tickets.is_disjoint(&self.collecting), "a read waits in one place");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ticket(number: u64) -> Ticket<u64> {
        Ticket { stream: 1, number }
    }

    fn at(millis: u64) -> Instant {
        Instant::from_millis(millis)
    }

    #[test]
    fn reads_that_come_during_a_round_share_the_next() {
        let mut reads = Reads::new(1);
        reads.add(ticket(0));
        let first = reads.begin(at(0)).unwrap();
        reads.add(ticket(1));
        reads.add(ticket(2));
        assert_eq!(reads.begin(at(0)), None);
        reads.confirm(first, LogIndex(5));
        assert_eq!(reads.take_answerable(LogIndex(4)), None);
        assert_eq!(reads.take_answerable(LogIndex(5)), Some([ticket(0)].into()));
        let second = reads.begin(at(1)).unwrap();
        reads.confirm(second, LogIndex(5));
        assert_eq!(reads.take_answerable(LogIndex(5)), Some([ticket(1), ticket(2)].into()));
    }

    /// A late response to an old round must not confirm a new one.
    #[test]
    fn a_repeated_round_has_a_context_of_its_own() {
        let mut reads = Reads::new(1);
        reads.add(ticket(0));
        let first = reads.begin(at(0)).unwrap();
        reads.handle_timeout(at(limits::KV_RETRY_AFTER_MS));
        let second = reads.begin(at(limits::KV_RETRY_AFTER_MS)).unwrap();
        assert_ne!(first, second);
        reads.confirm(first, LogIndex(1));
        assert_eq!(reads.take_answerable(LogIndex(1)), None);
        reads.confirm(second, LogIndex(1));
        assert_eq!(reads.take_answerable(LogIndex(1)), Some([ticket(0)].into()));
        assert!(Reads::<u64>::new(2).next_context > reads.next_context);
    }

    #[test]
    fn a_failed_round_waits_a_little_and_a_cancelled_read_is_gone() {
        let mut reads = Reads::new(1);
        reads.add(ticket(0));
        reads.add(ticket(1));
        let first = reads.begin(at(0)).unwrap();
        reads.fail(first, at(1));
        assert_eq!(reads.begin(at(1)), None);
        reads.cancel(ticket(0));
        let later = reads.poll_timeout().unwrap();
        let second = reads.begin(later).unwrap();
        reads.confirm(second, LogIndex(0));
        assert_eq!(reads.take_answerable(LogIndex(0)), Some([ticket(1)].into()));
        assert_eq!((reads.len(), reads.poll_timeout()), (0, None));
    }
}
