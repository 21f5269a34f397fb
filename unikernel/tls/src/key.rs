//! The secret keys of certificates: ECDSA with P-256 and SHA-256, or with P-384 and SHA-384.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use once_cell::race::OnceBox;
use p256::ecdsa::signature::Signer as _;
use p256::pkcs8::{DecodePrivateKey, EncodePrivateKey, ObjectIdentifier, PrivateKeyInfoRef};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{AlgorithmIdentifier, PrivateKeyDer, alg_id};
use rustls::{SignatureAlgorithm, SignatureScheme, sign};
use zeroize::Zeroizing;

use crate::Invalid;
use crate::certificate::{ascii, to_pem};
use crate::provider::note_slow_signature;

/// The beginning of the identifiers of all kinds of RSA keys.
const PKCS1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1");
const P384_SECRET_BYTES: usize = 48;

/// A secret key. Its signatures are deterministic (RFC 6979), so the same certificate can be issued again.
#[derive(Clone)]
pub struct Key(Curve);

#[derive(Clone)]
enum Curve {
    P256(Arc<Pair<p256::SecretKey, p256::ecdsa::SigningKey>>),
    P384(Arc<Pair<p384::SecretKey, p384::ecdsa::SigningKey>>),
}

struct Pair<Secret, Signing> {
    secret: Secret,
    /// Derived by the processor that first uses it, because that takes as long as a signature. Two processors
    /// may both derive it, so that neither waits for the other.
    signing: OnceBox<Signing>,
}

impl<Secret, Signing: for<'a> From<&'a Secret>> Pair<Secret, Signing> {
    fn new(secret: Secret) -> Arc<Self> {
        Arc::new(Pair { secret, signing: OnceBox::new() })
    }

    fn signing(&self) -> &Signing {
        self.signing.get_or_init(|| Box::new((&self.secret).into()))
    }
}

/// The P-256 key of 32 secret bytes.
pub(crate) fn p256_key(mut secret: [u8; 32]) -> p256::SecretKey {
    loop {
        // One secret in four billion is not a valid scalar.
        match p256::SecretKey::from_bytes(&secret.into()) {
            Ok(key) => return key,
            Err(_) => secret = crypto::Digest::of(&secret).0,
        }
    }
}

impl Key {
    /// The P-256 key of 32 secret bytes.
    pub fn of_secret(secret: [u8; 32]) -> Key {
        Key::of_p256(p256_key(secret))
    }

    fn of_p256(secret: p256::SecretKey) -> Key {
        Key(Curve::P256(Pair::new(secret)))
    }

    fn of_p384(secret: p384::SecretKey) -> Key {
        Key(Curve::P384(Pair::new(secret)))
    }

    /// The secret bytes: 32 for P-256, and 48 for P-384.
    pub fn to_bytes(&self) -> Zeroizing<Vec<u8>> {
        Zeroizing::new(match &self.0 {
            Curve::P256(key) => key.secret.to_bytes().to_vec(),
            Curve::P384(key) => key.secret.to_bytes().to_vec(),
        })
    }

    /// The reverse of [`Key::to_bytes`]; `None` if the bytes are no key.
    pub fn from_bytes(bytes: &[u8]) -> Option<Key> {
        match bytes.len() {
            P384_SECRET_BYTES => p384::SecretKey::from_slice(bytes).ok().map(Key::of_p384),
            _ => bytes.try_into().ok().map(Key::of_secret),
        }
    }

