//! Protects records, during the handshake and after it: those of TLS 1.3 (RFC 8446, section 5), and those of
//! TLS 1.2 with AES-GCM (RFC 5288) or ChaCha20 (RFC 7905).

use alloc::boxed::Box;
use alloc::vec::Vec;

use aes_gcm::{AeadInOut, Aes128Gcm, KeyInit};
use crypto::{Cipher, KEY_BYTES, TAG_BYTES};
use rustls::crypto::cipher::{
    AeadKey, InboundOpaqueMessage, InboundPlainMessage, Iv, KeyBlockShape, MessageDecrypter,
    MessageEncrypter, NONCE_LEN, Nonce, OutboundOpaqueMessage, OutboundPlainMessage,
    PrefixedPayload, Tls12AeadAlgorithm, Tls13AeadAlgorithm, UnsupportedOperationError,
    make_tls12_aad, make_tls13_aad,
};
use rustls::{ConnectionTrafficSecrets, ContentType, Error, ProtocolVersion};
use zeroize::Zeroizing;

/// The size of a record's header: its type, the protocol's version, and its length in two bytes.
pub(crate) const HEADER_BYTES: usize = 5;
/// The longest content of a record (RFC 8446, section 5.1).
pub(crate) const CONTENT_MAX_BYTES: usize = 16 * 1024;
/// The size of the true type of a record, which TLS 1.3 encrypts after the content.
const CONTENT_TYPE_BYTES: usize = 1;
const AES_KEY_BYTES: usize = 16;
const AES_BLOCK_BYTES: usize = 16;
/// With AES-GCM in TLS 1.2, a record begins with this much of the end of its nonce.
const EXPLICIT_NONCE_BYTES: usize = 8;
/// The version in the header of every protected record.
const RECORD_VERSION: ProtocolVersion = ProtocolVersion::TLSv1_2;

