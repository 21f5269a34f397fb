//! Decides who the next replicas are, and has that approved and ordered.
//!
//! The replicas follow the members of the cluster. But a single Byzantine node can change those, so two
//! things need the owner: a new replica needs an invitation, and the group only comes to tolerate fewer
//! faults if a node is dismissed at a quorum of the replicas. Otherwise a removed node keeps its seat until
//! it has a successor. The founders stay until the owner has done one of the two.

use alloc::format;
use alloc::vec::Vec;

use base::codec::Codec;
use base::{Duration, Instant, LiteMap, NodeId, limits};
use bft::{FaultBound, Quorums};
use bytes::Bytes;
use crypto::{Digest, KEY_BYTES, Keyring};
use ledger::{Change, Endorsement, Exchange, Members, Subject};
use service::{Membership, Response};

use crate::LedgerService;
use crate::collection::Collection;

/// The version of the cluster from which all members understand changes.
pub const VERSION: u32 = 7;

const REPEAT_EVERY: Duration = Duration::from_millis(100);
const FOLLOW_EVERY: Duration = Duration::from_millis(250);
const REMIND_EVERY: Duration = Duration::from_secs(5);
/// How long a follower counts as a candidate after its last message.
const CANDIDACY: Duration = Duration::from_secs(2);
/// A node that is still a member of the cluster so long after its dismissal becomes a replica again.
const DISMISSAL: Duration = Duration::from_secs(30);
/// The primary collects approvals. The others begin one after the other, from so many repetitions on.
const BACKUP_REPETITIONS: u64 = 5;
/// A follower is ready if it is at most so many blocks behind.
const LAG_MAX: u64 = 32;

#[derive(Clone, Copy, Debug)]
struct Candidate {
    /// `None` if its invitation is invalid.
    key: Option<[u8; KEY_BYTES]>,
    is_ready: bool,
    until: Instant,
}

/// The change that this replica wants.
#[derive(Debug)]
struct Wish {
    members: Members,
    since: Instant,
    collection: Collection,
}

/// What this node knows about present and future replicas.
#[derive(Debug)]
pub(crate) struct Reconfiguration {
    pub(crate) founders: Keyring,
    invitation: Bytes,
    pub(crate) cluster: Membership,
    candidates: LiteMap<NodeId, Candidate>,
    /// The nodes that the owner has dismissed, and until when that counts.
    dismissed: LiteMap<NodeId, Instant>,
    wish: Option<Wish>,
    due: Option<Instant>,
}

impl Reconfiguration {
    pub(crate) fn new(founders: Keyring, invitation: Bytes) -> Reconfiguration {
        let founders = founders.with_tables_up_to(0);
        Reconfiguration {
            founders,
            invitation,
            cluster: Membership::default(),
            candidates: LiteMap::new(),
            dismissed: LiteMap::new(),
            wish: None,
            due: None,
        }
    }

    pub(crate) fn wake(&mut self, now: Instant) {
        self.due = Some(now);
    }

    pub(crate) fn due(&self) -> Option<Instant> {
        self.due
    }

    pub(crate) fn forget_change(&mut self) {
        self.wish = None;
    }

    pub(crate) fn collection(&mut self) -> Option<&mut Collection> {
        self.wish.as_mut().map(|wish| &mut wish.collection)
    }

    pub(crate) fn is_invited(&self, node: NodeId, key: [u8; KEY_BYTES], invitation: &[u8]) -> bool {
        let proves = |it: Endorsement| it.proves(Subject::Invitation(node, key), &self.founders);
        Members::of(&self.founders).keys.contains(&(node, key))
            || Endorsement::from_bytes(invitation).is_ok_and(proves)
    }

    pub(crate) fn is_retired(&self, node: NodeId) -> bool {
        self.cluster.retired.contains(&node)
    }

