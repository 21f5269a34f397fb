//! The rules for which services may call a service.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use base::limits::MESH_LIST_MAX;
use serde::{Deserialize, Serialize};

use crate::error::{Validity, require};
use crate::parse::list;

/// A pattern is the name of a service, or a prefix and `*`. Only `*` matches a caller without an identity.
/// The most specific pattern decides, and of two equal ones that in `deny`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Callers {
    /// Those that may call. If there are any, nobody else may.
    #[serde(deserialize_with = "list::<_, _, MESH_LIST_MAX>")]
    pub allow: Vec<String>,
    /// Those that may not.
    #[serde(deserialize_with = "list::<_, _, MESH_LIST_MAX>")]
    pub deny: Vec<String>,
}

/// What the rules say about a caller.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Admission<'a> {
    /// Whether it may call.
    pub is_allowed: bool,
    /// The pattern that decides, if one matches.
    pub pattern: Option<&'a str>,
}

impl Callers {
    /// Whether there are no rules.
    pub fn is_empty(&self) -> bool {
        self.allow.is_empty() && self.deny.is_empty()
    }

    /// Decides about a caller, which has a name if it has an identity.
    pub fn admit(&self, caller: Option<&str>) -> Admission<'_> {
        let name = caller.unwrap_or_default();
        let closeness = |pattern: &str| match pattern.strip_suffix('*') {
            Some(prefix) => name.starts_with(prefix).then_some(prefix.len()),
            None => (pattern == name).then_some(usize::MAX),
        };
        let rules =
            self.allow.iter().map(|it| (it, false)).chain(self.deny.iter().map(|it| (it, true)));
        match rules.filter_map(|(it, denies)| Some((closeness(it)?, denies, it.as_str()))).max() {
            Some((_, denies, pattern)) => Admission { is_allowed: !denies, pattern: Some(pattern) },
            None => Admission { is_allowed: self.allow.is_empty(), pattern: None },
        }
    }

    pub(crate) fn validate(&self) -> Validity {
        const RULE: &str = "must have names of services, or prefixes of them that end with *";
        let is_pattern = |it: &String| {
            let name = it
                .strip_suffix('*')
                .map_or_else(|| it.clone(), |prefix| alloc::format!("{prefix}a"));
            name.parse::<crate::Name>().is_ok()
        };
        require(self.allow.iter().all(is_pattern), "allow", RULE)?;
        require(self.deny.iter().all(is_pattern), "deny", RULE)
    }

    /// An estimate of its memory.
    pub fn memory_bytes(&self) -> usize {
        self.allow.iter().chain(&self.deny).map(|it| size_of::<String>() + it.len()).sum()
    }
}

impl fmt::Display for Admission<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.is_allowed, self.pattern) {
            (true, Some(pattern)) => write!(f, "allowed by '{pattern}' in callers.allow"),
            (false, Some(pattern)) => write!(f, "denied by '{pattern}' in callers.deny"),
            (true, None) => f.write_str("allowed, because no rule matches"),
            (false, None) => f.write_str("denied, because nothing in callers.allow matches"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn callers(allow: &str, deny: &str) -> Callers {
        let [allow, deny] =
            [allow, deny].map(|it| it.split_whitespace().map(String::from).collect());
        Callers { allow, deny }
    }

    #[test]
    fn the_most_specific_rule_wins_and_then_the_denial() {
        for (allow, deny, caller, is_allowed, pattern) in [
            ("", "", None, true, None),
            ("web", "", None, false, None),
            ("web", "", Some("webs"), false, None),
            ("*", "web", None, true, Some("*")),
            ("", "w*", None, true, None),
            ("web", "* web*", Some("web"), true, Some("web")),
            ("shop-*", "* shop-test*", Some("shop-test-1"), false, Some("shop-test*")),
            ("shop-*", "*", Some("shop-1"), true, Some("shop-*")),
            ("web", "web", Some("web"), false, Some("web")),
        ] {
            assert_eq!(
                callers(allow, deny).admit(caller),
                Admission { is_allowed, pattern },
                "{allow}; {deny}"
            );
        }
    }

    #[test]
    fn patterns_are_names_or_prefixes() {
        assert!(callers("a a-* *", "b*").validate().is_ok());
        for wrong in ["*a", "a**", "a/b", "-*", &"a".repeat(64)] {
            assert!(
                callers(wrong, "").validate().is_err() && callers("", wrong).validate().is_err(),
                "{wrong}"
            );
        }
    }
}
