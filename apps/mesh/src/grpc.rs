//! What the mesh reads and writes of gRPC: deadlines, and the messages of `grpc.health.v1.Health/Check`.

use alloc::format;
use alloc::vec::Vec;

use base::Duration;
use proxy::{Fields, RequestHead};

pub(crate) const CONTENT_TYPE: &[u8] = b"application/grpc";
const TIMEOUT: &str = "grpc-timeout";

/// The units of a timeout in nanoseconds, from the finest.
const UNITS: [(u8, u64); 6] = [
    (b'n', 1),
    (b'u', 1_000),
    (b'm', 1_000_000),
    (b'S', 1_000_000_000),
    (b'M', 60_000_000_000),
    (b'H', 3_600_000_000_000),
];
const TIMEOUT_DIGITS_MAX: usize = 8;
/// Longer timeouts are cut to this, which can be added to any time: 100 years.
const TIMEOUT_MAX: Duration = Duration::from_secs(100 * 365 * 86_400);

pub(crate) const HEALTH_PATH: &str = "/grpc.health.v1.Health/Check";
/// The only serving status that passes a check.
pub(crate) const SERVING: u64 = 1;

#[inline]
pub(crate) fn is_call(head: &RequestHead) -> bool {
    head.method == "POST"
        && head.fields.get("content-type").is_some_and(|value| value.starts_with(CONTENT_TYPE))
}

/// The time that the client allows. A malformed value is left for the instance to refuse.
pub(crate) fn timeout(fields: &Fields) -> Option<Duration> {
    let (unit, digits) = fields.get(TIMEOUT)?.split_last()?;
    let (_, nanos) = UNITS.iter().find(|(letter, _)| letter == unit)?;
    if !(1..=TIMEOUT_DIGITS_MAX).contains(&digits.len()) || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let count = digits.iter().fold(0, |count, digit| count * 10 + u64::from(digit - b'0'));
    Some(Duration::from_nanos(count.saturating_mul(*nanos)).min(TIMEOUT_MAX))
}

/// Writes a timeout in the finest unit that fits. It is rounded up, so that an instance never gives up first.
pub(crate) fn set_timeout(fields: &mut Fields, timeout: Duration) {
    for (letter, nanos) in UNITS {
        let count = timeout.as_nanos().div_ceil(nanos).max(1);
        if count < 10_u64.pow(TIMEOUT_DIGITS_MAX as u32) {
            return fields.set(TIMEOUT, format!("{count}{}", char::from(letter)).as_bytes());
        }
    }
}

/// The framed `HealthCheckRequest` for a service, whose name has less than 16 KiB.
pub(crate) fn health_request(service: &str) -> Vec<u8> {
    const SERVICE_FIELD: u8 = 1 << 3 | 2;
    let field: &[u8] = match service.len() {
        0 => &[],
        length @ ..128 => &[SERVICE_FIELD, length as u8],
        length => &[SERVICE_FIELD, length as u8 | 0x80, (length >> 7) as u8],
    };
    let length = (field.len() + service.len()) as u32;
    [&[0][..], &length.to_be_bytes(), field, service.as_bytes()].concat()
}

/// The status in a body that is one `HealthCheckResponse`, not compressed. Unknown fields are skipped.
pub(crate) fn serving_status(body: &[u8]) -> Option<u64> {
    let (length, mut rest) = body.strip_prefix(&[0])?.split_first_chunk()?;
    let mut status = (u32::from_be_bytes(*length) as usize == rest.len()).then_some(0)?;
    while !rest.is_empty() {
        let tag = take_varint(&mut rest)?;
        match (tag >> 3, tag & 7) {
            (1, 0) => status = take_varint(&mut rest)?,
            (_, 0) => _ = take_varint(&mut rest)?,
            (_, 1) => rest = rest.get(8..)?,
            (_, 2) => {
                rest = take_varint(&mut rest).and_then(|length| rest.get(length as usize..))?
            }
            (_, 5) => rest = rest.get(4..)?,
            _ => return None,
        }
    }
    Some(status)
}

fn take_varint(rest: &mut &[u8]) -> Option<u64> {
    let last = rest.iter().take(10).position(|byte| *byte < 0x80)?;
    let bytes = rest.split_off(..=last)?;
    Some(bytes.iter().rev().fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)))
}
