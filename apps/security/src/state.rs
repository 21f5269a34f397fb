//! The replicated state.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::Ipv4Addr;

use acl::{Policy, Tokens};
use base::codec::{Codec, Decoded, ensure, record};
use base::{NodeId, limits};
use crypto::{Digest, KeyName, SealingKey, SigningKey};
use tls::{Authority, Certificate, Identity, Key};

use crate::{Additions, Trail};

/// The first byte of a saved state.
const FORMAT: u8 = 1;
/// The first byte of a saved state that its [`Extension`] follows.
const EXTENDED_FORMAT: u8 = 2;
/// Maximum size of the value of a secret.
pub const SECRET_MAX_BYTES: usize = 16 * 1024;
/// Maximum size of all secrets together, as they are stored with their names.
pub const SECRETS_MAX_BYTES: usize = 128 * 1024;
/// Maximum size of all certificates of the owner together, as they are stored with their names and keys.
/// The [`Additions`] count too.
pub const CERTIFICATES_MAX_BYTES: usize = 64 * 1024;
/// Maximum number of voters and removed nodes that are recorded.
const NODES_RECORDED_MAX: usize = 256;

/// An upper bound on the size of an encoded record of the audit trail.
const RECORD_MAX_BYTES: usize = 400;
/// An upper bound on the size of the authorities, the members, the tokens and the lengths of all lists.
const REST_MAX_BYTES: usize = 4 * 1024;
const _: () = assert!(
    acl::POLICY_MAX_BYTES
        + SECRETS_MAX_BYTES
        + CERTIFICATES_MAX_BYTES
        + crate::RECORDS_KEPT * RECORD_MAX_BYTES
        + REST_MAX_BYTES
        < limits::SERVICE_STATE_MAX_BYTES
);

/// What the key of a certificate authority is derived from. The first authority has the default origin, so
/// that the owner knows its certificate before the cluster runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Origin {
    /// Random bytes that make each authority different.
    pub salt: Digest,
    /// The name of the master key; `None` while that is still the cluster's first master key.
    pub key: Option<KeyName>,
}

record!(Origin { salt, key });

/// The certificate authorities.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Authorities {
    /// The authority that issues. Its master key also seals the secrets.
    pub current: Origin,
    /// The authority that has issued before. Invariant: present only during a rotation.
    pub previous: Option<Origin>,
    /// The trust domain, once that is no longer derived from the master key.
    pub(crate) domain: Option<Digest>,
}

record!(Authorities { current, previous, domain });

impl Authorities {
    /// The generation of `key` that seals new secrets.
    pub fn sealer<'a>(&self, key: &'a SealingKey) -> &'a SealingKey {
        key.named(self.current.key)
    }

    /// The trust domain, from which SPIFFE names are made. It outlives rotations and restores.
    pub fn domain(&self, key: &SealingKey) -> Digest {
        self.domain.unwrap_or_else(|| Digest(self.sealer(key).derive(&[], "coterie trust domain")))
    }

    /// Derives the authority that issues and, during a rotation, the previous one.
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
    /// The name of the secret.
    pub name: String,
    /// The value, sealed under a label that contains the name.
    pub(crate) sealed: Vec<u8>,
}

record!(Secret { name, sealed });

impl Secret {
    /// Encrypts a value.
    pub fn seal(name: &str, value: &[u8], key: &SealingKey, random: [u8; 32]) -> Secret {
        Secret { name: name.into(), sealed: key.seal(&Secret::label(name), value, random) }
    }

    /// Decrypts the value. Returns `None` unless a generation of `key` has sealed it.
    pub fn open(&self, key: &SealingKey) -> Option<Vec<u8>> {
        key.open(&Secret::label(&self.name), &self.sealed).ok()
    }

    pub(crate) fn label(name: &str) -> String {
        format!("secret {name}")
    }

    /// The size of the value, in bytes.
    pub fn bytes(&self) -> usize {
        self.sealed.len().saturating_sub(SealingKey::OVERHEAD_BYTES)
    }
}

/// A certificate of the owner, for the host names and addresses in it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OwnCertificate {
    /// The name that the owner has given the certificate.
    pub name: String,
    /// The certificate, followed by the certificates of its issuers. Invariant: not empty.
    pub chain: Vec<Certificate>,
    /// The secret key of the first certificate, sealed.
    pub(crate) sealed_key: Vec<u8>,
}

record!(OwnCertificate { name, chain, sealed_key } if !Vec::is_empty(&chain));

impl OwnCertificate {
    pub(crate) const LABEL: &str = "certificate";

    /// Makes an entry from a chain and the secret key of its first certificate, which is sealed with `key`.
    pub fn seal(
        name: &str,
        chain: Vec<Certificate>,
        certificate_key: &Key,
        key: &SealingKey,
        random: [u8; 32],
    ) -> OwnCertificate {
        OwnCertificate {
            name: name.into(),
            chain,
            sealed_key: key.seal(Self::LABEL, &certificate_key.to_bytes(), random),
        }
    }

    /// The identity that a server shows. Returns `None` unless a generation of `key` has sealed it.
    pub fn open(&self, key: &SealingKey) -> Option<Identity> {
        let secret = key.open(Self::LABEL, &self.sealed_key).ok()?;
        Some(Identity::new(&self.chain, Key::from_bytes(&secret)?))
    }

