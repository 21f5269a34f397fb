//! The `baggage` header: members of the form `key=value;property;property=value`.

use alloc::string::String;

use base::limits::{BAGGAGE_MAX_BYTES, BAGGAGE_MEMBERS_MAX};

use super::trim;

/// A valid list within [`BAGGAGE_MEMBERS_MAX`] and [`BAGGAGE_MAX_BYTES`]. It is only passed on, so values
/// stay percent-encoded, and keys may repeat.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Baggage {
    list: String,
    members: usize,
}

impl Baggage {
    /// Appends a member; returns false if it is malformed or does not fit.
    pub(super) fn push(&mut self, member: &[u8]) -> bool {
        let separator = if self.list.is_empty() { "" } else { "," };
        // All whitespace in a valid member is optional.
        let compact = member.iter().filter(|byte| byte.is_ascii_graphic());
        let length = self.list.len() + separator.len() + compact.clone().count();
        if self.members == BAGGAGE_MEMBERS_MAX || length > BAGGAGE_MAX_BYTES || !is_member(member) {
            return false;
        }
        self.list.push_str(separator);
        self.list.extend(compact.map(|byte| char::from(*byte)));
        self.members += 1;
        true
    }

    /// The list, without optional whitespace.
    pub fn as_str(&self) -> &str {
        &self.list
    }
}

fn is_member(member: &[u8]) -> bool {
    member.split(|byte| *byte == b';').enumerate().all(|(position, part)| {
        let is_property = position > 0;
        let mut halves = part.splitn(2, |byte| *byte == b'=').map(trim);
        halves.next().is_some_and(is_token) && halves.next().map_or(is_property, is_value)
    })
}

/// RFC 9110, section 5.6.2.
fn is_token(key: &[u8]) -> bool {
    let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(byte);
    !key.is_empty() && key.iter().all(is_allowed)
}

fn is_value(value: &[u8]) -> bool {
    value.iter().all(|byte| byte.is_ascii_graphic() && !b"\"\\".contains(byte))
}
