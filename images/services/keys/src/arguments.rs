//! The arguments of requests: where HTTP clients put them, and what they mean. An empty argument was not
//! given.

use alloc::string::ToString;

use base::{Duration, LogIndex, limits};
use bytes::Bytes;
use kvproto::command::{Expiry, SetCondition};
use net::http::{self, Request};
use service::query::{number, parameters, seconds};
use service::{ErrorCode, RouteArguments, ServiceError, invalid, parse};

/// The longest time to live: a hundred years.
const TTL_MAX_SECONDS: u64 = 100 * 365 * 86_400;

/// The arguments of `GET /v1/kv`: prefix, cursor and limit.
pub(super) fn of_list(request: &Request, _: &str) -> RouteArguments {
    parameters(request, &["prefix", "cursor", "limit"])
}

/// The arguments of `GET /v1/kv/KEY`: key, version and timeout.
pub(super) fn of_read(request: &Request, key: &str) -> RouteArguments {
    with_key(request, key, &["wait", "timeout"])
}

/// The arguments of `PUT /v1/kv/KEY`: key, time to live, condition and value.
pub(super) fn of_put(request: &Request, key: &str) -> RouteArguments {
    if request.field("content-range").is_some() {
        return Err(invalid(format_args!("Content-Range is not supported; send the whole value")));
    }
    let mut arguments = with_key(request, key, &["ttl"])?;
    arguments.extend([expected_version(request)?, request.content.clone()]);
    Ok(arguments)
}

/// The arguments of `DELETE /v1/kv/KEY`: key and condition.
pub(super) fn of_delete(request: &Request, key: &str) -> RouteArguments {
    let mut arguments = with_key(request, key, &[])?;
    arguments.push(expected_version(request)?);
    Ok(arguments)
}

fn with_key(request: &Request, key: &str, names: &[&str]) -> RouteArguments {
    let most = limits::KEY_MAX_BYTES;
    if key.is_empty() || key.len() > most {
        return Err(invalid(format_args!(
            "a key has 1 to {most} bytes; GET /v1/kv lists the keys"
        )));
    }
    let mut arguments = parameters(request, names)?;
    arguments.insert(0, Bytes::copy_from_slice(key.as_bytes()));
    Ok(arguments)
}

/// The condition of a write: a version, which is 0 if the key must not exist, or `*` if it must.
fn expected_version(request: &Request) -> Result<Bytes, ServiceError> {
    let (same, other) = (request.field("if-match"), request.field("if-none-match"));
    let expected = match (same.as_deref(), other.as_deref()) {
        (None, None) => Some(Bytes::new()),
        (None, Some("*")) => Some("0".into()),
        (Some("*"), None) => Some("*".into()),
        (Some(tag), None) => http::version_of(tag).map(|version| version.to_string().into()),
        (_, Some(_)) => None,
    };
    let text = "a write takes one of If-Match: \"VERSION\", If-Match: * and If-None-Match: *";
    expected.ok_or(ServiceError::new(ErrorCode::Invalid, text))
}

pub(super) fn condition(expected: &[u8]) -> SetCondition {
    match parse(expected) {
        Some(version) => SetCondition::Version(LogIndex(version)),
        None if expected.is_empty() => SetCondition::Always,
        None => SetCondition::Present,
    }
}

pub(super) fn expiry(ttl: &[u8]) -> Result<Expiry, ServiceError> {
    let seconds = seconds("ttl", ttl, 1..=TTL_MAX_SECONDS)?;
    Ok(seconds.map_or(Expiry::Never, |seconds| Expiry::After(seconds * 1_000)))
}

/// The version that the client has, and how long it waits for another one.
pub(super) fn long_poll(
    wait: &[u8],
    timeout: &[u8],
) -> Result<Option<(LogIndex, Duration)>, ServiceError> {
    let seconds = seconds("timeout", timeout, 0..=limits::LONG_POLL_MAX_SECONDS)?;
    let span = Duration::from_secs(seconds.unwrap_or(limits::LONG_POLL_SECONDS));
    Ok(number("wait", wait, 0..=u64::MAX)?.map(|version| (LogIndex(version), span)))
}

#[cfg(test)]
mod tests {
    #[test]
    fn seconds_may_be_a_duration() {
        let seconds = |text: &str| super::seconds("ttl", text.as_bytes(), 1..=90).ok();
        assert_eq!(["90", "\"90\"", "1m30s"].map(seconds), [Some(Some(90)); 3]);
        assert_eq!(["1m31s", "9d", "0s", "1.5s", "soon"].map(seconds), [None; 5]);
    }
}
