//! Log replication, the leader's side (section 5.3): batched and pipelined, with term hints to find the
//! matching entry.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;

use base::{Duration, Instant, LogIndex, NodeId, Term};

use crate::check_quorum::NO_ROUND;
use crate::commit_notices::CommitNotices;
use crate::config::{Config, Mutant};
use crate::followers::Followers;
use crate::lease::Lease;
use crate::log::Log;
use crate::message::{LogEntry, Message, Payload};
use crate::node::{FetchPurpose, RaftNode, Role};
use crate::output::{FetchId, FetchRequest, Output, StepDown};
use crate::pace::PROBE;
use crate::progress::{Progress, ProgressState, Window};
use crate::reads::LeaderReads;
use crate::spares::Spares;
use crate::transfer::Transfer;

/// State that only a leader has.
#[derive(Clone, Debug)]
pub(crate) struct Leadership {
    pub(crate) followers: Followers,
    /// The first entry of its own term: once that is committed, so is everything before it.
    pub(crate) first_own: LogIndex,
    /// The number of the latest heartbeat.
    pub(crate) round: u64,
    /// The latest round that all followers were asked to answer.
    pub(crate) full_round: u64,
    /// When `full_round` began.
    pub(crate) full_round_at: Instant,
    pub(crate) heartbeat_due: Instant,
    /// When it steps down, unless it has heard more (see `check_quorum`).
    pub(crate) quorum_deadline: Instant,
    /// When a majority was last heard, and how long ago that was at the last heartbeat.
    pub(crate) majority_heard: Option<(Instant, Duration)>,
    pub(crate) notices: CommitNotices,
    pub(crate) spares: Spares,
    /// When it next looks for silent followers.
    sweep_due: Instant,
    pub(crate) reads: LeaderReads,
    pub(crate) lease: Lease,
    /// Sizes of its own uncommitted entries.
    uncommitted: VecDeque<(LogIndex, usize)>,
    uncommitted_bytes: usize,
    pub(crate) transfer: Option<Transfer>,
    /// Whether entries are still sent to a removed member.
    pub(crate) has_departing: bool,
    /// How often the leader has asked followers to take over (see `replaying`).
    pub(crate) offers: usize,
    /// When the leader may again ask a follower to take over.
    pub(crate) next_offer_at: Instant,
}

impl Leadership {
    pub(crate) fn new(
        config: &Config,
        peers: impl Iterator<Item = NodeId>,
        log: &Log,
        now: Instant,
    ) -> Leadership {
        let last = log.last_index();
        Leadership {
            followers: Followers::new(peers, || Progress::new(last)),
            first_own: last.next(),
            round: 0,
            full_round: 0,
            full_round_at: now,
            heartbeat_due: now,
            quorum_deadline: now + config.election_timeout_max,
            majority_heard: None,
            notices: CommitNotices::default(),
            spares: Spares::default(),
            sweep_due: now + config.election_timeout_max,
            reads: LeaderReads::default(),
            lease: Lease::default(),
            uncommitted: VecDeque::new(),
            uncommitted_bytes: 0,
            transfer: None,
            has_departing: false,
            offers: 0,
            next_offer_at: now,
        }
    }

    pub(crate) fn uncommitted_bytes(&self) -> usize {
        self.uncommitted_bytes
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let is_alone = self.followers.is_empty();
        let due = self.heartbeat_due.min(self.quorum_deadline);
        let transfer = self.transfer.as_ref().map(|transfer| transfer.deadline);
        Instant::earliest([Some(due), transfer, self.notices.due(), self.spares.due])
            .filter(|_| !is_alone)
    }

    /// The target of a leadership transfer in progress.
    pub(crate) fn transferring_to(&self) -> Option<NodeId> {
        self.transfer.as_ref().map(|transfer| transfer.to)
    }

    pub(crate) fn note_committed(&mut self, commit: LogIndex) {
        while let Some((_, length)) = self.uncommitted.pop_front_if(|(index, _)| *index <= commit) {
            self.uncommitted_bytes -= length;
        }
    }

