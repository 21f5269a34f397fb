//! Configuration of a member.

use alloc::vec::Vec;

use base::{Duration, NodeId, limits};

/// Configuration of a member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Config {
    /// The ID of this member.
    pub id: NodeId,
    /// The initial voters in ascending order, this member included. They only matter until a configuration is
    /// found on the disk or arrives in the log. If empty, this node waits until a leader adds it.
    pub voters: Vec<NodeId>,
    /// Heartbeat interval.
    pub heartbeat: Duration,
    /// Lower bound of the randomized election timeout. A member that heard from a leader more recently than
    /// this grants no votes.
    pub election_timeout_min: Duration,
    /// Upper bound of the randomized election timeout. A leader that hears from no majority for this long
    /// steps down.
    pub election_timeout_max: Duration,
    /// Lets a leader answer reads without a round trip while it has a lease (see `lease`). Needs a clock that
    /// keeps running while the machine is paused.
    pub lease_reads: bool,
    /// Maximum clock drift between two members within the shortest election timeout.
    pub lease_drift_max: Duration,
    /// Lets a follower suspect a leader that is silent for longer than usual (see `heartbeats`), before the
    /// election timeout.
    pub suspects_silence: bool,
    /// Lets timeouts grow under overload (see `backoff`).
    pub backs_off: bool,
    /// Lets a leader save messages: followers that no commit needs get entries in larger batches (see
    /// `spares`), busy ones too (`batching`), and all answer only every other heartbeat (`check_quorum`).
    pub is_thrifty: bool,
    /// Shortest interval at which up to eight followers that do not wait for it are sent the commit index
    /// (see `commit_notices`). With zero, the caller need not report which ones wait.
    pub commit_notice_every: Duration,
    /// A leader steps down, and a follower does not start an election, while its disk has made no progress
    /// with a write for this long.
    pub persist_stall_max: Duration,
    /// Maximum size of the entries in an append message; a single larger entry is sent alone.
    pub append_batch_max_bytes: usize,
    /// Maximum number of entries in an append message.
    pub append_batch_max_entries: usize,
    /// Maximum number of unacknowledged append messages per follower.
    pub append_in_flight_max: usize,
    /// Maximum size of unacknowledged entries per follower; a single larger message is sent alone.
    pub append_in_flight_max_bytes: usize,
    /// Maximum size of uncommitted entries in a leader's log.
    pub uncommitted_max_bytes: usize,
    /// Maximum size of durable entries that are cached in memory.
    pub entry_cache_max_bytes: usize,
    /// Maximum size of entries that a follower holds in memory; further ones are rejected until some are on
    /// its disk.
    pub entry_memory_max_bytes: usize,
    /// A deliberate bug, for tests that must find it.
    #[cfg(feature = "mutants")]
    pub mutant: Option<Mutant>,
}

