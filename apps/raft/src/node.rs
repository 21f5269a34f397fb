//! A member of the group: dispatches its inputs.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::cmp::Ordering;

use base::{Backoff, Duration, Faults, Instant, LogIndex, NodeId, Prng, Term, limits};

use crate::commit::Applying;
use crate::config::Config;
use crate::damage::Damage;
use crate::election::Ballot;
use crate::heartbeats::Heartbeats;
use crate::install::{Part, Receiving};
use crate::log::Log;
use crate::membership::Membership;
use crate::message::{HardState, LogEntry, Message};
use crate::output::{Event, FetchId, Output, StepDown, Ticket};
use crate::pace::{PROBE, Probes};
use crate::persist::Persistence;
use crate::questions::PendingReads;
use crate::quorum::Quorum;
use crate::recall::{Recall, Recalled};
use crate::replication::Leadership;
use crate::room::Room;
use crate::status::{Counters, ElectionRecord};
use crate::suspicion::Suspicion;

/// The current role of a member.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "a member has only one")]
pub(crate) enum Role {
    Follower {
        leader: Option<NodeId>,
    },
    /// Waiting for pre-votes.
    PreCandidate(Ballot),
    /// Waiting for votes. Its own vote counts when the write with this ticket is durable.
    Candidate(Ballot, Ticket),
    Leader(Leadership),
}

/// A member of the group.
#[derive(Clone, Debug)]
pub struct RaftNode {
    pub(crate) config: Config,
    pub(crate) prng: Prng,
    pub(crate) hard_state: HardState,
    pub(crate) role: Role,
    pub(crate) log: Log,
    pub(crate) membership: Membership,
    pub(crate) persistence: Persistence,
    /// The commit index. It never decreases while the member runs.
    pub(crate) commit: LogIndex,
    pub(crate) applying: Applying,
    /// Damaged entries on the disk.
    pub(crate) damage: Damage,
    /// The last entry that is known to match the log of the current leader.
    pub(crate) matched: LogIndex,
    /// The last entry that was acknowledged to that leader, as far as the log is still intact.
    pub(crate) acknowledged: LogIndex,
    /// See [`RaftNode::assumed`].
    pub(crate) assumed: LogIndex,
    /// See [`RaftNode::set_suspended`].
    pub(crate) is_suspended: bool,
    /// The snapshot that is being received.
    pub(crate) receiving: Option<Receiving>,
    /// When this member may next start an election to decide about a damaged entry.
    pub(crate) decide_after: Instant,
    /// Set while the state that the log continues from is lost.
    pub(crate) recall: Option<Recall>,
    /// Snapshot reads for peers that have lost their state.
    pub(crate) recalled: BTreeMap<FetchId, Recalled>,
    /// Peers need a snapshot of this entry, or of a later one.
    pub(crate) snapshot_wanted: LogIndex,
    pub(crate) reads: PendingReads,
    pub(crate) probes: Probes,
    /// The current randomized election timeout.
    pub(crate) election_timeout: Duration,
    /// When a follower starts an election, and a candidate starts over; see [`RaftNode::election_due`].
    pub(crate) election_deadline: Instant,
    /// Whether `election_deadline` is postponed under overload.
    pub(crate) is_deadline_elastic: bool,
    pub(crate) backoff: Backoff,
    /// See [`RaftNode::set_round_trip`].
    pub(crate) round_trip: Duration,
    /// Whether `election_deadline` ends a wait for other members, and so depends on their distance.
    pub(crate) awaits_members: bool,
    /// Whether it has let its turn pass since it last had a leader (see `replaying`).
    pub(crate) has_waited_for_others: bool,
    /// How long a vote for this member has taken that came too late, since a leader was last known.
    pub(crate) vote_delay: Duration,
    /// When the disk last completed a part of a write.
    pub(crate) disk_progress: Instant,
    /// Whether it has voted for another member since it started.
    pub(crate) has_voted: bool,
    /// The write that a vote for another member waits for.
    pub(crate) unsent_vote: Option<Ticket>,
    /// When the last message of this term's leader arrived.
    pub(crate) leader_heard: Option<Instant>,
    /// The usual delay of the leader's messages.
    pub(crate) heartbeats: Heartbeats,
    /// Set after the caller has reported the leader unreachable, until the leader is heard again.
    pub(crate) suspicion: Option<Suspicion>,
    /// When the latest suspicion turned out to be wrong, after a pre-vote was started.
    pub(crate) suspicion_refuted: Option<Instant>,
    /// The last term in which this member let another candidate go first.
    pub(crate) gave_way: Term,
    /// Number of consecutive elections of this member without a winner.
    pub(crate) failed_elections: u64,
    /// When an election was last postponed because of a clock jump.
    pub(crate) put_off: Option<Instant>,
    /// When this member started, or its clock jumped: promises from before that are unknown.
    pub(crate) started: Instant,
    /// The time of the latest call.
    pub(crate) now: Instant,
    pub(crate) outputs: VecDeque<Output>,
    /// Scratch space of `prepare_appends`, empty between calls: the followers in the order in which they are
    /// served.
    pub(crate) send_order: Vec<(LogIndex, NodeId)>,
    pub(crate) fetches: BTreeMap<FetchId, FetchPurpose>,
    pub(crate) next_fetch: u64,
    pub(crate) room: Room,
    /// Makes memory reservations for entries fail, in tests.
    pub(crate) faults: Faults,
    pub(crate) counters: Counters,
    pub(crate) elections: VecDeque<ElectionRecord>,
}