    pub(crate) fn check_invariants(&self, last: LogIndex) {
        self.followers.check_invariants();
        self.followers.iter().for_each(|(_, progress)| progress.check_invariants(last));
        let bytes: usize = self.uncommitted.iter().map(|(_, length)| length).sum();
        assert_eq!(bytes, self.uncommitted_bytes);
    }
}

impl RaftNode {
    /// Starts the term of a new leader: appends a no-op, and sends heartbeats.
    pub(crate) fn start_leading(&mut self, now: Instant) {
        self.append_own(Payload::Noop);
        self.lead(now);
    }

    /// Appends an entry as the leader.
    pub(crate) fn append_own(&mut self, payload: Payload) -> LogIndex {
        let Role::Leader(leadership) = &mut self.role else {
            unreachable!("only a leader appends its own entries")
        };
        let index = self.log.last_index().next();
        let entry = LogEntry { index, term: self.hard_state.term, payload };
        leadership.uncommitted.push_back((index, entry.weight()));
        leadership.uncommitted_bytes += entry.weight();
        leadership.spares.appended_bytes += entry.weight() as u64;
        leadership.followers.iter_mut().for_each(|(_, progress)| progress.wants_append = true);
        self.room.note_appended(entry.weight());
        self.log.append(entry);
        index
    }

    /// Handles the deadlines of a leader: heartbeats, CheckQuorum, a stalled disk, and the timeout of a
    /// leadership transfer. The disk is checked as often as heartbeats are sent.
    pub(crate) fn lead(&mut self, now: Instant) {
        self.expire_transfer(now);
        if self.is_disk_stalled(now) {
            self.resign(StepDown::DiskStalled, now);
            return;
        }
        if !self.renew_quorum(now) {
            // Nobody answers a removed leader that has handed over.
            let reason = if self.may_campaign() { StepDown::NoQuorum } else { StepDown::Removed };
            self.step_down(reason, now);
            return;
        }
        self.sweep_silent(now);
        self.offer_leadership(now);
        self.choose_spares();
        let Role::Leader(leadership) = &mut self.role else { return };
        if now >= leadership.heartbeat_due {
            leadership.heartbeat_due = now + self.config.heartbeat;
            self.send_round(self.is_full_round_due(now));
        }
    }

    /// Stops sending entries to followers that have become silent, which would only fill the links.
    fn sweep_silent(&mut self, now: Instant) {
        let Role::Leader(leadership) = &mut self.role else { return };
        // With a heartbeat, so that it needs no timer of its own.
        if now < leadership.sweep_due {
            return;
        }
        leadership.sweep_due =
            now + self.config.election_timeout_max + self.backoff.extra() + self.round_trip;
        self.abandon_removed();
        let Role::Leader(leadership) = &mut self.role else { return };
        for (_, peer) in leadership.followers.iter_mut() {
            if !core::mem::take(&mut peer.is_active) {
                peer.note_unreachable();
            }
        }
    }

    /// Sends all followers a heartbeat that they must answer.
    pub(crate) fn send_heartbeats(&mut self) {
        self.send_round(true);
    }

    /// Sends a heartbeat to all followers, with a new round number for those that must answer.
    fn send_round(&mut self, asks_all: bool) {
        let term = self.hard_state.term;
        let commit = self.commit;
        let tells_all = self.config.has_bug(Mutant::CommitBeyondMatch);
        let Role::Leader(leadership) = &mut self.role else { return };
        leadership.round += 1;
        let round = leadership.round;
        if asks_all {
            leadership.full_round = round;
            leadership.full_round_at = self.now;
        }
        // The lease must not start later than the heartbeat leaves, and the caller has been working since
        // this time.
        leadership.lease.note_sent(round, self.now);
        for (to, progress) in leadership.followers.iter_mut() {
            if core::mem::take(&mut progress.is_probing) {
                let message = Message::ReadIndexReply { term, context: PROBE, index: Some(commit) };
                self.outputs.push_back(Output::Send { to, message });
            }
            let commit = if tells_all { commit } else { commit.min(progress.match_index) };
            progress.sent_commit = progress.sent_commit.max(commit);
            let is_excused = !asks_all && progress.excuse(self.config.heartbeat, self.now);
            let round = if is_excused { NO_ROUND } else { round };
            let message = Message::Heartbeat { term, commit, round };
            self.outputs.push_back(Output::Send { to, message });
        }
    }

