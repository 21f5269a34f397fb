//! The follower side of log replication (section 5.3), and how followers learn the commit index.

use base::{LogIndex, NodeId, Term};

use crate::config::Mutant;
use crate::message::{LogEntry, Message, Payload};
use crate::node::RaftNode;
use crate::output::Event;

impl RaftNode {
    /// Handles an append message of the leader.
    pub(crate) fn handle_append(
        &mut self,
        from: NodeId,
        prev_index: LogIndex,
        prev_term: Term,
        commit: LogIndex,
        entries: &[LogEntry],
    ) {
        let term = self.hard_state.term;
        if !is_well_formed(prev_index, prev_term, entries, term) {
            self.counters.malformed += 1;
            return;
        }
        if self.installing().is_some() {
            // The log is about to be replaced; the leader will retry.
            return;
        }
        let (prev_index, prev_term, entries) = self.behind_base(prev_index, prev_term, entries);
        if self.log.term_at(prev_index) != Some(prev_term) {
            let (hint_index, hint_term) = self.log.agreement(prev_index, prev_term);
            let reply = Message::AppendRejected { term, prev_index, hint_index, hint_term };
            self.persistence.withhold(from, reply, &self.log);
            return;
        }
        let match_index = entries.last().map_or(prev_index, |entry| entry.index);
        if !self.take_entries(prev_index, entries) {
            // The entries before the message match the leader's log all the same. A member that starts with
            // the maximum number of configurations can only accept another one after it has learned that
            // earlier ones are committed.
            self.follow_commit(commit.min(prev_index));
            return;
        }
        self.matched = self.matched.max(match_index);
        self.follow_commit(commit.min(match_index));
        let reply = Message::AppendAccepted { term, match_index };
        if self.config.has_bug(Mutant::AppendAckBeforePersist) {
            self.send(from, reply);
        } else {
            self.persistence.withhold(from, reply, &self.log);
        }
    }

    /// Skips the entries that the snapshot contains, which matches the leader's log up to its end.
    fn behind_base<'a>(
        &self,
        prev_index: LogIndex,
        prev_term: Term,
        entries: &'a [LogEntry],
    ) -> (LogIndex, Term, &'a [LogEntry]) {
        let base = self.log.base();
        match self.log.term_at(base) {
            Some(base_term) if prev_index < base => {
                let begun = entries.partition_point(|entry| entry.index <= base);
                (base, base_term, &entries[begun..])
            }
            _ => (prev_index, prev_term, entries),
        }
    }

    /// Appends the entries that are new. Conflicting entries are truncated first; matching ones stay, and so
    /// does what follows them, because the message may be an old one (pitfall 26). Returns false if the
    /// entries cannot be accepted.
    fn take_entries(&mut self, prev_index: LogIndex, entries: &[LogEntry]) -> bool {
        let is_known = |entry: &LogEntry| self.log.term_at(entry.index) == Some(entry.term);
        let cuts_always = self.config.has_bug(Mutant::TruncateAlways);
        let is_kept =
            |entry: &&LogEntry| is_known(entry) && !(cuts_always && entry.index > self.commit);
        let known = entries.iter().take_while(is_kept).count();
        let (known, new) = entries.split_at(known);
        if self.finds_divergence(known) {
            return false;
        }
        let shared = known.last().map_or(prev_index, |entry| entry.index);
        if shared > self.matched {
            self.assumed = shared;
        }
        // The leader may be sending exactly the entries that are damaged here.
        known.iter().for_each(|entry| self.mend(entry));
        let Some(first_new) = new.first().map(|entry| entry.index) else { return true };
        let has_command = new.iter().any(|entry| entry.payload.is_command());
        let weight: usize = new.iter().map(LogEntry::weight).sum();
        if has_command && !self.room.fits(new.len(), weight) {
            self.counters.refused_full += 1;
            return false;
        }
        let is_disk_behind = self.persistence.durable_index() < self.log.last_index();
        let is_too_much = self.log.recent_bytes() + weight > self.config.entry_memory_max_bytes;
        if is_disk_behind && is_too_much || self.faults.strike() {
            return false;
        }
        if first_new <= self.log.last_index() {
            if first_new <= self.commit {
                // No leader's log conflicts with committed entries.
                self.counters.malformed += 1;
                self.note(Event::Diverged { index: first_new });
                return false;
            }
            if self.config.has_bug(Mutant::NoTruncateOnConflict) {
                return true;
            }
            self.cut(first_new);
        }
        for entry in new {
            if let Payload::Configuration(configuration) = &entry.payload {
                if self.membership.is_full() {
                    // The leader will retry, and by then some are applied.
                    return false;
                }
                self.adopt(entry.index, (**configuration).clone());
            }
            self.room.note_appended(entry.weight());
            self.log.append(entry.clone());
        }
        true
    }

    /// Truncates the log from `index` on; none of these entries is committed.
    pub(crate) fn cut(&mut self, index: LogIndex) {
        self.log.truncate(index);
        self.membership.truncate(index);
        let vouches = self.config.has_bug(Mutant::LateConfirmationVouches);
        self.persistence.note_truncation(index, vouches);
        let kept = index.previous().unwrap_or_default();
        self.damage.forget_from(index);
        self.matched = self.matched.min(kept);
        self.acknowledged = self.acknowledged.min(kept);
    }

    /// Updates the commit index from the leader's.
    pub(crate) fn follow_commit(&mut self, commit: LogIndex) {
        let before_snapshot = self.installing().and_then(LogIndex::previous);
        let end = before_snapshot.unwrap_or(LogIndex(u64::MAX)).min(self.log.last_index());
        self.commit = self.commit.max(commit.min(end));
    }
}

/// Whether a leader of `term` can have sent this: terms ascend, and none is later than its own.
fn is_well_formed(prev_index: LogIndex, prev_term: Term, entries: &[LogEntry], term: Term) -> bool {
    let mut before = prev_term;
    let mut index = prev_index;
    entries.iter().all(|entry| {
        let is_next = entry.index == index.next() && entry.term >= before && entry.term <= term;
        index = entry.index;
        before = entry.term;
        is_next
    }) && prev_term <= term
}
