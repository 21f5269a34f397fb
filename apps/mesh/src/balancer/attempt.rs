//! What a caller asks for, gets and reports in one attempt.

use base::Instant;

use crate::config::{Address, InstanceKey, Labels};

/// What a request demands of its instance.
#[derive(Clone, Copy, Debug)]
pub struct Choice<'a> {
    /// Its metadata has all of these.
    pub include: &'a Labels,
    /// If not empty: instances whose metadata has all of these are left out.
    pub exclude: &'a Labels,
    /// The hash of the request's key, for consistent hashing.
    pub hash: u64,
    /// The instances of its earlier attempts. One of them is chosen again only if no other is available; and
    /// if its last attempt has had no response, only if there is no other at all.
    pub tried: &'a [InstanceKey],
}

impl Choice<'_> {
    /// The first attempt of a request that any instance may serve.
    pub const ANY: Choice<'static> =
        Choice { include: &Labels::NONE, exclude: &Labels::NONE, hash: 0, tried: &[] };

    /// Whether it is a first attempt that asks for no metadata.
    #[inline]
    pub(super) fn is_plain(&self) -> bool {
        self.tried.is_empty() && self.include.is_empty() && self.exclude.is_empty()
    }
}

/// Why no instance was chosen.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PickError {
    /// No instance with a weight above 0 has the metadata that was asked for.
    #[error("no instance matches; register one with a weight above 0")]
    NoInstance,
    /// The service has its maximum number of requests in progress on this node.
    #[error("too many requests are in progress; retry, or raise requests_max")]
    Overloaded,
}

/// What came of an attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Answer {
    /// A response with a status below 500, or an established connection.
    Success,
    /// Status 429. It repels peak-EWMA, but is no failure: ejecting a busy instance overloads the others.
    Throttled,
    /// The instance has reported a failure.
    RemoteError,
    /// The connection was refused or reset, or the time ran out.
    LocalError,
}

impl Answer {
    pub(super) fn is_error(self) -> bool {
        matches!(self, Answer::RemoteError | Answer::LocalError)
    }
}

/// Why an instance may be used.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Admission {
    Available,
    Trial,
    LastResort,
}

/// How far an attempt has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Progress {
    Waiting,
    /// It was counted as a success in this bucket of the success rate, and can still fail.
    Answered {
        bucket: u16,
    },
    Failed,
}

/// One attempt in progress at an instance. It must be given back to the balancer that has issued it.
#[derive(Debug)]
#[must_use = "the attempt counts as in progress until the lease is released"]
pub struct Lease {
    pub(super) key: InstanceKey,
    pub(super) address: Address,
    pub(super) started: Instant,
    /// Where the instance was at the start. An update can move it.
    pub(super) index: u8,
    /// The state of the breaker to which this attempt belongs.
    pub(super) epoch: u8,
    pub(super) admission: Admission,
    pub(super) progress: Progress,
}

impl Lease {
    /// The instance.
    pub fn key(&self) -> InstanceKey {
        self.key
    }

    /// Where it listens.
    pub fn address(&self) -> Address {
        self.address
    }

    /// Whether this is the one attempt that decides if its breaker closes.
    pub fn is_trial(&self) -> bool {
        self.admission == Admission::Trial
    }

    /// Whether it was chosen although it is unavailable: in panic, or for a retry without a better place.
    pub fn is_last_resort(&self) -> bool {
        self.admission == Admission::LastResort
    }
}
