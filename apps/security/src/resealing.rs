//! Moves secrets and the keys of certificates to a new master key, a few at a time.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use base::codec::record;
use crypto::{KeyName, Random, SealingKey};

use crate::{OwnCertificate, Secret, State};

/// An entry of the log has at most this many values, so that making it delays no heartbeat.
const BATCH_MAX: usize = 8;

/// A value that was sealed again. It changes nothing if the value has been replaced meanwhile.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Resealed {
    /// The authentication tag of the old sealed value, which identifies that value.
    old_tag: [u8; crypto::TAG_BYTES],
    /// The value, sealed with the master key that is in use.
    new: Vec<u8>,
}

record!(Resealed { old_tag, new });

/// A sealed value in the state.
struct Sealed<'a> {
    /// The name of the secret, or `None` for the key of a certificate.
    secret_name: Option<&'a str>,
    bytes: &'a [u8],
}

impl State {
    /// All secrets, the key of the ACME account, and the keys of all certificates.
    fn sealed(&self) -> impl Iterator<Item = Sealed<'_>> {
        let secrets = self
            .secrets
            .iter()
            .map(|secret| &**secret)
            .chain(self.additions.acme.account.as_ref().map(|it| &it.key))
            .map(|secret| Sealed { secret_name: Some(&secret.name), bytes: &secret.sealed });
        let certificates = self
            .certificates
            .iter()
            .map(|certificate| Sealed { secret_name: None, bytes: &certificate.sealed_key });
        secrets.chain(certificates)
    }

    /// The values that are sealed with a generation of `key` that is no longer in use.
    fn stale<'a>(&'a self, key: &'a SealingKey) -> impl Iterator<Item = Sealed<'a>> {
        let used = self.authorities.sealer(key).name();
        let is_stale = move |name| name != used && key.generations().any(|it| it.name() == name);
        self.sealed().filter(move |sealed| KeyName::of_sealed(sealed.bytes).is_some_and(is_stale))
    }

    /// Whether `key` includes every master key that the state names. A state names none while it has the
    /// cluster's first key, and neither secrets nor certificates.
    pub fn is_opened_by(&self, key: &SealingKey) -> bool {
        let names = self.sealed().filter_map(|sealed| KeyName::of_sealed(sealed.bytes));
        let mut names = names.chain(self.authorities.current.key);
        names.all(|name| key.generations().any(|it| it.name() == name))
    }

    /// The number of secrets and certificates that have yet to be sealed again.
    pub fn stale_count(&self, key: &SealingKey) -> usize {
        self.stale(key).count()
    }

    /// Whether a node that has `key` would lose nothing by taking `other` instead.
    pub fn can_change(&self, key: &SealingKey, other: &SealingKey) -> bool {
        let mut origins =
            [Some(self.authorities.current), self.authorities.previous].into_iter().flatten();
        let keeps = |name| other.generations().any(|it| Some(it.name()) == name);
        origins.all(|it| key.named(it.key).name() == other.named(it.key).name())
            && self.stale(key).all(|sealed| keeps(KeyName::of_sealed(sealed.bytes)))
    }

    /// Seals the next few stale values with the master key that is in use, for [`Action::Reseal`].
    ///
    /// [`Action::Reseal`]: crate::Action::Reseal
    pub fn reseal(&self, key: &SealingKey, random: &mut Random) -> Vec<Resealed> {
        let reseal = |Sealed { secret_name, bytes }: Sealed<'_>| {
            let label = secret_name.map_or(String::from(OwnCertificate::LABEL), Secret::label);
            let text = key.open(&label, bytes).ok()?;
            let new = self.authorities.sealer(key).seal(&label, &text, random.bytes());
            Some(Resealed { old_tag: *bytes.last_chunk()?, new })
        };
        self.stale(key).filter_map(reseal).take(BATCH_MAX).collect()
    }

    pub(crate) fn take_resealed(&mut self, Resealed { old_tag, new }: &Resealed) {
        let is_old = |sealed: &[u8]| sealed.len() == new.len() && sealed.ends_with(old_tag);
        if let Some(it) = self.secrets.iter_mut().find(|it| is_old(&it.sealed)) {
            Arc::make_mut(it).sealed.clone_from(new);
        } else if let Some(it) = self.certificates.iter_mut().find(|it| is_old(&it.sealed_key)) {
            Arc::make_mut(it).sealed_key.clone_from(new);
        } else if let Some(it) =
            self.additions.acme.account.as_mut().filter(|it| is_old(&it.key.sealed))
        {
            it.key.sealed.clone_from(new);
        }
    }
}
