//! Issues certificates (RFC 5280). They have one shape, for which a general library would add 200 KiB to the
//! image.
//!
//! The encoding must not change: clients pin the authority's certificate, and nodes know the certificates of
//! users by their fingerprints.

use alloc::string::String;
use alloc::vec::Vec;
use core::ops::RangeInclusive;
use core::time::Duration;

use crypto::Digest;
use der::asn1::{GeneralizedTime, ObjectIdentifier, UtcTime};
use der::{DateTime, Encode, Length};

use crate::{Certificate, Key, Name};

/// The tags of DER (X.690), and the tags that RFC 5280 gives to fields.
mod tag {
    pub(super) const BOOLEAN: u8 = 0x01;
    pub(super) const INTEGER: u8 = 0x02;
    pub(super) const BIT_STRING: u8 = 0x03;
    pub(super) const OCTET_STRING: u8 = 0x04;
    pub(super) const OBJECT_IDENTIFIER: u8 = 0x06;
    pub(super) const UTF8_STRING: u8 = 0x0c;
    pub(super) const SEQUENCE: u8 = 0x30;
    pub(super) const SET: u8 = 0x31;

    /// `TBSCertificate.version`.
    pub(super) const VERSION: u8 = 0xa0;
    /// `CertificationRequestInfo.attributes`.
    pub(super) const ATTRIBUTES: u8 = 0xa0;
    /// `TBSCertificate.extensions`.
    pub(super) const EXTENSIONS: u8 = 0xa3;
    /// `AuthorityKeyIdentifier.keyIdentifier`.
    pub(super) const KEY_IDENTIFIER: u8 = 0x80;
    /// `GeneralName.dNSName`.
    pub(super) const DNS_NAME: u8 = 0x82;
    /// `GeneralName.uniformResourceIdentifier`.
    pub(super) const URI: u8 = 0x86;
    /// `GeneralName.iPAddress`.
    pub(super) const IP_ADDRESS: u8 = 0x87;
}

/// The object identifiers of attributes, extensions and purposes.
pub(crate) mod oid {
    use der::asn1::ObjectIdentifier as Oid;

    pub(crate) const COMMON_NAME: Oid = Oid::new_unwrap("2.5.4.3");
    pub(super) const SUBJECT_KEY_IDENTIFIER: Oid = Oid::new_unwrap("2.5.29.14");
    pub(super) const KEY_USAGE: Oid = Oid::new_unwrap("2.5.29.15");
    pub(crate) const SUBJECT_ALTERNATIVE_NAME: Oid = Oid::new_unwrap("2.5.29.17");
    pub(crate) const BASIC_CONSTRAINTS: Oid = Oid::new_unwrap("2.5.29.19");
    pub(super) const AUTHORITY_KEY_IDENTIFIER: Oid = Oid::new_unwrap("2.5.29.35");
    pub(super) const EXTENDED_KEY_USAGE: Oid = Oid::new_unwrap("2.5.29.37");
    pub(super) const EXTENSION_REQUEST: Oid = Oid::new_unwrap("1.2.840.113549.1.9.14");
    pub(super) const SERVER_AUTHENTICATION: Oid = Oid::new_unwrap("1.3.6.1.5.5.7.3.1");
    pub(super) const CLIENT_AUTHENTICATION: Oid = Oid::new_unwrap("1.3.6.1.5.5.7.3.2");
}

/// The bits of the extension `KeyUsage`.
mod usage {
    pub(super) const DIGITAL_SIGNATURE: u8 = 0x80;
    pub(super) const KEY_CERT_SIGN: u8 = 0x04;
    pub(super) const CRL_SIGN: u8 = 0x02;
}

/// An encoded boolean that is true: tag, length and value.
const TRUE: &[u8] = &[tag::BOOLEAN, 1, 0xff];
/// DER leaves out a field that has its default, and the default of each boolean here is false.
const FALSE: &[u8] = &[];
/// The encoded field that says "X.509 version 3". Versions count from 0.
const VERSION_3: &[u8] = &[tag::VERSION, 3, tag::INTEGER, 1, 2];

/// The first byte of a serial number, which makes the number positive and its encoding minimal.
const SERIAL_PREFIX: u8 = 1;
/// The rest of a serial number is this much of the hash of the certificate's contents.
const SERIAL_HASH_BYTES: usize = 15;
/// A key's identifier is the first 160 bits of its SHA-256 hash (RFC 7093, section 2).
const KEY_ID_BYTES: usize = 20;
/// The name of an authority contains this much of its key's identifier.
const NAME_ID_BYTES: usize = 8;