/// Why old entries are read from the disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FetchPurpose {
    Apply,
    Append(NodeId),
    /// To supply a peer with copies of entries that are damaged there, from this index on.
    Repair {
        peer: NodeId,
        from: LogIndex,
    },
}

impl FetchPurpose {
    pub(crate) fn is_repair_of(self, of: NodeId) -> bool {
        matches!(self, FetchPurpose::Repair { peer, .. } if peer == of)
    }
}

impl RaftNode {
    /// Handles a message. Whatever it contains, the member stays in a valid state. The sender may be unknown
    /// to this member, because the group may have changed meanwhile.
    pub fn handle_message(&mut self, from: NodeId, message: Message, now: Instant) {
        if self.is_stranger(from) {
            self.counters.strangers += 1;
            return;
        }
        self.note_time(now);
        if message.term() > Term(limits::TERM_MAX) {
            self.counters.malformed += 1;
            return;
        }
        let message = match message {
            Message::Repair { term, from: first, to } => {
                return self.handle_repair(from, term, first, to);
            }
            Message::Repaired { from: first, answer, .. } => {
                return self.handle_repair_answer(from, first, answer);
            }
            Message::Recall { term, index, offset } => {
                return self.handle_recall(from, index, term, offset);
            }
            Message::Recalled { meta, total_bytes, offset, bytes } => {
                let part = Part { meta: *meta, total_bytes, offset, bytes };
                return self.handle_recalled(from, part);
            }
            message => message,
        };
        match message.term().cmp(&self.hard_state.term) {
            Ordering::Less => self.answer_stale(from, &message),
            Ordering::Equal => self.dispatch(from, message, now),
            Ordering::Greater => self.meet_later_term(from, message, now),
        }
    }

    /// Handles a message of an earlier term. The sender is told the current one, so that a leader without
    /// followers does not keep a member from joining for ever.
    fn answer_stale(&mut self, from: NodeId, message: &Message) {
        self.counters.stale += 1;
        let term = self.hard_state.term;
        let reply = match message {
            Message::Append { .. } | Message::Heartbeat { .. } | Message::Snapshot { .. } => {
                Message::HeartbeatReply { term, round: 0, is_bound: false }
            }
            Message::PreVote { .. } => Message::PreVoteReply { term, granted: false },
            Message::Vote { .. } => Message::VoteReply { term, granted: false },
            Message::ReadIndex { context, .. } => {
                Message::ReadIndexReply { term, context: *context, index: None }
            }
            Message::PreVoteReply { .. }
            | Message::VoteReply { .. }
            | Message::AppendAccepted { .. }
            | Message::AppendRejected { .. }
            | Message::HeartbeatReply { .. }
            | Message::Commit { .. }
            | Message::TimeoutNow { .. }
            | Message::SnapshotAccepted { .. }
            | Message::ReadIndexReply { .. }
            | Message::Repair { .. }
            | Message::Repaired { .. }
            | Message::Recall { .. }
            | Message::Recalled { .. } => return,
        };
        // The answer reveals the term, which may not be on the disk yet.
        self.persistence.withhold(from, reply, &self.log);
    }

