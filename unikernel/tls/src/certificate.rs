//! Reads certificates.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::Ipv4Addr;
use core::ops::RangeInclusive;

use base::codec::record;
use base64ct::{Base64, Encoding};
use crypto::Digest;
use der::asn1::{AnyRef, BitStringRef, GeneralizedTime, ObjectIdentifier, UtcTime};
use der::{Decode, SliceReader, Tag, TagNumber, Tagged};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use webpki::EndEntityCert;

use crate::chain::{ChainCheck, Purpose};
use crate::issuing::oid;
use crate::signatures::is_supported;
use crate::{Invalid, Key};

/// An X.509 certificate in DER.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Certificate(pub Vec<u8>);

record!(Certificate(bytes));

/// The index of `tbsCertificate`, the signed part, among the elements of a certificate.
const SIGNED_PART: usize = 0;
/// The index of `validity` in the signed part. It follows the version, the serial number, the algorithm and
/// the issuer.
const VALIDITY: usize = 4;
/// The indices of the fields that follow `validity`.
const SUBJECT: usize = 5;
const PUBLIC_KEY: usize = 6;
/// The indices of the dates in `validity`.
const NOT_BEFORE: usize = 0;
const NOT_AFTER: usize = 1;
/// The tag of `extensions` in the signed part.
const EXTENSIONS: Tag = Tag::ContextSpecific { constructed: true, number: TagNumber(3) };
/// The tag of an address among the alternative names.
const IP_ADDRESS: Tag = Tag::ContextSpecific { constructed: false, number: TagNumber(7) };

/// The bytes that make a line of 64 characters in PEM.
const PEM_LINE_BYTES: usize = 48;

/// A name that a certificate is valid for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Name {
    /// A host name, perhaps beginning with `*.`.
    Host(String),
    /// An IP address.
    Address(Ipv4Addr),
    /// A URI, such as a SPIFFE ID.
    Uri(String),
}

impl Certificate {
    /// Reads all certificates in PEM, and ignores everything else.
    ///
    /// # Errors
    /// If there is no certificate, or one is malformed.
    pub fn parse_all(pem: &[u8]) -> Result<Vec<Certificate>, Invalid> {
        let mut all = Vec::new();
        for der in CertificateDer::pem_slice_iter(&ascii(pem)) {
            let certificate = Certificate(der.map_err(|_| Invalid::Certificate)?.to_vec());
            certificate.validity().ok_or(Invalid::Certificate)?;
            all.push(certificate);
        }
        if all.is_empty() { Err(Invalid::Certificate) } else { Ok(all) }
    }

    /// The certificate in PEM.
    pub fn to_pem(&self) -> String {
        to_pem("CERTIFICATE", &self.0)
    }

    /// The SHA-256 hash of the whole certificate.
    pub fn fingerprint(&self) -> Digest {
        Digest::of(&self.0)
    }

