//! The part that runs on the leader: it grants leases, and plans.
//!
//! A leader acts only after the log has recorded its term, and its commands name that term. So whoever
//! wrongly believes to lead can neither grant a lease nor end one.

pub(crate) mod admission;
mod consolidation;
mod defragmentation;
mod domains;
mod gangs;
mod images;
mod leases;
pub(crate) mod moves;
pub(crate) mod pass;
pub(crate) mod placement;
mod planner;
pub(crate) mod preemption;
pub(crate) mod repacking;
pub(crate) mod rollout;
pub(crate) mod slice;
mod spreading;

use alloc::vec::Vec;

use base::{Duration, Instant, LogIndex, Prng};

use crate::output::{Outbox, Proposer};
use crate::state::{Command, State};
use crate::{NodeKey, Ticket};
use leases::Leases;
use planner::Planner;

/// The shortest time between two claims, in case two nodes believe to lead.
const CLAIM_GAP: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct Controller {
    id: NodeKey,
    boot: u64,
    prng: Prng,
    is_leader: bool,
    /// The members of the cluster, once they are known.
    members: Option<Vec<NodeKey>>,
    claims: Proposer,
    /// The last term that this node has taken up. It is never resumed, because what it promised is
    /// forgotten.
    term: LogIndex,
    office: Option<(Leases, Planner)>,
}

impl Controller {
    pub(crate) fn new(id: NodeKey, boot: u64, prng: Prng) -> Controller {
        let (claims, term) = Default::default();
        Controller { id, boot, prng, is_leader: false, members: None, claims, term, office: None }
    }

    pub(crate) fn is_active(&self) -> bool {
        self.office.is_some()
    }

    pub(crate) fn handle_leader(&mut self, leader: Option<NodeKey>) {
        self.is_leader = leader == Some(self.id);
        if !self.is_leader {
            self.office = None;
        }
    }

    pub(crate) fn handle_pause(&mut self, since: Instant, now: Instant) {
        if let Some((leases, _)) = &mut self.office {
            leases.handle_pause(since, now);
        }
    }

    pub(crate) fn handle_members(&mut self, members: Vec<NodeKey>) {
        self.members = Some(members);
        self.look_again();
    }

    /// Something that plans depend on has changed outside the log.
    pub(crate) fn look_again(&mut self) {
        if let Some((_, planner)) = &mut self.office {
            planner.look_again();
        }
    }

    pub(crate) fn handle_renewal(
        &mut self,
        state: &State,
        from: NodeKey,
        session: LogIndex,
        sent: u64,
        outbox: &Outbox,
        now: Instant,
    ) {
        if let Some((leases, _)) = &mut self.office {
            leases.handle_renewal(state, from, session, sent, outbox, now);
        }
    }

    pub(crate) fn handle_outcome(&mut self, ticket: Ticket, is_done: bool, now: Instant) {
        self.claims.handle_outcome(ticket, is_done, now);
        if let Some((leases, planner)) = &mut self.office {
            leases.handle_outcome(ticket, is_done, now);
            planner.handle_outcome(ticket, is_done, now);
        }
    }

    pub(crate) fn advance(&mut self, state: &State, outbox: &mut Outbox, now: Instant) {
        if !self.is_leader {
            return;
        }
        let latest = state.term().map(|term| term.since).unwrap_or_default();
        if latest != self.term {
            let is_own = state.term().is_some_and(|it| (it.node, it.boot) == (self.id, self.boot));
            self.office = None;
            if is_own && latest > self.term {
                self.term = latest;
                self.office = Some((Leases::new(latest), Planner::new(latest, self.prng.fork())));
            }
        }
        if let Some((leases, planner)) = &mut self.office {
            leases.advance(state, outbox, now);
            planner.advance(state, self.members.as_deref(), outbox, now);
        } else if self.claims.is_ready(outbox, now) {
            let claim = Command::Lead { node: self.id, boot: self.boot, previous: latest };
            self.claims.propose(&claim, now + CLAIM_GAP, outbox);
        }
    }
}
