//! The requests that replicas order: entries signed by a gateway, or a single entry signed by its client.
//!
//! ```text
//! gateway   node ID (u16)           serial (u64)     count (u16)   entries, each with its length (u32) first
//! client    0 (u16)   its key (32)  sequence (u64)   1 (u16)       the entry with its length (u32) first
//! expiring  0 (u16)   its key (32)  expiry (u64)     0 (u16)       the entry with its length (u32) first
//! ```
//! All are followed by a signature (64 bytes); numbers are little-endian.
//!
//! A client signs these 89 bytes: `cot-led` and a byte 1, the founding group (32, shown by `bft status`), a
//! byte 2, eight zero bytes, the sequence (u64), and the SHA-256 of the entry. A gateway signs the same, but
//! with the current group, a byte 1 instead of the 2, and the SHA-256 of the request without its signature.
//! An expiring request has a byte 6 instead of the 2, and its expiry instead of the sequence.

use alloc::vec::Vec;

use base::codec::{DecodeError, Reader, Writer, ensure};
use base::{NodeId, limits};
use bytes::Bytes;
use crypto::{
    Digest, Hasher, KEY_BYTES, Keyring, SIGNATURE_BYTES, Signature, SigningKey, Statement,
    VerifyingKey,
};

use crate::expiry::Fingerprint;

/// Identifies the protocol and its version in all signed statements.
pub(crate) const PROTOCOL: [u8; 8] = *b"cot-led\x01";
/// The kinds of statements: by a gateway, by a client with a sequence, and by one with an expiry.
const APPEND: u8 = 1;
const CLIENT: u8 = 2;
const EXPIRING: u8 = 6;

/// The signer of a request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Author {
    /// The node that received the entries from its clients.
    Gateway(NodeId),
    /// The client itself, identified by its public key.
    Client([u8; KEY_BYTES]),
    /// A client that the ledger knows only for a single entry. Its serial is the expiry of the request.
    Once {
        /// Its public key.
        key: [u8; KEY_BYTES],
        /// The digest of the entry.
        entry: Digest,
    },
}

impl Author {
    /// Identifies its request with this serial, if it is a client.
    pub fn fingerprint(self, serial: u64) -> Option<Fingerprint> {
        let mut hasher = Hasher::new();
        match self {
            Author::Gateway(_) => return None,
            Author::Client(key) => hasher.update(&key),
            Author::Once { key, entry } => hasher.update(&key).update(&entry.0),
        };
        hasher.update(&serial.to_le_bytes());
        hasher.finish().0.first_chunk().copied()
    }
}

/// Entries to be appended in this order, under a single signature.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Request {
    /// The signer.
    pub author: Author,
    /// The author's number for this request, which is never reused, not even after a restart. Or
    /// else the expiry.
    pub serial: u64,
    /// The entries: at least one, and exactly one from a client.
    pub entries: Vec<Bytes>,
}

impl Request {
    /// Signs and encodes the request.
    ///
    /// # Panics
    /// If a client's request has no entry.
    pub fn seal(&self, key: &SigningKey, keyring: &Keyring) -> Bytes {
        let unsigned = self.unsigned();
        self.sign_with(&key.sign(&self.statement(keyring, &unsigned)), unsigned)
    }

    /// Encodes the request with an existing signature, which [`Request::open`] can verify.
    pub fn with_signature(&self, signature: &Signature) -> Bytes {
        self.sign_with(signature, self.unsigned())
    }

    fn sign_with(&self, signature: &Signature, mut bytes: Vec<u8>) -> Bytes {
        signature.encode(&mut Writer::new(&mut bytes));
        bytes.into()
    }

    fn unsigned(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut writer = Writer::new(&mut bytes);
        match self.author {
            Author::Gateway(id) => writer.node_id(id),
            Author::Client(key) | Author::Once { key, .. } => writer.u16(0).bytes(&key),
        };
        writer.u64(self.serial);
        let count = if let Author::Once { .. } = self.author { 0 } else { self.entries.len() };
        writer.u16(u16::try_from(count).expect("the limit is below 2^16"));
        for entry in &self.entries {
            writer.length_prefixed(entry);
        }
        bytes
    }

