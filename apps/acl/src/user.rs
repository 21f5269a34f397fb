//! A user, and how rules change it.

use alloc::string::String;
use alloc::vec::Vec;

use base::codec::{choice, record};
use crypto::Digest;

use crate::rights::KeyRight;
use crate::{Login, PolicyError, Rights, Rule};

/// How a client proves to be a user.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Credential {
    /// Any password will do.
    Nothing,
    /// The cluster's token. Its hash is in the settings of the node, unless [`Tokens`](crate::Tokens) replace
    /// it.
    Token,
    /// A password with this SHA-256 hash, which is also a bearer token.
    Password(Digest),
    /// A client certificate with this SHA-256 fingerprint. Its issuer and dates do not matter.
    Certificate(Digest),
}

choice!(Credential { 1 => Nothing, 2 => Token, 3 => Password(hash), 4 => Certificate(hash) });

impl Credential {
    /// The credential for a password, which keeps only its hash.
    pub fn password(text: &[u8]) -> Credential {
        Credential::Password(Digest::of(text))
    }
}

/// A credential of a user. Each has a login of its own, so that removing the credential ends the connections
/// that have shown it, and no others.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CredentialLogin {
    /// What a client must show.
    pub credential: Credential,
    /// The login of the clients that have shown the credential.
    pub login: Login,
}

record!(CredentialLogin { credential, login });

/// A user. A new one is off, and has neither credentials nor rights.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct User {
    /// The name of the user.
    pub name: String,
    /// The login of the containers that run as this user.
    pub login: Login,
    /// Whether anybody can act as this user.
    pub is_enabled: bool,
    /// The ways to authenticate as this user. Invariant: no credential occurs twice.
    pub credentials: Vec<CredentialLogin>,
    /// What the user may do.
    pub rights: Rights,
    /// The last revision of the policy in which the user may have lost a right.
    pub(crate) narrowed: u32,
}

record!(User { name, login, is_enabled, credentials, rights, narrowed });

impl User {
    pub(crate) fn new(name: &str, login: Login) -> User {
        User {
            name: name.into(),
            login,
            is_enabled: false,
            credentials: Vec::new(),
            rights: Rights::default(),
            narrowed: 0,
        }
    }

    /// The login of a credential, if the user has it.
    pub fn login_of(&self, credential: Credential) -> Option<Login> {
        self.credentials.iter().find(|own| own.credential == credential).map(|own| own.login)
    }

    /// Applies one rule. New credentials get their logins from the policy afterwards.
    pub(crate) fn apply(&mut self, rule: &Rule) -> Result<(), PolicyError> {
        let User { credentials, rights, .. } = self;
        match rule {
            Rule::Enable(is_enabled) => self.is_enabled = *is_enabled,
            Rule::Add(new) => {
                // As in Redis, `nopass` and passwords exclude each other.
                credentials.retain(|old| match (&old.credential, new) {
                    (Credential::Password(_), Credential::Nothing) | (Credential::Nothing, _) => {
                        false
                    }
                    _ => old.credential != *new,
                });
                credentials.push(CredentialLogin { credential: *new, login: self.login });
            }
            Rule::Remove(old) => {
                let place = credentials.iter().position(|own| own.credential == *old);
                credentials.remove(place.ok_or(PolicyError::NoCredential)?);
            }
            Rule::Keys { pattern, access } => {
                add(&mut rights.keys, KeyRight { pattern: pattern.clone(), access: *access })
            }
            Rule::Channels(pattern) => add(&mut rights.channels, pattern.clone()),
            Rule::Secrets(pattern) => add(&mut rights.secrets, pattern.clone()),
            Rule::Commands { selector, is_allowed } => rights.set_commands(selector, *is_allowed),
            Rule::ResetCredentials => credentials.clear(),
            Rule::ResetKeys => rights.keys.clear(),
            Rule::ResetChannels => rights.channels.clear(),
            Rule::ResetSecrets => rights.secrets.clear(),
            Rule::Database(number) => rights.database = Some(*number),
            Rule::AllDatabases => rights.database = None,
            Rule::Reset => {
                *self = User { narrowed: self.narrowed, ..User::new(&self.name, self.login) }
            }
        }
        Ok(())
    }

    /// The rules that turn a new user into this one.
    pub fn rules(&self) -> Vec<Rule> {
        let mut rules = Vec::from([Rule::Enable(self.is_enabled)]);
        rules.extend(self.credentials.iter().map(|own| Rule::Add(own.credential)));
        rules.extend(self.rights.rules());
        rules
    }
}

fn add<T: PartialEq>(all: &mut Vec<T>, new: T) {
    if !all.contains(&new) {
        all.push(new);
    }
}
