//! Verifies the signatures of handshakes and certificates: ECDSA with P-256 or P-384, and RSA.

use core::ops::RangeInclusive;

use der::asn1::{AnyRef, UintRef};
use der::{Decode, Tag, Tagged};
use p256::ecdsa::signature::hazmat::PrehashVerifier;
use rsa::sha2::digest::{Digest, FixedOutputReset, const_oid::AssociatedOid};
use rsa::sha2::{Sha256, Sha384, Sha512};
use rsa::{BoxedUint, PublicKey};
use rustls::SignatureScheme;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id,
};

use crate::certificate::element;
use crate::provider::note_slow_signature;

/// Shorter keys of RSA are not safe, and longer ones take too long.
const RSA_BITS: RangeInclusive<usize> = 2_048..=4_096;

#[derive(Clone, Copy, Debug)]
enum Method {
    P256,
    P384,
    /// RSA with the padding of PKCS #1 version 1.5.
    Pkcs1,
    /// RSA with PSS, and a salt as long as the hash.
    Pss,
}

#[derive(Clone, Copy, Debug)]
enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

#[derive(Debug)]
struct Algorithm(Method, Hash);

/// All algorithms, and the schemes of handshakes in the order of preference. In TLS 1.2, a scheme of ECDSA
/// names only the hash, so it has both curves. TLS 1.3 uses the first.
pub(crate) static SIGNATURES: WebPkiSupportedAlgorithms = {
    use Hash::{Sha256, Sha384, Sha512};
    use Method::{P256, P384, Pkcs1, Pss};
    use SignatureScheme as Scheme;
    WebPkiSupportedAlgorithms {
        all: &[
            &Algorithm(P256, Sha256),
            &Algorithm(P256, Sha384),
            &Algorithm(P256, Sha512),
            &Algorithm(P384, Sha256),
            &Algorithm(P384, Sha384),
            &Algorithm(P384, Sha512),
            &Algorithm(Pkcs1, Sha256),
            &Algorithm(Pkcs1, Sha384),
            &Algorithm(Pkcs1, Sha512),
            &Algorithm(Pss, Sha256),
            &Algorithm(Pss, Sha384),
            &Algorithm(Pss, Sha512),
        ],
        mapping: &[
            (Scheme::ECDSA_NISTP256_SHA256, &[&Algorithm(P256, Sha256), &Algorithm(P384, Sha256)]),
            (Scheme::ECDSA_NISTP384_SHA384, &[&Algorithm(P384, Sha384), &Algorithm(P256, Sha384)]),
            (Scheme::RSA_PSS_SHA256, &[&Algorithm(Pss, Sha256)]),
            (Scheme::RSA_PSS_SHA384, &[&Algorithm(Pss, Sha384)]),
            (Scheme::RSA_PSS_SHA512, &[&Algorithm(Pss, Sha512)]),
            (Scheme::RSA_PKCS1_SHA256, &[&Algorithm(Pkcs1, Sha256)]),
            (Scheme::RSA_PKCS1_SHA384, &[&Algorithm(Pkcs1, Sha384)]),
            (Scheme::RSA_PKCS1_SHA512, &[&Algorithm(Pkcs1, Sha512)]),
        ],
    }
};

impl Method {
    fn verify<H>(self, key: &[u8], message: &[u8], signature: &[u8]) -> Option<()>
    where
        H: Digest + FixedOutputReset + AssociatedOid,
    {
        let hash = H::digest(message);
        match self {
            Method::P256 => verify_p256(key, &hash, signature),
            Method::P384 => verify_p384(key, &hash, signature),
            Method::Pkcs1 => rsa_key(key)?.pkcs1v15_verify_prehash::<H>(&hash, signature).ok(),
            Method::Pss => rsa_key(key)?.pss_verify_prehash::<H>(&hash, signature).ok(),
        }
    }
}

fn verify_p256(key: &[u8], hash: &[u8], signature: &[u8]) -> Option<()> {
    let signature = p256::ecdsa::Signature::from_der(signature).ok()?;
    p256::ecdsa::VerifyingKey::from_sec1_bytes(key).ok()?.verify_prehash(hash, &signature).ok()
}

fn verify_p384(key: &[u8], hash: &[u8], signature: &[u8]) -> Option<()> {
    let signature = p384::ecdsa::Signature::from_der(signature).ok()?;
    p384::ecdsa::VerifyingKey::from_sec1_bytes(key).ok()?.verify_prehash(hash, &signature).ok()
}

