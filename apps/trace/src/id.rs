//! Identifiers of traces and spans. Zero is invalid for both.

use core::fmt;
use core::num::{NonZeroU64, NonZeroU128};

use base::Prng;

use crate::hex;

/// Identifies a trace. It is displayed as 32 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct TraceId(pub NonZeroU128);

/// Identifies a span within its trace. It is displayed as 16 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct SpanId(pub NonZeroU64);

impl TraceId {
    /// A new ID. All bits are random, because sampling depends on them.
    pub fn random(prng: &mut Prng) -> TraceId {
        let bits = u128::from(prng.next_u64()) << 64 | u128::from(prng.next_u64());
        TraceId(NonZeroU128::new(bits).unwrap_or(NonZeroU128::MIN))
    }

    /// Parses the displayed form.
    pub fn parse(text: &[u8]) -> Option<TraceId> {
        NonZeroU128::new(hex::parse(text, 32)?).map(TraceId)
    }
}

impl SpanId {
    /// A new ID.
    pub fn random(prng: &mut Prng) -> SpanId {
        SpanId(NonZeroU64::new(prng.next_u64()).unwrap_or(NonZeroU64::MIN))
    }

    /// Parses the displayed form.
    pub fn parse(text: &[u8]) -> Option<SpanId> {
        NonZeroU64::new(hex::parse(text, 16)? as u64).map(SpanId)
    }
}

impl fmt::Display for TraceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Display for SpanId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}
