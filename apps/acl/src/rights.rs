//! What a user may do.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use base::codec::{Codec, Decoded, Reader, Writer, choice, ensure, record};

use crate::{Area, Categories, DATABASES, Permission, Rule};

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

    /// Whether the pattern includes this name.
    #[inline]
    pub fn matches(&self, name: &[u8]) -> bool {
        let text = self.text.as_bytes();
        if self.is_prefix { text.is_empty() || name.starts_with(text) } else { name == text }
    }

    /// Whether the pattern includes every name that `other` includes.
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
    /// The reply depends on the key's value.
    Read,
    /// The key is changed.
    Write,
    /// The key is read and changed.
    Both,
}

choice!(Access { 1 => Read, 2 => Write, 3 => Both });

impl Access {
    /// Whether `is_allowed` holds for each of reading and writing that this access includes.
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

/// The right to use some keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct KeyRight {
    pub(crate) pattern: Pattern,
    pub(crate) access: Access,
}

record!(KeyRight { pattern, access });

/// Allows or forbids some commands and routes.
#[derive(Clone, PartialEq, Eq, Debug)]
struct CommandRight {
    selector: Selector,
    is_allowed: bool,
}

/// How a [`CommandRight`] or the database is encoded. They share a list, so that the rights of a user who is
/// not confined have the encoding of release 0.3.0.
enum StoredRight {
    Category(Categories, bool),
    Command(String, bool),
    Database(u8),
}

choice!(StoredRight {
    1 => Category(category, is_allowed),
    2 => Command(name, is_allowed),
    3 => Database(number),
});

/// The rights of a user; by default, none.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Rights {
    pub(crate) keys: Vec<KeyRight>,
    pub(crate) channels: Vec<Pattern>,
    pub(crate) secrets: Vec<Pattern>,
    /// The last entry that matches a permission decides. Invariant: no selector occurs twice, and `@all` is
    /// either absent, or first and allowed.
    commands: Vec<CommandRight>,
    /// The only database that the user may use, if there is such a limit.
    pub(crate) database: Option<u8>,
}

impl Codec for Rights {
    fn write(&self, writer: &mut Writer<'_>) {
        self.keys.write(writer);
        self.channels.write(writer);
        self.secrets.write(writer);
        let commands = self.commands.iter().map(|right| match &right.selector {
            Selector::Category(category) => StoredRight::Category(*category, right.is_allowed),
            Selector::Command(name) => StoredRight::Command(name.clone(), right.is_allowed),
        });
        Vec::from_iter(commands.chain(self.database.map(StoredRight::Database))).write(writer);
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Rights> {
        let mut rights = Rights {
            keys: Codec::read(reader)?,
            channels: Codec::read(reader)?,
            secrets: Codec::read(reader)?,
            ..Rights::default()
        };
        for stored in Vec::<StoredRight>::read(reader)? {
            ensure(rights.database.is_none())?;
            let (selector, is_allowed) = match stored {
                StoredRight::Category(it, is_allowed) => (Selector::Category(it), is_allowed),
                StoredRight::Command(name, is_allowed) => (Selector::Command(name), is_allowed),
                StoredRight::Database(number) => {
                    ensure(number < DATABASES)?;
                    rights.database = Some(number);
                    continue;
                }
            };
            rights.commands.push(CommandRight { selector, is_allowed });
        }
        Ok(rights)
    }
}

impl Rights {
    /// Whether the user may use this database. The rights to keys apply within each database that it may use.
    #[inline]
    pub fn may_use_database(&self, number: u8) -> bool {
        self.database.is_none_or(|own| own == number)
    }

    /// The database to which the user is confined, if any.
    pub fn database(&self) -> Option<u8> {
        self.database
    }

    /// Whether the rights include a command or a route. No rule gives `FLUSHALL` to a confined user.
    #[inline]
    pub fn allow(&self, permission: &Permission) -> bool {
        if self.database.is_some() && permission.name == "flushall" {
            return false;
        }
        match self.commands.iter().rfind(|right| right.selector.matches(permission)) {
            Some(right) => right.is_allowed,
            None => permission.categories == Permission::ANY.categories,
        }
    }

