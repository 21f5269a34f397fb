//! The replicated state.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use acl::Policy;
use base::codec::{Codec, Decoded, ensure, record};
use base::{NodeId, limits};
use crypto::{Digest, KeyName, SealingKey};
use tls::{Authority, Certificate, Identity, Key};

use crate::Trail;

const FORMAT: u8 = 1;
/// Maximum size of a secret …
pub const SECRET_MAX_BYTES: usize = 16 * 1024;
/// … and of all, as they are stored with their names.
pub const SECRETS_MAX_BYTES: usize = 128 * 1024;
/// The same for the owner's certificates.
pub const CERTIFICATES_MAX_BYTES: usize = 64 * 1024;
const _: () = assert!(
    acl::POLICY_MAX_BYTES + SECRETS_MAX_BYTES + CERTIFICATES_MAX_BYTES + crate::RECORDS_KEPT * 400
        < limits::SERVICE_STATE_MAX_BYTES - 4 * 1024
);

/// What the key of a certificate authority is derived from. The first one has the default, so that the owner
/// knows it before the cluster runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Origin {
    /// Random bytes.
    pub salt: Digest,
    /// The master key, unless it is still the first.
    pub key: Option<KeyName>,
}

record!(Origin { salt, key });

/// The certificate authorities.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Authorities {
    /// The one that issues. Its master key also seals the secrets.
    pub current: Origin,
    /// During a rotation, its predecessor.
    pub previous: Option<Origin>,
    /// The trust domain, once that is no longer derived from the master key.
    pub(crate) domain: Option<Digest>,
}

record!(Authorities { current, previous, domain });

impl Authorities {
    /// The generation of a key that is in use.
    pub fn sealer<'a>(&self, key: &'a SealingKey) -> &'a SealingKey {
        key.named(self.current.key)
    }

    /// What the SPIFFE names are made of. It outlives rotations and restores.
    pub fn domain(&self, key: &SealingKey) -> Digest {
        self.domain.unwrap_or_else(|| Digest(self.sealer(key).derive(&[], "coterie trust domain")))
    }

    /// The authority that issues, and its predecessor.
    pub fn derive(&self, key: &SealingKey) -> (Authority, Option<Authority>) {
        let derive = |it: Origin| {
            Authority::new(Key::of_secret(
                key.named(it.key).derive(&it.salt.0, "coterie authority"),
            ))
        };
        (derive(self.current), self.previous.map(derive))
    }

    /// The certificates that clients trust.
    pub fn anchors(&self, key: &SealingKey) -> Vec<Certificate> {
        let (current, previous) = self.derive(key);
        [current].iter().chain(&previous).map(Authority::certificate).collect()
    }
}

/// A secret for containers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Secret {
    /// Its name.
    pub name: String,
    pub(crate) sealed: Vec<u8>,
}

record!(Secret { name, sealed });

impl Secret {
    /// Encrypts a value.
    pub fn seal(name: &str, value: &[u8], key: &SealingKey, random: [u8; 32]) -> Secret {
        Secret { name: name.into(), sealed: key.seal(&Secret::label(name), value, random) }
    }

    /// The value, if this is the key that has sealed it.
    pub fn open(&self, key: &SealingKey) -> Option<Vec<u8>> {
        key.open(&Secret::label(&self.name), &self.sealed).ok()
    }

    pub(crate) fn label(name: &str) -> String {
        format!("secret {name}")
    }

    /// The size of the value.
    pub fn bytes(&self) -> usize {
        self.sealed.len().saturating_sub(SealingKey::OVERHEAD_BYTES)
    }
}

/// A certificate of the owner, for the host names in it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OwnCertificate {
    /// The owner's name for it.
    pub name: String,
    /// It, and those of its issuers.
    pub chain: Vec<Certificate>,
    pub(crate) sealed_key: Vec<u8>,
}

record!(OwnCertificate { name, chain, sealed_key } if !Vec::is_empty(&chain));

impl OwnCertificate {
    pub(crate) const LABEL: &str = "certificate";

    /// Encrypts its key.
    pub fn seal(
        name: &str,
        (chain, own): (Vec<Certificate>, Key),
        key: &SealingKey,
        random: [u8; 32],
    ) -> OwnCertificate {
        OwnCertificate {
            name: name.into(),
            chain,
            sealed_key: key.seal(Self::LABEL, &own.secret(), random),
        }
    }

    /// What a server shows, if this is the key that has sealed it.
    pub fn open(&self, key: &SealingKey) -> Option<Identity> {
        let secret = key.open(Self::LABEL, &self.sealed_key).ok()?.try_into().ok()?;
        Some(Identity::new(&self.chain, Key::of_secret(secret)))
    }

    /// Its host names.
    pub fn hosts(&self) -> impl Iterator<Item = String> {
        let names = self.chain.first().map(Certificate::names).unwrap_or_default();
        names
            .into_iter()
            .filter_map(|name| if let tls::Name::Host(host) = name { Some(host) } else { None })
    }

    /// When the first of the chain expires, in seconds since 1970.
    pub fn expires(&self) -> u64 {
        self.chain.iter().filter_map(|it| Some(*it.validity()?.end())).min().unwrap_or(0)
    }
}

/// The state. A copy shares its parts.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct State {
    /// The users.
    pub policy: Arc<Policy>,
    /// The certificate authority.
    pub authorities: Authorities,
    /// The owner's certificates, sorted by name.
    pub certificates: Vec<Arc<OwnCertificate>>,
    /// The secrets, sorted by name.
    pub secrets: Vec<Arc<Secret>>,
    /// The voters and the removed nodes, as last recorded.
    pub members: (Vec<NodeId>, Vec<NodeId>),
    /// The record of changes.
    pub trail: Trail,
}

record!(State { policy, authorities, certificates, secrets, members, trail });

impl State {
    /// The number of changes so far.
    pub fn revision(&self) -> u64 {
        self.trail.head().0
    }

    /// The secret with this name.
    pub fn secret(&self, name: &str) -> Option<&Secret> {
        self.secrets.iter().find(|it| it.name == name).map(|it| &**it)
    }

    /// The state for a snapshot; nothing if it has never changed.
    pub fn save(&self) -> Vec<u8> {
        if self.revision() == 0 { Vec::new() } else { [&[FORMAT], &self.to_bytes()[..]].concat() }
    }

    /// The reverse.
    ///
    /// # Errors
    /// If the bytes are no saved state.
    pub fn restore(bytes: &[u8]) -> Decoded<State> {
        let Some((format, rest)) = bytes.split_first() else { return Ok(State::default()) };
        ensure(*format == FORMAT)?;
        State::from_bytes(rest)
    }
}
