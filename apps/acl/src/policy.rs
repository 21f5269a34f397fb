//! The table of users.

use alloc::sync::Arc;
use alloc::vec::Vec;

use base::codec::{Codec, Decoded, Reader, Writer, ensure};
use crypto::Digest;

use crate::{
    ADMIN, Caller, Credential, CredentialLogin, DEFAULT, Grant, Login, RETIRED_TOKENS_MAX, Rule,
    Tokens, Transport, User,
};

/// Maximum number of users.
pub const USERS_MAX: usize = 256;
/// Maximum size of all users together, encoded.
pub const POLICY_MAX_BYTES: usize = 96 * 1024;
/// Maximum size of one user, encoded. It bounds the time of a check.
const USER_MAX_BYTES: usize = 4 * 1024;
const NAME_MAX_BYTES: usize = 64;
/// A shorter password is not accepted as a bearer token, because one guess at a token tests all users.
const BEARER_MIN_BYTES: usize = 16;

/// Why a change is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PolicyError {
    /// The name is invalid.
    #[error("the name of a user has 1 to {NAME_MAX_BYTES} letters, digits and characters of -_.:@")]
    Name,
    /// A rule removes what the user lacks.
    #[error("the credential that is to be removed from the user does not exist")]
    NoCredential,
    /// Two users would have the same certificate, or the token.
    #[error("another user has that certificate, or the token")]
    Shared,
    /// `default` is to be deleted.
    #[error("The 'default' user cannot be removed")]
    Default,
    /// One user is too large.
    #[error("the rules of a user have at most {USER_MAX_BYTES} bytes")]
    TooLong,
    /// The table is full.
    #[error("there can be {USERS_MAX} users, with {POLICY_MAX_BYTES} bytes of rules in all")]
    Full,
    /// The new token is, or has been, the token of the cluster.
    #[error("that token has been used before")]
    UsedToken,
    /// The list of retired tokens is full.
    #[error(
        "the token can be replaced {RETIRED_TOKENS_MAX} times; restore a backup into a new cluster"
    )]
    TooManyTokens,
}

/// All users, and whether clients need TLS.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Policy {
    /// The number of changes so far.
    revision: u32,
    /// Whether clients need TLS and a user; `None` if nobody has ever decided that.
    lock: Option<bool>,
    /// Invariant: sorted by name, with at most [`USERS_MAX`] users and no name twice.
    users: Vec<Arc<User>>,
    /// The encoding of the policy leaves them out, because release 0.3.0 does not know them.
    tokens: Tokens,
    /// The highest number that a login has had.
    last_login: u32,
    /// The logins that are valid now. Invariant: sorted by login, and rebuilt after every change.
    logins: Vec<ValidLogin>,
}

/// An entry in the index from logins to users.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct ValidLogin {
    login: Login,
    /// The index of the login's user in `Policy::users`.
    place: usize,
}

/// The policy of a new cluster. Clients without a password may do everything but manage security and
/// machines, and the owner of the token may do everything.
impl Default for Policy {
    fn default() -> Policy {
        let mut policy = Policy {
            revision: 0,
            lock: None,
            users: Vec::new(),
            tokens: Tokens::default(),
            last_login: Login::OWNER.0,
            logins: Vec::new(),
        };
        for (name, rules) in [
            (DEFAULT, "on nopass ~* &* +@all -@security -@machine"),
            (ADMIN, "on token ~* &* +@all"),
        ] {
            let rules = rules.split(' ').flat_map(|it| Rule::parse(it.as_bytes(), &|_| false));
            policy.set_user(name, &Vec::from_iter(rules)).expect("the first users are valid");
        }
        // The first users are not changes.
        for user in &mut policy.users {
            Arc::make_mut(user).narrowed = 0;
        }
        Policy { revision: 0, ..policy }
    }
}

impl Policy {
    /// The number of changes so far.
    pub fn revision(&self) -> u32 {
        self.revision
    }

    /// Whether clients need TLS and a user; `None` if nobody has ever decided that.
    pub fn lock(&self) -> Option<bool> {
        self.lock
    }

    /// Whether clients need TLS and a user.
    #[inline]
    pub fn is_locked(&self) -> bool {
        self.lock == Some(true)
    }

    /// The users, sorted by name.
    pub fn users(&self) -> &[Arc<User>] {
        &self.users
    }

    /// The user with this name, even if it is off.
    pub fn named(&self, name: &str) -> Option<&Arc<User>> {
        self.place_of(name).ok().map(|place| &self.users[place])
    }

    fn place_of(&self, name: &str) -> Result<usize, usize> {
        self.users.binary_search_by(|user| user.name.as_str().cmp(name))
    }

    /// The user of a login that is valid.
    #[inline]
    pub fn user(&self, login: Login) -> Option<&Arc<User>> {
        let found = self.logins.binary_search_by_key(&login, |valid| valid.login).ok()?;
        Some(&self.users[self.logins[found].place])
    }