    /// Reads the first key in PEM, as PKCS #8 or SEC 1.
    ///
    /// # Errors
    /// If there is no key, or the first one is not an unencrypted key of P-256 or P-384.
    pub fn parse(pem: &[u8]) -> Result<Key, Invalid> {
        let key = match PrivateKeyDer::from_pem_slice(&ascii(pem)) {
            Ok(PrivateKeyDer::Pkcs8(der)) => {
                let der = der.secret_pkcs8_der();
                let info = PrivateKeyInfoRef::try_from(der).map_err(|_| Invalid::Key)?;
                if info.algorithm.oid.parent() == Some(PKCS1) {
                    return Err(Invalid::RsaKey);
                }
                let short = p256::SecretKey::from_pkcs8_der(der).map(Key::of_p256);
                short.or_else(|_| p384::SecretKey::from_pkcs8_der(der).map(Key::of_p384)).ok()
            }
            Ok(PrivateKeyDer::Sec1(der)) => {
                let der = der.secret_sec1_der();
                let short = p256::SecretKey::from_sec1_der(der).map(Key::of_p256);
                short.or_else(|_| p384::SecretKey::from_sec1_der(der).map(Key::of_p384)).ok()
            }
            Ok(PrivateKeyDer::Pkcs1(_)) => return Err(Invalid::RsaKey),
            _ => None,
        };
        key.ok_or(Invalid::Key)
    }

    /// The key in PEM, as PKCS #8.
    ///
    /// # Panics
    /// Never: every key can be encoded.
    pub fn to_pem(&self) -> String {
        let der = match &self.0 {
            Curve::P256(key) => key.secret.to_pkcs8_der(),
            Curve::P384(key) => key.secret.to_pkcs8_der(),
        };
        to_pem("PRIVATE KEY", der.expect("a key can be encoded").as_bytes())
    }

    /// The public key, uncompressed.
    pub(crate) fn public(&self) -> Vec<u8> {
        match &self.0 {
            Curve::P256(key) => {
                key.signing().verifying_key().to_sec1_point(false).as_bytes().into()
            }
            Curve::P384(key) => {
                key.signing().verifying_key().to_sec1_point(false).as_bytes().into()
            }
        }
    }

    /// How a certificate names the kind of this key.
    pub(crate) fn kind_id(&self) -> AlgorithmIdentifier {
        match self.0 {
            Curve::P256(_) => alg_id::ECDSA_P256,
            Curve::P384(_) => alg_id::ECDSA_P384,
        }
    }

    /// How a certificate names the signatures of this key.
    pub(crate) fn signature_id(&self) -> AlgorithmIdentifier {
        match self.0 {
            Curve::P256(_) => alg_id::ECDSA_SHA256,
            Curve::P384(_) => alg_id::ECDSA_SHA384,
        }
    }

    /// The coordinates of the public key, which JSON Web Keys have (RFC 7518, section 6.2.1).
    pub fn coordinates(&self) -> [Vec<u8>; 2] {
        let point = &self.public()[1..];
        let (x, y) = point.split_at(point.len() / 2);
        [x.into(), y.into()]
    }

    /// Signs a message for a JSON Web Signature with `ES256`. Returns `None` unless the key is of P-256.
    pub fn sign_es256(&self, message: &[u8]) -> Option<Vec<u8>> {
        let Curve::P256(key) = &self.0 else { return None };
        let signature: p256::ecdsa::Signature = key.signing().sign(message);
        Some(signature.to_bytes().to_vec())
    }

    /// Signs a message, and returns the signature in DER.
    pub(crate) fn signature(&self, message: &[u8]) -> Vec<u8> {
        match &self.0 {
            Curve::P256(key) => {
                let signature: p256::ecdsa::Signature = key.signing().sign(message);
                signature.to_der().as_bytes().into()
            }
            Curve::P384(key) => {
                note_slow_signature();
                let signature: p384::ecdsa::Signature = key.signing().sign(message);
                signature.to_der().as_bytes().into()
            }
        }
    }
}

impl sign::SigningKey for Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn sign::Signer>> {
        offered.contains(&sign::Signer::scheme(self)).then(|| Box::new(self.clone()) as _)
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl sign::Signer for Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        Ok(self.signature(message))
    }

    fn scheme(&self) -> SignatureScheme {
        match self.0 {
            Curve::P256(_) => SignatureScheme::ECDSA_NISTP256_SHA256,
            Curve::P384(_) => SignatureScheme::ECDSA_NISTP384_SHA384,
        }
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Key")
    }
}
