//! The commands in the log.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;

use acl::{Credential, PolicyError, Rule};
use base::codec::{Codec, choice, record};
use base::{Name, NodeId, limits};
use crypto::Digest;

use crate::{
    CERTIFICATES_MAX_BYTES, Origin, OwnCertificate, Resealed, SECRET_MAX_BYTES, SECRETS_MAX_BYTES,
    Secret, State,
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

/// What a command does. Repeating one changes nothing further.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Applies rules to the user with this name, which may be new.
    SetUser(String, Vec<Rule>),
    /// The same, unless there is another user with the name.
    AddUser(String, Vec<Rule>),
    /// Deletes these users.
    DeleteUsers(Vec<String>),
    /// Locks the cluster, or unlocks it.
    Lock(bool),
    /// Locks it, unless that was ever decided.
    LockAtFirst,
    /// Creates or replaces a secret.
    PutSecret(Secret),
    /// Deletes one.
    DeleteSecret(String),
    /// Creates or replaces a certificate of the owner.
    PutCertificate(OwnCertificate),
    /// Deletes one.
    DeleteCertificate(String),
    /// Lets another authority issue, in this trust domain, unless a rotation is in progress.
    Rotate(Origin, Digest),
    /// Ends a rotation.
    Retire,
    /// Records the voters and the removed nodes.
    Members(Vec<NodeId>, Vec<NodeId>),
    /// The hash of the record with this number is in the ledger, at this position.
    Anchored(u64, u64),
    /// Moves these values to the master key that is in use.
    Reseal(Vec<Resealed>),
}

choice!(Action {
    1 => SetUser(name, rules),
    2 => AddUser(name, rules),
    3 => DeleteUsers(names),
    4 => Lock(is_locked),
    5 => LockAtFirst,
    6 => PutSecret(secret),
    7 => DeleteSecret(name),
    8 => PutCertificate(certificate),
    9 => DeleteCertificate(name),
    10 => Rotate(origin, domain),
    11 => Retire,
    12 => Members(voters, retired),
    13 => Anchored(number, position),
    14 => Reseal(values),
});

/// Why a command has changed nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Refused {
    /// The table of users does not take it.
    #[error(transparent)]
    Policy(#[from] PolicyError),
    /// The user exists.
    #[error("there is a user with this name already")]
    Exists,
    /// A name is invalid.
    #[error("{0}")]
    Invalid(&'static str),
    /// A secret is too large.
    #[error("a secret has at most {SECRET_MAX_BYTES} bytes")]
    TooLarge,
    /// There is no room for it.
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
        let count = next.act(action)?;
        if count > 0 {
            next.trail.append(unix_ms, actor, action.describe());
        }
        *self = next;
        Ok(count)
    }

    fn act(&mut self, action: &Action) -> Result<usize, Refused> {
        let State { policy, authorities, certificates, secrets, members, trail } = self;
        let is_changed = match action {
            Action::SetUser(name, rules) => Arc::make_mut(policy).set_user(name, rules)?,
            Action::AddUser(name, rules) => {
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
            Action::PutCertificate(new) => {
                put(certificates, new, |it| &it.name, CERTIFICATES_MAX_BYTES)?
            }
            Action::DeleteCertificate(name) => {
                certificates.extract_if(.., |it| it.name == *name).count() > 0
            }
            Action::Rotate(..) if authorities.previous.is_some() => false,
            Action::Rotate(origin, domain) => {
                authorities.domain = Some(*domain);
                authorities.previous = Some(core::mem::replace(&mut authorities.current, *origin));
                true
            }
            Action::Retire => authorities.previous.take().is_some(),
            Action::Members(voters, retired) => {
                // Numbers are not used again, so an older list lacks a node.
                let is_known = |node| voters.contains(node) || retired.contains(node);
                let is_later = members.0.iter().all(is_known)
                    && members.1.iter().all(|it| retired.contains(it));
                let is_news = is_later && (voters, retired) != (&members.0, &members.1);
                if is_news
                    && voters.len() + retired.len() <= 256
                    && voters.len() <= limits::CLUSTER_NODES_MAX
                {
                    *members = (voters.clone(), retired.clone());
                    return Ok(1);
                }
                false
            }
            Action::Reseal(values) => {
                values.iter().for_each(|it| self.take_resealed(it));
                false
            }
            Action::Anchored(number, position) => {
                if (trail.anchor.0 + 1..=trail.head().0).contains(number) {
                    trail.anchor = (*number, *position);
                }
                false
            }
        };
        Ok(is_changed.into())
    }
}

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
    /// It is part of the state, so it must never change. Hashes of passwords could be attacked, and are left
    /// out.
    fn describe(&self) -> String {
        let numbers =
            |nodes: &[NodeId]| nodes.iter().map(|node| format!(" {node}")).collect::<String>();
        let show = |rule: &Rule| match rule {
            Rule::Add(Credential::Password(_)) => " >...".to_string(),
            Rule::Remove(Credential::Password(_)) => " <...".to_string(),
            rule => format!(" {rule}"),
        };
        let text = match self {
            Action::SetUser(name, rules) | Action::AddUser(name, rules) => {
                format!("set user {name}:{}", rules.iter().map(show).collect::<String>())
            }
            Action::DeleteUsers(names) => format!("delete user {}", names.join(" ")),
            Action::Lock(true) | Action::LockAtFirst => "lock".into(),
            Action::Lock(false) => "unlock".into(),
            Action::PutSecret(secret) => format!("set secret {}", secret.name),
            Action::DeleteSecret(name) => format!("delete secret {name}"),
            Action::PutCertificate(it) => format!("set certificate {}", it.name),
            Action::DeleteCertificate(name) => format!("delete certificate {name}"),
            Action::Rotate(Origin { key: Some(key), .. }, _) => {
                format!("rotate the authority, under the master key {key}")
            }
            Action::Rotate(..) => "rotate the authority".into(),
            Action::Retire => "retire the previous authority".into(),
            Action::Members(voters, retired) if retired.is_empty() => {
                format!("members{}", numbers(voters))
            }
            Action::Members(voters, retired) => {
                format!("members{}, removed{}", numbers(voters), numbers(retired))
            }
            Action::Anchored(..) | Action::Reseal(_) => String::new(),
        };
        text.replace(char::is_control, "?")
    }
}