    /// Handles a message of a later term than this member's.
    fn meet_later_term(&mut self, from: NodeId, message: Message, now: Instant) {
        match message {
            // A pre-vote request changes nothing, and a granted one is about a term that has not started.
            Message::PreVote { .. } | Message::PreVoteReply { granted: true, .. } => {}
            Message::Repair { .. } | Message::Repaired { .. } => {}
            Message::Recall { .. } | Message::Recalled { .. } => {}
            // While a leader is heard, votes are denied, so that a member that was partitioned does not
            // disturb the group. But the leader itself may have requested the election.
            Message::Vote { on_transfer: false, .. } if self.is_leader_heard(now) => {
                self.counters.votes_ignored += 1;
                return;
            }
            _ => self.enter_term(message.term(), StepDown::LaterTerm, now),
        }
        self.dispatch(from, message, now);
    }

    fn dispatch(&mut self, from: NodeId, message: Message, now: Instant) {
        match message {
            Message::PreVote { term, last_index, last_term } => {
                self.handle_pre_vote(from, term, last_index, last_term, now);
            }
            Message::PreVoteReply { term, granted } => {
                self.handle_pre_vote_reply(from, term, granted, now);
            }
            Message::Vote { on_transfer: false, .. } if self.is_bound_by_lease(now) => {
                self.counters.votes_ignored += 1;
            }
            Message::Vote { last_index, last_term, .. } => {
                self.handle_vote(from, last_index, last_term, now);
            }
            Message::VoteReply { granted, .. } => self.handle_vote_reply(from, granted, now),
            Message::Append { prev_index, prev_term, commit, entries, .. } => {
                if self.follow(from, now) {
                    self.handle_append(from, prev_index, prev_term, commit, &entries);
                }
            }
            Message::AppendAccepted { match_index, .. } => {
                self.handle_accepted(from, match_index, now);
            }
            Message::AppendRejected { prev_index, hint_index, hint_term, .. } => {
                self.handle_rejected(from, prev_index, hint_index, hint_term, now);
            }
            Message::Heartbeat { commit, round, .. } => {
                if self.follow(from, now) {
                    self.follow_commit(commit);
                    self.answer_heartbeat(from, round, now);
                }
            }
            Message::HeartbeatReply { round, is_bound, .. } => {
                self.handle_heartbeat_reply(from, round, is_bound, now);
            }
            Message::Commit { commit, .. } => {
                if self.follow(from, now) {
                    self.follow_commit(commit);
                }
            }
            Message::TimeoutNow { .. } => {
                if self.follow(from, now) {
                    self.campaign_at_once(now);
                }
            }
            Message::Snapshot { meta, total_bytes, offset, bytes, .. } => {
                if self.follow(from, now) {
                    let part = Part { meta: *meta, total_bytes, offset, bytes };
                    self.handle_snapshot(from, part);
                }
            }
            Message::SnapshotAccepted { index, snapshot_term, next_offset, .. } => {
                self.handle_snapshot_accepted(from, (index, snapshot_term), next_offset, now);
            }
            Message::ReadIndex { context: PROBE, .. } => self.answer_probe(from),
            Message::ReadIndexReply { context: PROBE, index, .. } => {
                self.handle_probe_answer(index)
            }
            Message::ReadIndex { context, .. } => {
                self.note_waiting(from, now);
                self.handle_read_index(from, context, now);
            }
            Message::ReadIndexReply { context, index, .. } => {
                self.handle_read_index_reply(context, index);
            }
            // They are independent of terms, and were handled above.
            Message::Repair { .. } | Message::Repaired { .. } => {}
            Message::Recall { .. } | Message::Recalled { .. } => {}
        }
    }

