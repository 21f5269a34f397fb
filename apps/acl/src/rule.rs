//! The words of `ACL SETUSER`.

use alloc::string::String;
use core::fmt;

use base::codec::choice;
use crypto::Digest;
use hex::FromHex;

use crate::{Access, Categories, Credential, Pattern, Selector};

/// A change to a user. It has the hash of a password, never the password.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Rule {
    /// `on` or `off`.
    Enable(bool),
    /// `>PASSWORD`, `#HASH`, `nopass`, `token` or `cert=HASH`.
    Add(Credential),
    /// `<PASSWORD`, `!HASH`, `notoken` or `nocert=HASH`.
    Remove(Credential),
    /// `~PATTERN`, `%R~PATTERN` or `%W~PATTERN`.
    Keys(Pattern, Access),
    /// `&PATTERN`.
    Channels(Pattern),
    /// `secret=PATTERN`.
    Secrets(Pattern),
    /// `+` or `-`, and a command or `@CATEGORY`.
    Commands(Selector, bool),
    /// `resetpass`, which removes all credentials.
    ResetCredentials,
    /// `resetkeys`.
    ResetKeys,
    /// `resetchannels`.
    ResetChannels,
    /// `resetsecrets`.
    ResetSecrets,
    /// `reset`: all of these, `off` and `-@all`.
    Reset,
}

choice!(Rule {
    1 => Enable(is_enabled),
    2 => Add(credential),
    3 => Remove(credential),
    4 => Keys(pattern, access),
    5 => Channels(pattern),
    6 => Secrets(pattern),
    7 => Commands(selector, is_allowed),
    8 => ResetCredentials,
    9 => ResetKeys,
    10 => ResetChannels,
    11 => ResetSecrets,
    12 => Reset,
});

/// Why a word is no rule. The first two texts are those of Redis.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RuleError {
    /// It is of no known kind.
    #[error("Syntax error")]
    Syntax,
    /// It names something that does not exist.
    #[error("Unknown command or category name in ACL")]
    Unknown,
    /// Its hash is malformed.
    #[error("a hash is SHA-256, in 64 hexadecimal digits")]
    Hash,
    /// Its pattern is not supported.
    #[error("a pattern is a name, or a prefix and *, without other wildcards or spaces")]
    Pattern,
    /// It is a selector of Redis 7.
    #[error("selectors in parentheses are not supported: add a second user")]
    Selector,
}

impl Rule {
    /// Parses a word. `is_command` tells whether there is a command with a name.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn parse(word: &[u8], is_command: &dyn Fn(&str) -> bool) -> Result<Rule, RuleError> {
        let word = match word {
            [b'>', password @ ..] => return Ok(Rule::Add(Credential::password(password))),
            [b'<', password @ ..] => return Ok(Rule::Remove(Credential::password(password))),
            _ => str::from_utf8(word).map_err(|_| RuleError::Syntax)?,
        };
        if let Some(rule) = Rule::named(&word.to_ascii_lowercase()) {
            return Ok(rule);
        }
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
            "~" | "%rw~" | "%wr~" => Rule::Keys(pattern()?, Access::Both),
            "%r~" => Rule::Keys(pattern()?, Access::Read),
            "%w~" => Rule::Keys(pattern()?, Access::Write),
            "&" => Rule::Channels(pattern()?),
            "secret=" => Rule::Secrets(pattern()?),
            "+" | "-" => Rule::Commands(selector(rest, is_command)?, kind == "+"),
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
            "allkeys" => Rule::Keys(Pattern::ALL, Access::Both),
            "allchannels" => Rule::Channels(Pattern::ALL),
            "allcommands" | "nocommands" => {
                Rule::Commands(Selector::Category(Categories::ALL), word == "allcommands")
            }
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

/// As [`Rule::parse`] reads it.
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
            Rule::Keys(pattern, Access::Both) => write!(f, "~{pattern}"),
            Rule::Keys(pattern, Access::Read) => write!(f, "%R~{pattern}"),
            Rule::Keys(pattern, Access::Write) => write!(f, "%W~{pattern}"),
            Rule::Channels(pattern) => write!(f, "&{pattern}"),
            Rule::Secrets(pattern) => write!(f, "secret={pattern}"),
            Rule::Commands(Selector::Command(name), it) => write!(f, "{}{name}", sign(it)),
            Rule::Commands(Selector::Category(category), it) => {
                write!(f, "{}@{}", sign(it), category.names().next().unwrap_or_default())
            }
            Rule::ResetCredentials | Rule::Remove(Credential::Nothing) => f.write_str("resetpass"),
            Rule::ResetKeys => f.write_str("resetkeys"),
            Rule::ResetChannels => f.write_str("resetchannels"),
            Rule::ResetSecrets => f.write_str("resetsecrets"),
            Rule::Reset => f.write_str("reset"),
        }
    }
}