/// The number of full records that one key of AES-GCM may protect (RFC 8446, section 5.5).
pub(crate) const CONFIDENTIALITY_LIMIT: u64 = 1 << 24;
/// That limit in blocks. TLS 1.2 cannot replace a key, so its short records must not count as full ones.
const AES_BLOCKS_MAX: u64 = CONFIDENTIALITY_LIMIT * (CONTENT_MAX_BYTES / AES_BLOCK_BYTES) as u64;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Algorithm {
    ChaCha,
    Aes,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Version {
    Tls12,
    Tls13,
}

/// The key of one direction. It is expanded for each record, so that an idle connection is small.
pub(crate) struct Protection {
    algorithm: Algorithm,
    version: Version,
    /// Invariant: for AES, only the first [`AES_KEY_BYTES`] are the key, and the rest is zero.
    key: Zeroizing<[u8; KEY_BYTES]>,
    iv: Iv,
    /// The number of the next record, once the handshake is over.
    pub(crate) sequence: u64,
    /// In TLS 1.2: the blocks of AES that the records sealed so far amount to.
    blocks: u64,
}

impl Protection {
    fn new(algorithm: Algorithm, version: Version, given: &AeadKey, iv: Iv) -> Protection {
        let mut key = Zeroizing::new([0; KEY_BYTES]);
        key[..given.as_ref().len()].copy_from_slice(given.as_ref());
        Protection { algorithm, version, key, iv, sequence: 0, blocks: 0 }
    }

    /// Takes over a direction as rustls hands it out: the number of the next record, and the secrets.
    pub(crate) fn of(
        version: Version,
        (sequence, secrets): (u64, ConnectionTrafficSecrets),
    ) -> Protection {
        let (algorithm, key, iv) = match secrets {
            ConnectionTrafficSecrets::Aes128Gcm { key, iv } => (Algorithm::Aes, key, iv),
            ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } => (Algorithm::ChaCha, key, iv),
            _ => unreachable!("no other suite is offered"),
        };
        Protection { sequence, ..Protection::new(algorithm, version, &key, iv) }
    }

    /// Whether a key of TLS 1.2 has protected as much as is safe, which is 256 GiB with AES-GCM.
    pub(crate) fn is_worn_out(&self) -> bool {
        self.blocks >= AES_BLOCKS_MAX && self.algorithm == Algorithm::Aes
    }

    #[cfg(test)]
    pub(crate) fn leave_blocks(&mut self, count: u64) {
        self.blocks = AES_BLOCKS_MAX - count;
    }

    fn aes(&self) -> Aes128Gcm {
        Aes128Gcm::new_from_slice(&self.key[..AES_KEY_BYTES]).expect("it has that length")
    }

    fn nonce(&self, sequence: u64) -> [u8; NONCE_LEN] {
        Nonce::new(&self.iv, sequence).0
    }

    /// The bytes in a record before its content.
    fn prefix_bytes(&self) -> usize {
        match self.version {
            Version::Tls12 => self.algorithm.explicit_nonce_bytes(),
            Version::Tls13 => 0,
        }
    }

    /// The type in the header of a record whose content has this type.
    fn outer_type(&self, kind: ContentType) -> ContentType {
        match self.version {
            Version::Tls12 => kind,
            Version::Tls13 => ContentType::ApplicationData,
        }
    }

    /// Encrypts `text` in place, and returns the tag.
    fn lock(&self, nonce: [u8; NONCE_LEN], header: &[u8], text: &mut [u8]) -> [u8; TAG_BYTES] {
        match self.algorithm {
            Algorithm::ChaCha => Cipher::new(&self.key).encrypt_with(nonce, header, text),
            Algorithm::Aes => {
                let tag = self.aes().encrypt_inout_detached(&nonce.into(), header, text.into());
                tag.expect("a record is short").into()
            }
        }
    }

    /// Decrypts in place what ends with its tag.
    fn unlock(&self, nonce: [u8; NONCE_LEN], header: &[u8], all: &mut [u8]) -> Result<(), Error> {
        let (text, tag) = all.split_last_chunk_mut::<TAG_BYTES>().ok_or(Error::DecryptError)?;
        let is_authentic = match self.algorithm {
            Algorithm::ChaCha => {
                Cipher::new(&self.key).decrypt_with(nonce, header, text, tag).is_ok()
            }
            Algorithm::Aes => self
                .aes()
                .decrypt_inout_detached(&nonce.into(), header, text.into(), &(*tag).into())
                .is_ok(),
        };
        if is_authentic { Ok(()) } else { Err(Error::DecryptError) }
    }

    /// Appends what follows the header of a record.
    fn protect(&self, sequence: u64, kind: ContentType, content: &[u8], output: &mut Vec<u8>) {
        let nonce = self.nonce(sequence);
        let start = output.len() + self.prefix_bytes();
        let tag = match self.version {
            Version::Tls13 => {
                output.extend_from_slice(content);
                output.push(kind.into());
                let header = make_tls13_aad(content.len() + CONTENT_TYPE_BYTES + TAG_BYTES);
                self.lock(nonce, &header, &mut output[start..])
            }
            Version::Tls12 => {
                output.extend_from_slice(&nonce[NONCE_LEN - self.prefix_bytes()..]);
                output.extend_from_slice(content);
                let header = make_tls12_aad(sequence, kind, RECORD_VERSION, content.len());
                self.lock(nonce, &header, &mut output[start..])
            }
        };
        output.extend_from_slice(&tag);
    }

    /// Appends the next record.
    pub(crate) fn seal(&mut self, kind: ContentType, content: &[u8], output: &mut Vec<u8>) {
        let length = self.encrypted_payload_len(content.len());
        let mut header = make_tls13_aad(length);
        if self.version == Version::Tls12 {
            header[0] = kind.into();
            // The tag takes a block too.
            self.blocks += content.len().div_ceil(AES_BLOCK_BYTES) as u64 + 1;
        }
        output.reserve_exact(HEADER_BYTES + length);
        output.extend_from_slice(&header);
        self.protect(self.sequence, kind, content, output);
        self.sequence += 1;
    }

    /// Decrypts the next record in place.
    pub(crate) fn open<'a>(
        &mut self,
        record: &'a mut [u8],
    ) -> Result<InboundPlainMessage<'a>, Error> {
        let (header, payload) = record.split_at_mut(HEADER_BYTES);
        let kind = ContentType::from(header[0]);
        if kind != self.outer_type(kind) || header[1..] != make_tls13_aad(payload.len())[1..] {
            return Err(Error::DecryptError);
        }
        self.sequence += 1;
        self.decrypt(InboundOpaqueMessage::new(kind, RECORD_VERSION, payload), self.sequence - 1)
    }

    fn decrypt_tls12<'a>(
        &self,
        mut message: InboundOpaqueMessage<'a>,
        sequence: u64,
    ) -> Result<InboundPlainMessage<'a>, Error> {
        let start = self.prefix_bytes();
        let length =
            message.payload.len().checked_sub(start + TAG_BYTES).ok_or(Error::DecryptError)?;
        if length > CONTENT_MAX_BYTES {
            return Err(Error::PeerSentOversizedRecord);
        }
        let mut nonce = self.nonce(sequence);
        nonce[NONCE_LEN - start..].copy_from_slice(&message.payload[..start]);
        let header = make_tls12_aad(sequence, message.typ, message.version, length);
        self.unlock(nonce, &header, &mut message.payload[start..])?;
        Ok(message.into_plain_message_range(start..start + length))
    }
}

