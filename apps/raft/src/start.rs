//! Restores a member from its disk.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use base::{Backoff, Instant, LogIndex, Prng, Term, limits};

use crate::commit::Applying;
use crate::config::{Config, ConfigError};
use crate::configuration::Configuration;
use crate::damage::Damage;
use crate::heartbeats::Heartbeats;
use crate::log::{Log, TermRuns};
use crate::membership::Membership;
use crate::message::{HardState, LogEntry, SnapshotMeta};
use crate::node::{RaftNode, Role};
use crate::persist::Persistence;
use crate::questions::PendingReads;
use crate::recall::Recall;
use crate::status::Counters;

/// What a member finds on its disk when it starts.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Restored {
    /// The hard state; the default for a new disk.
    pub hard_state: HardState,
    /// The snapshot that the caller restores its state from: the log continues after it.
    pub snapshot: Option<SnapshotMeta>,
    /// The terms of all entries.
    pub terms: TermRuns,
    /// The last index, or 0 if there are no entries.
    pub last_index: LogIndex,
    /// All configurations in the log, and their indices, in order.
    pub configurations: Vec<(LogIndex, Configuration)>,
    /// The last entries of the log, as far as they are at hand: consecutive, up to `last_index`.
    pub recent: Vec<LogEntry>,
    /// The snapshot is damaged, so there is no state yet.
    pub lacks_state: bool,
}

impl RaftNode {
    /// Restores a member. It starts as a follower, and applies all entries after the snapshot.
    ///
    /// # Errors
    /// If the configuration is invalid.
    ///
    /// # Panics
    /// If the restored data is inconsistent.
    pub fn new(
        config: Config,
        seed: u64,
        restored: Restored,
        now: Instant,
    ) -> Result<RaftNode, ConfigError> {
        config.validate()?;
        let (base, first) = match restored.snapshot {
            Some(meta) => ((meta.index, meta.term), meta.configuration),
            None => ((LogIndex(0), Term(0)), Configuration::of_voters(config.voters.clone())),
        };
        let recall = restored.lacks_state.then(|| Recall::new(base, now));
        let log = Log::new(base, restored.terms, restored.last_index, restored.recent);
        let last = log.last_index();
        let in_log = |(index, _): &(LogIndex, Configuration)| *index <= last;
        let configurations = restored.configurations.into_iter().filter(in_log).collect();
        let mut applying = Applying::default();
        applying.restore(base.0);
        let mut node = RaftNode {
            prng: Prng::new(seed),
            hard_state: restored.hard_state,
            role: Role::Follower { leader: None },
            log,
            membership: Membership::new((base.0, first), configurations),
            persistence: Persistence::new(restored.hard_state, last),
            commit: base.0,
            applying,
            damage: Damage::default(),
            matched: LogIndex(0),
            acknowledged: LogIndex(0),
            assumed: LogIndex(0),
            is_suspended: false,
            receiving: None,
            decide_after: now,
            recall,
            recalled: BTreeMap::new(),
            snapshot_wanted: LogIndex(0),
            reads: PendingReads::default(),
            probes: crate::Probes::default(),
            election_timeout: config.election_timeout_max,
            election_deadline: now,
            is_deadline_elastic: false,
            backoff: Backoff::default(),
            round_trip: base::Duration::ZERO,
            awaits_members: false,
            has_waited_for_others: false,
            vote_delay: base::Duration::ZERO,
            disk_progress: now,
            has_voted: false,
            unsent_vote: None,
            leader_heard: None,
            heartbeats: Heartbeats::default(),
            suspicion: None,
            suspicion_refuted: None,
            gave_way: Term(0),
            failed_elections: 0,
            put_off: None,
            started: now,
            now,
            outputs: VecDeque::new(),
            send_order: Vec::new(),
            fetches: BTreeMap::new(),
            next_fetch: 0,
            room: crate::room::Room::UNLIMITED,
            faults: base::Faults::default(),
            counters: Counters::default(),
            elections: VecDeque::with_capacity(limits::ELECTIONS_REMEMBERED),
            config,
        };
        node.draw_election_deadline(now);
        if node.quorum().has(|id| id == node.config.id) {
            node.set_firm_deadline(now);
        }
        Ok(node)
    }
}
