//! The algorithms that rustls uses. Its own providers need an operating system.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crypto::{DIGEST_BYTES, Digest, Hasher, KEY_BYTES, Random};
use p256::elliptic_curve::sec1::ToSec1Point;
use rustls::crypto::tls12::PrfUsingHmac;
use rustls::crypto::tls13::HkdfUsingHmac;
use rustls::crypto::{
    ActiveKeyExchange, CipherSuiteCommon, CryptoProvider, GetRandomFailed, KeyExchangeAlgorithm,
    KeyProvider, SecureRandom, SharedSecret, SupportedKxGroup, hash, hmac,
};
use rustls::pki_types::{PrivateKeyDer, UnixTime};
use rustls::time_provider::TimeProvider;
use rustls::{
    CipherSuite, Error, NamedGroup, PeerMisbehaved, SignatureScheme, SupportedCipherSuite,
    Tls12CipherSuite, Tls13CipherSuite, sign,
};

use crate::key::p256_key;
use crate::records::{Algorithm, CONFIDENTIALITY_LIMIT};
use crate::signatures::SIGNATURES;

/// The first byte of an uncompressed point (SEC 1), the only form that TLS 1.3 allows.
const UNCOMPRESSED_POINT: u8 = 4;

/// What a step of a handshake shares with the algorithms, which rustls wants to be static.
struct Shared {
    random: Option<Random>,
    has_slow_signature: bool,
}

impl Shared {
    const NOTHING: Shared = Shared { random: None, has_slow_signature: false };
}

/// Runs a step of a handshake. rustls wants one static generator, while each node of a simulation must have
/// its own. So a handshake lends its generator for the time of a call.
pub(crate) fn with_random<T>(random: &mut Random, step: impl FnOnce() -> T) -> T {
    with_shared(|it| it.random = Some(random.fork()));
    let result = step();
    with_shared(|it| it.random = None);
    result
}

fn draw() -> Result<[u8; KEY_BYTES], GetRandomFailed> {
    with_shared(|it| it.random.as_mut().map(Random::bytes)).ok_or(GetRandomFailed)
}

/// Notes that a signature of P-384 or RSA is made or verified, or that a certificate is issued.
pub(crate) fn note_slow_signature() {
    with_shared(|it| it.has_slow_signature = true);
}

/// Whether [`note_slow_signature`] was called since the last call of this function.
pub(crate) fn take_slow_signature() -> bool {
    with_shared(|it| core::mem::take(&mut it.has_slow_signature))
}

/// On a host, many threads shake hands at once, and none may wait for one that has been preempted.
#[cfg(unix)]
fn with_shared<T>(action: impl FnOnce(&mut Shared) -> T) -> T {
    extern crate std;
    use core::cell::RefCell;

    std::thread_local!(static SHARED: RefCell<Shared> = const { RefCell::new(Shared::NOTHING) });
    SHARED.with_borrow_mut(action)
}

/// Each processor has its own entry, so no lock is ever contended.
#[cfg(not(unix))]
fn with_shared<T>(action: impl FnOnce(&mut Shared) -> T) -> T {
    use base::limits::PROCESSORS_MAX;

    static SHARED: [spin::Mutex<Shared>; PROCESSORS_MAX] =
        [const { spin::Mutex::new(Shared::NOTHING) }; PROCESSORS_MAX];
    action(&mut SHARED[CURRENT_PROCESSOR.get().map_or(0, |number| number())].lock())
}

static CURRENT_PROCESSOR: spin::Once<fn() -> usize> = spin::Once::new();

/// Lets a machine without an operating system run [steps](crate::Step) on several processors. `current`
/// returns the number of the processor that calls it.
pub fn identify_processors(current: fn() -> usize) {
    CURRENT_PROCESSOR.call_once(|| current);
}

/// The algorithms, in the order of preference. ChaCha20 comes first: without AES instructions it is three
/// times as fast. RFC 8446 requires AES-128-GCM and P-256. TLS 1.2 has the same ciphers, and always an
/// ephemeral key exchange. Only a client uses the suites with RSA.
pub(crate) fn provider() -> CryptoProvider {
    use Algorithm::{Aes, ChaCha};
    const ECDSA: &[SignatureScheme] =
        &[SignatureScheme::ECDSA_NISTP256_SHA256, SignatureScheme::ECDSA_NISTP384_SHA384];
    const RSA: &[SignatureScheme] =
        &[SignatureScheme::RSA_PSS_SHA256, SignatureScheme::RSA_PKCS1_SHA256];
    static TLS13: [Tls13CipherSuite; 2] = [
        tls13(CipherSuite::TLS13_CHACHA20_POLY1305_SHA256, &ChaCha),
        tls13(CipherSuite::TLS13_AES_128_GCM_SHA256, &Aes),
    ];
    static TLS12: [Tls12CipherSuite; 4] = [
        tls12(CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, &ChaCha, ECDSA),
        tls12(CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, &Aes, ECDSA),
        tls12(CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256, &ChaCha, RSA),
        tls12(CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, &Aes, RSA),
    ];
    let older = TLS12.iter().map(SupportedCipherSuite::Tls12);
    CryptoProvider {
        cipher_suites: TLS13.iter().map(SupportedCipherSuite::Tls13).chain(older).collect(),
        kx_groups: Vec::from([&Group::X25519 as &dyn SupportedKxGroup, &Group::P256]),
        signature_verification_algorithms: SIGNATURES,
        secure_random: &Environment,
        key_provider: &Environment,
    }
}

const fn common(suite: CipherSuite) -> CipherSuiteCommon {
    CipherSuiteCommon {
        suite,
        hash_provider: &Sha256,
        confidentiality_limit: CONFIDENTIALITY_LIMIT,
    }
}