    /// Call this when the deadline from [`RaftNode::poll_timeout`] has passed.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.note_time(now);
        self.expire_questions(now);
        if let Role::Leader(_) = self.role {
            self.lead(now);
            return;
        }
        self.watch_leader(now);
        if now >= self.election_due() {
            self.start_pre_vote(now);
        }
        self.ask_reserve(now);
    }

    /// The disk has completed a request for a write, which may need several. So it is slow at worst, and not
    /// stalled.
    pub fn note_disk_progress(&mut self, now: Instant) {
        self.disk_progress = now;
    }

    /// All writes up to and including this ticket are durable.
    pub fn handle_persisted(&mut self, ticket: Ticket, now: Instant) {
        self.note_time(now);
        if self.persistence.confirm(ticket) {
            self.count_own_vote(now);
            self.note_vote_sent(now);
            self.advance_commit();
            self.evict();
        }
    }

    /// The entries requested by [`Output::Fetch`] were read from the disk: consecutive, starting with the
    /// first one requested. Empty if they could not be read.
    pub fn handle_fetched(&mut self, id: FetchId, entries: Vec<LogEntry>) {
        match self.fetches.remove(&id) {
            Some(FetchPurpose::Apply) => self.apply_fetched(entries),
            Some(FetchPurpose::Append(peer)) => self.append_fetched(peer, entries),
            Some(FetchPurpose::Repair { peer, from }) => self.copies_fetched(peer, from, entries),
            None => {}
        }
    }

    /// The caller has applied all entries up to `index`.
    pub fn handle_applied(&mut self, index: LogIndex) {
        self.applying.finish(index);
        self.membership.forget_before(self.applying.applied());
        self.evict();
    }

    /// Enables fault injection for memory reservations.
    pub fn set_faults(&mut self, faults: Faults) {
        self.faults = faults;
    }

    /// The next output. After every other call, call this until it returns `None`.
    pub fn poll_output(&mut self) -> Option<Output> {
        if self.outputs.is_empty() {
            self.prepare_outputs();
        }
        self.outputs.pop_front()
    }

    /// Turns the changes since the last call into outputs: one write, and as few messages as possible for
    /// each peer. The write comes first, so that the disk and the network work in parallel.
    fn prepare_outputs(&mut self) {
        if self.persistence.is_dirty(&self.log) {
            let persist = self.persistence.take_write(self.hard_state, &self.log, self.now);
            self.room.note_written();
            self.outputs.push_back(Output::Persist(persist));
        }
        while let Some((to, message)) = self.persistence.release() {
            let message = self.without_damaged(message);
            self.send(to, message);
        }
        self.prepare_repairs();
        self.prepare_recall();
        match self.role {
            Role::Leader(_) => {
                self.prepare_appends();
                self.prepare_reads();
            }
            Role::Follower { leader: Some(leader) } => self.prepare_questions(leader),
            Role::Follower { leader: None } | Role::PreCandidate(_) | Role::Candidate(..) => {}
        }
        self.prepare_apply();
    }

    /// When [`RaftNode::handle_timeout`] must be called.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let deadline = match &self.role {
            Role::Leader(leadership) => leadership.next_deadline(),
            Role::Follower { .. } | Role::PreCandidate(_) | Role::Candidate(..) => {
                let deadline = Some(self.election_due());
                let asking = Instant::earliest([self.questions_due(), self.reserve_due()]);
                Instant::earliest([deadline, self.silence_due(), asking])
            }
        };
        Instant::earliest([deadline, self.damage.due(), self.recall_due()])
    }

    /// The current leader, if it is known; may be this member.
    pub fn leader(&self) -> Option<NodeId> {
        match &self.role {
            Role::Leader(_) => Some(self.config.id),
            Role::Follower { leader } => *leader,
            Role::PreCandidate(_) | Role::Candidate(..) => None,
        }
    }

    /// Whether this member is the leader.
    pub fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// The current term.
    pub fn term(&self) -> Term {
        self.hard_state.term
    }

    /// The term of an entry, where the entry before the first one counts too; `None` outside the log.
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        self.log.term_at(index)
    }

    /// The current quorum.
    pub(crate) fn quorum(&self) -> Quorum<'_> {
        self.membership.current().quorum()
    }

    pub(crate) fn leadership(&self) -> Option<&Leadership> {
        if let Role::Leader(leadership) = &self.role { Some(leadership) } else { None }
    }

    pub(crate) fn send(&mut self, to: NodeId, message: Message) {
        self.outputs.push_back(Output::Send { to, message });
    }

    pub(crate) fn note(&mut self, event: Event) {
        self.outputs.push_back(Output::Event(event));
    }

    /// Evicts the oldest entries while the cache exceeds its limit: durable and applied ones first, then
    /// durable ones. The latter are read from the disk when they are applied.
    fn evict(&mut self) {
        let durable = self.persistence.durable_index();
        let applied = if self.lacks_state() { durable } else { self.applying.applied() };
        self.log.evict(self.config.entry_cache_max_bytes, durable.min(applied));
        self.log.evict(self.config.entry_memory_max_bytes, durable);
    }
}