/// From 2020 on without an end, for which the standard has the last second of the year 9999.
const ALWAYS: RangeInclusive<u64> = 1_577_836_800..=u64::MAX;
/// The issuer and the subject of the certificates of users.
pub(crate) const USER_NAME: &str = "Coterie user";
/// The subject of all certificates that an authority issues to servers and clients. Only their alternative
/// names identify them.
const LEAF_NAME: &str = "Coterie";

/// A key that signs certificates. The authority's own certificate follows from the key, and does not expire.
#[derive(Clone, Debug)]
pub struct Authority {
    name: String,
    key: Key,
}

impl Authority {
    /// The authority with this key.
    pub fn new(key: Key) -> Authority {
        let name = alloc::format!("Coterie {}", hex::encode(&key_id(&key)[..NAME_ID_BYTES]));
        Authority { name, key }
    }

    /// The self-signed certificate of the authority, which clients trust.
    pub fn certificate(&self) -> Certificate {
        self.endorse(self)
    }

    /// A certificate by which clients that trust this authority also trust its successor.
    pub fn endorse(&self, successor: &Authority) -> Certificate {
        self.sign(&successor.name, &successor.key, &ALWAYS, &authority_extensions())
    }

    /// Issues a certificate for a server or a client. `validity` is in seconds since 1970.
    pub fn issue(&self, key: &Key, names: &[Name], validity: &RangeInclusive<u64>) -> Certificate {
        let extensions = [leaf_extensions(), alternative_names(names)].concat();
        self.sign(LEAF_NAME, key, validity, &extensions)
    }

    /// Encodes and signs a certificate. It gets the identifiers of both keys in addition to `extensions`.
    fn sign(
        &self,
        subject_name: &str,
        subject_key: &Key,
        validity: &RangeInclusive<u64>,
        extensions: &[u8],
    ) -> Certificate {
        let contents = [
            distinguished_name(&self.name),
            sequence(&[&time(*validity.start()), &time(*validity.end())]),
            distinguished_name(subject_name),
            public_key_info(subject_key),
            tagged(tag::EXTENSIONS, &[&sequence(&[extensions, &self.key_ids(subject_key)])]),
        ]
        .concat();
        let hash = Digest::of(&contents);
        let serial = tagged(tag::INTEGER, &[&[SERIAL_PREFIX], &hash.0[..SERIAL_HASH_BYTES]]);
        let algorithm = sequence(&[self.key.signature_id().as_ref()]);
        let to_be_signed = sequence(&[VERSION_3, &serial, &algorithm, &contents]);
        let signature = bit_string(&self.key.signature(&to_be_signed));
        Certificate(sequence(&[&to_be_signed, &algorithm, &signature]))
    }

    /// The extensions that identify the subject's key and the authority's key.
    fn key_ids(&self, subject_key: &Key) -> Vec<u8> {
        let subject = tagged(tag::OCTET_STRING, &[&key_id(subject_key)]);
        let authority = sequence(&[&tagged(tag::KEY_IDENTIFIER, &[&key_id(&self.key)])]);
        [
            extension(oid::SUBJECT_KEY_IDENTIFIER, Criticality::Optional, &subject),
            extension(oid::AUTHORITY_KEY_IDENTIFIER, Criticality::Optional, &authority),
        ]
        .concat()
    }
}

impl Certificate {
    /// The certificate of a user's key. It is self-signed, because nodes know it by its fingerprint.
    pub fn of_user(key: &Key) -> Certificate {
        let issuer = Authority { name: USER_NAME.into(), key: key.clone() };
        issuer.sign(USER_NAME, key, &ALWAYS, &leaf_extensions())
    }
}

impl Key {
    /// Asks an authority to certify this key for these names (RFC 2986). Returns the request in DER.
    pub fn signing_request(&self, names: &[Name]) -> Vec<u8> {
        let extensions = tagged(tag::SET, &[&sequence(&[&alternative_names(names)])]);
        let attribute = sequence(&[&object_identifier(oid::EXTENSION_REQUEST), &extensions]);
        let (version, subject) = (tagged(tag::INTEGER, &[&[0]]), sequence(&[]));
        let attributes = tagged(tag::ATTRIBUTES, &[&attribute]);
        let to_be_signed = sequence(&[&version, &subject, &public_key_info(self), &attributes]);
        let algorithm = sequence(&[self.signature_id().as_ref()]);
        sequence(&[&to_be_signed, &algorithm, &bit_string(&self.signature(&to_be_signed))])
    }
}

