//! The one secret of a cluster that its owner keeps. All keys of links, secrets, the certificate authority
//! and backups are derived from it.

use std::fmt;

use base::{ClusterId, NodeId};
use bech32::{Bech32, Hrp};
use crypto::{KEY_BYTES, LinkKey, SealingKey, SigningKey, hkdf, public_key};

const PREFIX: Hrp = Hrp::parse_unchecked("age-secret-key-");
const PUBLIC_PREFIX: Hrp = Hrp::parse_unchecked("age");
/// What precedes the name of the master key in the file of its public key.
const PUBLIC_HEADING: &str = "# The public key of the master key ";

/// The public half of a master key, with which anybody can encrypt a backup. Its text is a recipient of
/// `age`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PublicKey {
    /// The name of the master key.
    pub name: String,
    pub(crate) recipient: [u8; KEY_BYTES],
}

impl PublicKey {
    /// Reads what [`PublicKey::to_text`] has written.
    pub fn parse(text: &str) -> Option<PublicKey> {
        let mut lines =
            text.trim_start_matches('\u{feff}').lines().map(str::trim).filter(|it| !it.is_empty());
        let name = lines.next()?.strip_prefix(PUBLIC_HEADING)?.split(' ').next()?.into();
        let (_, bytes) =
            bech32::decode(lines.next()?).ok().filter(|(prefix, _)| *prefix == PUBLIC_PREFIX)?;
        Some(PublicKey { name, recipient: bytes.try_into().ok()? })
            .filter(|_| lines.next().is_none())
    }

    /// The text of the key's file.
    ///
    /// # Panics
    /// Never: 32 bytes are few enough.
    pub fn to_text(&self) -> String {
        let key =
            bech32::encode_lower::<Bech32>(PUBLIC_PREFIX, &self.recipient).expect("it is short");
        format!(
            "{PUBLIC_HEADING}{} of a Coterie cluster. It cannot open anything.\n{key}\n",
            self.name
        )
    }
}

/// The key, and its predecessor until that is retired. Its text is an identity of `age`, so that program can
/// decrypt backups.
#[derive(Clone, PartialEq, Eq)]
pub struct MasterKey {
    pub(crate) secret: [u8; KEY_BYTES],
    previous: Option<[u8; KEY_BYTES]>,
}

impl MasterKey {
    /// The key of these secret random bytes.
    pub fn new(secret: [u8; KEY_BYTES]) -> MasterKey {
        MasterKey { secret, previous: None }
    }

    /// The key of these bytes, with this one as its predecessor.
    #[must_use]
    pub fn successor(&self, secret: [u8; KEY_BYTES]) -> MasterKey {
        MasterKey { secret, previous: Some(self.secret) }
    }

    /// The key that this one replaces, until that is retired.
    pub fn previous(&self) -> Option<MasterKey> {
        self.previous.map(MasterKey::new)
    }

    /// This key without its predecessor.
    #[must_use]
    pub fn alone(&self) -> MasterKey {
        MasterKey::new(self.secret)
    }

    /// Reads a file with a key, perhaps its predecessor, and any comments.
    pub fn parse(text: &str) -> Option<MasterKey> {
        let decode = |line| {
            let (_, secret) = bech32::decode(line).ok().filter(|(prefix, _)| *prefix == PREFIX)?;
            secret.try_into().ok()
        };
        let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
        let lines = lines.filter(|it| !it.is_empty() && !it.starts_with('#'));
        match lines.map(decode).collect::<Option<Vec<_>>>()?[..] {
            [secret] => Some(MasterKey::new(secret)),
            [secret, previous] if secret != previous => {
                Some(MasterKey::new(previous).successor(secret))
            }
            _ => None,
        }
    }

    /// The text of the key's file.
    ///
    /// # Panics
    /// Never: 32 bytes are few enough.
    pub fn to_text(&self) -> String {
        let encode = |it: &[u8]| bech32::encode_upper::<Bech32>(PREFIX, it).expect("it is short");
        let previous =
            self.previous.map(|it| format!("# The key that it replaces.\n{}\n", encode(&it)));
        format!(
            "# The master key {} of a Coterie cluster. Keep it secret, and keep a copy.\n{}\n{}",
            self.name(),
            encode(&self.secret),
            previous.unwrap_or_default()
        )
    }

    /// A name for the key that reveals nothing. Nodes show the same.
    pub fn name(&self) -> String {
        self.alone().sealing().name().to_string()
    }

    /// The public half of this key.
    pub fn public(&self) -> PublicKey {
        PublicKey { name: self.name(), recipient: public_key(self.secret) }
    }

    /// The key of secrets and of the certificate authority.
    pub fn sealing(&self) -> SealingKey {
        SealingKey::new(*hkdf(&self.secret, &[], "coterie sealing"))
            .after(self.previous().map(|it| it.sealing()))
    }

    /// The file of a link key, of these secret random bytes. It is of no use in a restored cluster.
    pub fn issue(&self, owner: (ClusterId, NodeId), secret: [u8; KEY_BYTES]) -> Vec<u8> {
        let derive = |key: MasterKey| {
            let mut seed = hkdf(&key.secret, &owner.0.0.to_le_bytes(), "coterie links");
            (SigningKey::take(&mut seed), key.sealing())
        };
        let generations = self.previous().into_iter().chain([self.alone()]).map(derive);
        LinkKey::issue(&Vec::from_iter(generations), owner, secret)
    }

    pub(crate) fn backup_signer(&self) -> SigningKey {
        SigningKey::take(&mut hkdf(&self.secret, &[], "coterie backups"))
    }
}

impl fmt::Debug for MasterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MasterKey {}", self.name())
    }
}
