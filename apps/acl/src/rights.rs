//! What a user may do.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use base::codec::{choice, record};

use crate::{Area, Categories, Permission, Rule};

/// A name, or all names with a prefix. Unlike with globs, it is easy to tell whether one includes another.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pattern {
    text: String,
    is_prefix: bool,
}

record!(Pattern { text, is_prefix });

impl Pattern {
    /// The pattern `*`.
    pub const ALL: Pattern = Pattern { text: String::new(), is_prefix: true };

    /// Parses `NAME` or `PREFIX*`; `None` for other globs, and for spaces and control characters.
    pub fn parse(word: &str) -> Option<Pattern> {
        let text = word.strip_suffix('*').unwrap_or(word);
        let is_special = |it: char| "*?[\\ ".contains(it) || it.is_control();
        (!word.is_empty() && !text.contains(is_special))
            .then(|| Pattern { text: text.into(), is_prefix: text.len() < word.len() })
    }

    /// Whether it includes this name.
    #[inline]
    pub fn matches(&self, name: &[u8]) -> bool {
        let text = self.text.as_bytes();
        if self.is_prefix { text.is_empty() || name.starts_with(text) } else { name == text }
    }

    fn covers(&self, other: &Pattern) -> bool {
        (self.is_prefix || !other.is_prefix) && self.matches(other.text.as_bytes())
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.text, if self.is_prefix { "*" } else { "" })
    }
}

/// What is done with a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Access {
    /// The reply depends on its value.
    Read,
    /// It is changed.
    Write,
    /// Both.
    Both,
}

choice!(Access { 1 => Read, 2 => Write, 3 => Both });

impl Access {
    /// Whether `is_allowed` holds for all that it consists of.
    fn is_within(self, is_allowed: impl Fn(Access) -> bool) -> bool {
        (self == Access::Write || is_allowed(Access::Read))
            && (self == Access::Read || is_allowed(Access::Write))
    }
}

/// What a rule allows or forbids.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Selector {
    /// Everything in a category.
    Category(Categories),
    /// A command with all its subcommands, or one of them as `command|subcommand`.
    Command(String),
}

choice!(Selector { 1 => Category(category), 2 => Command(name) });

impl Selector {
    fn matches(&self, permission: &Permission) -> bool {
        match self {
            Selector::Category(category) => category.intersects(permission.categories),
            Selector::Command(name) => permission
                .name
                .strip_prefix(name.as_str())
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('|')),
        }
    }
}

/// The rights of a user; by default, none.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Rights {
    pub(crate) keys: Vec<(Pattern, Access)>,
    pub(crate) channels: Vec<Pattern>,
    pub(crate) secrets: Vec<Pattern>,
    /// Whether each is allowed. The last one that matches decides.
    pub(crate) commands: Vec<(Selector, bool)>,
}

record!(Rights { keys, channels, secrets, commands });

impl Rights {
    /// Whether they include a command or a route.
    #[inline]
    pub fn allow(&self, permission: &Permission) -> bool {
        match self.commands.iter().rfind(|(selector, _)| selector.matches(permission)) {
            Some((_, is_allowed)) => *is_allowed,
            None => permission.categories == Permission::ANY.categories,
        }
    }

    /// Whether they include this use of a key.
    #[inline]
    pub fn allow_key(&self, key: &[u8], access: Access) -> bool {
        self.has_keys(access, |pattern| pattern.matches(key))
    }

    /// The same for every key with a prefix.
    pub fn allow_prefix(&self, prefix: &[u8], access: Access) -> bool {
        self.has_keys(access, |pattern| pattern.is_prefix && pattern.matches(prefix))
    }

    /// The same for every key.
    pub fn allow_all_keys(&self, access: Access) -> bool {
        self.has_keys(access, |pattern| *pattern == Pattern::ALL)
    }

    fn has_keys(&self, access: Access, is_enough: impl Fn(&Pattern) -> bool) -> bool {
        access.is_within(|part| {
            let includes = |own: &Access| *own == part || *own == Access::Both;
            self.keys.iter().any(|(pattern, own)| includes(own) && is_enough(pattern))
        })
    }

    /// Whether they include a channel, or all channels that match a glob. Patterns have no special
    /// characters, so a glob that begins with one matches only what that includes.
    pub fn allow_channel(&self, name: &[u8]) -> bool {
        self.channels.iter().any(|pattern| pattern.matches(name))
    }

    /// Whether they include giving a secret to a container.
    pub fn allow_secret(&self, name: &str) -> bool {
        self.allow(&const { Area::Security.change() })
            || self.secrets.iter().any(|pattern| pattern.matches(name.as_bytes()))
    }

    /// Whether they include every use of a key that `other` does.
    pub fn cover_keys(&self, other: &Rights) -> bool {
        other.keys.iter().all(|(theirs, access)| self.has_keys(*access, |own| own.covers(theirs)))
    }

    /// Whether they evidently include all that `before` does.
    pub(crate) fn extend(&self, before: &Rights) -> bool {
        let cover = |own: &[Pattern], theirs: &[Pattern]| {
            theirs.iter().all(|theirs| own.iter().any(|own| own.covers(theirs)))
        };
        let added = self.commands.strip_prefix(&before.commands[..]);
        self.cover_keys(before)
            && cover(&self.channels, &before.channels)
            && cover(&self.secrets, &before.secrets)
            && added.is_some_and(|added| added.iter().all(|(_, is_allowed)| *is_allowed))
    }

    pub(crate) fn set_commands(&mut self, selector: &Selector, is_allowed: bool) {
        let is_all = *selector == Selector::Category(Categories::ALL);
        self.commands.retain(|(other, _)| !is_all && other != selector);
        if is_allowed || !is_all {
            self.commands.push((selector.clone(), is_allowed));
        }
    }

    /// The rules that lead to them.
    pub fn rules(&self) -> Vec<Rule> {
        let mut rules = Vec::new();
        rules.extend(self.keys.iter().map(|(keys, access)| Rule::Keys(keys.clone(), *access)));
        rules.extend(self.channels.iter().cloned().map(Rule::Channels));
        rules.extend(self.secrets.iter().cloned().map(Rule::Secrets));
        let all = Selector::Category(Categories::ALL);
        if self.commands.first().is_none_or(|(first, _)| *first != all) {
            rules.push(Rule::Commands(all, false));
        }
        rules.extend(self.commands.iter().map(|(it, allows)| Rule::Commands(it.clone(), *allows)));
        rules
    }
}