/// The modulus and the exponent of an `RSAPublicKey` (RFC 8017, appendix A.1.1), if its size is supported.
fn rsa_numbers(key: &[u8]) -> Option<[BoxedUint; 2]> {
    let sequence = AnyRef::from_der(key).ok().filter(|it| it.tag() == Tag::Sequence)?;
    let number = |index| {
        let number = element(sequence, index)?.decode_as::<UintRef<'_>>().ok()?;
        Some(BoxedUint::from_be_slice_vartime(number.as_bytes()))
    };
    let modulus = number(0).filter(|it| RSA_BITS.contains(&(it.bit_width_vartime() as usize)))?;
    Some([modulus, number(1)?])
}

/// The library refuses an exponent of more than 33 bits, which bounds the time of a verification.
fn rsa_key(key: &[u8]) -> Option<PublicKey> {
    let [modulus, exponent] = rsa_numbers(key)?;
    PublicKey::new_with_size_limits(modulus, exponent, RSA_BITS).ok()
}

/// Whether signatures can be verified with a public key of the kind that has this encoded identifier.
pub(crate) fn is_supported(kind: &[u8], key: &[u8]) -> bool {
    [alg_id::ECDSA_P256, alg_id::ECDSA_P384].iter().any(|it| it.as_ref() == kind)
        || kind == alg_id::RSA_ENCRYPTION.as_ref() && rsa_key(key).is_some()
}

impl SignatureVerificationAlgorithm for Algorithm {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let Algorithm(method, hash) = *self;
        if !matches!(method, Method::P256) {
            note_slow_signature();
        }
        let verified = match hash {
            Hash::Sha256 => method.verify::<Sha256>(key, message, signature),
            Hash::Sha384 => method.verify::<Sha384>(key, message, signature),
            Hash::Sha512 => method.verify::<Sha512>(key, message, signature),
        };
        verified.ok_or(InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.0 {
            Method::P256 => alg_id::ECDSA_P256,
            Method::P384 => alg_id::ECDSA_P384,
            Method::Pkcs1 | Method::Pss => alg_id::RSA_ENCRYPTION,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        match (self.0, self.1) {
            (Method::P256 | Method::P384, Hash::Sha256) => alg_id::ECDSA_SHA256,
            (Method::P256 | Method::P384, Hash::Sha384) => alg_id::ECDSA_SHA384,
            (Method::P256 | Method::P384, Hash::Sha512) => alg_id::ECDSA_SHA512,
            (Method::Pkcs1, Hash::Sha256) => alg_id::RSA_PKCS1_SHA256,
            (Method::Pkcs1, Hash::Sha384) => alg_id::RSA_PKCS1_SHA384,
            (Method::Pkcs1, Hash::Sha512) => alg_id::RSA_PKCS1_SHA512,
            (Method::Pss, Hash::Sha256) => alg_id::RSA_PSS_SHA256,
            (Method::Pss, Hash::Sha384) => alg_id::RSA_PSS_SHA384,
            (Method::Pss, Hash::Sha512) => alg_id::RSA_PSS_SHA512,
        }
    }
}

#[cfg(test)]
mod tests {
    use der::Encode;

    use super::*;

    fn key(modulus: &[u8], exponent: &[u8]) -> Vec<u8> {
        let numbers = [modulus, exponent].map(|it| UintRef::new(it).unwrap().to_der().unwrap());
        AnyRef::new(Tag::Sequence, &numbers.concat()).unwrap().to_der().unwrap()
    }

    #[test]
    fn a_key_of_rsa_cannot_be_weak_or_slow() {
        let takes = |modulus: &[u8], exponent: &[u8]| rsa_key(&key(modulus, exponent)).is_some();
        let sizes = [1, 128, 255, 256, 512, 513, 8_000];
        assert_eq!(
            sizes.map(|bytes| takes(&vec![0xff; bytes], &[1, 0, 1])),
            [false, false, false, true, true, false, false]
        );
        for exponent in [&[0][..], &[1], &[4], &[0xff; 5], &[0xff; 500], &[0xff; 8_000]] {
            assert!(!takes(&[0xff; 512], exponent), "{exponent:?}");
        }
        assert!(!takes(&[0xfe; 512], &[3]) && !takes(&[0], &[3]));
    }

    #[test]
    fn a_signature_of_any_length_is_refused_without_a_panic() {
        let key = key(&[0xff; 256], &[1, 0, 1]);
        for algorithm in SIGNATURES.all {
            for signature in [&[][..], &[0; 256], &[1; 255], &[1; 256], &[0xff; 256], &[1; 9_000]] {
                assert!(algorithm.verify_signature(&key, b"text", signature).is_err());
            }
        }
    }
}