const fn tls13(suite: CipherSuite, aead_alg: &'static Algorithm) -> Tls13CipherSuite {
    let hkdf_provider = &HkdfUsingHmac(&Sha256);
    Tls13CipherSuite { common: common(suite), hkdf_provider, aead_alg, quic: None }
}

const fn tls12(
    suite: CipherSuite,
    aead_alg: &'static Algorithm,
    sign: &'static [SignatureScheme],
) -> Tls12CipherSuite {
    let kx = KeyExchangeAlgorithm::ECDHE;
    Tls12CipherSuite {
        common: common(suite),
        prf_provider: &PrfUsingHmac(&Sha256),
        kx,
        sign,
        aead_alg,
    }
}

/// What rustls would ask an operating system for.
#[derive(Debug)]
pub(crate) struct Environment;

impl SecureRandom for Environment {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), GetRandomFailed> {
        for part in bytes.chunks_mut(KEY_BYTES) {
            part.copy_from_slice(&draw()?[..part.len()]);
        }
        Ok(())
    }
}

impl KeyProvider for Environment {
    fn load_private_key(
        &self,
        _: PrivateKeyDer<'static>,
    ) -> Result<Arc<dyn sign::SigningKey>, Error> {
        Err(Error::General("keys are passed as they are".into()))
    }
}

/// The time does not matter to rustls: no session is resumed, and the verifiers get the date elsewhere.
impl TimeProvider for Environment {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(core::time::Duration::ZERO))
    }
}

struct Sha256;
struct Hashing(Hasher);
struct MacKey(Vec<u8>);

impl hash::Hash for Sha256 {
    fn start(&self) -> Box<dyn hash::Context> {
        Box::new(Hashing(Hasher::new()))
    }

    fn hash(&self, data: &[u8]) -> hash::Output {
        hash::Output::new(&Digest::of(data).0)
    }

    fn output_len(&self) -> usize {
        DIGEST_BYTES
    }

    fn algorithm(&self) -> hash::HashAlgorithm {
        hash::HashAlgorithm::SHA256
    }
}

impl hash::Context for Hashing {
    fn fork_finish(&self) -> hash::Output {
        hash::Output::new(&self.0.clone().finish().0)
    }

    fn fork(&self) -> Box<dyn hash::Context> {
        Box::new(Hashing(self.0.clone()))
    }

    fn finish(self: Box<Self>) -> hash::Output {
        self.fork_finish()
    }

    fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }
}

impl hmac::Hmac for Sha256 {
    fn with_key(&self, key: &[u8]) -> Box<dyn hmac::Key> {
        Box::new(MacKey(key.into()))
    }

    fn hash_output_len(&self) -> usize {
        DIGEST_BYTES
    }
}

impl hmac::Key for MacKey {
    fn sign_concat(&self, first: &[u8], middle: &[&[u8]], last: &[u8]) -> hmac::Tag {
        let mut parts = [first].into_iter().chain(middle.iter().copied()).chain([last]);
        hmac::Tag::new(&crypto::hmac(&self.0, &mut parts))
    }

    fn tag_len(&self) -> usize {
        DIGEST_BYTES
    }
}

#[derive(Clone, Copy, Debug)]
enum Group {
    X25519,
    P256,
}

struct Exchange {
    group: Group,
    secret: [u8; KEY_BYTES],
    public: Vec<u8>,
}

impl SupportedKxGroup for Group {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let secret = draw()?;
        let (secret, public) = match self {
            Group::X25519 => (secret, crypto::public_key(secret).into()),
            Group::P256 => {
                let key = p256_key(secret);
                (key.to_bytes().into(), key.public_key().to_sec1_point(false).as_bytes().into())
            }
        };
        Ok(Box::new(Exchange { group: *self, secret, public }))
    }

    fn ffdhe_group(&self) -> Option<rustls::ffdhe_groups::FfdheGroup<'static>> {
        None
    }

    fn name(&self) -> NamedGroup {
        match self {
            Group::X25519 => NamedGroup::X25519,
            Group::P256 => NamedGroup::secp256r1,
        }
    }
}

impl ActiveKeyExchange for Exchange {
    fn complete(self: Box<Self>, peer: &[u8]) -> Result<SharedSecret, Error> {
        let with_p256 = || {
            let own = p256::SecretKey::from_bytes(&self.secret.into()).ok()?;
            let peer = p256::PublicKey::from_sec1_bytes(peer)
                .ok()
                .filter(|_| peer[0] == UNCOMPRESSED_POINT)?;
            let shared = p256::ecdh::diffie_hellman(own.to_nonzero_scalar(), peer.as_affine());
            Some((*shared.raw_secret_bytes()).into())
        };
        let shared = match self.group {
            Group::X25519 => crypto::shared_secret(self.secret, peer),
            Group::P256 => with_p256(),
        };
        Ok(shared.ok_or(PeerMisbehaved::InvalidKeyShare)?[..].into())
    }

    fn pub_key(&self) -> &[u8] {
        &self.public
    }

    fn ffdhe_group(&self) -> Option<rustls::ffdhe_groups::FfdheGroup<'static>> {
        None
    }

    fn group(&self) -> NamedGroup {
        self.group.name()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_handshake_neither_waits_for_another_thread_nor_takes_its_generator() {
        let random = |seed| Random::new([seed; KEY_BYTES]);
        let alone = move |seed| with_random(&mut random(seed), || draw().unwrap());
        let (sender, receiver) = mpsc::channel();
        let together = with_random(&mut random(1), || {
            std::thread::spawn(move || sender.send(alone(2)));
            [receiver.recv_timeout(Duration::from_secs(20)).unwrap(), draw().unwrap()]
        });
        assert_eq!(together, [2, 1].map(alone));
    }
}
