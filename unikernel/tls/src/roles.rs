//! What servers and clients show, and what they accept.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use crypto::Random;
use once_cell::race::OnceBox;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ResolvesClientCert, Resumption, UnbufferedClientConnection};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, NoClientAuth, ResolvesServerCert, UnbufferedServerConnection};
use rustls::sign::CertifiedKey;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, ServerConfig,
    SignatureScheme,
};

use crate::chain::{ChainCheck, Purpose};
use crate::handshake::Side;
use crate::issuing::{USER_NAME, distinguished_name};
use crate::provider::{Environment, note_slow_signature, provider, with_random};
use crate::signatures::SIGNATURES;
use crate::{Certificate, Error, Key, Name, Session};

/// A secret key with its chain of certificates, which a server or a client shows to its peer.
#[derive(Clone)]
pub struct Identity(Source);

#[derive(Clone)]
enum Source {
    Signed(Arc<CertifiedKey>),
    Deferred(Arc<Deferred>),
}

struct Deferred {
    key: Key,
    sign: Box<dyn Fn() -> Vec<Certificate> + Send + Sync>,
    /// Two processors may both sign, so that neither waits for the other.
    signed: OnceBox<Arc<CertifiedKey>>,
}

fn certify(chain: &[Certificate], key: Key) -> Arc<CertifiedKey> {
    let chain = chain.iter().map(|it| it.der().into_owned()).collect();
    Arc::new(CertifiedKey::new(chain, Arc::new(key)))
}

impl Identity {
    /// Makes an identity. The first certificate of `chain` must be the one for `key`, which is not checked.
    pub fn new(chain: &[Certificate], key: Key) -> Identity {
        Identity(Source::Signed(certify(chain, key)))
    }

    /// An identity whose chain `sign` makes in the first step of a handshake that needs it, and so on the
    /// processor that runs that step.
    pub fn deferred(
        sign: impl Fn() -> Vec<Certificate> + Send + Sync + 'static,
        key: Key,
    ) -> Identity {
        let deferred = Deferred { key, sign: Box::new(sign), signed: OnceBox::new() };
        Identity(Source::Deferred(Arc::new(deferred)))
    }

    fn certified(&self) -> Arc<CertifiedKey> {
        let certified = match &self.0 {
            Source::Signed(certified) => certified,
            Source::Deferred(it) => it.signed.get_or_init(|| {
                note_slow_signature();
                Box::new(certify(&(it.sign)(), it.key.clone()))
            }),
        };
        certified.clone()
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Identity")
    }
}

impl ResolvesClientCert for Identity {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.certified())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// Chooses a server's identity by the host name that the client asks for (SNI).
#[derive(Debug)]
struct IdentityByHost {
    /// Host names, which may be wildcards, with their identities. The first match is used.
    hosts: Vec<(String, Identity)>,
    /// The identity for clients that ask for another name, or for none.
    fallback: Identity,
}

impl ResolvesServerCert for IdentityByHost {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let host = hello.server_name().unwrap_or_default();
        let found = self.hosts.iter().find(|(name, _)| Name::includes_host(name, host));
        Some(found.map_or(&self.fallback, |(_, identity)| identity).certified())
    }
}

impl Name {
    /// Whether a host name in a certificate, which may be a wildcard, is for this host.
    pub fn includes_host(name: &str, host: &str) -> bool {
        let domain = host.split_once('.').map(|(_, domain)| domain);
        name == host || domain.is_some() && name.strip_prefix("*.") == domain
    }
}

/// Accepts connections. The server asks each client for a certificate, but only checks that the client has
/// the certificate's key. Whether to trust the certificate is for the caller to decide, perhaps with
/// [`Session::trust`].
#[derive(Clone)]
pub struct Server(Arc<ServerConfig>);

impl Server {
    /// A server that shows `identity`, unless the client asks for one of the `hosts`. An empty host
    /// stands for clients that ask for no name, as those do that connect to an address. The server agrees on
    /// the first of the `protocols` that the client offers (ALPN). The server tells clients that it takes the
    /// certificates of users, and certificates from the `issuers`.
    pub fn new(
        identity: Identity,
        hosts: Vec<(String, Identity)>,
        protocols: &[&str],
        issuers: &[Certificate],
    ) -> Server {
        let mut names = Vec::from([distinguished_name(USER_NAME).into()]);
        for der in issuers.iter().map(Certificate::der) {
            let anchor = webpki::anchor_from_trusted_cert(&der);
            names.extend(anchor.map(|it| DistinguishedName::in_sequence(&it.subject)));
        }
        let verifier = Arc::new(AnyClient { issuers: names });
        Server::with(IdentityByHost { hosts, fallback: identity }, protocols, verifier)
    }

    /// A server for the public, which asks no client for a certificate.
    pub fn public(identity: Identity, protocols: &[&str]) -> Server {
        let identities = IdentityByHost { hosts: Vec::new(), fallback: identity };
        Server::with(identities, protocols, Arc::new(NoClientAuth))
    }

    fn with(
        identities: IdentityByHost,
        protocols: &[&str],
        verifier: Arc<dyn ClientCertVerifier>,
    ) -> Server {
        let mut config =
            ServerConfig::builder_with_details(provider().into(), Arc::new(Environment))
                .with_safe_default_protocol_versions()
                .expect("there are suites")
                .with_client_cert_verifier(verifier)
                .with_cert_resolver(Arc::new(identities));
        config.alpn_protocols = protocols.iter().map(|it| it.as_bytes().into()).collect();
        config.ignore_client_order = true;
        config.enable_secret_extraction = true;
        config.send_tls13_tickets = 0;
        Server(Arc::new(config))
    }

