//! Finds the arguments in the HTTP requests of each route: a subject, the body, and the [`Parameters`].

use alloc::vec::Vec;

use base::codec::{Codec, record};
use base::notation::Unit;
use bytes::Bytes;
use net::http;
use service::{RouteArguments, invalid};

const DRY_RUN: &str = "dry_run=true";

/// The query parameters of all routes. A parameter that was left out is 0 or false.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Parameters {
    /// Whether to show what a change would lead to, instead of making it.
    pub(crate) is_dry_run: bool,
    /// The number of a replica. Without one, a restart concerns all replicas, and other requests the first.
    pub(crate) replica: u64,
    /// The node to which a replica migrates. Without one, the scheduler chooses.
    pub(crate) node: u64,
    /// Whether a draining node closes the connections that it relays.
    pub(crate) closes: bool,
    /// The offset in a log from which it is returned, in bytes.
    pub(crate) from: u64,
    /// Whether the log is that of the previous replica.
    pub(crate) is_previous: bool,
    /// Whether the log is returned as lines in JSON, with their times and traces.
    pub(crate) wants_lines: bool,
    /// The number of the revision of a rollback. Without one, it is the previous revision.
    pub(crate) revision: u64,
    /// The name of a snapshot's next part. Without one, a snapshot begins.
    pub(crate) next: u64,
    /// The number of a block of an image. It comes from the path.
    pub(crate) block: u64,
    /// The size of an image that a dry run takes for uploaded.
    pub(crate) image_bytes: u64,
    /// The size of that image's translation.
    pub(crate) translated_bytes: u64,
}

record!(Parameters {
    is_dry_run,
    replica,
    node,
    closes,
    from,
    is_previous,
    wants_lines,
    revision,
    next,
    block,
    image_bytes,
    translated_bytes
});

impl Parameters {
    /// Sets the parameter with this name in a query. A flag is set by 1.
    fn set(&mut self, name: &str, value: u64) {
        match name {
            "dry_run" => self.is_dry_run = value == 1,
            "replica" => self.replica = value,
            "node" => self.node = value,
            "close" => self.closes = value == 1,
            "previous" => self.is_previous = value == 1,
            "lines" => self.wants_lines = value == 1,
            "revision" => self.revision = value,
            "from" => self.from = value,
            "next" => self.next = value,
            "image_bytes" => self.image_bytes = value,
            "translated_bytes" => self.translated_bytes = value,
            _ => unreachable!("routes only accept parameters that have a field"),
        }
    }
}

fn words(request: &http::Request, segments: &str, parameters: Parameters) -> Vec<Bytes> {
    let subject = segments.split('/').next().unwrap_or_default();
    let subject = Bytes::copy_from_slice(subject.as_bytes());
    Vec::from([subject, request.content.clone(), parameters.to_bytes().into()])
}

pub(super) fn of_item(request: &http::Request, segments: &str) -> RouteArguments {
    match request.parameters().next() {
        None => Ok(words(request, segments, Parameters::default())),
        Some(_) => Err(invalid("this path has no parameters")),
    }
}

pub(super) fn of_block(request: &http::Request, segments: &str) -> RouteArguments {
    of_item(request, segments)?;
    let block = segments.rsplit('/').next().and_then(|number| number.parse().ok());
    let block = block.ok_or_else(|| invalid("blocks are numbered from 0"))?;
    Ok(words(request, segments, Parameters { block, ..Parameters::default() }))
}

pub(super) fn of_logs(request: &http::Request, segments: &str) -> RouteArguments {
    of_replica(request, segments, "from")
}

pub(super) fn of_snapshot(request: &http::Request, segments: &str) -> RouteArguments {
    of_replica(request, segments, "next")
}

/// `position` is the parameter that says where the response begins.
fn of_replica(request: &http::Request, segments: &str, position: &str) -> RouteArguments {
    let mut parameters = Parameters::default();
    let is_log = position == "from";
    for (key, value) in request.parameters() {
        if is_log
            && matches!(key, "previous" | "lines")
            && let Some(Ok(flag)) = value.as_deref().map(str::parse::<bool>)
        {
            parameters.set(key, flag.into());
            continue;
        }
        match value.and_then(|value| value.parse().ok()) {
            Some(number @ 1..) if key == "replica" => parameters.replica = number,
            Some(number) if key == position => parameters.set(position, number),
            _ => {
                let previous = if is_log { "lines=true, previous=true, " } else { "" };
                return Err(invalid(format_args!(
                    "the parameters are {previous}replica=NUMBER and {position}=NUMBER"
                )));
            }
        }
    }
    Ok(words(request, segments, parameters))
}

pub(super) fn of_change(request: &http::Request, segments: &str) -> RouteArguments {
    with_parameters(request, segments, &[DRY_RUN])
}

pub(super) fn of_container(request: &http::Request, segments: &str) -> RouteArguments {
    let has = |name| request.parameters().any(|(key, _)| key == name);
    if has("translated_bytes") && !has("image_bytes") {
        return Err(invalid("translated_bytes needs image_bytes"));
    }
    with_parameters(request, segments, &[DRY_RUN, "image_bytes=NUMBER", "translated_bytes=NUMBER"])
}

pub(super) fn of_drain(request: &http::Request, segments: &str) -> RouteArguments {
    with_parameters(request, segments, &[DRY_RUN, "close=true"])
}

pub(super) fn of_migration(request: &http::Request, segments: &str) -> RouteArguments {
    with_parameters(request, segments, &[DRY_RUN, "replica=NUMBER", "node=NUMBER"])
}

pub(super) fn of_restart(request: &http::Request, segments: &str) -> RouteArguments {
    with_parameters(request, segments, &[DRY_RUN, "replica=NUMBER"])
}

pub(super) fn of_rollback(request: &http::Request, segments: &str) -> RouteArguments {
    with_parameters(request, segments, &[DRY_RUN, "revision=NUMBER"])
}

pub(super) fn of_usage(request: &http::Request, segments: &str) -> RouteArguments {
    with_parameters(request, segments, &["replica=NUMBER"])
}

/// Accepts each of the `known` parameters at most once, and no other: a mistake must not make a dry run real.
fn with_parameters(request: &http::Request, segments: &str, known: &[&str]) -> RouteArguments {
    let mut parameters = Parameters::default();
    let mut unused = Vec::from(known);
    for (key, value) in request.parameters() {
        let index = unused.iter().position(|usage| usage.split('=').next() == Some(key));
        let usage = index.map(|index| unused.swap_remove(index));
        let number = usage.zip(value).and_then(|(usage, value)| parse_value(usage, key, &value));
        let Some(number) = number else {
            return Err(invalid(format_args!(
                "the parameters are {}, each at most once",
                known.join(", ")
            )));
        };
        parameters.set(key, number);
    }
    Ok(words(request, segments, parameters))
}

/// A flag as 0 or 1, or a positive number, which may have a unit. The parameter's `usage` says which.
fn parse_value(usage: &str, key: &str, value: &str) -> Option<u64> {
    if usage.ends_with("=true") {
        return value.parse::<bool>().ok().map(u64::from);
    }
    let number = match Unit::of_field(key) {
        Some(unit) => unit.parse(value).ok(),
        None => value.parse().ok(),
    };
    number.filter(|number| *number > 0)
}