/// Deliberate bugs that a checker must find. Without the feature `mutants` they cannot be enabled.
///
/// Two candidates are missing because they do no harm here. One is a member that forgets its vote when it
/// steps down: a candidate that steps down never leads in that term, a leader does so only after every other
/// candidate of the term has given up, and PreVote prevents elections in a term in which a majority has voted
/// ([`Mutant::VoteTwice`] is the one that matters). The other is a follower that accepts a commit index
/// beyond the last entry of an append: what an append carries first is what would conflict, so nothing is
/// left behind it that could ([`Mutant::CommitBeyondMatch`] is the one that matters).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mutant {
    /// Votes are sent before they are on the disk (section 5.2: "persistent state").
    NoPersistBeforeVote,
    /// Followers acknowledge entries before they are on the disk.
    AppendAckBeforePersist,
    /// A leader commits entries of earlier terms by counting copies (figure 8).
    CommitOldTermByCount,
    /// A leader answers reads without confirming that it still leads.
    ReadWithoutQuorum,
    /// A leader answers reads before it has committed an entry of its own term (thesis, section 6.4).
    ReadBeforeOwnCommit,
    /// A follower keeps entries that conflict with the leader's.
    NoTruncateOnConflict,
    /// A follower truncates its log after every message, and loses what a more recent one had appended
    /// (pitfall 26).
    TruncateAlways,
    /// A leader sends followers its commit index without limiting it to the part of their logs that matches
    /// its own.
    CommitBeyondMatch,
    /// A member grants its vote to everybody, repeatedly in the same term.
    VoteTwice,
    /// A member votes for candidates whose logs are less up to date than its own (section 5.4.1).
    VoteForStaleLog,
    /// A disk write that completes late counts for the entries that have replaced the written ones (pitfall
    /// 15).
    LateConfirmationVouches,
    /// A member treats its log as ending before a damaged entry, and votes for candidates that have only that
    /// much.
    DamagedIsAbsent,
    /// A member acknowledges entries that it knows to be damaged on its disk.
    AcknowledgesDamaged,
    /// A member discards a damaged entry when a single peer denies it, in any term.
    LetsGoOnOneDenial,
    /// A leader's lease is as long as the followers' promise, without a margin for clock drift.
    LeaseWithoutDriftMargin,
    /// A leader's lease starts when a majority has answered, even if the leader was paused in between.
    LeaseKeptAcrossPause,
}

impl Mutant {
    /// All mutants.
    pub const ALL: [Mutant; 16] = [
        Mutant::NoPersistBeforeVote,
        Mutant::AppendAckBeforePersist,
        Mutant::CommitOldTermByCount,
        Mutant::ReadWithoutQuorum,
        Mutant::ReadBeforeOwnCommit,
        Mutant::NoTruncateOnConflict,
        Mutant::TruncateAlways,
        Mutant::CommitBeyondMatch,
        Mutant::VoteTwice,
        Mutant::VoteForStaleLog,
        Mutant::LateConfirmationVouches,
        Mutant::DamagedIsAbsent,
        Mutant::AcknowledgesDamaged,
        Mutant::LetsGoOnOneDenial,
        Mutant::LeaseWithoutDriftMargin,
        Mutant::LeaseKeptAcrossPause,
    ];
}

/// Why a configuration is invalid.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ConfigError {
    /// The voters are not in strictly ascending order.
    #[error("the voters are not in ascending order")]
    VotersNotAscending,
    /// This member is not a voter.
    #[error("node {0} is not a voter")]
    NotAVoter(NodeId),
    /// There are more voters than a cluster may have.
    #[error("{0} voters, at most {max} are supported", max = limits::CLUSTER_NODES_MAX)]
    TooManyVoters(usize),
    /// The timeouts are not heartbeat x 2 < shortest timeout < longest timeout < longest write, or the
    /// maximum clock drift is not below the shortest timeout.
    #[error(
        "timeouts must satisfy 0 < 2 * heartbeat < shortest election timeout < longest \
         election timeout < longest disk write, and the clock drift for leases must be \
         below the shortest election timeout"
    )]
    Timing,
    /// A limit is zero.
    #[error("size and count limits must not be zero")]
    ZeroLimit,
}