    /// When the certificate is valid, in seconds since 1970; `None` if it is malformed.
    pub fn validity(&self) -> Option<RangeInclusive<u64>> {
        let seconds = |time: AnyRef<'_>| {
            let short = time.decode_as::<UtcTime>().map(|it| it.to_unix_duration());
            let any = short
                .or_else(|_| time.decode_as::<GeneralizedTime>().map(|it| it.to_unix_duration()));
            any.ok().map(|since| since.as_secs())
        };
        let validity = element(self.signed_part()?, VALIDITY)?;
        Some(seconds(element(validity, NOT_BEFORE)?)?..=seconds(element(validity, NOT_AFTER)?)?)
    }

    /// The host names, in lower case, and the URIs in the certificate; none if it is malformed.
    pub fn names(&self) -> Vec<Name> {
        let der = self.der();
        let Ok(parsed) = EndEntityCert::try_from(&der) else { return Vec::new() };
        let hosts = parsed.valid_dns_names().map(|it| Name::Host(it.to_ascii_lowercase()));
        hosts.chain(parsed.valid_uri_names().map(|it| Name::Uri(it.into()))).collect()
    }

    /// The IPv4 addresses in the certificate; none if it is malformed.
    pub fn addresses(&self) -> Vec<Ipv4Addr> {
        let names = self.extension(oid::SUBJECT_ALTERNATIVE_NAME).into_iter().flat_map(elements);
        let addresses = names.filter(|it| it.tag() == IP_ADDRESS);
        addresses.flat_map(|it| <[u8; 4]>::try_from(it.value())).map(Ipv4Addr::from).collect()
    }

    /// The common name of the subject; `None` unless the subject has exactly one.
    pub fn common_name(&self) -> Option<&str> {
        let attributes = elements(element(self.signed_part()?, SUBJECT)?).flat_map(elements);
        let mut names = attributes.filter(|it| is_named(*it, oid::COMMON_NAME));
        let value = element(names.next().filter(|_| names.next().is_none())?, 1)?;
        let is_text =
            matches!(value.tag(), Tag::Utf8String | Tag::PrintableString | Tag::Ia5String);
        str::from_utf8(value.value()).ok().filter(|_| is_text)
    }

    /// Checks that this is the certificate of an authority whose signatures can be verified.
    ///
    /// # Errors
    /// If it is not.
    pub fn check_authority(&self) -> Result<(), Invalid> {
        let flag = self.extension(oid::BASIC_CONSTRAINTS).and_then(|it| element(it, 0));
        let has_good_key = || {
            let info = element(self.signed_part()?, PUBLIC_KEY)?;
            let key = element(info, 1)?.decode_as::<BitStringRef<'_>>().ok()?;
            Some(is_supported(element(info, 0)?.value(), key.as_bytes()?))
        };
        if webpki::anchor_from_trusted_cert(&self.der()).is_err() {
            Err(Invalid::Certificate)
        } else if flag.and_then(|it| it.decode_as().ok()) != Some(true) {
            Err(Invalid::NoAuthority)
        } else if has_good_key() != Some(true) {
            Err(Invalid::AuthorityKey)
        } else {
            Ok(())
        }
    }

    fn signed_part(&self) -> Option<AnyRef<'_>> {
        element(AnyRef::from_der(&self.0).ok()?, SIGNED_PART)
    }

    /// The value of an extension.
    fn extension(&self, id: ObjectIdentifier) -> Option<AnyRef<'_>> {
        let field = elements(self.signed_part()?).find(|it| it.tag() == EXTENSIONS)?;
        let extension = elements(element(field, 0)?).find(|it| is_named(*it, id))?;
        AnyRef::from_der(elements(extension).last()?.value()).ok()
    }

    /// Whether the certificate has the public key that belongs to `key`.
    pub fn has_key(&self, key: &Key) -> bool {
        let der = self.der();
        EndEntityCert::try_from(&der)
            .is_ok_and(|it| it.subject_public_key_info().ends_with(&key.public()))
    }

    /// Whether `chain` leads from a client's certificate to one of the `anchors`, at this time in seconds
    /// since 1970. This verifies all signatures at once, so a node uses [`Session::trust`] instead.
    ///
    /// [`Session::trust`]: crate::Session::trust
    pub fn is_trusted(chain: &[Certificate], anchors: &[Certificate], unix_seconds: u64) -> bool {
        ChainCheck::new([anchors.into()].into(), Purpose::Client, unix_seconds)
            .finish(chain)
            .is_ok()
    }

    pub(crate) fn der(&self) -> CertificateDer<'_> {
        self.0[..].into()
    }
}

/// The elements of a sequence or a set, up to the first malformed one.
fn elements(sequence: AnyRef<'_>) -> impl Iterator<Item = AnyRef<'_>> {
    let mut reader = SliceReader::new(sequence.value()).ok();
    core::iter::from_fn(move || AnyRef::decode(reader.as_mut()?).ok())
}

/// An element of a sequence.
pub(crate) fn element(sequence: AnyRef<'_>, index: usize) -> Option<AnyRef<'_>> {
    elements(sequence).nth(index)
}

/// Whether a sequence begins with this identifier, as extensions and the attributes of names do.
fn is_named(sequence: AnyRef<'_>, id: ObjectIdentifier) -> bool {
    element(sequence, 0).and_then(|it| it.decode_as().ok()) == Some(id)
}

/// Keeps only the ASCII characters of a file. Programs on Windows write a byte order mark, or UTF-16, and
/// either would hide the line that begins a section.
pub(crate) fn ascii(pem: &[u8]) -> Vec<u8> {
    pem.iter().copied().filter(|byte| matches!(byte, 1..=0x7f)).collect()
}

pub(crate) fn to_pem(label: &str, der: &[u8]) -> String {
    let lines: String =
        der.chunks(PEM_LINE_BYTES).map(|line| Base64::encode_string(line) + "\n").collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}