    /// Sends the followers everything that flow control allows: one message each, in turn. Those at the same
    /// position are served consecutively, so that they share the message.
    pub(crate) fn prepare_appends(&mut self) {
        let mut shared = None;
        let mut send_order = core::mem::take(&mut self.send_order);
        loop {
            let Role::Leader(leadership) = &self.role else { return };
            let wanting = leadership.followers.iter().filter(|(_, progress)| progress.wants_append);
            send_order.extend(wanting.map(|(peer, progress)| (progress.next_index, peer)));
            if send_order.is_empty() {
                break;
            }
            send_order.sort_unstable();
            for (_, peer) in send_order.drain(..) {
                self.feed(peer, &mut shared);
            }
        }
        self.send_order = send_order;
        self.spread_commit();
    }

    fn window(&self) -> Window {
        Window {
            messages: self.config.append_in_flight_max,
            bytes: self.config.append_in_flight_max_bytes,
        }
    }

    /// Sends `peer` one message, or records that there is nothing to send. `shared` is the last message, and
    /// where it starts.
    #[inline(never)]
    fn feed(&mut self, peer: NodeId, shared: &mut Option<(LogIndex, Arc<Vec<LogEntry>>)>) {
        let last = self.log.last_index();
        let window = self.window();
        let is_batched = self.awaits_larger_batch(peer);
        let Role::Leader(leadership) = &mut self.role else { return };
        let lacks = leadership.followers.get(peer).is_some_and(|it| it.next_index <= last);
        let is_held = lacks && (is_batched || leadership.holds_back(peer, self.now));
        let Some(progress) = leadership.followers.get_mut(peer) else { return };
        if progress.state != ProgressState::Snapshot && progress.next_index <= self.log.base() {
            progress.start_snapshot();
        }
        if progress.state == ProgressState::Snapshot {
            self.feed_snapshot(peer);
            return;
        }
        let has_news = progress.next_index <= last || progress.state == ProgressState::Probe;
        if !has_news || is_held || !progress.has_window(window) || progress.is_fetching {
            progress.wants_append = false;
            return;
        }
        let from = progress.next_index;
        let last = match self.damage.first_from(from) {
            // The follower waits until the entry is repaired.
            Some(damaged) if damaged == from && self.log.entry_in_memory(from).is_none() => {
                progress.wants_append = false;
                return;
            }
            Some(damaged) if damaged > from => last.min(LogIndex(damaged.0 - 1)),
            Some(_) | None => last,
        };
        if let Some((_, entries)) = shared.as_ref().filter(|(first, _)| *first == from) {
            return self.send_append(peer, entries.clone());
        }
        let bytes = self.config.append_batch_max_bytes;
        let count = self.config.append_batch_max_entries;
        let Some(entries) = self.log.recent(from, last, bytes, count) else {
            progress.is_fetching = true;
            progress.wants_append = false;
            self.fetch(from, last, bytes, count, FetchPurpose::Append(peer));
            return;
        };
        let entries = Arc::new(entries);
        *shared = Some((from, entries.clone()));
        self.send_append(peer, entries);
    }

    /// Sends `peer` these entries, which start at its `next_index`.
    fn send_append(&mut self, peer: NodeId, entries: Arc<Vec<LogEntry>>) {
        let Role::Leader(leadership) = &mut self.role else { return };
        let Some(progress) = leadership.followers.get_mut(peer) else { return };
        let prev_index = progress.next_index.previous().expect("entries start at 1");
        let Some(prev_term) = self.log.term_at(prev_index) else {
            // The log was compacted beyond that point in the meantime.
            progress.wants_append = true;
            return;
        };
        let last = entries.last().map_or(prev_index, |entry| entry.index);
        let bytes = entries.iter().map(LogEntry::weight).sum();
        progress.note_sent(last, bytes, leadership.round, self.now);
        if last == self.log.last_index() && !entries.is_empty() {
            progress.spare.note_fed(leadership.spares, self.now);
        }
        progress.sent_commit = progress.sent_commit.max(self.commit.min(last));
        self.counters.appends_sent += 1;
        let term = self.hard_state.term;
        let commit = self.commit;
        let message = Message::Append { term, prev_index, prev_term, commit, entries };
        self.send(peer, message);
    }

