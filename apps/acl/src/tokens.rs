//! The cluster's token, once it has been replaced.
//!
//! At first the token is the one whose hash is in the settings of each node. Settings rarely change, so the
//! policy remembers every token that it has retired. A token in the settings that the policy has never seen
//! takes the place of all others: whoever controls the machines can always get in.

use alloc::vec::Vec;

use base::codec::record;
use crypto::Digest;

use crate::{Login, PolicyError};

/// How many tokens can be retired in the life of a cluster.
pub const RETIRED_TOKENS_MAX: usize = 256;

/// A token that is valid. Each has a login of its own, so that retiring a token ends only the connections
/// that have shown it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct ValidToken {
    hash: Digest,
    login: Login,
}

record!(ValidToken { hash, login });

/// The tokens that have replaced the one in the settings. By default there are none.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Tokens {
    current: Option<ValidToken>,
    /// Invariant: present only during a rotation.
    previous: Option<ValidToken>,
    /// The first bytes of the hashes of all earlier tokens. Invariant: at most [`RETIRED_TOKENS_MAX`].
    retired: Vec<u64>,
}

record!(Tokens { current, previous, retired } if Vec::len(&retired) <= RETIRED_TOKENS_MAX);

fn abbreviation(hash: Digest) -> u64 {
    u64::from_le_bytes(*hash.0.first_chunk().expect("a hash is longer"))
}

impl Tokens {
    fn valid(&self) -> impl Iterator<Item = ValidToken> {
        self.current.into_iter().chain(self.previous)
    }

    /// Whether the token with this hash has been retired.
    pub fn is_retired(&self, hash: Digest) -> bool {
        self.retired.contains(&abbreviation(hash))
    }

    fn knows(&self, hash: Digest) -> bool {
        self.is_retired(hash) || self.valid().any(|it| it.hash == hash)
    }

    /// The hash in the settings, if it takes the place of all other tokens.
    fn overriding(&self, configured: Option<Digest>) -> Option<Digest> {
        configured.filter(|hash| !self.knows(*hash))
    }

    /// The login of the token that is being replaced, at a node that has this hash in its settings.
    pub fn previous_login(&self, configured: Option<Digest>) -> Option<Login> {
        self.previous.filter(|_| self.overriding(configured).is_none()).map(|it| it.login)
    }

    /// The logins of the valid tokens. `first` is the login of a token that was never replaced.
    pub(crate) fn logins(&self, first: Login) -> impl Iterator<Item = Login> {
        [self.current.map_or(first, |it| it.login)]
            .into_iter()
            .chain(self.previous.map(|it| it.login))
    }

    /// The login of the token with this hash, at a node that has the hash `configured` in its settings.
    pub(crate) fn login(
        &self,
        hash: Digest,
        configured: Option<Digest>,
        first: Login,
    ) -> Option<Login> {
        match self.overriding(configured) {
            Some(only) => self.logins(first).next().filter(|_| hash == only),
            None => self.valid().find(|it| it.hash == hash).map(|it| it.login),
        }
    }

    /// Adds a token. The oldest valid token stays valid too, and any other is retired.
    pub(crate) fn rotate(
        &mut self,
        (hash, login): (Digest, Login),
        configured: Option<Digest>,
        first: Login,
    ) -> Result<(), PolicyError> {
        if self.knows(hash) || configured == Some(hash) {
            return Err(PolicyError::UsedToken);
        }
        let previous = match self.overriding(configured) {
            Some(hash) => {
                Some(ValidToken { hash, login: self.current.map_or(first, |it| it.login) })
            }
            None => self.valid().last(),
        };
        let dropped = self.valid().filter(|it| Some(*it) != previous);
        let dropped = Vec::from_iter(dropped.map(|it| abbreviation(it.hash)));
        // There must be room to retire the previous token as well.
        if self.retired.len() + dropped.len() >= RETIRED_TOKENS_MAX {
            return Err(PolicyError::TooManyTokens);
        }
        self.retired.extend(dropped);
        self.current = Some(ValidToken { hash, login });
        self.previous = previous;
        Ok(())
    }

