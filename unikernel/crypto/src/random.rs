//! Random bytes for secrets.

use core::fmt;

use chacha20::ChaCha20;
use chacha20::cipher::{KeyIvInit, StreamCipher};
use zeroize::Zeroizing;

use crate::{Hasher, KEY_BYTES};

/// A cryptographic generator: ChaCha20 with fast key erasure (D. J. Bernstein, 2017). Each draw replaces the
/// key, so the state reveals nothing about earlier ones. The same seed gives the same bytes.
pub struct Random(Zeroizing<[u8; KEY_BYTES]>);

impl Random {
    /// Starts from 256 secret bits.
    pub fn new(seed: [u8; KEY_BYTES]) -> Random {
        Random(seed.into())
    }

    /// Starts from a number that anybody can guess, for simulations and tests.
    pub fn predictable(seed: u64) -> Random {
        let mut random = Random::new([0; KEY_BYTES]);
        random.reseed(&seed.to_le_bytes());
        random
    }

    /// Draws 256 bits.
    pub fn bytes(&mut self) -> [u8; KEY_BYTES] {
        let mut block = Zeroizing::new([[0; KEY_BYTES]; 2]);
        ChaCha20::new((&*self.0).into(), &Default::default())
            .apply_keystream(block.as_flattened_mut());
        *self.0 = block[0];
        block[1]
    }

    /// Draws 128 bits.
    pub fn number(&mut self) -> u128 {
        u128::from_le_bytes(self.bytes().as_chunks().0[0])
    }

    /// An independent generator.
    pub fn fork(&mut self) -> Random {
        Random::new(self.bytes())
    }

    /// Mixes in new bits. They need not be secret to make two copies of a generator part ways.
    pub fn reseed(&mut self, bits: &[u8]) {
        let mut hasher = Hasher::default();
        hasher.update(&*self.0).update(bits);
        *self.0 = hasher.finish().0;
    }
}

impl fmt::Debug for Random {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Random")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// RFC 8439, appendix A.1, vector 1: its first half becomes the key.
    #[test]
    fn the_output_is_the_second_half_of_a_block() {
        let mut random = Random::new([0; KEY_BYTES]);
        let output = "da41597c5157488d7724e03fb8d84a376a43b8f41518a11cc387b669b2ee6586";
        assert_eq!(hex::encode(random.bytes()), output);
        let key = "76b8e0ada0f13d90405d6ae55386bd28bdd219b8a08ded1aa836efcc8b770dc7";
        assert_eq!(hex::encode(*random.0), key);
    }

    #[test]
    fn copies_part_ways_and_keep_their_secret() {
        let draw = |seed, bits: &[u8]| {
            let mut random = Random::predictable(seed);
            random.reseed(bits);
            random.bytes()
        };
        assert_eq!(draw(1, b"a"), draw(1, b"a"));
        assert_ne!(draw(1, b"a"), draw(1, b"b"));
        assert_ne!(draw(1, b"a"), draw(2, b"a"));
    }
}
