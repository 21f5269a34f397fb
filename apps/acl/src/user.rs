//! A user, and how rules change it.

use alloc::string::String;
use alloc::vec::Vec;

use base::codec::{choice, record};
use crypto::Digest;

use crate::{Login, PolicyError, Rights, Rule};

/// How a client proves to be a user.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Credential {
    /// Any password will do.
    Nothing,
    /// The token whose hash is in the settings of the node.
    Token,
    /// A password with this SHA-256 hash, which is also a bearer token.
    Password(Digest),
    /// A client certificate with this SHA-256 fingerprint. Its issuer and dates do not matter.
    Certificate(Digest),
}

choice!(Credential { 1 => Nothing, 2 => Token, 3 => Password(hash), 4 => Certificate(hash) });

impl Credential {
    /// That of a password.
    pub fn password(text: &[u8]) -> Credential {
        Credential::Password(Digest::of(text))
    }
}

/// A user. A new one is off, and has neither credentials nor rights.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct User {
    /// Its name.
    pub name: String,
    /// What containers that name it use.
    pub login: Login,
    /// Whether anybody can act as it.
    pub is_enabled: bool,
    /// Each has a login of its own, so that removing it ends its connections and no others.
    pub credentials: Vec<(Credential, Login)>,
    /// What it may do.
    pub rights: Rights,
    /// The last revision of the policy in which it may have lost a right.
    pub(crate) narrowed: u32,
}

record!(User { name, login, is_enabled, credentials, rights, narrowed });

impl User {
    pub(crate) fn new(name: &str, login: Login) -> User {
        let (credentials, rights) = Default::default();
        User { name: name.into(), login, is_enabled: false, credentials, rights, narrowed: 0 }
    }

    /// The login of a credential, if the user has it.
    pub fn login_of(&self, credential: Credential) -> Option<Login> {
        self.credentials.iter().find(|(own, _)| *own == credential).map(|(_, login)| *login)
    }

    /// New credentials get their logins from the policy afterwards.
    pub(crate) fn apply(&mut self, rule: &Rule) -> Result<(), PolicyError> {
        let User { credentials, rights, .. } = self;
        match rule {
            Rule::Enable(is_enabled) => self.is_enabled = *is_enabled,
            Rule::Add(new) => {
                // As in Redis, `nopass` and passwords exclude each other.
                credentials.retain(|(old, _)| match (old, new) {
                    (Credential::Password(_), Credential::Nothing) | (Credential::Nothing, _) => {
                        false
                    }
                    _ => old != new,
                });
                credentials.push((*new, self.login));
            }
            Rule::Remove(old) => {
                let place = credentials.iter().position(|(own, _)| own == old);
                credentials.remove(place.ok_or(PolicyError::NoCredential)?);
            }
            Rule::Keys(pattern, access) => add(&mut rights.keys, (pattern.clone(), *access)),
            Rule::Channels(pattern) => add(&mut rights.channels, pattern.clone()),
            Rule::Secrets(pattern) => add(&mut rights.secrets, pattern.clone()),
            Rule::Commands(selector, is_allowed) => rights.set_commands(selector, *is_allowed),
            Rule::ResetCredentials => credentials.clear(),
            Rule::ResetKeys => rights.keys.clear(),
            Rule::ResetChannels => rights.channels.clear(),
            Rule::ResetSecrets => rights.secrets.clear(),
            Rule::Reset => {
                *self = User { narrowed: self.narrowed, ..User::new(&self.name, self.login) }
            }
        }
        Ok(())
    }

    /// The rules that make such a user.
    pub fn rules(&self) -> Vec<Rule> {
        let mut rules = Vec::from([Rule::Enable(self.is_enabled)]);
        rules.extend(self.credentials.iter().map(|(credential, _)| Rule::Add(*credential)));
        rules.extend(self.rights.rules());
        rules
    }
}

fn add<T: PartialEq>(all: &mut Vec<T>, new: T) {
    if !all.contains(&new) {
        all.push(new);
    }
}
