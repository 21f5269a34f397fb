//! The words of `ACL SETUSER`.

use alloc::string::String;
use core::fmt;

use base::codec::choice;
use crypto::Digest;
use hex::FromHex;

use crate::{Access, Categories, Credential, DATABASES, Pattern, Selector};

/// A change to a user. A rule holds the hash of a password, never the password.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Rule {
    /// `on` or `off`.
    Enable(bool),
    /// `>PASSWORD`, `#HASH`, `nopass`, `token` or `cert=HASH`.
    Add(Credential),
    /// `<PASSWORD`, `!HASH`, `notoken` or `nocert=HASH`.
    Remove(Credential),
    /// `~PATTERN`, `%R~PATTERN` or `%W~PATTERN`.
    Keys {
        /// The keys that the user may use.
        pattern: Pattern,
        /// What the user may do with the keys.
        access: Access,
    },
    /// `&PATTERN`.
    Channels(Pattern),
    /// `secret=PATTERN`.
    Secrets(Pattern),
    /// `+` or `-`, and a command or `@CATEGORY`.
    Commands {
        /// The commands that the rule is about.
        selector: Selector,
        /// Whether the rule allows the commands (`+`) or forbids them (`-`).
        is_allowed: bool,
    },
    /// `resetpass`, which removes all credentials.
    ResetCredentials,
    /// `resetkeys`.
    ResetKeys,
    /// `resetchannels`.
    ResetChannels,
    /// `resetsecrets`.
    ResetSecrets,
    /// `reset`, which turns the user off, and removes all credentials and rights.
    Reset,
    /// `db=NUMBER`, which confines the user to a database.
    Database(u8),
    /// `alldbs`, which ends the confinement.
    AllDatabases,
}

choice!(Rule {
    1 => Enable(is_enabled),
    2 => Add(credential),
    3 => Remove(credential),
    4 => Keys { pattern, access },
    5 => Channels(pattern),
    6 => Secrets(pattern),
    7 => Commands { selector, is_allowed },
    8 => ResetCredentials,
    9 => ResetKeys,
    10 => ResetChannels,
    11 => ResetSecrets,
    12 => Reset,
    13 => Database(number) if number < DATABASES,
    14 => AllDatabases,
});

/// Why a word is no rule. The first two texts are those of Redis.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RuleError {
    /// The word is of no known kind.
    #[error("Syntax error")]
    Syntax,
    /// The word names a command or a category that does not exist.
    #[error("Unknown command or category name in ACL")]
    Unknown,
    /// The hash in the word is malformed.
    #[error("a hash is SHA-256, in 64 hexadecimal digits")]
    Hash,
    /// The pattern in the word is not supported.
    #[error("a pattern is a name, or a prefix and *, without other wildcards or spaces")]
    Pattern,
    /// The word is a selector of Redis 7.
    #[error("selectors in parentheses are not supported: add a second user")]
    Selector,
    /// The word names no database, or several.
    #[error("a user can be confined to one database, from 0 to 15")]
    Database,
}

impl Rule {
    /// Parses a word. `is_command` tells whether there is a command with a name.
    ///
    /// # Errors
    /// If the word is not a valid rule.
    pub fn parse(word: &[u8], is_command: &dyn Fn(&str) -> bool) -> Result<Rule, RuleError> {
        let word = match word {
            [b'>', password @ ..] => return Ok(Rule::Add(Credential::password(password))),
            [b'<', password @ ..] => return Ok(Rule::Remove(Credential::password(password))),
            _ => str::from_utf8(word).map_err(|_| RuleError::Syntax)?,
        };
        if let Some(rule) = Rule::named(&word.to_ascii_lowercase()) {
            return Ok(rule);
        }
        // The kind of a rule is one character, or else ends with `~` or `=`.
        let end = match word.bytes().next() {
            Some(b'%') => word.find('~'),
            Some(b'a'..=b'z' | b'A'..=b'Z') => word.find('='),
            first => first.filter(u8::is_ascii).map(|_| 0),
        };
        let (kind, rest) = word.split_at(end.ok_or(RuleError::Syntax)? + 1);
        let pattern = || Pattern::parse(rest).ok_or(RuleError::Pattern);
        let hash = || FromHex::from_hex(rest).map(Digest).map_err(|_| RuleError::Hash);
        Ok(match kind.to_ascii_lowercase().as_str() {
            "#" => Rule::Add(Credential::Password(hash()?)),
            "!" => Rule::Remove(Credential::Password(hash()?)),
            "cert=" => Rule::Add(Credential::Certificate(hash()?)),
            "nocert=" => Rule::Remove(Credential::Certificate(hash()?)),
            "~" | "%rw~" | "%wr~" => Rule::Keys { pattern: pattern()?, access: Access::Both },
            "%r~" => Rule::Keys { pattern: pattern()?, access: Access::Read },
            "%w~" => Rule::Keys { pattern: pattern()?, access: Access::Write },
            "&" => Rule::Channels(pattern()?),
            "secret=" => Rule::Secrets(pattern()?),
            "db=" => {
                let number = rest.parse().ok().filter(|number| *number < DATABASES);
                Rule::Database(number.ok_or(RuleError::Database)?)
            }
            "+" | "-" => {
                Rule::Commands { selector: selector(rest, is_command)?, is_allowed: kind == "+" }
            }
            "(" => return Err(RuleError::Selector),
            _ => return Err(RuleError::Syntax),
        })
    }