    /// Begins a connection.
    ///
    /// # Panics
    /// Never: the configuration is valid.
    pub fn accept(&self, random: Random) -> Session {
        let connection = UnbufferedServerConnection::new(self.0.clone()).expect("it is valid");
        Session::new(Side::Server(connection), None, random)
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Server")
    }
}

/// The server that a client wants.
#[derive(Clone, Debug)]
pub struct Expected {
    /// The name that the client asks for.
    pub host: String,
    /// The URI that the certificate must have. Without one, the certificate must be valid for `host`.
    pub uri: Option<String>,
}

/// Opens connections.
#[derive(Clone, Debug)]
pub struct Client {
    /// The certificates of the authorities that the client trusts.
    pub anchors: Vec<Certificate>,
    /// What the client shows to a server that asks for a certificate.
    pub identity: Option<Identity>,
    /// The protocols that the client offers (ALPN).
    pub protocols: &'static [&'static str],
}

impl Client {
    /// Begins a connection at this time in seconds since 1970. [`Session::advance`] sends the first message.
    ///
    /// # Errors
    /// If the host name is invalid.
    pub fn connect(
        &self,
        server: Expected,
        unix_seconds: u64,
        random: Random,
    ) -> Result<Session, Error> {
        self.connect_with(provider(), server, Some(unix_seconds), random)
    }

    /// Like [`Client::connect`], but accepts a certificate that has expired or is not valid yet.
    ///
    /// # Errors
    /// If the host name is invalid.
    pub fn connect_at_any_date(&self, server: Expected, random: Random) -> Result<Session, Error> {
        self.connect_with(provider(), server, None, random)
    }

    /// Like [`Client::connect`], but also trusts the authorities that browsers trust.
    ///
    /// # Errors
    /// If the host name is invalid.
    pub fn connect_public(
        &self,
        server: Expected,
        unix_seconds: u64,
        random: Random,
    ) -> Result<Session, Error> {
        self.begin(
            provider(),
            server,
            self.check_at(unix_seconds).with_public_authorities(),
            random,
        )
    }

    /// Like [`Client::connect`], but offers only the algorithms of `provider`.
    pub(crate) fn connect_with(
        &self,
        provider: CryptoProvider,
        server: Expected,
        unix_seconds: Option<u64>,
        random: Random,
    ) -> Result<Session, Error> {
        let check =
            unix_seconds.map_or_else(|| self.check_at(0).at_any_date(), |it| self.check_at(it));
        self.begin(provider, server, check, random)
    }

    fn check_at(&self, unix_seconds: u64) -> ChainCheck {
        ChainCheck::new([self.anchors[..].into()].into(), Purpose::Server, unix_seconds)
    }

    fn begin(
        &self,
        provider: CryptoProvider,
        server: Expected,
        check: ChainCheck,
        mut random: Random,
    ) -> Result<Session, Error> {
        let name = ServerName::try_from(server.host)
            .map_err(|_| Error(rustls::Error::UnsupportedNameType))?;
        let trust = Trust { check: check.clone(), uri: server.uri };
        let builder = ClientConfig::builder_with_details(provider.into(), Arc::new(Environment))
            .with_safe_default_protocol_versions()
            .map_err(Error)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(trust));
        let mut config = match &self.identity {
            Some(identity) => builder.with_client_cert_resolver(Arc::new(identity.clone())),
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = self.protocols.iter().map(|it| it.as_bytes().into()).collect();
        config.resumption = Resumption::disabled();
        config.enable_secret_extraction = true;
        let connection =
            with_random(&mut random, || UnbufferedClientConnection::new(Arc::new(config), name));
        Ok(Session::new(Side::Client(connection.map_err(Error)?), Some(check), random))
    }
}

type Checked<T> = Result<T, rustls::Error>;

/// The part of a verifier that checks that the peer has the key of its certificate.
macro_rules! check_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Checked<HandshakeSignatureValid> {
            verify_tls12_signature(message, certificate, signature, &SIGNATURES)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Checked<HandshakeSignatureValid> {
            verify_tls13_signature(message, certificate, signature, &SIGNATURES)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            SIGNATURES.supported_schemes()
        }
    };
}

/// Accepts every client certificate, and clients without one.
#[derive(Debug)]
struct AnyClient {
    /// The issuers that clients are told of. A browser asks its user for a certificate only if it has one
    /// from these issuers.
    issuers: Vec<DistinguishedName>,
}

impl ClientCertVerifier for AnyClient {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.issuers
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Checked<ClientCertVerified> {
        Ok(ClientCertVerified::assertion())
    }

    check_signatures!();
}

/// Checks the certificate of a server: its issuer, its dates, and its name or URI. The session verifies the
/// signatures of the chain in further steps, before it sends or takes any data.
#[derive(Debug)]
struct Trust {
    check: ChainCheck,
    uri: Option<String>,
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Checked<ServerCertVerified> {
        let chain = [leaf].into_iter().chain(intermediates).map(|it| Certificate(it.to_vec()));
        self.check.preview(&Vec::from_iter(chain))?;
        let is_meant = webpki::EndEntityCert::try_from(leaf).is_ok_and(|it| match &self.uri {
            Some(uri) => it.valid_uri_names().eq([uri]),
            None => it.verify_is_valid_for_subject_name(host).is_ok(),
        });
        is_meant.then(ServerCertVerified::assertion).ok_or(CertificateError::NotValidForName.into())
    }

    check_signatures!();
}
