//! The fields that tell an instance which way a request has come.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::IpAddr;

use base::limits::PROXY_HOPS_MAX;
use http1::text::{Digits, members, parse_decimal, split_at_byte};
use http1::{Request, Version};

use crate::{Failure, Fields, LocalResponse, RequestHead};

/// How the pseudonyms of all nodes begin.
const PSEUDONYM_PREFIX: &[u8] = b"coterie";

/// Adds this hop to `Forwarded`, `X-Forwarded-For` and `Via`. `X-Forwarded-Proto` and `X-Forwarded-Host`
/// describe the first hop, which may have ended TLS, so they are only added if missing. `scratch` is
/// overwritten.
///
/// # Errors
/// [`Failure::Loop`] if the request has passed through too many nodes.
pub(crate) fn add_hop(
    request: &mut Request,
    client: IpAddr,
    scheme: &str,
    pseudonym: &str,
    scratch: &mut Vec<u8>,
) -> Result<(), Failure> {
    let fields = &mut request.head.fields;
    let is_node = |hop: &&[u8]| {
        split_at_byte(hop, b' ').is_some_and(|(_, by)| by.starts_with(PSEUDONYM_PREFIX))
    };
    scratch.clear();
    for value in fields.all("x-forwarded-for").filter(|value| !value.is_empty()) {
        scratch.extend_from_slice(value);
        scratch.extend_from_slice(b", ");
    }
    if fields.get("via").is_some()
        && fields.all("via").flat_map(members).filter(is_node).count() >= PROXY_HOPS_MAX
    {
        return Err(Failure::Loop);
    }
    // Many servers read only one line of `X-Forwarded-For`, so its lines are joined.
    let earlier_bytes = scratch.len();
    if earlier_bytes > 0 {
        fields.remove("x-forwarded-for");
    }
    write_address(client, scratch);
    fields.add_lowercase(b"x-forwarded-for", &[scratch]);
    let address = &scratch[earlier_bytes..];
    match client {
        IpAddr::V4(_) => {
            fields.add_lowercase(b"forwarded", &[b"for=", address, b";proto=", scheme.as_bytes()])
        }
        IpAddr::V6(_) => fields
            .add_lowercase(b"forwarded", &[b"for=\"[", address, b"]\";proto=", scheme.as_bytes()]),
    }
    if fields.get("x-forwarded-proto").is_none() {
        fields.add_lowercase(b"x-forwarded-proto", &[scheme.as_bytes()]);
    }
    if fields.get("x-forwarded-host").is_none() && !request.head.authority.is_empty() {
        fields.add_lowercase(b"x-forwarded-host", &[request.head.authority.as_bytes()]);
    }
    add_via(fields, request.version, pseudonym);
    Ok(())
}

/// Removes what a visitor claims about its way, so that instances can trust what [`add_hop`] says.
#[cold]
pub(crate) fn forget_hops(fields: &mut Fields) {
    // Some servers take an underscore for a dash.
    let is_claim = |name: &&str| {
        let name = name.replace('_', "-");
        name.starts_with("x-forwarded-") || ["forwarded", "x-real-ip"].contains(&name.as_str())
    };
    let claims = fields.iter().map(|(name, _)| name).filter(is_claim);
    for name in Vec::from_iter(claims.map(String::from)) {
        fields.remove(&name);
    }
}

/// Adds this hop to `Via`, in a message that has arrived in `version`.
pub(crate) fn add_via(fields: &mut Fields, version: Version, pseudonym: &str) {
    let version: &[u8] = match version {
        Version::Http10 => b"1.0 ",
        Version::Http11 => b"1.1 ",
        Version::Http2 => b"2 ",
    };
    fields.add_lowercase(b"via", &[version, pseudonym.as_bytes()]);
}

/// Counts `Max-Forwards` down, or returns the response if it is 0 (RFC 9110, section 7.6.2).
#[inline]
pub(crate) fn count_down(head: &mut RequestHead) -> Option<LocalResponse> {
    let (status, text) = match head.method.as_str() {
        "OPTIONS" => (200, ""),
        "TRACE" => (405, "The proxy does not echo requests: raise Max-Forwards."),
        _ => return None,
    };
    if let Some(left) = parse_decimal(head.fields.get("max-forwards")?)?.checked_sub(1) {
        head.fields.set("max-forwards", Digits::decimal(left).as_bytes());
        return None;
    }
    let mut fields = Fields::default();
    fields.add("allow", b"OPTIONS");
    Some(LocalResponse { status, fields, text: String::from(text), failure: None })
}

fn write_address(address: IpAddr, out: &mut Vec<u8>) {
    match address {
        IpAddr::V4(address) => {
            for octet in address.octets() {
                if octet >= 100 {
                    out.push(b'0' + octet / 100);
                }
                if octet >= 10 {
                    out.push(b'0' + octet / 10 % 10);
                }
                out.extend_from_slice(&[b'0' + octet % 10, b'.']);
            }
            out.pop();
        }
        IpAddr::V6(address) => out.extend_from_slice(address.to_string().as_bytes()),
    }
}
