//! The arguments of requests: a name, a body, and numbers that depend on the route.

use alloc::string::String;
use alloc::vec::Vec;

use base::NodeId;
use base::notation::Unit;
use bytes::Bytes;
use crypto::Digest;
use net::http;
use sched::spec::ImageReference;
use sched::{Name, NodeKey};
use service::{ErrorCode, Request, RouteArguments, ServiceError, invalid};

pub(super) const NO_NODE: ServiceError =
    ServiceError::new(ErrorCode::Invalid, "nodes have numbers from 1 to 254");
const DRY_RUN: &str = "dry_run=true";

fn words(request: &http::Request, segments: &str, numbers: &[u64]) -> Vec<Bytes> {
    join(segments.split('/').next().unwrap_or_default(), &request.content, numbers)
}

pub(super) fn join(name: &str, body: &Bytes, numbers: &[u64]) -> Vec<Bytes> {
    let numbers = numbers.iter().map(|number| Bytes::copy_from_slice(&number.to_le_bytes()));
    [Bytes::copy_from_slice(name.as_bytes()), body.clone()].into_iter().chain(numbers).collect()
}

pub(super) fn of_item(request: &http::Request, segments: &str) -> RouteArguments {
    match request.parameters().next() {
        None => Ok(words(request, segments, &[])),
        Some(_) => Err(invalid("this path has no parameters")),
    }
}

/// The numbers are the connection, the offset of the part, and 1 if it is the last.
pub(super) fn of_part(request: &http::Request, segments: &str) -> RouteArguments {
    of_item(request, segments)?;
    let part = request.part.expect("the body of an image comes in parts");
    Ok(words(request, segments, &[part.connection, part.offset as u64, part.is_last.into()]))
}

/// The number is that of the block.
pub(super) fn of_block(request: &http::Request, segments: &str) -> RouteArguments {
    of_item(request, segments)?;
    let number = segments.rsplit('/').next().and_then(|number| number.parse().ok());
    Ok(words(request, segments, &[number.ok_or_else(|| invalid("blocks are numbered from 0"))?]))
}

/// The numbers are the replica, or 0 for the first, the offset, and 1 for the previous replica.
pub(super) fn of_logs(request: &http::Request, segments: &str) -> RouteArguments {
    of_replica(request, segments, "from")
}

/// The numbers are the replica, or 0 for the first, and the name of the part, or 0 to begin.
pub(super) fn of_snapshot(request: &http::Request, segments: &str) -> RouteArguments {
    of_replica(request, segments, "next")
}

fn of_replica(request: &http::Request, segments: &str, other: &str) -> RouteArguments {
    let (mut numbers, is_log) = ([0; 3], other == "from");
    for (key, value) in request.parameters() {
        if is_log
            && key == "previous"
            && let Some(Ok(flag)) = value.as_deref().map(str::parse::<bool>)
        {
            numbers[2] = flag.into();
            continue;
        }
        match value.and_then(|value| value.parse().ok()) {
            Some(number @ 1..) if key == "replica" => numbers[0] = number,
            Some(number) if key == other => numbers[1] = number,
            _ => {
                let previous = if is_log { "previous=true, " } else { "" };
                return Err(invalid(format_args!(
                    "the parameters are {previous}replica=NUMBER and {other}=NUMBER"
                )));
            }
        }
    }
    Ok(words(request, segments, &numbers))
}

/// The first number of every change is 1 for a dry run.
pub(super) fn of_change(request: &http::Request, segments: &str) -> RouteArguments {
    with_parameters(request, segments, &[DRY_RUN])
}

/// The further numbers are the sizes of an image that a dry run takes for uploaded, and of its translation.
pub(super) fn of_container(request: &http::Request, segments: &str) -> RouteArguments {
    let has = |name| request.parameters().any(|(key, _)| key == name);
    if has("translated_bytes") && !has("image_bytes") {
        return Err(invalid("translated_bytes needs image_bytes"));
    }
    with_parameters(request, segments, &[DRY_RUN, "image_bytes=NUMBER", "translated_bytes=NUMBER"])
}

/// The second number is 1 if the relayed connections are to be closed.
pub(super) fn of_drain(request: &http::Request, segments: &str) -> RouteArguments {
    with_parameters(request, segments, &[DRY_RUN, "close=true"])
}

/// The further numbers are the replica and the node, or 0 for any.
pub(super) fn of_migration(request: &http::Request, segments: &str) -> RouteArguments {
    with_parameters(request, segments, &[DRY_RUN, "replica=NUMBER", "node=NUMBER"])
}

/// The second number is the replica, or 0 for all.
pub(super) fn of_restart(request: &http::Request, segments: &str) -> RouteArguments {
    with_parameters(request, segments, &[DRY_RUN, "replica=NUMBER"])
}

