//! What the service does without a request: the leader records the members, locks a cluster that starts
//! locked, and moves secrets to a new master key. A replica of the ledger anchors the audit trail. No change
//! waits for any of it.

use alloc::format;

use base::{Duration, Instant, NodeId};
use crypto::{Random, SealingKey};
use ledger_service::{Append, Appended};
use security::{Action, Anchor, Head, Members, State};
use service::{Effect, ErrorCode, Membership, Outcome, Ticket};

use crate::{VERSION, own_change};

/// The ticket of every chore. No request has this number.
pub(crate) const TICKET: Ticket = Ticket(u64::MAX);

/// The pause after a chore, unless more secrets are to be resealed.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// A ledger that is full, or has no quorum, is rarely asked again.
const ANCHOR_RETRY_AFTER: Duration = Duration::from_secs(30);
/// Each node waits this much longer than the one before it, so that usually one anchors a series of changes.
const ANCHOR_DELAY: Duration = Duration::from_secs(1);

/// Does one chore at a time.
pub(crate) struct Chores {
    id: NodeId,
    starts_locked: bool,
    is_leader: bool,
    membership: Membership,
    /// A cluster whose members and users have never changed gets no entry in its log.
    have_members_changed: bool,
    /// False once a call has shown that this node has no replica of the ledger.
    has_ledger: bool,
    /// When to look for work; `None` while there is none, or some is in progress.
    due: Option<Instant>,
    /// Whether a chore waits for its outcome. Invariant: `due` is then `None`.
    is_busy: bool,
    /// Whether the last chore was a batch of secrets, which another one may follow at once.
    is_resealing: bool,
    /// When it is the turn of this node to anchor the audit trail.
    anchor_at: Option<Instant>,
    /// The record whose hash is being appended.
    anchoring: Option<u64>,
}

impl Chores {
    pub(crate) fn new(id: NodeId, starts_locked: bool) -> Chores {
        Chores {
            id,
            starts_locked,
            is_leader: false,
            membership: Membership::default(),
            have_members_changed: false,
            has_ledger: true,
            due: None,
            is_busy: false,
            is_resealing: false,
            anchor_at: None,
            anchoring: None,
        }
    }

    /// Looks for work soon, because something has changed.
    pub(crate) fn wake(&mut self) {
        self.due = (!self.is_busy).then_some(Instant::ORIGIN);
    }

    pub(crate) fn handle_leader(&mut self, leader: Option<NodeId>) {
        self.is_leader = leader == Some(self.id);
        self.wake();
    }

    pub(crate) fn handle_membership(&mut self, membership: &Membership) {
        self.have_members_changed |=
            !self.membership.voters.is_empty() && self.membership.voters != membership.voters;
        self.membership = membership.clone();
        self.wake();
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.is_leader
    }

    /// The version that all members support.
    pub(crate) fn version(&self) -> u32 {
        self.membership.version
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.due
    }

    /// Begins the most urgent chore, if one is due. Only a node with `key` can reseal secrets.
    pub(crate) fn poll_effect(
        &mut self,
        state: &State,
        key: Option<&SealingKey>,
        random: &mut Random,
        now: Instant,
    ) -> Option<Effect> {
        self.due.take_if(|due| *due <= now)?;
        let batch = key.filter(|_| self.is_leader).map(|key| state.reseal(key, random));
        let resealing = batch.filter(|it| !it.is_empty()).map(Action::Reseal);
        self.is_resealing = resealing.is_some();
        let effect = match resealing.or_else(|| self.action(state)) {
            Some(action) => Some(Effect::Propose(TICKET, own_change(action))),
            None => self.anchor(state, now),
        };
        self.is_busy = effect.is_some();
        effect
    }

    /// The change that the leader has to propose about the lock or the members, if any.
    fn action(&self, state: &State) -> Option<Action> {
        let Membership { voters, retired, version } = &self.membership;
        if !self.is_leader || *version < VERSION {
            return None;
        }
        if self.starts_locked && state.policy.lock().is_none() {
            return Some(Action::LockAtFirst);
        }
        let is_recorded = *voters == state.members.voters && *retired == state.members.retired;
        (!is_recorded && (self.have_members_changed || state.revision() > 0))
            .then(|| Action::Members(Members { voters: voters.clone(), retired: retired.clone() }))
    }

    /// Appends the hash of the audit trail to the ledger, if that is needed and it is the turn of this node.
    fn anchor(&mut self, state: &State, now: Instant) -> Option<Effect> {
        let Head { number, hash } = state.trail.head();
        // A backup can only be restored into a cluster whose ledger is empty.
        let is_untouched = state.trail.records.iter().all(|it| it.actor == crate::CLUSTER);
        if is_untouched
            || !self.has_ledger
            || !state.policy.is_locked()
            || number == state.trail.anchor.number
        {
            self.anchor_at = None;
            return None;
        }
        let rank = self.membership.voters.partition_point(|voter| *voter < self.id);
        let at = *self.anchor_at.get_or_insert(now + ANCHOR_DELAY.times(rank as u64 + 1));
        if now < at {
            self.due = Some(at);
            return None;
        }
        self.anchoring = Some(number);
        self.anchor_at = None;
        let entry = format!("coterie audit {number} {hash}");
        Some(Effect::call(TICKET, Append(entry.into())))
    }

    /// Ends the chore in progress, or returns its next step.
    pub(crate) fn handle_outcome(&mut self, outcome: Outcome, now: Instant) -> Option<Effect> {
        let goes_on = self.is_resealing && matches!(outcome, Outcome::Applied(_));
        if let Some(number) = self.anchoring.take() {
            match outcome.into_output::<Append>() {
                Ok(Appended { position }) => {
                    let action = Action::Anchored(Anchor { number, position });
                    return Some(Effect::Propose(TICKET, own_change(action)));
                }
                Err(error) if error.code() == ErrorCode::Absent => self.has_ledger = false,
                Err(_) => self.anchor_at = Some(now + ANCHOR_RETRY_AFTER),
            }
        }
        self.is_busy = false;
        self.due = Some(if goes_on { now } else { now + RETRY_AFTER });
        None
    }
}