    /// The replicas that should follow the current ones, if they differ.
    fn successors(&self, keyring: &Keyring) -> Option<Members> {
        let current = Members::of(keyring).keys;
        let kept = current.iter().filter(|(node, _)| !self.dismissed.contains_key(node));
        let (mut gone, mut keys): (Vec<_>, Vec<_>) =
            kept.partition(|(node, _)| self.is_retired(*node));
        let seats = gone.len() + keys.len();
        let staying = keys.len();
        let may_join = |node: NodeId| {
            keyring.slot(node).is_none()
                && self.cluster.voters.contains(&node)
                && !self.dismissed.contains_key(&node)
        };
        let queue =
            self.candidates.iter().filter(|(node, it)| may_join(**node) && it.key.is_some());
        // Lower numbers come first, even if they take longer to catch up.
        let ready = queue.take(limits::BFT_REPLICAS_MAX - staying).filter(|(_, it)| it.is_ready);
        keys.extend(ready.filter_map(|(node, it)| Some((*node, it.key?))));
        let has_consent = keyring.epoch() > 0 || seats < current.len() || keys.len() > staying;
        let faulty = |size| Quorums::of(size, FaultBound::Quarter).ok().map(Quorums::faulty);
        while faulty(keys.len()) < faulty(seats) {
            keys.push(gone.pop()?);
        }
        let keys = Vec::from_iter(LiteMap::<_, _>::from_iter(keys));
        let is_allowed = has_consent && self.cluster.version >= VERSION && !keys.is_empty();
        (is_allowed && keys != current).then_some(Members { keys })
    }
}

impl LedgerService {
    pub(crate) fn handle_membership(&mut self, cluster: &Membership, now: Instant) {
        for node in &cluster.retired {
            if !self.membership.is_retired(*node) {
                self.handle_peer_unreachable(*node, now);
            }
        }
        self.membership.cluster = cluster.clone();
        self.membership.wake(now);
    }

    /// Whether this node is no replica, and has no seat to hope for. Then it does not follow.
    pub(crate) fn is_standby(&self) -> bool {
        let seated = self.keyring.members().filter(|(node, _)| !self.membership.is_retired(*node));
        !self.is_member()
            && (seated.count() == limits::BFT_REPLICAS_MAX || self.membership.is_retired(self.id))
    }

    /// `ledger dismiss`.
    pub(crate) fn dismiss(&mut self, node: NodeId, now: Instant) -> Response {
        if self.membership.cluster.version < VERSION {
            return Response::Declined(
                "the replicas cannot change until the upgrade is finished".into(),
            );
        } else if self.keyring.nodes() == [node] {
            return Response::Declined("that is the last replica".into());
        }
        self.membership.dismissed.insert(node, now + DISMISSAL);
        self.membership.wake(now);
        let quorum = self.quorums().quorum();
        let seconds = DISMISSAL.as_millis() / 1_000;
        let text = match self.keyring.slot(node) {
            Some(_) => format!(
                "node {node} leaves the ledger if {quorum} replicas are told so within {seconds} s"
            ),
            None => format!("node {node} is not a replica"),
        };
        Response::Done(text.into())
    }

    /// A node that has executed up to `block` asks to become a replica.
    pub(crate) fn take_candidate(
        &mut self,
        from: NodeId,
        block: u64,
        key: [u8; KEY_BYTES],
        invitation: &[u8],
        now: Instant,
    ) {
        let Some(bft) = self.bft().filter(|_| self.keyring.slot(from).is_none()) else { return };
        let is_close = block.saturating_add(LAG_MAX) >= bft.executed().0;
        let membership = &mut self.membership;
        let known = membership.candidates.get(&from).filter(|it| now < it.until).copied();
        let key = match known {
            Some(Candidate { key: None, .. }) => return,
            Some(known) => known.key,
            None => membership.is_invited(from, key, invitation).then_some(key),
        };
        let was_ready = known.is_some_and(|it| it.is_ready);
        membership.candidates.insert(
            from,
            Candidate { key, is_ready: was_ready || is_close, until: now + CANDIDACY },
        );
        if known.is_none() || is_close && !was_ready {
            membership.wake(now);
        }
    }