/// Makes a number of each parameter, which is 0 if it is left out. A mistake must not make a dry run real.
fn with_parameters(request: &http::Request, segments: &str, known: &[&str]) -> RouteArguments {
    let mut found = alloc::vec![None; known.len()];
    for (key, value) in request.parameters() {
        let index = known.iter().position(|it| it.split('=').next() == Some(key));
        let number =
            index.zip(value).and_then(|(index, value)| match known[index].ends_with("true") {
                true => value.parse::<bool>().ok().map(u64::from),
                false => Unit::of_field(key)
                    .map_or(value.parse().ok(), |unit| unit.parse(&value).ok())
                    .filter(|number| *number > 0),
            });
        if index.zip(number).is_none_or(|(index, number)| found[index].replace(number).is_some()) {
            return Err(invalid(format_args!(
                "the parameters are {}, each at most once",
                known.join(", ")
            )));
        }
    }
    let numbers: Vec<u64> = found.into_iter().map(Option::unwrap_or_default).collect();
    Ok(words(request, segments, &numbers))
}

/// The request of the route that does the same as a command of the shell; `None` if its words are wrong.
pub(super) fn of_shell(request: Request) -> Option<Request> {
    if !request.command.starts_with("shell.") {
        return Some(request);
    }
    let (first, second) =
        (str::from_utf8(request.arguments.first()?).ok()?, request.arguments.get(1));
    let second = second.map(|word| str::from_utf8(word)).transpose().ok()?;
    let number =
        |word: Option<&str>| word.map_or(Some(0), |it| it.parse().ok().filter(|it| *it > 0));
    let (name, replica) =
        first.split_once('/').map_or((first, None), |(name, it)| (name, Some(it)));
    let mut body = Bytes::new();
    let (command, name, numbers) = match (request.command, second) {
        ("shell.migrate", node) => ("migrate", name, [0, number(replica)?, number(node)?]),
        ("shell.restart", _) => ("restart", name, [0, number(replica)?, 0]),
        ("shell.scale", count) => {
            body = alloc::format!(r#"{{"replicas":{}}}"#, count?.parse::<u16>().ok()?).into();
            ("scale", first, [0; 3])
        }
        (_, None) => ("drain.put", first, [0; 3]),
        (_, Some("status")) => ("drain.get", first, [0; 3]),
        (_, Some("undo")) => ("drain.delete", first, [0; 3]),
        _ => return None,
    };
    Some(Request {
        command,
        arguments: join(name, &body, &numbers),
        caller: request.caller.clone(),
    })
}

/// The number of a node that stands in place of a name.
pub(super) fn node(request: &Request) -> Result<NodeKey, ServiceError> {
    let word = request.arguments.first().map_or(&[][..], |word| word);
    let id = String::from_utf8_lossy(word).parse::<NodeId>();
    id.map(NodeKey::from).map_err(|_| NO_NODE)
}

pub(super) fn is_dry_run(request: &Request) -> bool {
    numbers(request) == [1]
}

/// The digest that stands in place of an image's name.
pub(super) fn digest(request: &Request) -> Result<Digest, ServiceError> {
    let word = request.arguments.first().map_or(&[][..], |word| word);
    match String::from_utf8_lossy(word).parse() {
        Ok(ImageReference::Pinned { digest, .. }) => Ok(digest),
        _ => Err(invalid("a digest is sha256: and 64 hexadecimal digits")),
    }
}

/// The name of the container, the image or the group.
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
    let word = |index: usize| request.arguments.get(2 + index)?[..].try_into().ok();
    core::array::from_fn(|index| word(index).map_or(0, u64::from_le_bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_of_the_shell_become_requests() {
        let translate = |command, words: &str| {
            let arguments = words.split(' ').map(|word| word.to_owned().into()).collect();
            let request = of_shell(Request::new(command, arguments))?;
            Some((request.command, request.arguments[0].to_vec(), numbers::<3>(&request)))
        };
        assert_eq!(
            translate("shell.migrate", "web/2 3"),
            Some(("migrate", b"web".into(), [0, 2, 3]))
        );
        assert_eq!(translate("shell.migrate", "web"), Some(("migrate", b"web".into(), [0; 3])));
        assert_eq!(
            translate("shell.restart", "web/2"),
            Some(("restart", b"web".into(), [0, 2, 0]))
        );
        assert_eq!(translate("shell.scale", "web 0"), Some(("scale", b"web".into(), [0; 3])));
        assert_eq!(translate("shell.drain", "2 undo"), Some(("drain.delete", b"2".into(), [0; 3])));
        for (command, words) in [
            ("shell.migrate", "web/0"),
            ("shell.migrate", "web x"),
            ("shell.drain", "2 now"),
            ("shell.scale", "web 65536"),
        ] {
            assert_eq!(translate(command, words), None);
        }
    }
}
