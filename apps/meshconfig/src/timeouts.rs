//! The timeouts that both services and rules can set.

use crate::error::{Validity, in_range, require};
use crate::validate_service::HOUR_MS;
use crate::{Rule, TrafficPolicy};

const DAY_MS: u32 = 24 * HOUR_MS;

/// Timeouts, as far as they are set. 0 is no limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Timeouts {
    /// The longest time from the end of the request until the head of the response. It also caps the deadline
    /// of a gRPC call.
    pub response_ms: Option<u32>,
    /// The longest time until the head of the response for each try.
    pub try_ms: Option<u32>,
    /// The longest time without any bytes in either direction.
    pub idle_ms: Option<u32>,
}

impl Timeouts {
    /// The defaults for HTTP requests other than gRPC calls. Nothing else has any.
    pub const HTTP: Timeouts =
        Timeouts { response_ms: Some(60_000), try_ms: Some(0), idle_ms: Some(300_000) };

    /// These timeouts, and those of `other` where they are not set.
    #[inline]
    pub fn or(self, other: Timeouts) -> Timeouts {
        Timeouts {
            response_ms: self.response_ms.or(other.response_ms),
            try_ms: self.try_ms.or(other.try_ms),
            idle_ms: self.idle_ms.or(other.idle_ms),
        }
    }

    /// The names of their fields, with their values.
    pub fn fields(self) -> [(&'static str, Option<u32>); 3] {
        [
            ("timeout_ms", self.response_ms),
            ("try_timeout_ms", self.try_ms),
            ("idle_timeout_ms", self.idle_ms),
        ]
    }

    /// What a try or a hedge has to fit into.
    pub(crate) fn total_ms(self) -> u32 {
        self.or(Timeouts::HTTP).response_ms.filter(|ms| *ms > 0).unwrap_or(u32::MAX)
    }

    pub(crate) fn validate(self) -> Validity {
        in_range("timeout_ms", self.response_ms.unwrap_or(0), 0..=DAY_MS)?;
        in_range("try_timeout_ms", self.try_ms.unwrap_or(0), 0..=DAY_MS)?;
        optional_limit("idle_timeout_ms", self.idle_ms.unwrap_or(0), DAY_MS)?;
        require(
            self.try_ms <= Some(self.total_ms()),
            "try_timeout_ms",
            "must not exceed timeout_ms, which counts as 60000 unless it is set beside it",
        )
    }
}

/// A timeout that is of no use below 10 ms, or 0.
pub(crate) fn optional_limit(field: &str, millis: u32, max: u32) -> Validity {
    let validity = if millis == 0 { Ok(()) } else { in_range(field, millis, 10..=max) };
    validity.map_err(|mut error| {
        error.problem += ", or 0 for no limit";
        error
    })
}

impl Rule {
    /// The timeouts that it sets. They override those of the service.
    #[inline]
    pub fn timeouts(&self) -> Timeouts {
        Timeouts {
            response_ms: self.timeout_ms,
            try_ms: self.try_timeout_ms,
            idle_ms: self.idle_timeout_ms,
        }
    }
}

impl TrafficPolicy {
    /// The timeouts that it sets.
    pub fn timeouts(&self) -> Timeouts {
        Timeouts {
            response_ms: self.timeout_ms,
            try_ms: self.try_timeout_ms,
            idle_ms: self.idle_timeout_ms,
        }
    }
}