    /// The caller for a request that a login makes now, with a grant of the current revision. Returns `None`
    /// if the login is not valid.
    pub fn caller(&self, login: Login) -> Option<Caller> {
        let user = if login == Login::SYSTEM { None } else { Some(self.user(login)?.clone()) };
        Some(Caller { grant: Grant { login, revision: self.revision }, user })
    }

    /// Whether a request may still take effect: its user has lost nothing since it was allowed.
    #[inline]
    pub fn honours(&self, grant: Grant) -> bool {
        grant.revision >= self.revision
            || grant.login == Login::SYSTEM
            || self.user(grant.login).is_some_and(|user| user.narrowed <= grant.revision)
    }

    /// Checks a name and a password. `token` is the hash in the node's settings.
    pub fn authenticate(
        &self,
        name: &[u8],
        password: &[u8],
        token: Option<Digest>,
    ) -> Option<Login> {
        // Only hashes are compared, so the time reveals nothing.
        let hash = Digest::of(password);
        let user = self.named(str::from_utf8(name).ok()?)?;
        let login = self.login_by_hash(user, hash, token).or(user.login_of(Credential::Nothing))?;
        self.user(login).map(|_| login)
    }

    /// Checks a password without a name, which exactly one user must have.
    pub fn authenticate_bearer(&self, password: &[u8], token: Option<Digest>) -> Option<Login> {
        let hash = Digest::of(password);
        if password.len() < BEARER_MIN_BYTES && Some(hash) != token {
            return None;
        }
        let mut all = self.users.iter().filter_map(|user| self.login_by_hash(user, hash, token));
        all.next().filter(|login| all.next().is_none() && self.user(*login).is_some())
    }

    fn login_by_hash(&self, user: &User, hash: Digest, token: Option<Digest>) -> Option<Login> {
        let first = user.login_of(Credential::Token);
        let by_token = first.and_then(|first| self.tokens.login(hash, token, first));
        by_token.or(user.login_of(Credential::Password(hash)))
    }

    /// The tokens that have replaced the one in the settings.
    pub fn tokens(&self) -> &Tokens {
        &self.tokens
    }

    /// Gives a decoded policy its tokens back.
    pub fn restore_tokens(&mut self, tokens: Tokens) {
        self.tokens = tokens;
        self.index();
    }

    /// The login of a token that was never replaced.
    fn first_token_login(&self) -> Login {
        self.users.iter().find_map(|user| user.login_of(Credential::Token)).unwrap_or(Login::OWNER)
    }

    /// Whether a client with this login has shown the cluster's token.
    pub fn is_of_token(&self, login: Login) -> bool {
        self.tokens.logins(self.first_token_login()).any(|it| it == login)
    }

    /// Makes the token with the hash `new` valid beside the present one. `configured` is the hash in the
    /// settings of the node that was asked. Returns whether that is a change.
    ///
    /// # Errors
    /// Why the change is refused. Then the policy is as before.
    pub fn rotate_token(
        &mut self,
        new: Digest,
        configured: Option<Digest>,
    ) -> Result<bool, PolicyError> {
        if self.tokens.is_current(new) {
            return Ok(false);
        }
        let first = self.first_token_login();
        self.tokens.rotate((new, Login(self.last_login + 1)), configured, first)?;
        self.last_login += 1;
        self.note_change();
        Ok(true)
    }

    /// Lets only the newest token stay valid. Returns whether that is a change.
    pub fn retire_token(&mut self) -> bool {
        let is_change = self.tokens.retire();
        if is_change {
            self.note_change();
        }
        is_change
    }

    /// Checks the fingerprint of a certificate whose key the client has.
    pub fn authenticate_certificate(&self, fingerprint: Digest) -> Option<Login> {
        let credential = Credential::Certificate(fingerprint);
        let login = self.users.iter().find_map(|user| user.login_of(credential))?;
        self.user(login).map(|_| login)
    }

    /// Checks the certificate of a connection: a user lists it, or else a trusted authority vouches for it.
    pub fn authenticate_transport(&self, transport: Transport) -> Option<Login> {
        let listed = self.authenticate_certificate(transport.fingerprint?);
        listed.or(transport.vouched.filter(|login| self.user(*login).is_some()))
    }

    /// The login for a client whose certificate from a trusted authority has this name.
    pub fn login_of_name(&self, name: &str) -> Option<Login> {
        self.named(name).filter(|user| can_be_vouched_for(user)).map(|user| user.login)
    }

    /// An authority is no longer trusted. A request does not say who has vouched for its user, so this
    /// revokes the requests in progress of all users for whom an authority can vouch.
    pub fn revoke_vouched(&mut self) {
        for user in self.users.iter_mut().filter(|user| can_be_vouched_for(user)) {
            Arc::make_mut(user).narrowed = self.revision + 1;
        }
        self.note_change();
    }