impl Config {
    /// The default configuration of member `id` of a group of `voters`.
    pub fn new(id: NodeId, mut voters: Vec<NodeId>) -> Config {
        voters.sort_unstable();
        Config {
            id,
            voters,
            heartbeat: Duration::from_millis(limits::HEARTBEAT_MS),
            election_timeout_min: Duration::from_millis(limits::ELECTION_TIMEOUT_MIN_MS),
            election_timeout_max: Duration::from_millis(limits::ELECTION_TIMEOUT_MAX_MS),
            lease_reads: false,
            lease_drift_max: Duration::from_millis(limits::LEASE_DRIFT_MAX_MS),
            suspects_silence: true,
            backs_off: true,
            is_thrifty: false,
            commit_notice_every: Duration::ZERO,
            persist_stall_max: Duration::from_millis(limits::PERSIST_STALL_MAX_MS),
            append_batch_max_bytes: limits::APPEND_BATCH_MAX_BYTES,
            append_batch_max_entries: limits::APPEND_BATCH_MAX_ENTRIES,
            append_in_flight_max: limits::APPEND_IN_FLIGHT_MAX,
            append_in_flight_max_bytes: limits::APPEND_IN_FLIGHT_MAX_BYTES,
            uncommitted_max_bytes: limits::UNCOMMITTED_MAX_BYTES,
            entry_cache_max_bytes: limits::ENTRY_CACHE_MAX_BYTES,
            entry_memory_max_bytes: 2 * limits::ENTRY_CACHE_MAX_BYTES,
            #[cfg(feature = "mutants")]
            mutant: None,
        }
    }

    /// Validates the configuration.
    ///
    /// # Errors
    /// The first problem found.
    pub fn validate(&self) -> Result<(), ConfigError> {
        if !self.voters.is_sorted_by(|a, b| a < b) {
            return Err(ConfigError::VotersNotAscending);
        }
        if !self.voters.is_empty() && !self.voters.contains(&self.id) {
            return Err(ConfigError::NotAVoter(self.id));
        }
        if self.voters.len() > limits::CLUSTER_NODES_MAX {
            return Err(ConfigError::TooManyVoters(self.voters.len()));
        }
        let two_heartbeats = self.heartbeat.times(2);
        if two_heartbeats >= self.election_timeout_min
            || self.election_timeout_min >= self.election_timeout_max
            || self.heartbeat == Duration::ZERO
            || self.persist_stall_max <= self.election_timeout_max
            || self.lease_drift_max >= self.election_timeout_min
        {
            return Err(ConfigError::Timing);
        }
        let limits = [
            self.append_batch_max_bytes,
            self.append_batch_max_entries,
            self.append_in_flight_max,
            self.append_in_flight_max_bytes,
            self.uncommitted_max_bytes,
            self.entry_cache_max_bytes,
            self.entry_memory_max_bytes,
        ];
        if limits.contains(&0) { Err(ConfigError::ZeroLimit) } else { Ok(()) }
    }

    #[cfg(feature = "mutants")]
    pub(crate) fn has_bug(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    #[cfg(not(feature = "mutants"))]
    pub(crate) const fn has_bug(&self, _mutant: Mutant) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(number: u16) -> NodeId {
        NodeId::new(number).unwrap()
    }

    #[test]
    fn nonsense_is_refused_with_a_reason() {
        let good = Config::new(node(1), vec![node(3), node(1), node(2)]);
        assert_eq!(good.validate(), Ok(()));
        let stranger = Config { id: node(4), ..good.clone() };
        assert_eq!(stranger.validate(), Err(ConfigError::NotAVoter(node(4))));
        assert_eq!(Config::new(node(4), Vec::new()).validate(), Ok(()), "it joins later");
        let twice = Config { voters: vec![node(1), node(1)], ..good.clone() };
        assert_eq!(twice.validate(), Err(ConfigError::VotersNotAscending));
        let hasty = Config { election_timeout_min: good.heartbeat, ..good.clone() };
        assert_eq!(hasty.validate(), Err(ConfigError::Timing));
        let mute = Config { append_in_flight_max: 0, ..good };
        assert_eq!(mute.validate(), Err(ConfigError::ZeroLimit));
    }

    #[test]
    fn a_group_has_a_largest_size() {
        let voters = |count: u16| (1..=count).map(node).collect::<Vec<_>>();
        assert_eq!(Config::new(node(1), voters(64)).validate(), Ok(()));
        let above = Config::new(node(1), voters(65)).validate();
        assert_eq!(above, Err(ConfigError::TooManyVoters(65)));
        assert!(Config::new(node(1), voters(254)).validate().is_err());
    }
}