    fn named(word: &str) -> Option<Rule> {
        Some(match word {
            "on" | "off" => Rule::Enable(word == "on"),
            "nopass" => Rule::Add(Credential::Nothing),
            "token" => Rule::Add(Credential::Token),
            "notoken" => Rule::Remove(Credential::Token),
            "allkeys" => Rule::Keys { pattern: Pattern::ALL, access: Access::Both },
            "allchannels" => Rule::Channels(Pattern::ALL),
            "allcommands" | "nocommands" => Rule::Commands {
                selector: Selector::Category(Categories::ALL),
                is_allowed: word == "allcommands",
            },
            "alldbs" => Rule::AllDatabases,
            "resetpass" => Rule::ResetCredentials,
            "resetkeys" => Rule::ResetKeys,
            "resetchannels" => Rule::ResetChannels,
            "resetsecrets" => Rule::ResetSecrets,
            "reset" => Rule::Reset,
            _ => return None,
        })
    }
}

fn selector(name: &str, is_command: &dyn Fn(&str) -> bool) -> Result<Selector, RuleError> {
    let name: String = name.to_ascii_lowercase();
    let is_plain = |it: char| it.is_ascii_lowercase() || "|.-_".contains(it);
    let found = match name.strip_prefix('@') {
        Some(category) => Categories::named(category).map(Selector::Category),
        None => {
            let command = name.split('|').next().unwrap_or_default();
            (is_command(command) && name.chars().all(is_plain)).then_some(Selector::Command(name))
        }
    };
    found.ok_or(RuleError::Unknown)
}

/// Writes the word that [`Rule::parse`] reads.
impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = |is_allowed: &bool| if *is_allowed { '+' } else { '-' };
        match self {
            Rule::Enable(is_enabled) => f.write_str(if *is_enabled { "on" } else { "off" }),
            Rule::Add(Credential::Nothing) => f.write_str("nopass"),
            Rule::Add(Credential::Token) => f.write_str("token"),
            Rule::Add(Credential::Password(hash)) => write!(f, "#{hash}"),
            Rule::Add(Credential::Certificate(hash)) => write!(f, "cert={hash}"),
            Rule::Remove(Credential::Token) => f.write_str("notoken"),
            Rule::Remove(Credential::Password(hash)) => write!(f, "!{hash}"),
            Rule::Remove(Credential::Certificate(hash)) => write!(f, "nocert={hash}"),
            Rule::Keys { pattern, access: Access::Both } => write!(f, "~{pattern}"),
            Rule::Keys { pattern, access: Access::Read } => write!(f, "%R~{pattern}"),
            Rule::Keys { pattern, access: Access::Write } => write!(f, "%W~{pattern}"),
            Rule::Channels(pattern) => write!(f, "&{pattern}"),
            Rule::Secrets(pattern) => write!(f, "secret={pattern}"),
            Rule::Commands { selector: Selector::Command(name), is_allowed } => {
                write!(f, "{}{name}", sign(is_allowed))
            }
            Rule::Commands { selector: Selector::Category(category), is_allowed } => {
                write!(f, "{}@{}", sign(is_allowed), category.names().next().unwrap_or_default())
            }
            Rule::ResetCredentials | Rule::Remove(Credential::Nothing) => f.write_str("resetpass"),
            Rule::ResetKeys => f.write_str("resetkeys"),
            Rule::ResetChannels => f.write_str("resetchannels"),
            Rule::ResetSecrets => f.write_str("resetsecrets"),
            Rule::Reset => f.write_str("reset"),
            Rule::Database(number) => write!(f, "db={number}"),
            Rule::AllDatabases => f.write_str("alldbs"),
        }
    }
}
