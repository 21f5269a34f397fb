//! Checks a chain of certificates, one signature at a time.
//!
//! The peer chooses the chain, and a signature takes milliseconds. webpki would verify up to a hundred in one
//! call. But it asks for them in the same order each time, so each step here repeats the search with the
//! verdicts of the earlier steps, and adds one.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use crypto::Digest;
use rustls::CertificateError;
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, TrustAnchor, UnixTime,
};
use spin::Mutex;
use webpki::{EndEntityCert, KeyUsage};

use crate::Certificate;
use crate::signatures::SIGNATURES;

/// Further certificates of a chain are ignored, because the search tries each order of them.
const INTERMEDIATES_MAX: usize = 3;
/// Enough for the longest chain, and a few wrong turns among issuers with the same name.
const SIGNATURES_MAX: usize = 8;
/// The limit of RFC 5280 for a common name in ASCII.
const NAME_MAX_BYTES: usize = 64;

/// The side of the connection that a certificate is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Purpose {
    Server,
    Client,
}

/// What an authority says about a peer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Voucher {
    /// The fingerprint of the authority's certificate, or of its key if the authority is built in.
    pub authority: Digest,
    /// The common name in the peer's certificate, if that has exactly one of a legal length.
    pub name: Option<String>,
}

/// Whether an authority vouches for a peer, or why none does.
pub(crate) type Verdict = Result<Voucher, CertificateError>;

/// The check of one chain.
#[derive(Clone, Debug)]
pub(crate) struct ChainCheck {
    /// The certificates of the trusted authorities, in lists that many connections share.
    anchors: Vec<Arc<[Certificate]>>,
    /// Further authorities, which are built in.
    built_in: &'static [TrustAnchor<'static>],
    pub(crate) purpose: Purpose,
    /// `None` if any date will do.
    unix_seconds: Option<u64>,
    /// Whether each signature so far is valid. Invariant: at most [`SIGNATURES_MAX`].
    verified: Vec<bool>,
}

/// How far one search has come.
struct Progress<'a> {
    verified: &'a mut Vec<bool>,
    /// The number of signatures that the search has asked for.
    asked: usize,
    /// The number of signatures that may be known at the end of this step.
    allowed: usize,
}

/// An algorithm that answers from memory, and verifies only what the step allows.
struct Rationed<'a, 'b> {
    algorithm: &'static dyn SignatureVerificationAlgorithm,
    progress: &'a Mutex<Progress<'b>>,
}

impl ChainCheck {
    pub(crate) fn new(
        anchors: Vec<Arc<[Certificate]>>,
        purpose: Purpose,
        unix_seconds: u64,
    ) -> ChainCheck {
        let unix_seconds = Some(unix_seconds);
        ChainCheck { anchors, built_in: &[], purpose, unix_seconds, verified: Vec::new() }
    }

    /// This check with the authorities that browsers trust, in addition.
    pub(crate) fn with_public_authorities(self) -> ChainCheck {
        ChainCheck { built_in: webpki_roots::TLS_SERVER_ROOTS, ..self }
    }

    /// This check at the date from which the first certificate of the chain is valid.
    pub(crate) fn at_any_date(self) -> ChainCheck {
        ChainCheck { unix_seconds: None, ..self }
    }

    /// Checks everything but the signatures, which takes little time.
    pub(crate) fn preview(&self, chain: &[Certificate]) -> Result<(), CertificateError> {
        let mut credulous = ChainCheck { verified: [true; SIGNATURES_MAX].into(), ..self.clone() };
        credulous.finish(chain).map(drop)
    }

    /// Runs all remaining steps.
    pub(crate) fn finish(&mut self, chain: &[Certificate]) -> Verdict {
        loop {
            if let Some(verdict) = self.step(chain) {
                return verdict;
            }
        }
    }

    /// Verifies at most one signature of the chain, which must be the same in each step. Returns `None` if
    /// more steps are needed. It checks no name.
    pub(crate) fn step(&mut self, chain: &[Certificate]) -> Option<Verdict> {
        let mut verified = core::mem::take(&mut self.verified);
        let allowed = SIGNATURES_MAX.min(verified.len() + 1);
        let progress = Mutex::new(Progress { verified: &mut verified, asked: 0, allowed });
        let rationed = Vec::from_iter(
            SIGNATURES.all.iter().map(|&algorithm| Rationed { algorithm, progress: &progress }),
        );
        let result = self.search(chain, &Vec::from_iter(rationed.iter().map(|it| it as _)));
        let wants_more = progress.lock().asked > allowed && allowed < SIGNATURES_MAX;
        self.verified = verified;
        (!wants_more).then(|| result.map_err(explain))
    }

    fn search(
        &self,
        chain: &[Certificate],
        algorithms: &[&dyn SignatureVerificationAlgorithm],
    ) -> Result<Voucher, webpki::Error> {
        let unix_seconds = self.unix_seconds.or_else(|| Some(*chain.first()?.validity()?.start()));
        let name = chain.first().and_then(Certificate::common_name);
        let name = name.filter(|it| it.len() <= NAME_MAX_BYTES).map(String::from);
        let chain = Vec::from_iter(chain.iter().take(1 + INTERMEDIATES_MAX).map(Certificate::der));
        let (leaf, intermediates) = chain.split_first().ok_or(webpki::Error::BadDer)?;
        let leaf = EndEntityCert::try_from(leaf)?;
        let all =
            Vec::from_iter(self.anchors.iter().flat_map(|it| it.iter().map(Certificate::der)));
        let (files, mut anchors): (Vec<_>, Vec<_>) = all
            .iter()
            .filter_map(|der| Some((der, webpki::anchor_from_trusted_cert(der).ok()?)))
            .unzip();
        anchors.extend_from_slice(self.built_in);
        let time = UnixTime::since_unix_epoch(Duration::from_secs(unix_seconds.unwrap_or(0)));
        let usage = match self.purpose {
            Purpose::Server => KeyUsage::server_auth(),
            Purpose::Client => KeyUsage::client_auth(),
        };
        let path =
            leaf.verify_for_usage(algorithms, &anchors, intermediates, time, usage, None, None)?;
        let place = anchors.iter().position(|it| it == path.anchor());
        let authority = match files.get(place.ok_or(webpki::Error::UnknownIssuer)?) {
            Some(certificate) => Digest::of(certificate),
            None => Digest::of(&path.anchor().subject_public_key_info),
        };
        Ok(Voucher { authority, name })
    }
}

