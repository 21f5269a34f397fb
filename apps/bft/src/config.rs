//! Configuration of a replica.

use base::{Duration, NodeId, limits};
use crypto::Keyring;

use crate::numbers::Sequence;
use crate::quorum::{FaultBound, QuorumError, Quorums};

/// Configuration of a replica. Everything except `id` and the times must be the same at all replicas.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Config {
    /// The ID of this replica.
    pub id: NodeId,
    /// The public keys of the group, including this replica.
    pub keyring: Keyring,
    /// The quorum sizes.
    pub quorums: Quorums,
    /// The last sequence number of earlier groups. Every replica has executed that far.
    pub base: Sequence,
    /// Checkpoint interval in sequence numbers (K).
    pub checkpoint_every: u64,
    /// Distance between the low and the high watermark (L).
    pub window: u64,
    /// Maximum number of batches that a primary has in flight.
    pub in_flight_max: u64,
    /// While a batch is in flight, requests wait this long for others, which then share their signatures.
    pub batch_delay: Duration,
    /// View change timeout: a replica leaves the view when its oldest request is not executed within this
    /// time.
    pub progress_timeout: Duration,
    /// Time for a primary to respond after the network reported it gone.
    pub gone_after: Duration,
    /// A request that is not executed within this time is relayed to all replicas.
    pub relay_after: Duration,
    /// Delay before a decision is sent to replicas that do not wait for its result.
    pub tell_after: Duration,
    /// Maximum gap between two votes while a primary waits for a fast quorum.
    pub fast_timeout: Duration,
    /// Interval at which unanswered messages are sent again.
    pub resend_every: Duration,
    /// Interval at which the replica sends its status to another one.
    pub status_every: Duration,
    /// Whether most replicas accept decisions because f + 1 others vouch for them (see `vouching`).
    pub vouches: bool,
    /// A deliberate bug, for tests that must find it.
    #[cfg(feature = "mutants")]
    pub mutant: Option<Mutant>,
}

/// Deliberate bugs that a checker must find. Without the feature `mutants` they cannot be enabled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mutant {
    /// Votes are sent before they are on the disk, so that a replica may contradict itself after a crash.
    NoPersistBeforeVote,
    /// A replica accepts every proposal of a primary, not only the first one for a sequence number.
    AcceptTwice,
    /// A view change omits prepared batches (OSDI '99, section 4.4: P).
    ForgetPrepared,
    /// A view change omits batches that were only voted for, which a fast quorum may have decided.
    ForgetVotes,
    /// Certificates are accepted without verifying their signatures.
    TrustCertificates,
}

impl Mutant {
    /// All mutants.
    pub const ALL: [Mutant; 5] = [
        Mutant::NoPersistBeforeVote,
        Mutant::AcceptTwice,
        Mutant::ForgetPrepared,
        Mutant::ForgetVotes,
        Mutant::TrustCertificates,
    ];
}

/// Why a configuration is invalid.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ConfigError {
    /// The keyring has no key for this replica.
    #[error("node {0} has no key in the keyring")]
    NotAMember(NodeId),
    /// The quorum sizes are for a group of another size.
    #[error("the quorum sizes are for a group of another size")]
    Size,
    /// The quorum sizes are invalid.
    #[error(transparent)]
    Quorums(QuorumError),
    /// The window does not satisfy 0 < in flight <= K <= L / 2, or exceeds the limit.
    #[error(
        "the window must hold two checkpoint intervals, and the number of batches in \
         flight must be between 1 and the checkpoint interval"
    )]
    Window,
    /// An interval is zero, or nothing would be sent again before the view is left.
    #[error(
        "timeouts must not be zero, and the resend interval must be shorter than half \
         of the view change timeout"
    )]
    Timing,
}

impl Config {
    /// The default configuration of a replica in this group.
    ///
    /// # Errors
    /// If there are no quorums for a group of that size.
    pub fn new(id: NodeId, keyring: Keyring, bound: FaultBound) -> Result<Config, ConfigError> {
        let quorums = Quorums::of(keyring.size(), bound).map_err(ConfigError::Quorums)?;
        let replicas = keyring.size() as u64;
        let more = replicas.saturating_sub(limits::BFT_SPANS_REPLICAS);
        let tell_after_ms = limits::BFT_TELL_AFTER_MS + more * limits::BFT_TELL_AFTER_MORE_MS;
        let span =
            |ms: u64| Duration::from_millis(ms + ms * more / limits::BFT_SPANS_DOUBLE_PER_REPLICAS);
        Ok(Config {
            id,
            keyring,
            quorums,
            base: Sequence(0),
            checkpoint_every: limits::BFT_CHECKPOINT_EVERY,
            window: limits::BFT_WINDOW,
            in_flight_max: limits::BFT_IN_FLIGHT_MAX,
            batch_delay: span(limits::BFT_BATCH_DELAY_MS),
            progress_timeout: span(limits::BFT_PROGRESS_TIMEOUT_MS),
            tell_after: Duration::from_millis(tell_after_ms),
            gone_after: span(limits::BFT_GONE_AFTER_MS),
            relay_after: span(limits::BFT_RELAY_AFTER_MS),
            fast_timeout: span(limits::BFT_FAST_TIMEOUT_MS),
            resend_every: span(limits::BFT_RESEND_EVERY_MS),
            status_every: span(limits::BFT_STATUS_EVERY_MS),
            vouches: replicas >= limits::BFT_VOUCHING_FROM_REPLICAS,
            #[cfg(feature = "mutants")]
            mutant: None,
        })
    }

    /// Validates the configuration.
    ///
    /// # Errors
    /// The first problem found.
    pub fn validate(&self) -> Result<(), ConfigError> {
        if self.keyring.slot(self.id).is_none() {
            return Err(ConfigError::NotAMember(self.id));
        }
        if self.quorums.replicas() != self.keyring.size() {
            return Err(ConfigError::Size);
        }
        let is_window = 0 < self.in_flight_max
            && self.in_flight_max <= self.checkpoint_every
            && self.checkpoint_every.saturating_mul(2) <= self.window
            && self.window <= limits::BFT_WINDOW_MAX;
        if !is_window {
            return Err(ConfigError::Window);
        }
        let is_late = self.resend_every.times(2) >= self.progress_timeout;
        if is_late || self.resend_every == Duration::ZERO || self.status_every == Duration::ZERO {
            return Err(ConfigError::Timing);
        }
        Ok(())
    }

    #[cfg(feature = "mutants")]
    pub(crate) fn has_bug(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    #[cfg(not(feature = "mutants"))]
    pub(crate) fn has_bug(&self, _mutant: Mutant) -> bool {
        false
    }
}
