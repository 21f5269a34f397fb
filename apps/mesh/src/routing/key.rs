//! What identifies the destination and the user of a request.

use alloc::borrow::Cow;
use core::net::{IpAddr, SocketAddr};

use base::limits::MESH_NAME_MAX_BYTES;
use proxy::RequestHead;
use xxhash_rust::xxh64::xxh64;

use super::matching::query_value;
use crate::config::RequestKey;

const DOMAIN: &str = ".mesh";

/// The name that an authority such as `Orders.mesh.:80` stands for: in lower case, and without the port, a
/// trailing dot and `.mesh`. `None` if that is not a single label.
pub fn host_name(authority: &str) -> Option<Cow<'_, str>> {
    let is_label = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'-';
    let (label, rest) = authority.split_at(authority.bytes().take_while(is_label).count());
    let rest = match rest.split_at_checked(DOMAIN.len()) {
        Some((domain, rest)) if domain.eq_ignore_ascii_case(DOMAIN) => rest,
        _ => rest,
    };
    let ends_well = match rest.strip_prefix('.').unwrap_or(rest).as_bytes() {
        [] => true,
        [b':', port @ ..] => port.iter().all(u8::is_ascii_digit),
        _ => false,
    };
    if !ends_well || !(1..=MESH_NAME_MAX_BYTES).contains(&label.len()) {
        None
    } else if label.bytes().any(|byte| byte.is_ascii_uppercase()) {
        Some(Cow::Owned(label.to_ascii_lowercase()))
    } else {
        Some(Cow::Borrowed(label))
    }
}

/// The XXH64 hash of a request's key, which is the same on all nodes. `None` if the key is random, absent or
/// empty. A TCP connection has no head.
pub fn hash_key(key: &RequestKey, head: Option<&RequestHead>, client: SocketAddr) -> Option<u64> {
    let value = match key {
        RequestKey::Random => return None,
        RequestKey::Client => {
            return Some(match client.ip().to_canonical() {
                IpAddr::V4(ip) => xxh64(&ip.octets(), 0),
                IpAddr::V6(ip) => xxh64(&ip.octets(), 0),
            });
        }
        RequestKey::Path => head?.path().as_bytes(),
        RequestKey::Header(name) if name.eq_ignore_ascii_case("host") => head?.authority.as_bytes(),
        RequestKey::Header(name) => head?.fields.get(name)?,
        RequestKey::Cookie(name) => cookie(head?, name)?,
        RequestKey::Query(name) => query_value(head?, name)?.as_bytes(),
    };
    (!value.is_empty()).then(|| xxh64(value, 0))
}

fn cookie<'a>(head: &'a RequestHead, name: &str) -> Option<&'a [u8]> {
    // HTTP/2 clients send a field for each cookie.
    let lines = head.fields.iter().filter(|(field, _)| *field == "cookie");
    lines
        .flat_map(|(_, line)| line.split(|byte| *byte == b';'))
        .find_map(|pair| pair.trim_ascii().strip_prefix(name.as_bytes())?.strip_prefix(b"="))
}
