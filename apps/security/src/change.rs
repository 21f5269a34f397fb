//! The commands in the log.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;

use acl::{Credential, PolicyError, Rule};
use base::codec::{Codec, choice, record};
use base::{Name, NodeId};
use crypto::Digest;

use crate::additions::set_listed;
use crate::front_door::NEEDS_LOCK;
use crate::{
    AcmeChange, Additions, Anchor, CERTIFICATES_MAX_BYTES, FrontDoor, Members, Origin,
    OutsideAuthority, OwnCertificate, Resealed, SECRET_MAX_BYTES, SECRETS_MAX_BYTES, Secret, State,
};

const ACTOR_MAX_BYTES: usize = 64;

/// A command, and the user that has given it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    /// The name of the user.
    pub actor: String,
    /// What to do.
    pub action: Action,
}

record!(Change { actor, action } if String::len(&actor) <= ACTOR_MAX_BYTES);

/// What a command does. Repeating a command changes nothing further.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Applies rules to a user, and creates the user first if necessary.
    SetUser {
        /// The name of the user.
        name: String,
        /// The rules, in the order in which they apply.
        rules: Vec<Rule>,
    },
    /// Creates a user. It is refused if a user with the name exists, unless the rules leave that user as is.
    AddUser {
        /// The name of the user.
        name: String,
        /// The rules, in the order in which they apply.
        rules: Vec<Rule>,
    },
    /// Deletes these users.
    DeleteUsers(Vec<String>),
    /// Locks the cluster, or unlocks it.
    Lock(bool),
    /// Locks the cluster, unless somebody has locked or unlocked it before.
    LockAtFirst,
    /// Creates or replaces a secret.
    PutSecret(Secret),
    /// Deletes the secret with this name.
    DeleteSecret(String),
    /// Creates or replaces a certificate of the owner, which is shown for its host names.
    PutCertificate(OwnCertificate),
    /// Deletes the owner's certificate with this name.
    DeleteCertificate(String),
    /// Begins a rotation, in which a new authority issues, unless a rotation is in progress.
    Rotate {
        /// What the key of the new authority is derived from.
        origin: Origin,
        /// The trust domain, which from now on no longer depends on the master key.
        domain: Digest,
    },
    /// Ends a rotation: the previous authority is no longer trusted.
    Retire,
    /// Records the voters and the removed nodes.
    Members(Members),
    /// Records that the ledger has the hash of a record of the audit trail.
    Anchored(Anchor),
    /// Moves these values to the master key that is in use.
    Reseal(Vec<Resealed>),
    /// Creates or replaces a certificate of the owner, which is shown for its host names and its addresses.
    PutCertificateForAddresses(OwnCertificate),
    /// Adds a host name or an address to the certificates of all nodes.
    AddHostName(String),
    /// Removes what [`Action::AddHostName`] has added.
    DeleteHostName(String),
    /// Creates or replaces an authority for clients.
    PutClientAuthority(OutsideAuthority),
    /// Deletes the authority for clients with this name.
    DeleteClientAuthority(String),
    /// Makes a new token valid beside the present one.
    RotateToken {
        /// The hash of the new token.
        new: Digest,
        /// The hash in the settings of the node that was asked.
        configured: Option<Digest>,
    },
    /// Lets only the newest token stay valid.
    RetireToken,
    /// Records that a backup is complete. Backups are too frequent for the audit trail.
    BackedUp,
    /// Creates or replaces an authority for outside servers.
    PutServerAuthority(OutsideAuthority),
    /// Deletes the authority for outside servers with this name.
    DeleteServerAuthority(String),
    /// Opens the front door, or closes it.
    SetFrontDoor(Option<FrontDoor>),
    /// Changes what the cluster orders by ACME, or records the result of an order.
    Acme(AcmeChange),
}

