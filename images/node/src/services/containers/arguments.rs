//! The arguments of requests: a name, a body, and numbers that depend on the route.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use crypto::Digest;
use net::http;
use sched::Name;
use sched::spec::ImageReference;

use crate::service::{ErrorCode, Request, ServiceError};

pub(super) fn invalid(text: impl core::fmt::Display) -> ServiceError {
    ServiceError::of(ErrorCode::Invalid, text)
}

fn words(request: &http::Request, segments: &str, numbers: &[u64]) -> Vec<Bytes> {
    let name = segments.split('/').next().unwrap_or_default();
    let numbers = numbers.iter().map(|number| Bytes::copy_from_slice(&number.to_le_bytes()));
    [Bytes::copy_from_slice(name.as_bytes()), request.content.clone()]
        .into_iter()
        .chain(numbers)
        .collect()
}

pub(super) fn of_item(request: &http::Request, segments: &str) -> Result<Vec<Bytes>, ServiceError> {
    match request.parameters().next() {
        None => Ok(words(request, segments, &[])),
        Some(_) => Err(invalid("this path has no parameters")),
    }
}

/// The numbers are the connection, the offset of the part, and 1 if it is the last.
pub(super) fn of_part(request: &http::Request, segments: &str) -> Result<Vec<Bytes>, ServiceError> {
    of_item(request, segments)?;
    let part = request.part.expect("the body of an image comes in parts");
    Ok(words(request, segments, &[part.connection, part.offset as u64, part.is_last.into()]))
}

/// The number is that of the block.
pub(super) fn of_block(
    request: &http::Request,
    segments: &str,
) -> Result<Vec<Bytes>, ServiceError> {
    of_item(request, segments)?;
    let number = segments.rsplit('/').next().and_then(|number| number.parse().ok());
    Ok(words(request, segments, &[number.ok_or_else(|| invalid("blocks are numbered from 0"))?]))
}

/// The numbers are the replica, or 0 for the first, and the offset.
pub(super) fn of_logs(request: &http::Request, segments: &str) -> Result<Vec<Bytes>, ServiceError> {
    of_replica(request, segments, "from")
}

/// The numbers are the replica, or 0 for the first, and the name of the part, or 0 to begin.
pub(super) fn of_snapshot(
    request: &http::Request,
    segments: &str,
) -> Result<Vec<Bytes>, ServiceError> {
    of_replica(request, segments, "next")
}

fn of_replica(
    request: &http::Request,
    segments: &str,
    other: &str,
) -> Result<Vec<Bytes>, ServiceError> {
    let mut numbers = [0; 2];
    for (key, value) in request.parameters() {
        match value.and_then(|value| value.parse().ok()) {
            Some(number @ 1..) if key == "replica" => numbers[0] = number,
            Some(number) if key == other => numbers[1] = number,
            _ => {
                return Err(invalid(format_args!(
                    "the parameters are replica=NUMBER and {other}=NUMBER"
                )));
            }
        }
    }
    Ok(words(request, segments, &numbers))
}

/// The digest that stands in place of an image's name.
pub(super) fn digest(request: &Request) -> Result<Digest, ServiceError> {
    let word = request.arguments.first().map_or(&[][..], |word| word);
    match String::from_utf8_lossy(word).parse() {
        Ok(ImageReference::Pinned { digest, .. }) => Ok(digest),
        _ => Err(invalid("a digest is sha256: and 64 hexadecimal digits")),
    }
}

/// The name of the container or the image.
pub(super) fn name(request: &Request) -> Result<Name, ServiceError> {
    let word = request.arguments.first().map_or(&[][..], |word| word);
    String::from_utf8_lossy(word)
        .parse()
        .map_err(|problem| invalid(format_args!("name: {problem}")))
}

/// The same, if it may be left out.
pub(super) fn optional_name(request: &Request) -> Result<Option<Name>, ServiceError> {
    request.arguments.first().filter(|word| !word.is_empty()).map(|_| name(request)).transpose()
}

pub(super) fn body(request: &Request) -> Bytes {
    request.arguments.get(1).cloned().unwrap_or_default()
}

pub(super) fn numbers<const COUNT: usize>(request: &Request) -> [u64; COUNT] {
    let word = |place: usize| request.arguments.get(2 + place)?[..].try_into().ok();
    core::array::from_fn(|place| word(place).map_or(0, u64::from_le_bytes))
}