impl MessageEncrypter for Protection {
    fn encrypt(
        &mut self,
        message: OutboundPlainMessage<'_>,
        sequence: u64,
    ) -> Result<OutboundOpaqueMessage, Error> {
        let mut payload = Vec::with_capacity(self.encrypted_payload_len(message.payload.len()));
        self.protect(sequence, message.typ, &message.payload.to_vec(), &mut payload);
        let payload = PrefixedPayload::from(&payload[..]);
        Ok(OutboundOpaqueMessage::new(self.outer_type(message.typ), RECORD_VERSION, payload))
    }

    fn encrypted_payload_len(&self, content_bytes: usize) -> usize {
        match self.version {
            Version::Tls12 => self.prefix_bytes() + content_bytes + TAG_BYTES,
            Version::Tls13 => content_bytes + CONTENT_TYPE_BYTES + TAG_BYTES,
        }
    }
}

impl MessageDecrypter for Protection {
    fn decrypt<'a>(
        &mut self,
        mut message: InboundOpaqueMessage<'a>,
        sequence: u64,
    ) -> Result<InboundPlainMessage<'a>, Error> {
        if self.version == Version::Tls12 {
            return self.decrypt_tls12(message, sequence);
        }
        let length = message.payload.len();
        self.unlock(self.nonce(sequence), &make_tls13_aad(length), &mut message.payload)?;
        message.payload.truncate(length - TAG_BYTES);
        message.into_tls13_unpadded_message()
    }
}

impl Algorithm {
    fn explicit_nonce_bytes(self) -> usize {
        match self {
            Algorithm::ChaCha => 0,
            Algorithm::Aes => EXPLICIT_NONCE_BYTES,
        }
    }
}

impl Tls13AeadAlgorithm for Algorithm {
    fn encrypter(&self, key: AeadKey, iv: Iv) -> Box<dyn MessageEncrypter> {
        Box::new(Protection::new(*self, Version::Tls13, &key, iv))
    }

    fn decrypter(&self, key: AeadKey, iv: Iv) -> Box<dyn MessageDecrypter> {
        Box::new(Protection::new(*self, Version::Tls13, &key, iv))
    }

    fn key_len(&self) -> usize {
        match self {
            Algorithm::ChaCha => KEY_BYTES,
            Algorithm::Aes => AES_KEY_BYTES,
        }
    }

    fn extract_keys(
        &self,
        key: AeadKey,
        iv: Iv,
    ) -> Result<ConnectionTrafficSecrets, UnsupportedOperationError> {
        Ok(match self {
            Algorithm::ChaCha => ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv },
            Algorithm::Aes => ConnectionTrafficSecrets::Aes128Gcm { key, iv },
        })
    }
}

/// The IV of TLS 1.2. A receiver has no `explicit` part, because each record brings that.
fn joined_iv(fixed: &[u8], explicit: &[u8]) -> Iv {
    let mut iv = [0; NONCE_LEN];
    iv[..fixed.len()].copy_from_slice(fixed);
    iv[NONCE_LEN - explicit.len()..].copy_from_slice(explicit);
    iv.into()
}

impl Tls12AeadAlgorithm for Algorithm {
    fn encrypter(&self, key: AeadKey, iv: &[u8], explicit: &[u8]) -> Box<dyn MessageEncrypter> {
        Box::new(Protection::new(*self, Version::Tls12, &key, joined_iv(iv, explicit)))
    }

    fn decrypter(&self, key: AeadKey, iv: &[u8]) -> Box<dyn MessageDecrypter> {
        Box::new(Protection::new(*self, Version::Tls12, &key, joined_iv(iv, &[])))
    }

    fn key_block_shape(&self) -> KeyBlockShape {
        KeyBlockShape {
            enc_key_len: self.key_len(),
            fixed_iv_len: NONCE_LEN - self.explicit_nonce_bytes(),
            explicit_nonce_len: self.explicit_nonce_bytes(),
        }
    }

    fn extract_keys(
        &self,
        key: AeadKey,
        iv: &[u8],
        explicit: &[u8],
    ) -> Result<ConnectionTrafficSecrets, UnsupportedOperationError> {
        Tls13AeadAlgorithm::extract_keys(self, key, joined_iv(iv, explicit))
    }
}