fn explain(error: webpki::Error) -> CertificateError {
    use webpki::Error as Cause;
    match error {
        Cause::CertExpired { .. } => CertificateError::Expired,
        Cause::CertNotValidYet { .. } => CertificateError::NotValidYet,
        Cause::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        Cause::InvalidSignatureForPublicKey
        | Cause::UnsupportedSignatureAlgorithmContext(_)
        | Cause::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            CertificateError::BadSignature
        }
        _ => CertificateError::UnknownIssuer,
    }
}

impl SignatureVerificationAlgorithm for Rationed<'_, '_> {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let Progress { verified, asked, allowed } = &mut *self.progress.lock();
        if *asked == verified.len() && *asked < *allowed {
            verified.push(self.algorithm.verify_signature(key, message, signature).is_ok());
        }
        let is_valid = verified.get(*asked) == Some(&true);
        *asked += 1;
        if is_valid { Ok(()) } else { Err(InvalidSignature) }
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}

impl core::fmt::Debug for Rationed<'_, '_> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        self.algorithm.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Authority, Key, Name};

    const NOW: u64 = 1_800_000_000;

    /// A chain with this many intermediates, and the certificate of its root.
    fn chain(intermediates: u8) -> (Vec<Certificate>, Certificate) {
        let all =
            Vec::from_iter((0..=intermediates).map(|it| Authority::new(Key::of_secret([it; 32]))));
        let names = [Name::Host("a".into())];
        let leaf = all.last().unwrap().issue(&Key::of_secret([9; 32]), &names, &(NOW..=NOW));
        let issuers = all.windows(2).rev().map(|it| it[0].endorse(&it[1]));
        ([leaf].into_iter().chain(issuers).collect(), all[0].certificate())
    }

    fn with_issuer(certificate: &Certificate, issuer: &[u8]) -> Certificate {
        use der::{Decode, Encode, Tag, asn1::AnyRef};
        let sequence = |bytes: &[u8]| AnyRef::new(Tag::Sequence, bytes).unwrap().to_der().unwrap();
        let replace = |whole: &[u8], place: usize, new: Vec<u8>| {
            let whole = AnyRef::from_der(whole).unwrap();
            let parts = (0..).map_while(|index| crate::certificate::element(whole, index));
            let mut parts = Vec::from_iter(parts.map(|it| it.to_der().unwrap()));
            let old = core::mem::replace(&mut parts[place], new);
            (sequence(&parts.concat()), old)
        };
        let (_, signed) = replace(&certificate.0, 0, Vec::new());
        Certificate(replace(&certificate.0, 0, replace(&signed, 3, sequence(issuer)).0).0)
    }

    /// The number of steps, and whether the root vouches.
    fn check(chain: &[Certificate], root: &Certificate) -> (usize, bool) {
        let mut check = ChainCheck::new(vec![[root.clone()].into()], Purpose::Client, NOW);
        let (steps, verdict) = (1..).find_map(|steps| Some((steps, check.step(chain)?))).unwrap();
        assert!(check.verified.len() <= steps, "a step has verified several signatures");
        (steps, verdict.is_ok_and(|it| it.authority == root.fingerprint()))
    }

    #[test]
    fn each_signature_takes_a_step_and_counts() {
        for intermediates in 0..=3 {
            let (chain, root) = chain(intermediates);
            assert_eq!(check(&chain, &root), (chain.len(), true));
            for place in 0..chain.len() {
                let mut forged = chain.clone();
                *forged[place].0.last_mut().unwrap() ^= 1;
                assert_eq!(check(&forged, &root), (chain.len() - place, false));
            }
        }
    }

    #[test]
    fn public_authorities_vouch_only_where_they_are_asked_to() {
        let (mut chain, root) = chain(0);
        let private = ChainCheck::new(vec![[root].into()], Purpose::Server, NOW);
        let public = private.clone().with_public_authorities();
        assert!(public.built_in.len() > 100 && public.clone().finish(&chain).is_ok());
        // The certificate names a public root as its issuer, but lacks that root's signature.
        chain[0] = with_issuer(&chain[0], &public.built_in[0].subject);
        assert_eq!(private.clone().finish(&chain), Err(CertificateError::UnknownIssuer));
        assert_eq!(public.clone().finish(&chain), Err(CertificateError::BadSignature));
    }

    #[test]
    fn a_chain_cannot_take_many_steps() {
        let (long, root) = chain(4);
        assert_eq!(check(&long, &root), (1, false));
        let (mut repeated, root) = chain(1);
        *repeated[0].0.last_mut().unwrap() ^= 1;
        repeated.extend(vec![repeated[1].clone(); 30]);
        assert_eq!(check(&repeated, &root), (6, false));
        // The root's own certificate makes further paths.
        repeated[3] = root.clone();
        assert_eq!(check(&repeated, &root), (SIGNATURES_MAX, false));
    }
}
