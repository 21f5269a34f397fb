//! Who clients are, what they may do, and what happens to them when that changes.
//!
//! Commands are checked when they arrive. A write is checked again when it is applied. A read is executed
//! after all earlier entries, so a change of the policy fails the pending reads that it concerns.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::SocketAddr;

use acl::{Access, Caller, Credential, DEFAULT, Denied, Grant, Login, Policy, Refusal};
use base::Instant;
use bytes::Bytes;
use crypto::Digest;
use sessions::Coordinator;

use super::client::{Client, Origin, Phase, State};
use super::index::Entry;
use super::notify::key_of_notification;
use super::{ClientId, KvService, SubmitError, Token};
use crate::KvMachine;
use crate::command::{Command, Credentials, Local, Read, Spec};
use crate::machine::{Answer, REVOKED};
use crate::resp::Reply;
use crate::sentinel::is_announcement;

const NO_AUTH: Reply = Reply::error("NOAUTH Authentication required.");
const WRONG_PASSWORD: Reply =
    Reply::error("WRONGPASS invalid username-password pair or user is disabled.");
const NO_PASSWORD_SET: Reply = Reply::error(
    "ERR AUTH <password> called without any password configured for the default user. \
     Are you sure your configuration is correct?",
);
const UNKNOWN_POLICY: Reply =
    Reply::error("CLUSTERDOWN this node does not know its users yet: the command was not executed");

/// What decides about clients beside the policy.
#[derive(Debug, Default)]
pub(super) struct Admission {
    /// The hash of the cluster's token.
    token: Option<Digest>,
    /// While the policy is out of date: the only login that is served.
    sole_login: Option<Login>,
    /// The refused commands that the caller has not taken. Invariant: at most [`acl::REFUSALS_MAX`].
    refusals: Vec<Refusal>,
}

/// Who uses a connection, and how it is connected.
#[derive(Clone, Copy, Debug)]
pub struct ClientLogin {
    /// The address of the client.
    pub address: SocketAddr,
    /// The user and the credential with which the client has logged in.
    pub login: Login,
    /// Whether the connection uses TLS.
    pub is_encrypted: bool,
}

impl KvService {
    /// Sets the hash of the cluster's token.
    pub fn with_token(mut self, token: Option<Digest>) -> KvService {
        self.admission.token = token;
        self
    }

    /// Sets the only login that is served, while the policy is known to be out of date.
    pub fn set_sole_login(&mut self, login: Option<Login>) {
        self.admission.sole_login = login;
    }

    /// Records that a connection has established TLS, before its first command. A certificate logs it in.
    pub fn handle_encrypted(&mut self, client: ClientId, peer: acl::Transport) {
        let login = self.machine.policy().authenticate_transport(peer);
        if let Some(known) = self.clients.get_mut(&client) {
            known.is_encrypted = true;
            known.login = login.unwrap_or(Login::ANONYMOUS);
        }
    }

    /// Who uses a connection; `None` until it has sent a command.
    pub fn login_of(&self, client: ClientId) -> Option<ClientLogin> {
        let known = self.clients.get(&client).filter(|it| it.has_spoken)?;
        Some(ClientLogin {
            address: known.address()?,
            login: known.login,
            is_encrypted: known.is_encrypted,
        })
    }

    /// Takes the record of a command that was refused, for the audit trail.
    pub fn poll_refusal(&mut self) -> Option<Refusal> {
        self.admission.refusals.pop()
    }

    /// Like [`submit_observed`](Self::submit_observed), for an internal client that acts for a user. This
    /// checks the keys; the caller has checked the kind of command.
    ///
    /// # Errors
    /// As for [`submit`](Self::submit).
    pub fn submit_as(
        &mut self,
        client: ClientId,
        grant: Grant,
        command: Command,
        token: Token,
        coordinator: &mut Coordinator,
        now: Instant,
    ) -> Result<(), SubmitError> {
        let policy = self.machine.policy();
        let Some(caller) = policy.caller(grant.login).filter(|_| policy.honours(grant)) else {
            return self.answer_next(client, REVOKED, coordinator, now);
        };
        if !caller.has(|rights| rights.may_use_database(0) && command.check(rights, false).is_ok())
        {
            self.note_refusal(client, caller.name().as_bytes(), Denied::Key);
            return self.answer_next(client, reply_to(Denied::Key), coordinator, now);
        }
        self.clients.get_mut(&client).ok_or(SubmitError::UnknownClient)?.login = grant.login;
        self.submit_observed(client, command, token, coordinator, now)
    }