    /// The statement that the author signs; `unsigned` is the encoded request without its signature.
    fn statement(&self, keyring: &Keyring, unsigned: &[u8]) -> Statement {
        let (phase, group, signed) = match self.author {
            Author::Gateway(_) => (APPEND, keyring.group(), unsigned),
            Author::Client(_) => (CLIENT, keyring.founding_group(), &self.entries[0][..]),
            Author::Once { .. } => (EXPIRING, keyring.founding_group(), &self.entries[0][..]),
        };
        Statement {
            protocol: PROTOCOL,
            group,
            phase,
            view: 0,
            sequence: self.serial,
            digest: Digest::of(signed),
        }
    }

    /// Decodes a request and verifies its signature. Entries are slices of `bytes`. Returns `None` if the
    /// encoding is invalid, a limit is exceeded, the gateway is not a member of the group, or the client's
    /// key is weak.
    pub fn open(bytes: &Bytes, keyring: &Keyring) -> Option<Request> {
        let request = Request::read(bytes).ok()?;
        let (unsigned, signature) = bytes.split_at(bytes.len() - SIGNATURE_BYTES);
        let signature = Signature(signature.try_into().ok()?);
        let statement = request.statement(keyring, unsigned);
        let verified = match request.author {
            Author::Gateway(id) => keyring.verify(keyring.slot(id)?, &statement, &signature),
            Author::Client(key) | Author::Once { key, .. } => {
                VerifyingKey::from_bytes(&key).ok()?.verify(&statement, &signature)
            }
        };
        verified.is_ok().then_some(request)
    }

    /// Decodes a request without verifying its signature.
    ///
    /// # Errors
    /// If the encoding is invalid, or a limit is exceeded.
    pub fn read(bytes: &Bytes) -> Result<Request, DecodeError> {
        let mut reader = Reader::new(bytes);
        let author = match reader.optional_node_id()? {
            Some(id) => Author::Gateway(id),
            None => Author::Client(reader.bytes(KEY_BYTES)?.try_into().map_err(|_| DecodeError)?),
        };
        let serial = reader.u64()?;
        let count = usize::from(reader.u16()?);
        let counts = match author {
            Author::Gateway(_) => 1..=limits::LEDGER_REQUEST_MAX_ENTRIES,
            Author::Client(_) | Author::Once { .. } => 0..=1,
        };
        ensure(counts.contains(&count))?;
        let entry = |reader: &mut Reader<'_>| {
            reader.length_prefixed(limits::LEDGER_ENTRY_MAX_BYTES).map(|one| bytes.slice_ref(one))
        };
        let entries: Vec<_> =
            (0..count.max(1)).map(|_| entry(&mut reader)).collect::<Result<_, _>>()?;
        Signature::decode(&mut reader)?;
        reader.finish()?;
        let author = match author {
            Author::Client(key) if count == 0 => {
                Author::Once { key, entry: Digest::of(&entries[0]) }
            }
            _ => author,
        };
        Ok(Request { author, serial, entries })
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use base::ClusterId;
    use proptest::prelude::*;

    use super::*;

    pub(crate) fn id(number: u16) -> NodeId {
        NodeId::new(number).unwrap()
    }

    pub(crate) fn key(number: u16) -> SigningKey {
        SigningKey::take(&mut [u8::try_from(number).unwrap(); 32])
    }

    pub(crate) fn keyring() -> Keyring {
        let members = (1..=4).map(|number| (id(number), key(number).verifying_key()));
        Keyring::new(ClusterId(7), 0, members.collect()).unwrap()
    }

