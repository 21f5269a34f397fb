//! The secret by which other regions recognise the requests of this one.
//!
//! It is replicated, so that all nodes send the same one, and it goes only to the addresses of registered
//! regions. Those learn its fingerprint from the summary, which anybody may read. They trust it because they
//! have fetched it from an address that their operator has registered.

use core::fmt;
use core::num::NonZeroU128;

use base::codec::{DecodeError, Reader, Writer};
use crypto::{Digest, Hasher};
use hex::FromHex;

const BYTES: usize = 16;

/// The secret of a region: 128 random bits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Token(NonZeroU128);

/// The first half of the SHA-256 digest of a token.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Fingerprint([u8; BYTES]);

fn first_half(digest: Digest) -> [u8; BYTES] {
    core::array::from_fn(|index| digest.0[index])
}

fn parse_hex(text: &[u8]) -> Option<u128> {
    FromHex::from_hex(text).ok().map(u128::from_be_bytes)
}

impl Token {
    /// The size of an encoded token, or of its absence.
    pub(crate) const ENCODED_BYTES: usize = BYTES;

    /// One of the tokens that follow from a secret. None of them reveals it, or another one.
    pub(super) fn derive(entropy: u128, number: u64) -> Token {
        let mut hasher = Hasher::new();
        hasher.update(&entropy.to_be_bytes()).update(&number.to_be_bytes());
        let bits = u128::from_be_bytes(first_half(hasher.finish()));
        Token(NonZeroU128::new(bits).unwrap_or(NonZeroU128::MIN))
    }

    pub(super) fn parse(text: &[u8]) -> Option<Token> {
        NonZeroU128::new(parse_hex(text)?).map(Token)
    }

    /// Its bits, to be sent as 32 hexadecimal digits.
    pub(super) fn reveal(self) -> u128 {
        self.0.get()
    }

    pub(crate) fn fingerprint(self) -> Fingerprint {
        Fingerprint(first_half(Digest::of(&self.reveal().to_be_bytes())))
    }

    pub(crate) fn encode(token: Option<Token>, writer: &mut Writer<'_>) {
        writer.bytes(&token.map_or(0, Token::reveal).to_be_bytes());
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Option<Token>, DecodeError> {
        let bytes = reader.bytes(BYTES)?.try_into().map_err(|_| DecodeError)?;
        Ok(NonZeroU128::new(u128::from_be_bytes(bytes)).map(Token))
    }
}

/// It does not show the secret.
impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token")
    }
}

impl Fingerprint {
    pub(super) fn parse(text: &[u8]) -> Option<Fingerprint> {
        parse_hex(text).map(|bits| Fingerprint(bits.to_be_bytes()))
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}
