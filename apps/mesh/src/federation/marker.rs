//! The field that marks a request as spilled over from another region.
//!
//! Such a request has the name of its service as its host. The field keeps the host that the instance is to
//! see, which differs after a rewrite, or if a rule has chosen the service.

use proxy::{Fields, RequestHead};

use crate::config::Name;

const FIELD: &str = "coterie-spilled";

/// A domain name and a port are no longer than this.
const AUTHORITY_MAX_BYTES: usize = 260;

/// Addresses a request to a service of another region.
pub(crate) fn mark(head: &mut RequestHead, service: &Name) {
    let authority = core::mem::replace(&mut head.authority, service.as_str().into());
    let value = Some(authority.as_bytes()).filter(|it| Fields::is_value(it));
    head.fields.set(FIELD, value.unwrap_or_default());
}

/// Whether a request says that it has spilled over.
pub(crate) fn is_marked(head: &RequestHead) -> bool {
    head.fields.get(FIELD).is_some()
}

/// Undoes [`mark`]. The field can have any value.
pub(crate) fn unmark(head: &mut RequestHead) {
    let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b"-._~:[]".contains(byte);
    let is_authority =
        |it: &&[u8]| (1..=AUTHORITY_MAX_BYTES).contains(&it.len()) && it.iter().all(is_allowed);
    if let Some(authority) = head.fields.get(FIELD).filter(is_authority) {
        head.authority = authority.iter().copied().map(char::from).collect();
    }
    head.fields.remove(FIELD);
}