choice!(Action {
    1 => SetUser { name, rules },
    2 => AddUser { name, rules },
    3 => DeleteUsers(names),
    4 => Lock(is_locked),
    5 => LockAtFirst,
    6 => PutSecret(secret),
    7 => DeleteSecret(name),
    8 => PutCertificate(certificate),
    9 => DeleteCertificate(name),
    10 => Rotate { origin, domain },
    11 => Retire,
    12 => Members(members),
    13 => Anchored(anchor),
    14 => Reseal(values),
    15 => PutCertificateForAddresses(certificate),
    16 => AddHostName(name),
    17 => DeleteHostName(name),
    18 => PutClientAuthority(authority),
    19 => DeleteClientAuthority(name),
    20 => RotateToken { new, configured },
    21 => RetireToken,
    22 => BackedUp,
    23 => PutServerAuthority(authority),
    24 => DeleteServerAuthority(name),
    25 => SetFrontDoor(door),
    26 => Acme(change),
});

/// Why a command has changed nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Refused {
    /// The table of users refuses the change.
    #[error(transparent)]
    Policy(#[from] PolicyError),
    /// The user exists.
    #[error("there is a user with this name already")]
    Exists,
    /// A name is invalid.
    #[error("{0}")]
    Invalid(&'static str),
    /// The rest of the state does not allow the change.
    #[error("{0}")]
    Conflict(&'static str),
    /// A secret is too large.
    #[error("a secret has at most {SECRET_MAX_BYTES} bytes")]
    TooLarge,
    /// All secrets, or all certificates, would together have more than this many bytes.
    #[error("there is room for {0} bytes of these in all; delete others first")]
    Full(usize),
}

impl State {
    /// Applies a command at this date, in milliseconds since 1970. Returns how many items it has changed.
    ///
    /// # Errors
    /// Why nothing has changed.
    pub fn apply(
        &mut self,
        Change { actor, action }: &Change,
        unix_ms: u64,
    ) -> Result<usize, Refused> {
        let mut next = self.clone();
        let count = next.act(action, unix_ms)?;
        if count > 0 {
            next.check_additions()?;
            if !self
                .additions
                .client_anchors()
                .all(|old| next.additions.client_anchors().any(|it| it == old))
            {
                Arc::make_mut(&mut next.policy).revoke_vouched();
            }
            next.trail.append(unix_ms, actor, action.describe());
        }
        *self = next;
        Ok(count)
    }

    /// Checks the invariants of the additions. They share the room of the certificates, so that snapshots
    /// need no more than before.
    fn check_additions(&self) -> Result<(), Refused> {
        if self.additions.front_door.is_some_and(|it| it.shares_port()) && !self.policy.is_locked()
        {
            return Err(NEEDS_LOCK);
        }
        let reserved = self.additions.acme.reserved_bytes();
        let bytes =
            || self.certificates.to_bytes().len() + self.additions.to_bytes().len() + reserved;
        let fits = self.additions == Additions::default() || bytes() <= CERTIFICATES_MAX_BYTES;
        if fits { Ok(()) } else { Err(Refused::Full(CERTIFICATES_MAX_BYTES)) }
    }

    /// Carries out an action, and returns the number of changes that belong in the audit trail. After an
    /// error, the state may be changed in part, and must be dropped.
    fn act(&mut self, action: &Action, unix_ms: u64) -> Result<usize, Refused> {
        let State { policy, authorities, certificates, secrets, members, trail, additions, .. } =
            self;
        let is_changed = match action {
            Action::SetUser { name, rules } => Arc::make_mut(policy).set_user(name, rules)?,
            Action::AddUser { name, rules } => {
                let exists = policy.named(name).is_some();
                let is_changed = Arc::make_mut(policy).set_user(name, rules)?;
                return if exists && is_changed {
                    Err(Refused::Exists)
                } else {
                    Ok(is_changed.into())
                };
            }
            Action::DeleteUsers(names) => {
                let delete =
                    |name: &String| Ok(usize::from(Arc::make_mut(policy).delete_user(name)?));
                return names.iter().map(delete).sum();
            }
            Action::Lock(is_locked) => Arc::make_mut(policy).set_lock(*is_locked),
            Action::LockAtFirst => policy.lock().is_none() && Arc::make_mut(policy).set_lock(true),
            Action::PutSecret(secret) if secret.bytes() > SECRET_MAX_BYTES => {
                return Err(Refused::TooLarge);
            }
            Action::PutSecret(secret) => put(secrets, secret, |it| &it.name, SECRETS_MAX_BYTES)?,
            Action::DeleteSecret(name) => secrets.extract_if(.., |it| it.name == *name).count() > 0,
            Action::PutCertificate(new) => self.put_certificate(new, false)?,
            Action::PutCertificateForAddresses(new) => self.put_certificate(new, true)?,
            Action::DeleteCertificate(name) => {
                set_listed(&mut additions.by_address, name, false);
                certificates.extract_if(.., |it| it.name == *name).count() > 0
            }
            Action::AddHostName(name) => additions.add_host_name(name)?,
            Action::DeleteHostName(name) => set_listed(&mut additions.host_names, name, false),
            Action::PutClientAuthority(new) => {
                put(&mut additions.client_authorities, new, |it| &it.name, CERTIFICATES_MAX_BYTES)?
            }
            Action::DeleteClientAuthority(name) => {
                additions.client_authorities.extract_if(.., |it| it.name == *name).count() > 0
            }
            Action::PutServerAuthority(new) => {
                put(&mut additions.server_authorities, new, |it| &it.name, CERTIFICATES_MAX_BYTES)?
            }
            Action::DeleteServerAuthority(name) => {
                additions.server_authorities.extract_if(.., |it| it.name == *name).count() > 0
            }
            Action::SetFrontDoor(door) => {
                door.as_ref().map_or(Ok(()), FrontDoor::check)?;
                core::mem::replace(&mut additions.front_door, *door) != *door
            }
            Action::Acme(change) => self.change_acme(change, unix_ms / 1_000)?,
            Action::Rotate { .. } if authorities.previous.is_some() => false,
            Action::Rotate { origin, domain } => {
                authorities.domain = Some(*domain);
                authorities.previous = Some(core::mem::replace(&mut authorities.current, *origin));
                true
            }
            Action::Retire => authorities.previous.take().is_some(),
            Action::RotateToken { new, configured } => {
                Arc::make_mut(policy).rotate_token(*new, *configured)?
            }
            Action::RetireToken => Arc::make_mut(policy).retire_token(),
            Action::BackedUp => {
                self.backed_up_at_ms = Some(unix_ms);
                false
            }
            Action::Members(new) => members.advance_to(new),
            Action::Reseal(values) => {
                for value in values {
                    self.take_resealed(value);
                }
                false
            }
            Action::Anchored(anchor) => {
                if (trail.anchor.number + 1..=trail.head().number).contains(&anchor.number) {
                    trail.anchor = *anchor;
                }
                false
            }
        };
        Ok(is_changed.into())
    }

    /// Creates or replaces a certificate of the owner. Returns whether anything has changed.
    pub(crate) fn put_certificate(
        &mut self,
        new: &OwnCertificate,
        is_by_address: bool,
    ) -> Result<bool, Refused> {
        Ok(put(&mut self.certificates, new, |it| &it.name, CERTIFICATES_MAX_BYTES)?
            | set_listed(&mut self.additions.by_address, &new.name, is_by_address))
    }
}

/// Inserts or replaces an item in a list that is sorted by name. Returns whether the list has changed.
fn put<T: Clone + Codec + PartialEq>(
    all: &mut Vec<Arc<T>>,
    new: &T,
    name_of: fn(&T) -> &str,
    bytes_max: usize,
) -> Result<bool, Refused> {
    name_of(new).parse::<Name>().map_err(Refused::Invalid)?;
    match all.binary_search_by(|it| name_of(it).cmp(name_of(new))) {
        Ok(place) if *all[place] == *new => return Ok(false),
        Ok(place) => all[place] = new.clone().into(),
        Err(place) => all.insert(place, new.clone().into()),
    }
    if all.to_bytes().len() > bytes_max { Err(Refused::Full(bytes_max)) } else { Ok(true) }
}

impl Action {
    /// What this command uses that a cluster of this version does not have, in words.
    pub fn unsupported(&self, version: u32) -> Option<&'static str> {
        match self {
            _ if version >= crate::CERTIFICATES_VERSION => None,
            Action::PutCertificate(it) if !it.has_p256_key() => Some("P-384 keys"),
            Action::PutCertificateForAddresses(_) => Some("certificates for an IP address"),
            Action::AddHostName(_) | Action::DeleteHostName(_) => Some("further host names"),
            Action::PutClientAuthority(_) | Action::DeleteClientAuthority(_) => {
                Some("authorities for clients")
            }
            Action::PutServerAuthority(_) | Action::DeleteServerAuthority(_) => {
                Some("authorities for servers")
            }
            Action::SetFrontDoor(_) => Some("the front door"),
            Action::Acme(_) => Some("ACME"),
            Action::RotateToken { .. } | Action::RetireToken => Some("replacing the token"),
            Action::BackedUp => Some("the date of the latest backup"),
            _ => None,
        }
    }

    /// The text for the audit trail. The text is part of the replicated state, so it must never change.
    /// Hashes of passwords could be attacked, and are left out.
    fn describe(&self) -> String {
        let numbers =
            |nodes: &[NodeId]| nodes.iter().map(|node| format!(" {node}")).collect::<String>();
        let show = |rule: &Rule| match rule {
            Rule::Add(Credential::Password(_)) => " >...".to_string(),
            Rule::Remove(Credential::Password(_)) => " <...".to_string(),
            rule => format!(" {rule}"),
        };
        let text = match self {
            Action::SetUser { name, rules } | Action::AddUser { name, rules } => {
                format!("set user {name}:{}", rules.iter().map(show).collect::<String>())
            }
            Action::DeleteUsers(names) => format!("delete user {}", names.join(" ")),
            Action::Lock(true) | Action::LockAtFirst => "lock".into(),
            Action::Lock(false) => "unlock".into(),
            Action::PutSecret(secret) => format!("set secret {}", secret.name),
            Action::DeleteSecret(name) => format!("delete secret {name}"),
            Action::PutCertificate(it) | Action::PutCertificateForAddresses(it) => {
                format!("set certificate {}", it.name)
            }
            Action::DeleteCertificate(name) => format!("delete certificate {name}"),
            Action::AddHostName(name) => format!("set host name {name}"),
            Action::DeleteHostName(name) => format!("delete host name {name}"),
            Action::PutClientAuthority(it) => format!("set client authority {}", it.name),
            Action::DeleteClientAuthority(name) => format!("delete client authority {name}"),
            Action::PutServerAuthority(it) => format!("set server authority {}", it.name),
            Action::DeleteServerAuthority(name) => format!("delete server authority {name}"),
            Action::SetFrontDoor(Some(FrontDoor { http_port, https_port, .. })) => {
                format!("open the front door on ports {http_port} and {https_port}")
            }
            Action::SetFrontDoor(None) => "close the front door".into(),
            Action::Acme(change) => change.describe(),
            Action::Rotate { origin: Origin { key: Some(key), .. }, .. } => {
                format!("rotate the authority, under the master key {key}")
            }
            Action::Rotate { .. } => "rotate the authority".into(),
            Action::Retire => "retire the previous authority".into(),
            Action::RotateToken { .. } => "rotate the token".into(),
            Action::RetireToken => "retire the previous token".into(),
            Action::Members(Members { voters, retired }) if retired.is_empty() => {
                format!("members{}", numbers(voters))
            }
            Action::Members(Members { voters, retired }) => {
                format!("members{}, removed{}", numbers(voters), numbers(retired))
            }
            Action::Anchored(_) | Action::Reseal(_) | Action::BackedUp => String::new(),
        };
        text.replace(char::is_control, "?")
    }
}
