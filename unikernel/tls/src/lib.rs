//! TLS 1.3 and 1.2 without I/O, and the certificates for it.
//!
//! This is the only crate that knows rustls, which does the handshakes. There is no resumption, no early data
//! and no renegotiation.
//!
//! Issued certificates have P-256 keys, because browsers refuse Ed25519. Other secret keys may be of P-384.
//! RSA is only verified: to sign with it takes as long as the interval between heartbeats, or longer, and no
//! library can do that in slices.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod certificate;
mod chain;
mod handshake;
mod issuing;
mod key;
mod provider;
mod records;
mod roles;
mod session;
mod signatures;
#[cfg(test)]
mod tests;

pub use certificate::{Certificate, Name};
pub use chain::Voucher;
pub use issuing::Authority;
pub use key::Key;
pub use provider::identify_processors;
pub use roles::{Client, Expected, Identity, Server};
pub use session::Session;
pub use session::step::Step;

/// The first byte that a client sends. No request in RESP or HTTP begins with it.
pub const FIRST_BYTE: u8 = 22;
/// The most that a record adds to its content, in bytes.
pub const RECORD_OVERHEAD_BYTES: usize = 29;

/// Why a connection has failed.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
#[error("TLS: {0}{advice}", advice = self.advice())]
pub struct Error(rustls::Error);

impl Error {
    /// Whether this side does not trust the peer's certificate.
    pub fn is_distrust(&self) -> bool {
        matches!(self.0, rustls::Error::InvalidCertificate(_))
    }

    /// Whether the peer's certificate has expired or is not valid yet, which no other authority would change.
    pub fn is_wrong_date(&self) -> bool {
        use rustls::CertificateError::{Expired, NotValidYet};
        matches!(self.0, rustls::Error::InvalidCertificate(Expired | NotValidYet))
    }

    /// Why a handshake with a server has failed, for somebody who does not run that server.
    pub fn for_client(&self) -> &'static str {
        use rustls::CertificateError::{NotValidForName, UnknownIssuer};
        use rustls::Error::{AlertReceived, InvalidCertificate, PeerIncompatible};
        match &self.0 {
            _ if self.is_wrong_date() => {
                "the server's certificate has expired or is not valid yet; check the cluster's date"
            }
            InvalidCertificate(UnknownIssuer) => {
                "the server's certificate is not trusted; add its authority with 'coterie server-ca set'"
            }
            InvalidCertificate(NotValidForName) => "the server's certificate is for another name",
            InvalidCertificate(_) => {
                "the server's certificate has a wrong signature, an unsupported key or another purpose"
            }
            AlertReceived(_) | PeerIncompatible(_) => {
                "the server refuses the handshake; it must know the name, and take TLS 1.2 or 1.3 with \
                 X25519 or P-256, and AES-128-GCM or ChaCha20"
            }
            _ => "the server does not speak TLS on this port",
        }
    }

    /// What the usual causes mean, of which rustls only gives the names.
    fn advice(&self) -> &'static str {
        use rustls::AlertDescription as Alert;
        use rustls::CertificateError::{BadSignature, InvalidPurpose};
        use rustls::Error::{AlertReceived, InvalidCertificate, PeerIncompatible};
        use rustls::PeerIncompatible as Lack;
        match &self.0 {
            _ if self.is_wrong_date() => "; compare the dates of both sides",
            AlertReceived(Alert::CertificateExpired) => "; compare the dates of both sides",
            AlertReceived(Alert::UnknownCA | Alert::BadCertificate | Alert::CertificateUnknown) => {
                "; the peer does not trust this side's authority, or expects another name"
            }
            // Older versions have no such extension, and rustls looks for it first.
            PeerIncompatible(
                Lack::Tls12NotOffered
                | Lack::Tls12NotOfferedOrEnabled
                | Lack::SignatureAlgorithmsExtensionRequired,
            ) => "; the peer needs TLS 1.2 or 1.3",
            PeerIncompatible(Lack::NoCipherSuitesInCommon) => {
                "; the peer needs ECDHE and ECDSA, with ChaCha20-Poly1305 or AES-128-GCM"
            }
            PeerIncompatible(Lack::NoKxGroupsInCommon) => {
                "; the peer needs the key exchange X25519 or P-256"
            }
            InvalidCertificate(BadSignature) => {
                "; a signature is wrong, or is not SHA-2 with P-256, P-384 or RSA of 2048 to 4096 bits"
            }
            InvalidCertificate(InvalidPurpose) => {
                "; its extended key usage does not allow this use"
            }
            _ => "",
        }
    }
}

/// What is wrong with a certificate or a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Invalid {
    /// There is no certificate, or a malformed one.
    #[error("expected certificates in PEM, of X.509 version 3")]
    Certificate,
    /// There is no key, or one of another kind.
    #[error(
        "expected an unencrypted P-256 or P-384 key in PEM; \
         'openssl ecparam -genkey -name prime256v1' makes one, and certbot does by default"
    )]
    Key,
    /// The key is one of RSA.
    #[error(
        "nodes do not sign with RSA keys, because that would delay their heartbeats; \
         ask your authority, which may use RSA itself, to certify a P-256 or P-384 key \
         ('openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256' makes the request)"
    )]
    RsaKey,
    /// A certificate may not sign others.
    #[error("a certificate is not that of an authority: its basic constraints lack CA:TRUE")]
    NoAuthority,
    /// The signatures of an authority cannot be verified.
    #[error("the key of an authority must be of P-256, P-384, or RSA with 2048 to 4096 bits")]
    AuthorityKey,
    /// The key does not belong to the certificate.
    #[error("the key does not belong to the first certificate")]
    Mismatch,
}