/// The extensions for a key that signs certificates and revocation lists.
fn authority_extensions() -> Vec<u8> {
    [basic_constraints(TRUE), key_usage(usage::KEY_CERT_SIGN | usage::CRL_SIGN)].concat()
}

/// The extensions for a key that signs the handshakes of servers and clients, and no certificates.
fn leaf_extensions() -> Vec<u8> {
    let purposes = sequence(&[
        &object_identifier(oid::SERVER_AUTHENTICATION),
        &object_identifier(oid::CLIENT_AUTHENTICATION),
    ]);
    [
        basic_constraints(FALSE),
        key_usage(usage::DIGITAL_SIGNATURE),
        extension(oid::EXTENDED_KEY_USAGE, Criticality::Optional, &purposes),
    ]
    .concat()
}

/// `is_authority` is [`TRUE`] or [`FALSE`].
fn basic_constraints(is_authority: &[u8]) -> Vec<u8> {
    extension(oid::BASIC_CONSTRAINTS, Criticality::Critical, &sequence(&[is_authority]))
}

fn key_usage(bits: u8) -> Vec<u8> {
    // DER requires that the zeros at the end of a list of named bits count as unused.
    let unused_bits = bits.trailing_zeros() as u8;
    let value = tagged(tag::BIT_STRING, &[&[unused_bits, bits]]);
    extension(oid::KEY_USAGE, Criticality::Critical, &value)
}

fn alternative_names(names: &[Name]) -> Vec<u8> {
    let encoded = Vec::from_iter(names.iter().flat_map(|name| match name {
        Name::Host(host) => tagged(tag::DNS_NAME, &[host.as_bytes()]),
        Name::Uri(uri) => tagged(tag::URI, &[uri.as_bytes()]),
        Name::Address(address) => tagged(tag::IP_ADDRESS, &[&address.octets()]),
    }));
    extension(oid::SUBJECT_ALTERNATIVE_NAME, Criticality::Optional, &sequence(&[&encoded]))
}

/// Whether a verifier that does not know an extension must reject the certificate.
enum Criticality {
    Critical,
    Optional,
}

fn extension(id: ObjectIdentifier, criticality: Criticality, value: &[u8]) -> Vec<u8> {
    let is_critical = match criticality {
        Criticality::Critical => TRUE,
        Criticality::Optional => FALSE,
    };
    sequence(&[&object_identifier(id), is_critical, &tagged(tag::OCTET_STRING, &[value])])
}

fn key_id(key: &Key) -> Vec<u8> {
    Digest::of(&key.public()).0[..KEY_ID_BYTES].into()
}

fn public_key_info(key: &Key) -> Vec<u8> {
    sequence(&[&sequence(&[key.kind_id().as_ref()]), &bit_string(&key.public())])
}

/// Encodes a distinguished name that has only a common name.
pub(crate) fn distinguished_name(common_name: &str) -> Vec<u8> {
    let value = tagged(tag::UTF8_STRING, &[common_name.as_bytes()]);
    let attribute = sequence(&[&object_identifier(oid::COMMON_NAME), &value]);
    sequence(&[&tagged(tag::SET, &[&attribute])])
}

/// Encodes a date as `UTCTime` where that is possible, which is until 2049, and else as `GeneralizedTime`.
fn time(unix_seconds: u64) -> Vec<u8> {
    let date = DateTime::from_unix_duration(Duration::from_secs(unix_seconds))
        .unwrap_or(DateTime::INFINITY);
    let short = UtcTime::from_date_time(date).and_then(|time| time.to_der());
    short
        .or_else(|_| GeneralizedTime::from_date_time(date).to_der())
        .expect("a date can be encoded")
}

fn object_identifier(id: ObjectIdentifier) -> Vec<u8> {
    tagged(tag::OBJECT_IDENTIFIER, &[id.as_bytes()])
}

fn bit_string(bytes: &[u8]) -> Vec<u8> {
    let unused_bits = 0;
    tagged(tag::BIT_STRING, &[&[unused_bits], bytes])
}

fn sequence(elements: &[&[u8]]) -> Vec<u8> {
    tagged(tag::SEQUENCE, elements)
}

/// Encodes a value as its tag, its length, and its contents, which are the `parts` one after the other.
#[inline(never)]
fn tagged(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let contents = parts.concat();
    let length = Length::try_from(contents.len()).and_then(|length| length.to_der());
    [&[tag], &length.expect("a certificate is short")[..], &contents].concat()
}
