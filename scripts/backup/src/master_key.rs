//! The one secret of a cluster that its owner keeps. All keys of links, secrets, the certificate authority
//! and backups are derived from it.

use std::fmt;

use base::ClusterId;
use bech32::{Bech32, Hrp};
use crypto::{Digest, KEY_BYTES, SealingKey, SigningKey, hkdf};

const PREFIX: Hrp = Hrp::parse_unchecked("age-secret-key-");

/// The key. Its text is an identity of `age`, so that program can decrypt backups.
#[derive(Clone, PartialEq, Eq)]
pub struct MasterKey(pub(crate) [u8; KEY_BYTES]);

impl MasterKey {
    /// The key of these secret random bytes.
    pub fn new(secret: [u8; KEY_BYTES]) -> MasterKey {
        MasterKey(secret)
    }

    /// Reads a file with one key, and any comments.
    pub fn parse(text: &str) -> Option<MasterKey> {
        let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
        let [line] = Vec::from_iter(lines.filter(|it| !it.is_empty() && !it.starts_with('#')))[..]
        else {
            return None;
        };
        let (_, secret) = bech32::decode(line).ok().filter(|(prefix, _)| *prefix == PREFIX)?;
        secret.try_into().ok().map(MasterKey)
    }

    /// The text of its file.
    ///
    /// # Panics
    /// Never: 32 bytes are few enough.
    pub fn to_text(&self) -> String {
        let key = bech32::encode_upper::<Bech32>(PREFIX, &self.0).expect("it is short");
        format!(
            "# The master key {} of a Coterie cluster. Keep it secret, and keep a copy.\n{key}\n",
            self.name()
        )
    }

    /// A name for it that reveals nothing.
    pub fn name(&self) -> String {
        Digest(*hkdf(&self.0, &[], "coterie name")).to_string()[..16].into()
    }

    /// The key of secrets and of the certificate authority.
    pub fn sealing(&self) -> SealingKey {
        SealingKey::new(*hkdf(&self.0, &[], "coterie sealing"))
    }

    /// The key that vouches for the nodes of this cluster. A restored cluster has another.
    pub fn link_authority(&self, cluster: ClusterId) -> SigningKey {
        SigningKey::take(&mut hkdf(&self.0, &cluster.0.to_le_bytes(), "coterie links"))
    }

    pub(crate) fn backup_signer(&self) -> SigningKey {
        SigningKey::take(&mut hkdf(&self.0, &[], "coterie backups"))
    }
}

impl fmt::Debug for MasterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MasterKey {}", self.name())
    }
}
