//! The latest requests that this node has refused. They are not replicated: anybody can cause them.

use alloc::collections::VecDeque;

use acl::{Denied, Refusal};
use base::Instant;

const KEPT: usize = 128;

/// Equal refusals, with their number and the time of the last.
pub(crate) type Series = (Refusal, u64, Instant);

#[derive(Default)]
pub(crate) struct Refusals {
    /// The latest first.
    pub(crate) latest: VecDeque<Series>,
    pub(crate) total: u64,
}

impl Refusals {
    pub(crate) fn note(&mut self, refusal: Refusal, now: Instant) {
        let place = self.latest.iter().position(|(known, ..)| *known == refusal);
        let before =
            place.and_then(|place| self.latest.remove(place)).map_or(0, |(_, count, _)| count);
        self.latest.truncate(KEPT - 1);
        self.latest.push_front((refusal, before + 1, now));
        self.total += 1;
    }
}

/// The reason as `ACL LOG` names it, and the permission if one is missing.
pub(crate) fn words(reason: Denied) -> (&'static str, &'static str) {
    match reason {
        Denied::Permission(name) => ("command", name),
        Denied::Key => ("key", ""),
        Denied::Channel => ("channel", ""),
        Denied::Credential => ("auth", ""),
        Denied::Clear => ("tls", ""),
    }
}
