//! ChaCha20-Poly1305 (RFC 8439), with a counter as its nonce, as in Noise.

use core::fmt;

use chacha20poly1305::{AeadInOut, ChaCha20Poly1305, KeyInit};
use zeroize::Zeroizing;

use crate::KEY_BYTES;

/// Size of the tag that authenticates a message.
pub const TAG_BYTES: usize = 16;
const NONCE_BYTES: usize = 12;

/// A message was changed, or was not made with this key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the message is not authentic")]
pub struct Forged;

/// A key for one direction. It is zeroised when it is dropped.
pub struct Cipher(Zeroizing<[u8; KEY_BYTES]>);

impl Cipher {
    /// The cipher with this key.
    pub fn new(key: &[u8; KEY_BYTES]) -> Cipher {
        Cipher((*key).into())
    }

    fn algorithm(&self) -> ChaCha20Poly1305 {
        ChaCha20Poly1305::new((&*self.0).into())
    }

    /// Encrypts `text` in place. The tag also covers `header`. No counter may be used twice.
    ///
    /// # Panics
    /// If the text has 256 GiB or more.
    pub fn encrypt(&self, counter: u64, header: &[u8], text: &mut [u8]) -> [u8; TAG_BYTES] {
        self.encrypt_with(nonce(counter), header, text)
    }

    /// The same for protocols with nonces of another form.
    ///
    /// # Panics
    /// If the text has 256 GiB or more.
    pub fn encrypt_with(
        &self,
        nonce: [u8; NONCE_BYTES],
        header: &[u8],
        text: &mut [u8],
    ) -> [u8; TAG_BYTES] {
        let tag = self.algorithm().encrypt_inout_detached(&nonce.into(), header, text.into());
        tag.expect("the text is short enough").into()
    }

    /// Decrypts `text` in place.
    ///
    /// # Errors
    /// If the tag does not match; then the text is unchanged.
    pub fn decrypt(
        &self,
        counter: u64,
        header: &[u8],
        text: &mut [u8],
        tag: &[u8; TAG_BYTES],
    ) -> Result<(), Forged> {
        self.decrypt_with(nonce(counter), header, text, tag)
    }

    /// The same for protocols with nonces of another form.
    ///
    /// # Errors
    /// If the tag does not match; then the text is unchanged.
    pub fn decrypt_with(
        &self,
        nonce: [u8; NONCE_BYTES],
        header: &[u8],
        text: &mut [u8],
        tag: &[u8; TAG_BYTES],
    ) -> Result<(), Forged> {
        let result =
            self.algorithm().decrypt_inout_detached(&nonce.into(), header, text.into(), tag.into());
        result.map_err(|_| Forged)
    }
}

fn nonce(counter: u64) -> [u8; NONCE_BYTES] {
    let mut nonce = [0; NONCE_BYTES];
    nonce[4..].copy_from_slice(&counter.to_le_bytes());
    nonce
}

impl fmt::Debug for Cipher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Cipher")
    }
}