    /// Signs a change that this replica wants, too.
    pub(crate) fn approve(&mut self, from: NodeId, digest: Digest) {
        if let Some(members) = self.membership.successors(&self.keyring)
            && members.digest() == digest
        {
            self.send_signature(from, Subject::Successors(&members));
        }
    }

    /// Takes the next step if it is due.
    pub(crate) fn change_on(&mut self, now: Instant) {
        if self.membership.due.take_if(|due| *due <= now).is_some() && !self.is_held {
            self.membership.due = self.change_step(now).map(|pause| now + pause);
        }
    }

    /// Returns the time until the next step, if one is to follow by itself.
    #[cold]
    fn change_step(&mut self, now: Instant) -> Option<Duration> {
        let replica =
            self.replica.as_ref().filter(|it| it.full.is_none() && it.handover.is_none())?;
        if replica.bft.is_none() {
            return self.follow(replica.ledger.applied().0);
        }
        let membership = &mut self.membership;
        membership.candidates.retain(|_, it| now < it.until);
        membership.dismissed.retain(|_, until| now < *until);
        let members = membership.successors(&self.keyring);
        let wish = membership.wish.take();
        let Some(members) = members else {
            let is_calm = membership.candidates.is_empty() && membership.dismissed.is_empty();
            return if is_calm { self.remind_outsiders() } else { Some(FOLLOW_EVERY) };
        };
        membership.wish = wish.filter(|wish| wish.members == members).or_else(|| {
            let collection =
                Collection::new(Subject::Successors(&members), &self.keyring, self.id, &self.key);
            Some(Wish { members, since: now, collection })
        });
        self.pursue_wish(now);
        Some(REPEAT_EVERY)
    }

    /// Tells the members without a seat that the replicas have changed. One that was off may not know that it
    /// has lost its seat, and so would never ask for another.
    fn remind_outsiders(&mut self) -> Option<Duration> {
        let has_free_seat = self.keyring.size() < limits::BFT_REPLICAS_MAX;
        let block = self.ledger()?.epoch().filter(|_| has_free_seat)?.after.0;
        let mut outsiders = self.membership.cluster.voters.clone();
        outsiders.retain(|node| self.keyring.slot(*node).is_none());
        let again = outsiders.first().map(|_| REMIND_EVERY);
        self.send_to_all(outsiders, &Exchange::Progress { block });
        again
    }

    /// Asks all members how far they are. The replicas of this node's epoch may all be gone.
    fn follow(&mut self, block: u64) -> Option<Duration> {
        if self.is_standby() {
            return None;
        }
        let key = self.key.verifying_key().to_bytes();
        let invitation = self.membership.invitation.clone();
        self.send_to_all(
            self.membership.cluster.voters.clone(),
            &Exchange::Following { block, key, invitation },
        );
        Some(FOLLOW_EVERY)
    }

    /// Proposes the change that this replica wants if a quorum has approved it, or else asks for approvals.
    fn pursue_wish(&mut self, now: Instant) -> Option<()> {
        let Wish { members, since, collection } = self.membership.wish.as_ref()?;
        let bft = self.replica.as_mut()?.bft.as_mut()?;
        let turn = *since
            + REPEAT_EVERY.times(BACKUP_REPETITIONS + 2 * self.keyring.slot(self.id)? as u64);
        if collection.is_complete(&self.keyring) {
            let change =
                Change { members: members.clone(), endorsement: collection.endorsement.clone() };
            // It is pending already, or is proposed again.
            let _ = bft.propose(change.seal(), now);
        } else if bft.status().primary == self.id || now >= turn {
            let message =
                Exchange::AskApproval { epoch: self.keyring.epoch(), digest: members.digest() };
            self.send_to_all(collection.missing(&self.keyring), &message);
        }
        Some(())
    }
}