    pub(crate) fn request(gateway: u16, serial: u64, entries: &[&'static [u8]]) -> Request {
        let entries = entries.iter().map(|entry| Bytes::from_static(entry)).collect();
        Request { author: Author::Gateway(id(gateway)), serial, entries }
    }

    /// A request of the client with this key.
    pub(crate) fn of_client(number: u16, serial: u64, entry: &'static [u8]) -> Request {
        let author = Author::Client(key(number).verifying_key().to_bytes());
        Request { author, serial, entries: Vec::from([Bytes::from_static(entry)]) }
    }

    pub(crate) fn expiring(number: u16, expiry: u64, entry: &'static [u8]) -> Request {
        let author =
            Author::Once { key: key(number).verifying_key().to_bytes(), entry: Digest::of(entry) };
        Request { author, ..of_client(number, expiry, entry) }
    }

    /// The changes include the one that makes its expiry a sequence.
    #[test]
    fn an_expiring_request_is_invalid_after_any_change() {
        let request = expiring(77, 9, b"mine");
        let sealed = request.seal(&key(77), &keyring());
        assert_eq!(Request::open(&sealed, &keyring()), Some(request));
        for at in 0..sealed.len() {
            let mut changed = sealed.to_vec();
            changed[at] ^= 1;
            assert_eq!(Request::open(&changed.into(), &keyring()), None, "byte {at}");
        }
    }

    /// A request is invalid after any change, or if it is signed by another node.
    #[test]
    fn only_the_gateway_can_seal_and_nobody_can_change() {
        let keyring = keyring();
        let request = request(2, 9, &[b"one", b"", b"two"]);
        let sealed = request.seal(&key(2), &keyring);
        assert_eq!(Request::open(&sealed, &keyring), Some(request.clone()));
        for at in 0..sealed.len() {
            let mut changed = sealed.to_vec();
            changed[at] ^= 1;
            assert_eq!(Request::open(&changed.into(), &keyring), None, "byte {at}");
        }
        for other in [1, 3, 5] {
            assert_eq!(Request::open(&request.seal(&key(other), &keyring), &keyring), None);
        }
        let stranger = Request { author: Author::Gateway(id(9)), ..request };
        assert_eq!(Request::open(&stranger.seal(&key(9), &keyring), &keyring), None);
    }

    /// A request that a client has signed is invalid after any change. Its signature is not valid for another
    /// group, and a gateway cannot sign for a client.
    #[test]
    fn only_the_client_can_sign_for_itself() {
        let keyring = keyring();
        let request = of_client(77, 9, b"mine");
        let sealed = request.seal(&key(77), &keyring);
        assert_eq!(Request::open(&sealed, &keyring), Some(request.clone()));
        for at in 0..sealed.len() {
            let mut changed = sealed.to_vec();
            changed[at] ^= 1;
            assert_eq!(Request::open(&changed.into(), &keyring), None, "byte {at}");
        }
        assert_eq!(Request::open(&request.seal(&key(1), &keyring), &keyring), None);
        let members = (1..=3).map(|number| (id(number), key(number).verifying_key())).collect();
        let other = Keyring::new(ClusterId(7), 0, members).unwrap();
        assert_eq!(Request::open(&sealed, &other), None);
        let entries = Vec::from([Bytes::from_static(b"a"), Bytes::from_static(b"b")]);
        let two = Request { entries, ..request.clone() }.seal(&key(77), &keyring);
        assert!(Request::read(&two).is_err(), "one entry");
        // The identity element is a weak key, for which anybody can forge signatures.
        let mut identity = [0; 32];
        identity[0] = 1;
        let weak = Request { author: Author::Client(identity), ..request };
        let mut signature = [0; 64];
        signature[0] = 1;
        assert_eq!(Request::open(&weak.with_signature(&Signature(signature)), &keyring), None);
    }

    /// The format of the signed bytes that is documented for clients.
    #[test]
    fn what_a_client_signs() {
        let request = of_client(77, 0x0102, b"entry");
        let statement = request.statement(&keyring(), b"");
        let mut expected = b"cot-led\x01".to_vec();
        expected.extend(keyring().group().0);
        expected.push(2);
        expected.extend([0; 8]);
        expected.extend([2, 1, 0, 0, 0, 0, 0, 0]);
        expected.extend(Digest::of(b"entry").0);
        assert_eq!(statement.to_bytes()[..], expected);
        assert_eq!(expected.len(), 89);
    }

    #[test]
    fn a_request_without_entries_or_with_too_many_is_none() {
        let sealed = |count: usize| {
            let entries = alloc::vec![Bytes::from_static(b"x"); count];
            Request { author: Author::Gateway(id(1)), serial: 1, entries }.seal(&key(1), &keyring())
        };
        assert!(Request::read(&sealed(0)).is_err());
        assert!(Request::read(&sealed(limits::LEDGER_REQUEST_MAX_ENTRIES)).is_ok());
        assert!(Request::read(&sealed(limits::LEDGER_REQUEST_MAX_ENTRIES + 1)).is_err());
    }

    proptest! {
        /// Every request that can be decoded is encoded identically; no input causes a panic.
        #[test]
        fn any_bytes_are_read_or_refused(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let bytes = Bytes::from(bytes);
            let _ = Request::open(&bytes, &keyring());
            if let Ok(request) = Request::read(&bytes) {
                let sealed = request.seal(&key(1), &keyring());
                prop_assert_eq!(&sealed[..sealed.len() - 64], &bytes[..bytes.len() - 64]);
            }
        }
    }
}