    /// Applies rules to a user, which is created if necessary. Returns whether that has changed anything.
    ///
    /// # Errors
    /// Why the change is refused. Then the policy is as before.
    pub fn set_user(&mut self, name: &str, rules: &[Rule]) -> Result<bool, PolicyError> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:@".contains(&byte);
        if !(1..=NAME_MAX_BYTES).contains(&name.len()) || !name.bytes().all(is_plain) {
            return Err(PolicyError::Name);
        }
        let before = self.named(name).cloned();
        let mut last_login = self.last_login;
        let mut next_login = || {
            last_login += 1;
            Login(last_login)
        };
        let before = before.unwrap_or_else(|| Arc::new(User::new(name, next_login())));
        let mut user = User::clone(&before);
        rules.iter().try_for_each(|rule| user.apply(rule))?;
        for CredentialLogin { credential, login } in &mut user.credentials {
            *login = match (*credential, name) {
                (Credential::Nothing, DEFAULT) => Login::ANONYMOUS,
                (Credential::Token, ADMIN) => Login::OWNER,
                _ => before.login_of(*credential).unwrap_or_else(&mut next_login),
            };
        }
        if self.named(name).is_some_and(|before| **before == user) {
            return Ok(false);
        }
        self.check_limits(&user)?;
        if self.named(name).is_none() || !user.rights.include(&before.rights) {
            user.narrowed = self.revision + 1;
        }
        match self.place_of(name) {
            Ok(place) => self.users[place] = user.into(),
            Err(place) => self.users.insert(place, user.into()),
        }
        self.last_login = last_login;
        self.note_change();
        Ok(true)
    }

    fn check_limits(&self, user: &User) -> Result<(), PolicyError> {
        let others = self.users.iter().filter(|other| other.name != user.name);
        let is_shared = |CredentialLogin { credential, .. }: &CredentialLogin| {
            matches!(credential, Credential::Token | Credential::Certificate(_))
                && others.clone().any(|other| other.login_of(*credential).is_some())
        };
        let bytes = user.to_bytes().len();
        let all_bytes = bytes + others.clone().map(|it| it.to_bytes().len()).sum::<usize>();
        if bytes > USER_MAX_BYTES {
            Err(PolicyError::TooLong)
        } else if others.clone().count() >= USERS_MAX || all_bytes > POLICY_MAX_BYTES {
            Err(PolicyError::Full)
        } else if user.credentials.iter().any(is_shared) {
            Err(PolicyError::Shared)
        } else {
            Ok(())
        }
    }

    /// Deletes a user. Returns whether there was one.
    ///
    /// # Errors
    /// If the user is `default`.
    pub fn delete_user(&mut self, name: &str) -> Result<bool, PolicyError> {
        if name == DEFAULT {
            return Err(PolicyError::Default);
        }
        let Ok(place) = self.place_of(name) else { return Ok(false) };
        self.users.remove(place);
        self.note_change();
        Ok(true)
    }

    /// Requires TLS and a user, and turns `default` off; or undoes both. Returns whether that is a change.
    pub fn set_lock(&mut self, is_locked: bool) -> bool {
        let was_locked = self.is_locked();
        let is_change = self.lock != Some(is_locked);
        if is_change {
            self.lock = Some(is_locked);
            if let Some(place) = self.place_of(DEFAULT).ok().filter(|_| was_locked != is_locked) {
                Arc::make_mut(&mut self.users[place]).is_enabled = !is_locked;
            }
            self.note_change();
        }
        is_change
    }

    fn note_change(&mut self) {
        self.revision += 1;
        self.index();
    }

    /// Rebuilds the index of the valid logins.
    fn index(&mut self) {
        self.logins.clear();
        for (place, user) in self.users.iter().enumerate().filter(|(_, user)| user.is_enabled) {
            let others = user.credentials.iter().filter(|own| own.credential != Credential::Token);
            let token = user.login_of(Credential::Token);
            let of_tokens = token.into_iter().flat_map(|first| self.tokens.logins(first));
            for login in others.map(|own| own.login).chain(of_tokens).chain([user.login]) {
                if login != Login::ANONYMOUS || self.lock != Some(true) {
                    let at = self.logins.partition_point(|valid| valid.login < login);
                    self.logins.insert(at, ValidLogin { login, place });
                }
            }
        }
    }
}

/// Every cluster has the two built-in users, and an authority may have issued such common names to anybody.
fn can_be_vouched_for(user: &User) -> bool {
    user.name != ADMIN && user.name != DEFAULT
}

impl Codec for Policy {
    fn write(&self, writer: &mut Writer<'_>) {
        self.lock.write(writer.u32(self.revision).u32(self.last_login));
        self.users.write(writer);
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Policy> {
        let revision = reader.u32()?;
        let last_login = reader.u32()?;
        let lock = Codec::read(reader)?;
        let users: Vec<Arc<User>> = Codec::read(reader)?;
        ensure(users.len() <= USERS_MAX && users.is_sorted_by(|one, next| one.name < next.name))?;
        // Both counters must have room to grow.
        ensure(revision.max(last_login) < u32::MAX / 2)?;
        let tokens = Tokens::default();
        let mut policy = Policy { revision, lock, users, tokens, last_login, logins: Vec::new() };
        policy.index();
        Ok(policy)
    }
}