    /// Whether every client may give every command of the store, as in a cluster that has never had users.
    #[inline]
    pub(super) fn is_open_to_all(&self) -> bool {
        let policy = self.machine.policy();
        policy.revision() == 0 && !policy.is_locked() && self.admission.sole_login.is_none()
    }

    /// The error for a command of a connection, unless the command is allowed. `command` is `None` if its
    /// arguments are invalid.
    #[inline(never)]
    pub(super) fn denial(
        &mut self,
        id: ClientId,
        spec: &Spec,
        command: Option<&Command>,
    ) -> Option<Reply> {
        let client = self.clients.get_mut(&id)?;
        let policy = self.machine.policy();
        let user = policy.user(client.login);
        let is_in_transaction = client.transaction.is_some();
        let permission = command.map_or(spec.permission, |it| it.permission(spec));
        client.has_spoken = true;
        let denied = match user {
            _ if client.login == Login::SYSTEM => return None,
            _ if policy.is_locked() && !client.is_encrypted => Denied::Clear,
            _ if spec.is_for_anybody()
                && !matches!(command, Some(Command::Local(Local::Hello { auth: None, .. }))) =>
            {
                return None;
            }
            _ if self.admission.sole_login.is_some_and(|sole| sole != client.login) => {
                return Some(UNKNOWN_POLICY);
            }
            None => Denied::Credential,
            Some(user) if !user.rights.allow(&permission) => Denied::Permission(permission.name),
            Some(user) => {
                command?.check_in(client.next_database(), &user.rights, is_in_transaction).err()?
            }
        };
        let name = user.map_or(DEFAULT.into(), |user| user.name.clone());
        self.note_refusal(id, name.as_bytes(), denied);
        Some(reply_to(denied))
    }

    #[cold]
    fn note_refusal(&mut self, id: ClientId, user: &[u8], reason: Denied) {
        let address = self.clients.get(&id).and_then(|client| client.address()).map(|it| it.ip());
        // What a client gives as a name may be its password.
        let known = str::from_utf8(user).ok().and_then(|name| self.machine.policy().named(name));
        let user = known.map_or(String::new(), |user| user.name.clone());
        if self.admission.refusals.len() < acl::REFUSALS_MAX {
            self.admission.refusals.push(Refusal { user, address, reason });
        }
    }

    /// Executes `AUTH`. After a failure, the client keeps its previous login.
    pub(super) fn authenticate(&mut self, id: ClientId, given: &Credentials) -> Result<(), Reply> {
        let policy = self.machine.policy();
        let name = given.user.as_deref().unwrap_or(DEFAULT.as_bytes());
        let password = &given.password;
        let token = self.admission.token;
        let by_name = policy.authenticate(name, password, token);
        let login = match (&given.user, by_name) {
            (None, None | Some(Login::ANONYMOUS)) => policy.authenticate_bearer(password, token),
            _ => by_name,
        };
        let is_open = policy
            .named(DEFAULT)
            .is_some_and(|it| it.is_enabled && it.login_of(Credential::Nothing).is_some());
        match login {
            Some(login) => self.client(id).login = login,
            None if given.user.is_none() && is_open => return Err(NO_PASSWORD_SET),
            None if self.admission.sole_login.is_some() => return Err(UNKNOWN_POLICY),
            None => {
                self.note_refusal(id, name, Denied::Credential);
                return Err(WRONG_PASSWORD);
            }
        }
        Ok(())
    }

    /// The user of a client.
    pub(super) fn caller_of(&self, id: ClientId) -> Option<Caller> {
        self.machine.policy().caller(self.clients.get(&id)?.login)
    }

    /// The grant that the writes of a client carry; `None` while the policy has never changed.
    #[inline]
    pub(super) fn grant_of(&self, id: ClientId) -> Option<Grant> {
        let revision = Some(self.machine.policy().revision()).filter(|it| *it > 0)?;
        Some(Grant { login: self.clients.get(&id)?.login, revision })
    }

