//! The syntax of those settings that end up in HTTP messages, or are compared with parts of them.

use base::limits::{MESH_LIST_MAX, MESH_METADATA_MAX_BYTES};

use crate::error::{Validity, at_most, nested, require};
use crate::{HOST_MAX_BYTES, Labels, Name, RequestKey};

const TOKEN_MAX_BYTES: usize = 64;
const TEXT_MAX_BYTES: usize = 1_024;

/// The host, framing and hop-by-hop fields. The proxy consumes them and writes its own.
const RESERVED_FIELDS: [&str; 12] = [
    "connection",
    "content-length",
    "expect",
    "host",
    "http2-settings",
    "keep-alive",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// A token of RFC 9110, such as a method or the name of a cookie.
pub(crate) fn token(field: &str, text: &str) -> Validity {
    at_most(field, text.len(), TOKEN_MAX_BYTES, "bytes")?;
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    require(
        !text.is_empty() && text.bytes().all(is_allowed),
        field,
        "must be a name of letters, digits and any of !#$%&'*+-.^_`|~",
    )
}

pub(crate) fn header_name(field: &str, name: &str) -> Validity {
    token(field, name)?;
    require(
        !RESERVED_FIELDS.iter().any(|reserved| reserved.eq_ignore_ascii_case(name)),
        field,
        "must not be the host, a framing field or a hop-by-hop field, which the proxy handles itself",
    )
}

pub(crate) fn headers(field: &str, headers: &Labels) -> Validity {
    at_most(field, headers.iter().count(), MESH_LIST_MAX, "entries")?;
    for (index, (name, value)) in headers.iter().enumerate() {
        let is_repeated =
            headers.iter().take(index).any(|(other, _)| other.eq_ignore_ascii_case(name));
        nested(field, header_name(name, name))?;
        nested(
            field,
            require(!is_repeated, name, "appears twice; the case of a name does not matter"),
        )?;
        nested(field, header_value(name, value))?;
    }
    Ok(())
}

fn header_value(field: &str, value: &str) -> Validity {
    at_most(field, value.len(), TEXT_MAX_BYTES, "bytes")?;
    require(
        value.is_ascii() && value.trim_ascii() == value,
        field,
        "must be ASCII text without spaces at its ends",
    )
}

/// A path that may have a query.
pub(crate) fn target(field: &str, target: &str) -> Validity {
    at_most(field, target.len(), TEXT_MAX_BYTES, "bytes")?;
    require(target.starts_with('/'), field, "must start with /")?;
    let is_allowed =
        |byte: u8| byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=:@/?%".contains(&byte);
    require(
        target.bytes().all(is_allowed),
        field,
        "has a character that is not allowed in a URL; percent-encode it",
    )?;
    let is_escape = |rest: &str| {
        rest.get(..2).is_some_and(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()))
    };
    require(
        target.split('%').skip(1).all(is_escape),
        field,
        "must have two hexadecimal digits after each %",
    )
}

/// A path in normal form.
pub(crate) fn path(field: &str, path: &str) -> Validity {
    target(field, path)?;
    require(!path.contains('?'), field, "must not have a query")?;
    require(
        !path.contains("//") && !path.split('/').any(|segment| matches!(segment, "." | "..")),
        field,
        "must not have an empty segment, . or ..",
    )
}

/// A host name or an IPv4 address, with an optional port.
pub(crate) fn host(field: &str, authority: &str) -> Validity {
    at_most(field, authority.len(), HOST_MAX_BYTES, "bytes")?;
    let (host, port) = authority.split_once(':').unwrap_or((authority, "80"));
    let is_port = !port.starts_with(['+', '0']) && port.parse::<u16>().is_ok();
    require(
        is_port && host.split('.').all(|label| label.parse::<Name>().is_ok()),
        field,
        "must be a host name in lower case, with an optional :PORT",
    )
}

pub(crate) fn query(field: &str, parameters: &Labels) -> Validity {
    at_most(field, parameters.iter().count(), MESH_LIST_MAX, "entries")?;
    for (name, value) in parameters.iter() {
        nested(field, parameter_name(name, name))?;
        nested(field, at_most(name, value.len(), TEXT_MAX_BYTES, "bytes"))?;
    }
    Ok(())
}

fn parameter_name(field: &str, name: &str) -> Validity {
    at_most(field, name.len(), TOKEN_MAX_BYTES, "bytes")?;
    let is_allowed = |byte: u8| byte.is_ascii_graphic() && !b"&=#".contains(&byte);
    require(
        !name.is_empty() && name.bytes().all(is_allowed),
        field,
        "must be a name of ASCII characters other than space, &, = and #",
    )
}

pub(crate) fn request_key(field: &str, key: &RequestKey) -> Validity {
    let validity = match key {
        RequestKey::Client | RequestKey::Random | RequestKey::Path => Ok(()),
        RequestKey::Header(name) => header_name("header", name),
        RequestKey::Cookie(name) => token("cookie", name),
        RequestKey::Query(name) => parameter_name("query", name),
    };
    nested(field, validity)
}

pub(crate) fn metadata(labels: &Labels) -> Validity {
    at_most(
        "metadata",
        labels.as_lines().len(),
        MESH_METADATA_MAX_BYTES,
        "bytes as KEY=VALUE lines",
    )?;
    at_most("metadata", labels.iter().count(), MESH_LIST_MAX, "entries")
}