    /// Whether this is the hash of the newest token.
    pub(crate) fn is_current(&self, hash: Digest) -> bool {
        self.current.is_some_and(|it| it.hash == hash)
    }

    /// Ends a rotation. Returns whether there was one.
    pub(crate) fn retire(&mut self) -> bool {
        self.previous.take().map(|it| self.retired.push(abbreviation(it.hash))).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ADMIN, Credential, Policy, Rule};

    fn token(number: usize) -> String {
        format!("the token with number {number}")
    }

    fn hash(number: usize) -> Digest {
        Digest::of(token(number).as_bytes())
    }

    /// Which of the first tokens a node accepts that has this one in its settings.
    fn accepted(policy: &Policy, configured: usize) -> Vec<usize> {
        let login = |it| policy.authenticate_bearer(token(it).as_bytes(), Some(hash(configured)));
        (0..6).filter(|it| login(*it).is_some()).collect()
    }

    #[test]
    fn a_retired_token_is_refused_whichever_node_has_it_in_its_settings() {
        let mut policy = Policy::default();
        assert_eq!(policy.rotate_token(hash(1), Some(hash(0))), Ok(true));
        assert_eq!(policy.rotate_token(hash(1), Some(hash(0))), Ok(false));
        assert_eq!(accepted(&policy, 0), [0, 1]);
        let new = policy.authenticate_bearer(token(1).as_bytes(), Some(hash(0))).unwrap();
        let grants = [Login::OWNER, new].map(|it| policy.caller(it).unwrap().grant);
        assert!(policy.retire_token() && !policy.retire_token());
        assert_eq!(grants.map(|it| policy.honours(it)), [false, true]);
        policy.rotate_token(hash(2), Some(hash(0))).unwrap();
        policy.retire_token();
        assert_eq!([0, 1, 2].map(|configured| accepted(&policy, configured)), [[2]; 3]);
        for used in [0, 1] {
            assert_eq!(policy.rotate_token(hash(used), Some(hash(0))), Err(PolicyError::UsedToken));
        }
        // This is what `user renew admin` does.
        policy.set_user(ADMIN, &[Rule::ResetCredentials, Rule::Add(Credential::Token)]).unwrap();
        assert_eq!(accepted(&policy, 0), [2]);
    }

    #[test]
    fn a_second_rotation_replaces_the_new_token() {
        let mut policy = Policy::default();
        (1..=2).for_each(|new| assert_eq!(policy.rotate_token(hash(new), Some(hash(0))), Ok(true)));
        assert_eq!([accepted(&policy, 0), accepted(&policy, 1)], [[0, 2]; 2]);
    }

    #[test]
    fn a_new_token_in_the_settings_replaces_all_others_and_can_be_retired_too() {
        let mut policy = Policy::default();
        policy.rotate_token(hash(1), Some(hash(0))).unwrap();
        assert_eq!(accepted(&policy, 3), [3]);
        assert_eq!(policy.tokens().previous_login(Some(hash(3))), None);
        policy.rotate_token(hash(4), Some(hash(3))).unwrap();
        assert_eq!(accepted(&policy, 3), [3, 4]);
        policy.retire_token();
        assert_eq!([0, 1, 3].map(|configured| accepted(&policy, configured)), [[4]; 3]);
    }

    #[test]
    fn no_retired_token_is_ever_forgotten() {
        let mut policy = Policy::default();
        for new in 1..=4 * RETIRED_TOKENS_MAX {
            let result = policy.rotate_token(hash(new), Some(hash(0)));
            let expected =
                (new <= RETIRED_TOKENS_MAX).then_some(true).ok_or(PolicyError::TooManyTokens);
            assert_eq!(result, expected, "{new}");
            policy.retire_token();
        }
        assert_eq!(accepted(&policy, 0), [0; 0]);
    }
}
