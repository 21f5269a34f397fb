//! The `tracestate` header, and OpenTelemetry's member in it: `ot=th:THRESHOLD;rv:RANDOMNESS`.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use base::limits::{TRACESTATE_MAX_BYTES, TRACESTATE_MEMBERS_MAX};

use crate::{Randomness, SpanContext, Threshold};

const OPENTELEMETRY: &str = "ot=";
/// Maximum length of a key, and of a value.
const PART_MAX_BYTES: usize = 256;
/// Longer members are the first to be removed from a list that is too long.
const SHORT_MEMBER_BYTES: usize = 128;

/// A valid list of `key=value` members with distinct keys, at most [`TRACESTATE_MAX_BYTES`] long.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct TraceState(String);

impl TraceState {
    /// `None` if any member is malformed, or there are too many. The first of repeated keys is the most
    /// recent, so it wins.
    pub(super) fn parse<'a>(members: impl Iterator<Item = &'a [u8]>) -> Option<TraceState> {
        let mut kept: Vec<&str> = Vec::new();
        for (position, member) in members.enumerate() {
            let member = str::from_utf8(member).ok()?;
            let (key, value) = member.split_once('=')?;
            if position == TRACESTATE_MEMBERS_MAX || !is_key(key) || !is_value(value) {
                return None;
            }
            if !kept.iter().any(|earlier| earlier.starts_with(&member[..=key.len()])) {
                kept.push(member);
            }
        }
        Some(TraceState(join_within_limits(kept)))
    }

    /// The list, without optional whitespace.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The threshold and the explicit random value, where they are present and valid.
    pub(super) fn sampling(&self) -> (Option<Threshold>, Option<Randomness>) {
        let field = |prefix| self.opentelemetry_fields().find_map(|it| it.strip_prefix(prefix));
        let threshold = field("th:").and_then(Threshold::parse);
        match field("rv:").map(Randomness::parse) {
            // It is unknown what the threshold was compared with.
            Some(None) => (None, None),
            randomness => (threshold, randomness.flatten()),
        }
    }

    /// The list with the sampling fields of `context`. A member that changes moves to the front.
    pub(super) fn format(&self, context: &SpanContext) -> String {
        let threshold = context.consistent_threshold().map(|it| format!("th:{it}"));
        let randomness = context.explicit_randomness.map(|it| format!("rv:{it}"));
        let mut fields: Vec<&str> = threshold.iter().chain(&randomness).map(|it| &**it).collect();
        let is_sampling = |field: &&str| field.starts_with("th:") || field.starts_with("rv:");
        let (old, others): (Vec<_>, Vec<_>) = self.opentelemetry_fields().partition(is_sampling);
        if old.len() == fields.len() && fields.iter().all(|field| old.contains(field)) {
            return self.0.clone();
        }
        // A value must not end with a space, whichever field ends up last.
        fields.extend(others.into_iter().map(str::trim_end).filter(|field| !field.is_empty()));
        while joined_len(&fields) > PART_MAX_BYTES {
            fields.pop();
        }
        let ours = (!fields.is_empty()).then(|| format!("{OPENTELEMETRY}{}", fields.join(";")));
        let theirs = self.members().filter(|member| !member.starts_with(OPENTELEMETRY));
        join_within_limits(ours.as_deref().into_iter().chain(theirs).collect())
    }

    fn members(&self) -> impl Iterator<Item = &str> {
        self.0.split_terminator(',')
    }

    fn opentelemetry_fields(&self) -> impl Iterator<Item = &str> {
        let value = self.members().find_map(|member| member.strip_prefix(OPENTELEMETRY));
        value.unwrap_or_default().split_terminator(';')
    }
}

/// Removes whole members until the list fits: long ones first, then from the end. OpenTelemetry's member
/// stays, because samplers would disagree without its random value.
fn join_within_limits(mut members: Vec<&str>) -> String {
    members.truncate(TRACESTATE_MEMBERS_MAX);
    while joined_len(&members) > TRACESTATE_MAX_BYTES {
        let is_foreign = |member: &&str| !member.starts_with(OPENTELEMETRY);
        let long = members.iter().rposition(|it| is_foreign(it) && it.len() > SHORT_MEMBER_BYTES);
        let last = members.iter().rposition(is_foreign);
        members.remove(long.or(last).expect("OpenTelemetry's member alone always fits"));
    }
    members.join(",")
}

const _: () = assert!(OPENTELEMETRY.len() + PART_MAX_BYTES <= TRACESTATE_MAX_BYTES);

fn joined_len(parts: &[&str]) -> usize {
    parts.iter().map(|part| part.len() + 1).sum::<usize>().saturating_sub(1)
}

/// The grammar of level 2, which includes all keys of level 1.
fn is_key(key: &str) -> bool {
    let is_first = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    key.len() <= PART_MAX_BYTES
        && key.bytes().next().is_some_and(is_first)
        && key.bytes().all(|byte| is_first(byte) || b"_-*/@".contains(&byte))
}

fn is_value(value: &str) -> bool {
    (1..=PART_MAX_BYTES).contains(&value.len())
        && value.bytes().all(|byte| matches!(byte, b' '..=b'~') && byte != b'=')
}
