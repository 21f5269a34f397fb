//! SHA-256 digests (FIPS 180-4).

use core::fmt;

use base::codec::{Codec, DecodeError, Reader, Writer, record};
use sha2::Digest as _;

/// Size of a digest.
pub const DIGEST_BYTES: usize = 32;

/// A SHA-256 digest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Digest(pub [u8; DIGEST_BYTES]);

record!(Digest(bytes));

impl Digest {
    /// The digest of `bytes`.
    pub fn of(bytes: &[u8]) -> Digest {
        let mut hasher = Hasher::new();
        hasher.update(bytes);
        hasher.finish()
    }

    /// Decodes a digest; any bytes are valid.
    ///
    /// # Errors
    /// If there are too few bytes.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Digest, DecodeError> {
        Digest::read(reader)
    }

    /// Encodes the digest.
    pub fn encode(&self, writer: &mut Writer<'_>) {
        writer.bytes(&self.0);
    }
}

/// All digits, in hexadecimal.
impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

/// The first eight digits, which are enough to distinguish digests in a failed test.
impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(&self.0[..4]))
    }
}

/// Computes a digest incrementally.
#[derive(Clone)]
pub struct Hasher(sha2::Sha256);

impl Hasher {
    /// The digest of no bytes.
    pub fn new() -> Hasher {
        Hasher(sha2::Sha256::new())
    }

    /// Adds `bytes`. The boundaries between calls do not affect the digest: add the length where they matter.
    pub fn update(&mut self, bytes: &[u8]) -> &mut Hasher {
        self.0.update(bytes);
        self
    }

    /// The digest of all bytes added so far.
    pub fn finish(self) -> Digest {
        Digest(self.0.finalize().into())
    }
}

impl Default for Hasher {
    fn default() -> Hasher {
        Hasher::new()
    }
}

impl fmt::Debug for Hasher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Hasher")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The examples that NIST publishes for SHA-256.
    #[test]
    fn published_examples() {
        let examples = [
            ("", "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"),
            ("abc", "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"),
            (
                "abcdbcdecdefdefgefghfghighijhijkijkljklmklmnlmnomnopnopq",
                "248d6a61d20638b8e5c026930c3e6039a33ce45964ff2167f6ecedd419db06c1",
            ),
        ];
        for (text, expected) in examples {
            assert_eq!(Digest::of(text.as_bytes()).to_string(), expected);
        }
    }

    #[test]
    fn parts_make_the_digest_of_the_whole() {
        let mut hasher = Hasher::new();
        hasher.update(b"a").update(b"").update(b"bc");
        assert_eq!(hasher.finish(), Digest::of(b"abc"));
    }
}
