//! Ed25519 keys and signatures (RFC 8032), verified by the criteria in the documentation of the crate.

use alloc::sync::Arc;
use core::fmt;

use base::codec::{Codec, DecodeError, Reader, Writer, record};
use ed25519_dalek::{Signer as _, Verifier as _};
use zeroize::Zeroize;

use crate::small_order::SMALL_ORDER;
use crate::statement::Statement;

/// Size of a public key, and of the seed of a private key.
pub const KEY_BYTES: usize = 32;

/// Size of a signature.
pub const SIGNATURE_BYTES: usize = 64;

/// A signature, which may be invalid until it is verified.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Signature(pub [u8; SIGNATURE_BYTES]);

record!(Signature(bytes));

impl Signature {
    /// Decodes a signature without verifying it.
    ///
    /// # Errors
    /// If there are too few bytes.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Signature, DecodeError> {
        Signature::read(reader)
    }

    /// Encodes the signature.
    pub fn encode(&self, writer: &mut Writer<'_>) {
        writer.bytes(&self.0);
    }

    /// Whether its `R` is the canonical form of a point of small order.
    pub(crate) fn is_of_small_order(&self) -> bool {
        SMALL_ORDER.iter().any(|point| self.0.starts_with(point))
    }
}

impl fmt::Debug for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(&self.0[..4]))
    }
}

/// The signature is not valid for this statement and key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the signature does not verify")]
pub struct SignatureError;

/// Why bytes are rejected as a public key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum KeyError {
    /// They do not encode a point of the curve in its canonical form.
    #[error("not a valid Ed25519 public key")]
    Malformed,
    /// The point has a component of small order: a signature could be valid for several statements, or be
    /// accepted by some implementations only.
    #[error("weak public key: it is not in the prime-order subgroup")]
    Weak,
}

/// A public key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct VerifyingKey(ed25519_dalek::VerifyingKey);

impl VerifyingKey {
    /// Decodes and validates a public key. This takes about as long as verifying a signature.
    ///
    /// # Errors
    /// If the key is malformed or weak.
    pub fn from_bytes(bytes: &[u8; KEY_BYTES]) -> Result<VerifyingKey, KeyError> {
        let key =
            ed25519_dalek::VerifyingKey::from_bytes(bytes).map_err(|_| KeyError::Malformed)?;
        let point = key.to_edwards();
        if point.compress().as_bytes() != bytes {
            return Err(KeyError::Malformed);
        }
        if key.is_weak() || !point.is_torsion_free() {
            return Err(KeyError::Weak);
        }
        Ok(VerifyingKey(key))
    }

    /// The key as bytes.
    pub fn to_bytes(&self) -> [u8; KEY_BYTES] {
        self.0.to_bytes()
    }

    pub(crate) fn to_point(self) -> curve25519_dalek::EdwardsPoint {
        self.0.to_edwards()
    }

    /// Verifies the signature of a statement.
    ///
    /// # Errors
    /// If it is invalid.
    pub fn verify(
        &self,
        statement: &Statement,
        signature: &Signature,
    ) -> Result<(), SignatureError> {
        verify_bytes(&self.0, &statement.to_bytes(), signature)
    }

    /// Whether this is the key's signature of a message that is no [`Statement`].
    pub fn verifies_message(&self, message: &[u8], signature: &Signature) -> bool {
        verify_bytes(&self.0, message, signature).is_ok()
    }
}

impl fmt::Debug for VerifyingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(&self.to_bytes()[..4]))
    }
}

/// Returns the same result as `verify_strict` for a validated key, but skips the square root that it computes
/// for `R`: if the equation holds, `R` equals a point in canonical form, so it suffices to compare it with
/// the canonical forms of the points of small order.
fn verify_bytes(
    key: &ed25519_dalek::VerifyingKey,
    message: &[u8],
    signature: &Signature,
) -> Result<(), SignatureError> {
    if signature.is_of_small_order() {
        return Err(SignatureError);
    }
    let signature = ed25519_dalek::Signature::from_bytes(&signature.0);
    key.verify(message, &signature).map_err(|_| SignatureError)
}

/// A private key. Clones share it, and it is zeroised when the last one is dropped.
#[derive(Clone)]
pub struct SigningKey(Arc<ed25519_dalek::SigningKey>);

impl SigningKey {
    /// Creates the key from a seed of 32 secret random bytes, and zeroises the seed, so that the key is the
    /// only copy.
    pub fn take(seed: &mut [u8; KEY_BYTES]) -> SigningKey {
        let key = SigningKey(Arc::new(ed25519_dalek::SigningKey::from_bytes(seed)));
        seed.zeroize();
        key
    }

    /// The corresponding public key.
    pub fn verifying_key(&self) -> VerifyingKey {
        VerifyingKey(self.0.verifying_key())
    }

    /// Signs a statement. The signature is deterministic.
    pub fn sign(&self, statement: &Statement) -> Signature {
        self.sign_message(&statement.to_bytes())
    }

    /// Signs a message that no [`Statement`] can equal, so a replica's key may do this.
    ///
    /// # Panics
    /// If the message is not longer than a statement.
    pub fn sign_long(&self, message: &[u8]) -> Signature {
        assert!(message.len() > Statement::BYTES, "the message could be a statement");
        self.sign_message(message)
    }

    /// Signs any message. The key must have no other use, and in particular be no replica's.
    pub fn sign_message(&self, message: &[u8]) -> Signature {
        Signature(self.0.sign(message).to_bytes())
    }
}

/// Only shows the public key.
impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SigningKey of {:?}", self.verifying_key())
    }
}

#[cfg(test)]
mod tests;