    /// Whether the key is of P-256, the only kind that release 0.3.0 can open.
    pub(crate) fn has_p256_key(&self) -> bool {
        self.sealed_key.len() == crypto::KEY_BYTES + SealingKey::OVERHEAD_BYTES
    }

    /// The host names that the certificate is for.
    pub fn hosts(&self) -> impl Iterator<Item = String> {
        let names = self.chain.first().map(Certificate::names).unwrap_or_default();
        names
            .into_iter()
            .filter_map(|name| if let tls::Name::Host(host) = name { Some(host) } else { None })
    }

    /// The addresses that the certificate is for.
    pub fn addresses(&self) -> Vec<Ipv4Addr> {
        self.chain.first().map(Certificate::addresses).unwrap_or_default()
    }

    /// The earliest date at which a certificate of the chain expires, in seconds since 1970.
    pub fn expires(&self) -> u64 {
        self.chain.iter().filter_map(|it| Some(*it.validity()?.end())).min().unwrap_or(0)
    }
}

/// The nodes of the cluster, as the audit trail has recorded them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Members {
    /// The nodes that vote.
    pub voters: Vec<NodeId>,
    /// The nodes that were removed.
    pub retired: Vec<NodeId>,
}

record!(Members { voters, retired });

impl Members {
    /// Takes over `new`, unless it is the same, older or too large. Returns whether it was taken.
    pub(crate) fn advance_to(&mut self, new: &Members) -> bool {
        // Numbers are not used again, so an older list lacks a node.
        let is_known = |node| new.voters.contains(node) || new.retired.contains(node);
        let is_later = self.voters.iter().all(is_known)
            && self.retired.iter().all(|node| new.retired.contains(node));
        let fits = new.voters.len() + new.retired.len() <= NODES_RECORDED_MAX
            && new.voters.len() <= limits::CLUSTER_NODES_MAX;
        let is_taken = is_later && fits && self != new;
        if is_taken {
            *self = new.clone();
        }
        is_taken
    }
}

/// The replicated state of security. A clone is cheap, because it shares the large parts.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct State {
    /// The users.
    pub policy: Arc<Policy>,
    /// The certificate authority.
    pub authorities: Authorities,
    /// The owner's certificates. Invariant: sorted by name, and within [`CERTIFICATES_MAX_BYTES`].
    pub certificates: Vec<Arc<OwnCertificate>>,
    /// The secrets. Invariant: sorted by name, and within [`SECRETS_MAX_BYTES`].
    pub secrets: Vec<Arc<Secret>>,
    /// The voters and the removed nodes, as last recorded.
    pub members: Members,
    /// The record of changes.
    pub trail: Trail,
    /// What newer versions have added.
    pub additions: Additions,
    /// When the latest backup was completed, in milliseconds since 1970.
    pub backed_up_at_ms: Option<u64>,
}

record!(State { policy, authorities, certificates, secrets, members, trail; additions, backed_up_at_ms });

/// The parts of a saved state that release 0.3.0 cannot read. The default is not saved.
#[derive(PartialEq, Default)]
struct Extension {
    additions: Additions,
    tokens: Tokens,
    backed_up_at_ms: Option<u64>,
}

record!(Extension { additions, tokens, backed_up_at_ms });

/// The key with which nodes sign a backup for somebody who lacks the master key.
pub fn backup_signer(key: &SealingKey) -> SigningKey {
    SigningKey::take(&mut key.derive(&[], "coterie backup signatures"))
}

impl State {
    /// The number of changes so far.
    pub fn revision(&self) -> u64 {
        self.trail.head().number
    }

    /// The secret with this name.
    pub fn secret(&self, name: &str) -> Option<&Secret> {
        self.secrets.iter().find(|it| it.name == name).map(|it| &**it)
    }

    /// The addresses for which nodes show one of the owner's certificates.
    pub fn addresses_of(&self, certificate: &OwnCertificate) -> Vec<Ipv4Addr> {
        let is_shown = self.additions.by_address.contains(&certificate.name);
        if is_shown { certificate.addresses() } else { Vec::new() }
    }

    /// The state for a snapshot; nothing if it has never changed.
    pub fn save(&self) -> Vec<u8> {
        let extension = Extension {
            additions: self.additions.clone(),
            tokens: self.policy.tokens().clone(),
            backed_up_at_ms: self.backed_up_at_ms,
        };
        if extension != Extension::default() {
            [&[EXTENDED_FORMAT], &self.to_bytes()[..], &extension.to_bytes()].concat()
        } else if self.revision() > 0 {
            [&[FORMAT], &self.to_bytes()[..]].concat()
        } else {
            Vec::new()
        }
    }

    /// Reads what [`State::save`] has written.
    ///
    /// # Errors
    /// If the bytes are not a saved state.
    pub fn restore(bytes: &[u8]) -> Decoded<State> {
        let Some((format, rest)) = bytes.split_first() else { return Ok(State::default()) };
        if *format == EXTENDED_FORMAT {
            let (mut state, extension) = <(State, Extension)>::from_bytes(rest)?;
            let Extension { additions, tokens, backed_up_at_ms } = extension;
            Arc::make_mut(&mut state.policy).restore_tokens(tokens);
            return Ok(State { additions, backed_up_at_ms, ..state });
        }
        ensure(*format == FORMAT)?;
        State::from_bytes(rest)
    }
}