    /// Reads consecutive entries from `from` to at most `to` from the disk: as many as can be used at once.
    pub(crate) fn fetch(
        &mut self,
        from: LogIndex,
        to: LogIndex,
        max_bytes: usize,
        max_entries: usize,
        purpose: FetchPurpose,
    ) {
        let to = to.min(LogIndex(from.0.saturating_add(max_entries as u64) - 1));
        let id = FetchId(self.next_fetch);
        self.next_fetch += 1;
        self.fetches.insert(id, purpose);
        self.counters.fetches += 1;
        self.outputs.push_back(Output::Fetch(FetchRequest { id, from, to, max_bytes }));
    }

    /// Old entries were read from the disk. They are used if nothing has changed meanwhile.
    pub(crate) fn append_fetched(&mut self, peer: NodeId, mut entries: Vec<LogEntry>) {
        let window = self.window();
        let Role::Leader(leadership) = &mut self.role else { return };
        let Some(progress) = leadership.followers.get_mut(peer) else { return };
        progress.is_fetching = false;
        if entries.is_empty() {
            // The disk cannot supply the entries now, and an immediate retry would not change that.
            progress.note_unreachable();
            return;
        }
        progress.wants_append = true;
        let is_next = entries.first().is_some_and(|entry| entry.index == progress.next_index);
        let has_window = progress.has_window(window);
        let is_current =
            entries.iter().all(|entry| self.log.term_at(entry.index) == Some(entry.term));
        if is_next && is_current && has_window {
            entries.truncate(self.config.append_batch_max_entries);
            self.send_append(peer, Arc::new(entries));
        }
    }

    /// Handles what all messages of a follower in this term have in common.
    pub(crate) fn hear(&mut self, from: NodeId, now: Instant) -> Option<&mut Progress> {
        let Role::Leader(leadership) = &mut self.role else { return None };
        let progress = leadership.followers.get_mut(from)?;
        progress.last_heard = Some(now);
        progress.silent_since = Some(now);
        progress.is_active = true;
        Some(progress)
    }

    pub(crate) fn handle_accepted(&mut self, from: NodeId, match_index: LogIndex, now: Instant) {
        let base = self.log.base();
        let last = self.log.last_index();
        let Some(progress) = self.hear(from, now) else { return };
        if match_index > last {
            self.counters.malformed += 1;
            return;
        }
        if progress.state == ProgressState::Snapshot && match_index < base {
            // It has the entries that it reports, but needs the snapshot nevertheless.
            return;
        }
        if progress.note_accepted(match_index, now) {
            self.advance_commit();
            self.dismiss_removed();
        }
        self.push_transfer(from);
    }

    pub(crate) fn handle_rejected(
        &mut self,
        from: NodeId,
        prev_index: LogIndex,
        hint_index: LogIndex,
        hint_term: Term,
        now: Instant,
    ) {
        // If this log has another term at the follower's hint, both skip that term.
        let (agreed, _) = self.log.agreement(hint_index, hint_term);
        let Some(progress) = self.hear(from, now) else { return };
        progress.note_rejected(prev_index, agreed);
    }

    pub(crate) fn handle_heartbeat_reply(
        &mut self,
        from: NodeId,
        round: u64,
        is_bound: bool,
        now: Instant,
    ) {
        let last = self.log.last_index();
        let Some(progress) = self.hear(from, now) else { return };
        if round == NO_ROUND {
            return;
        }
        progress.note_heard(round, last);
        if is_bound {
            progress.bound_round = progress.bound_round.max(round);
        }
        // The follower rejects an empty append after a gap, and the leader starts over from there.
        if progress.has_stalled(round) {
            self.counters.stalls += 1;
            self.send_append(from, Arc::default());
        }
        self.extend_lease();
        self.confirm_reads();
        self.push_transfer(from);
    }
}