    /// Whether the rights include this use of a key.
    #[inline]
    pub fn allow_key(&self, key: &[u8], access: Access) -> bool {
        self.has_keys(access, |pattern| pattern.matches(key))
    }

    /// Whether the rights include this use of every key that begins with `prefix`.
    pub fn allow_prefix(&self, prefix: &[u8], access: Access) -> bool {
        self.has_keys(access, |pattern| pattern.is_prefix && pattern.matches(prefix))
    }

    /// Whether the rights include this use of every key.
    pub fn allow_all_keys(&self, access: Access) -> bool {
        self.has_keys(access, |pattern| *pattern == Pattern::ALL)
    }

    fn has_keys(&self, access: Access, is_enough: impl Fn(&Pattern) -> bool) -> bool {
        access.is_within(|part| {
            let includes = |own: &Access| *own == part || *own == Access::Both;
            self.keys.iter().any(|right| includes(&right.access) && is_enough(&right.pattern))
        })
    }

    /// Whether the rights include a channel, or all channels that match a glob. Patterns have no special
    /// characters, so a glob that begins with one matches only names that the pattern includes.
    pub fn allow_channel(&self, name: &[u8]) -> bool {
        self.channels.iter().any(|pattern| pattern.matches(name))
    }

    /// Whether the rights include giving a secret to a container.
    pub fn allow_secret(&self, name: &str) -> bool {
        self.allow(&const { Area::Security.change() })
            || self.secrets.iter().any(|pattern| pattern.matches(name.as_bytes()))
    }

    /// Whether the rights include every use of a key in database 0 that `other` includes.
    pub fn cover_keys(&self, other: &Rights) -> bool {
        let has_none = other.keys.is_empty() || !other.may_use_database(0);
        has_none || self.may_use_database(0) && self.cover_patterns(other)
    }

    fn cover_patterns(&self, other: &Rights) -> bool {
        other
            .keys
            .iter()
            .all(|theirs| self.has_keys(theirs.access, |own| own.covers(&theirs.pattern)))
    }

    /// Whether the rights include everything that `before` includes. In case of doubt, the answer is no.
    pub(crate) fn include(&self, before: &Rights) -> bool {
        let cover = |own: &[Pattern], theirs: &[Pattern]| {
            theirs.iter().all(|theirs| own.iter().any(|own| own.covers(theirs)))
        };
        let added = self.commands.strip_prefix(&before.commands[..]);
        self.cover_patterns(before)
            && (self.database.is_none() || self.database == before.database)
            && cover(&self.channels, &before.channels)
            && cover(&self.secrets, &before.secrets)
            && added.is_some_and(|added| added.iter().all(|right| right.is_allowed))
    }

    pub(crate) fn set_commands(&mut self, selector: &Selector, is_allowed: bool) {
        let is_all = *selector == Selector::Category(Categories::ALL);
        self.commands.retain(|other| !is_all && other.selector != *selector);
        if is_allowed || !is_all {
            self.commands.push(CommandRight { selector: selector.clone(), is_allowed });
        }
    }

    /// The rules that give these rights to a user who has none.
    pub fn rules(&self) -> Vec<Rule> {
        let mut rules = Vec::new();
        for KeyRight { pattern, access } in self.keys.iter().cloned() {
            rules.push(Rule::Keys { pattern, access });
        }
        rules.extend(self.channels.iter().cloned().map(Rule::Channels));
        rules.extend(self.secrets.iter().cloned().map(Rule::Secrets));
        rules.extend(self.database.map(Rule::Database));
        let all = Selector::Category(Categories::ALL);
        if self.commands.first().is_none_or(|first| first.selector != all) {
            rules.push(Rule::Commands { selector: all, is_allowed: false });
        }
        for CommandRight { selector, is_allowed } in self.commands.iter().cloned() {
            rules.push(Rule::Commands { selector, is_allowed });
        }
        rules
    }
}