    /// Replaces the policy with that of a snapshot.
    pub fn set_policy(&mut self, policy: Arc<Policy>, coordinator: &mut Coordinator, now: Instant) {
        let before = self.machine.policy().clone();
        self.machine.set_policy(policy);
        self.enforce(&before);
        self.advance(coordinator, now);
    }

    /// The policy has changed: ends what clients have begun with rights that they may have lost.
    #[cold]
    pub(super) fn enforce(&mut self, before: &Policy) {
        let policy = self.machine.policy().clone();
        for id in self.find_clients(&|_, client| client.login != Login::SYSTEM) {
            let client = self.client(id);
            let login = client.login;
            let is_connection = client.origin != Origin::Internal;
            let is_clear = is_connection && policy.is_locked() && !client.is_encrypted;
            let is_honoured = policy.honours(Grant { login, revision: before.revision() });
            if before.user(login).is_none() || is_honoured && !is_clear {
                continue;
            }
            let must_leave = is_clear || policy.user(login).is_none() || !client.topics.is_empty();
            if is_connection && must_leave && client.phase == Phase::Open {
                client.phase = Phase::Finishing;
            }
            self.break_transaction(id);
            self.unsubscribe_all(id);
            self.fail_pending(id);
            self.list(id);
        }
    }

    /// Fails the commands of a client that no node will check again.
    fn fail_pending(&mut self, id: ClientId) {
        for number in self.client(id).first_slot..self.client(id).next_slot() {
            self.give_watch_up(id, number);
            match self.client(id).slot(number).map(|slot| &slot.state) {
                Some(State::Confirmed(Read::Changed(key, _))) => {
                    let entry = Entry::waiting_for(key, id, number);
                    self.waiting.remove(&entry);
                }
                Some(State::Deferred(local)) if local.changes_login() => continue,
                Some(
                    State::ReadToStart(_)
                    | State::Reading(_)
                    | State::Confirmed(_)
                    | State::Deferred(_),
                ) => {}
                _ => continue,
            }
            self.end_read(id, number, REVOKED.into());
        }
    }
}

impl Client {
    fn address(&self) -> Option<SocketAddr> {
        if let Origin::Connection(address) = self.origin { Some(address) } else { None }
    }
}

impl KvMachine {
    /// Executes a read, and leaves out the keys that the client may not read.
    #[inline]
    pub(super) fn read_as(&mut self, client: &Client, read: &Read, now_ms: u64) -> Answer {
        let answer = self.within(client.database, |machine| machine.read(read, now_ms));
        match read {
            Read::Keys(_) | Read::Scan(_) => self.readable_keys(client.login, answer),
            _ => answer,
        }
    }

    /// Leaves out the keys of a list that a login may not read.
    pub(super) fn readable_keys(&mut self, login: Login, answer: Answer) -> Answer {
        match self.policy().caller(login) {
            Some(caller) if caller.has(|it| it.allow_all_keys(Access::Read)) => answer,
            caller => {
                let may_read =
                    |it: &Caller, key: &[u8]| it.has(|it| it.allow_key(key, Access::Read));
                self.retain_keys(answer, &|key| caller.as_ref().is_some_and(|it| may_read(it, key)))
            }
        }
    }

    /// Whether a login may know of a message: notifications name keys.
    pub(super) fn shows(&self, login: Login, channel: &[u8], text: Option<&Bytes>) -> bool {
        let key = key_of_notification(channel, text);
        self.policy().user(login).is_some_and(|user| {
            let may_read = |(database, key)| {
                user.rights.may_use_database(database) && user.rights.allow_key(key, Access::Read)
            };
            (user.rights.allow_channel(channel) || is_announcement(channel))
                && key.is_none_or(may_read)
        })
    }
}

/// The error for a refused command, in the words of Redis.
fn reply_to(denied: Denied) -> Reply {
    let text = match denied {
        Denied::Credential => return NO_AUTH,
        Denied::Clear => format!("NOAUTH {denied}"),
        Denied::Permission(name) => {
            format!("NOPERM this user has no permissions to run the '{name}' command")
        }
        Denied::Key | Denied::Channel => format!("NOPERM {denied}"),
    };
    Reply::Error(text.into())
}
