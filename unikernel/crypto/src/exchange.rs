//! X25519 (RFC 7748).

use curve25519_dalek::MontgomeryPoint;

use crate::KEY_BYTES;

/// The public key of a secret one.
pub fn public_key(secret: [u8; KEY_BYTES]) -> [u8; KEY_BYTES] {
    MontgomeryPoint::mul_base_clamped(secret).0
}

/// The secret that is shared with the owner of a public key; `None` if that key is malformed, or one for
/// which anybody knows the result.
pub fn shared_secret(secret: [u8; KEY_BYTES], public: &[u8]) -> Option<[u8; KEY_BYTES]> {
    let shared = MontgomeryPoint(public.try_into().ok()?).mul_clamped(secret);
    (shared != MontgomeryPoint([0; KEY_BYTES])).then_some(shared.0)
}
