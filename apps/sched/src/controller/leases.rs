//! The leader's side of leases. Renewals stay in its memory, and only expiry is logged.
//!
//! A renewal is granted after a read that began after it arrived, if the state then still shows this term.
//! So any later term begins after the renewal was sent, and may let a lease expire a full lease after that.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use base::limits::{SCHED_BATCH_MAX, SCHED_LEASE_MS, SCHED_RENEWALS_PER_NODE_MAX};
use base::{Duration, Instant, LiteMap, LogIndex};

use crate::message::Message;
use crate::output::{Outbox, Proposer};
use crate::planted::Bug;
use crate::state::{Command, State};
use crate::{NodeKey, Output, Ticket};

const LEASE: Duration = Duration::from_millis(SCHED_LEASE_MS);

#[derive(Debug)]
struct Lease {
    session: LogIndex,
    /// Once it has passed, the lease is never renewed: its expiry may be on its way to the log.
    deadline: Instant,
    /// Renewals with their time, each of which waits for a read with at least this ticket.
    waiting: VecDeque<(Ticket, u64)>,
}

#[derive(Debug)]
pub(super) struct Leases {
    term: LogIndex,
    leases: LiteMap<NodeKey, Lease>,
    needs_read: bool,
    /// The reads without an outcome, and the latest one that has succeeded.
    reads: VecDeque<Ticket>,
    confirmed: Ticket,
    expiries: Proposer,
}

impl Leases {
    pub(super) fn new(term: LogIndex) -> Leases {
        let (leases, reads, expiries) = Default::default();
        Leases { term, leases, needs_read: false, reads, confirmed: Ticket(0), expiries }
    }

    pub(super) fn handle_renewal(
        &mut self,
        state: &State,
        from: NodeKey,
        session: LogIndex,
        sent: u64,
        outbox: &Outbox,
        now: Instant,
    ) {
        if let Some(lease) = self.leases.get_mut(&from)
            && lease.session == session
            && state.has_session(from, session)
        {
            // The node is alive, however long the read takes.
            if lease.deadline > now {
                lease.deadline = lease.deadline.max(now + LEASE);
            }
            // The oldest are the next to be granted: if they gave way, slow reads would grant nothing.
            if lease.waiting.len() == SCHED_RENEWALS_PER_NODE_MAX {
                lease.waiting.pop_back();
            }
            lease.waiting.push_back((outbox.next_ticket(), sent));
            self.needs_read = true;
        }
    }

    pub(super) fn handle_outcome(&mut self, ticket: Ticket, is_done: bool, now: Instant) {
        self.expiries.handle_outcome(ticket, is_done, now);
        if let Ok(position) = self.reads.binary_search(&ticket) {
            self.reads.remove(position);
            if is_done {
                self.confirmed = self.confirmed.max(ticket);
            }
        }
    }

    /// Extends the leases that had not run out before a pause.
    pub(super) fn handle_pause(&mut self, since: Instant, now: Instant) {
        for (_, lease) in self.leases.iter_mut() {
            if lease.deadline > since {
                lease.deadline += now.since(since);
            }
        }
    }

    /// Called only while the state shows this term.
    pub(super) fn advance(&mut self, state: &State, outbox: &mut Outbox, now: Instant) {
        if self.needs_read && self.reads.len() < SCHED_RENEWALS_PER_NODE_MAX * state.nodes().len() {
            let ticket = outbox.take_ticket();
            self.needs_read = false;
            self.reads.push_back(ticket);
            outbox.push(Output::Read { ticket });
        }
        self.follow_sessions(state, now);
        let mut sessions = Vec::new();
        for (&node, lease) in &mut self.leases {
            if lease.deadline > now || Bug::GrantWhileExpiring.is_planted() {
                lease.grant(node, self.confirmed, outbox, now);
            }
            if outbox.is_due(lease.deadline, now) && sessions.len() < SCHED_BATCH_MAX {
                sessions.push((node, lease.session));
            }
        }
        if !sessions.is_empty() && self.expiries.is_ready(outbox, now) {
            outbox.counters.expiries += sessions.len() as u64;
            self.expiries.propose(&Command::Expire { term: self.term, sessions }, now, outbox);
        }
    }

    /// A session that is new to this term gets a full lease: an earlier one may just have renewed it.
    fn follow_sessions(&mut self, state: &State, now: Instant) {
        self.leases.retain(|node, lease| state.has_session(*node, lease.session));
        for (&key, node) in state.nodes().iter().filter(|(_, node)| node.is_live) {
            let is_hasty = Bug::NoWaitAfterLeaderChange.is_planted() && node.session < self.term;
            let deadline = if is_hasty { now } else { now + LEASE };
            let lease = Lease { session: node.session, deadline, waiting: VecDeque::new() };
            self.leases.entry(key).or_insert(lease);
        }
    }
}

impl Lease {
    fn grant(&mut self, node: NodeKey, confirmed: Ticket, outbox: &mut Outbox, now: Instant) {
        let is_confirmed = |ticket| ticket <= confirmed || Bug::GrantWithoutRead.is_planted();
        let mut latest = None;
        while let Some((_, sent)) = self.waiting.pop_front_if(|(ticket, _)| is_confirmed(*ticket)) {
            latest = latest.max(Some(sent));
        }
        if let Some(sent) = latest {
            self.deadline = now + LEASE;
            outbox.send(node, Message::Grant { session: self.session, sent });
        }
    }
}
