//! The field that marks a request as spilled over from another region.
//!
//! Such a request has the name of its service as its host. The field has the token of the region, a space,
//! and the host that the instance is to see, which differs after a rewrite or if a rule chose the service.

use alloc::format;
use alloc::string::String;

use proxy::{Fields, RequestHead};

use super::Token;
use crate::config::Name;

const FIELD: &str = "coterie-spilled";

/// A domain name and a port are no longer than this.
const AUTHORITY_MAX_BYTES: usize = 260;

/// What the field says. Any client can have set it.
pub(crate) struct Marker {
    pub token: Option<Token>,
    authority: Option<String>,
}

impl Marker {
    /// Addresses a request to a service of another region.
    pub fn put(head: &mut RequestHead, service: &Name, token: Option<Token>) {
        let authority = core::mem::replace(&mut head.authority, service.as_str().into());
        let authority = if Fields::is_value(authority.as_bytes()) { &authority } else { "" };
        let value = format!("{:032x} {authority}", token.map_or(0, Token::reveal));
        head.fields.set(FIELD, value.trim_end().as_bytes());
    }

    /// Removes the field, if there is one.
    pub fn take(head: &mut RequestHead) -> Option<Marker> {
        let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b"-._~:[]".contains(byte);
        let is_authority =
            |it: &&[u8]| (1..=AUTHORITY_MAX_BYTES).contains(&it.len()) && it.iter().all(is_allowed);
        let mut words = head.fields.get(FIELD)?.splitn(2, |byte| *byte == b' ');
        let token = words.next().and_then(Token::parse);
        let authority = words.next().filter(is_authority);
        let authority = authority.map(|it| it.iter().copied().map(char::from).collect());
        head.fields.remove(FIELD);
        Some(Marker { token, authority })
    }

    /// Gives a request the host that it had before it was marked.
    pub fn restore_host(self, head: &mut RequestHead) {
        if let Some(authority) = self.authority {
            head.authority = authority;
        }
    }
}
