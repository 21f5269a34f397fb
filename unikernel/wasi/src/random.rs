//! Random bytes: SHA-256 of a secret seed and a counter. The image contains SHA-256 in any case.

use crypto::{DIGEST_BYTES, Hasher};

pub(crate) struct Random {
    pub(crate) seed: [u8; DIGEST_BYTES],
    pub(crate) counter: u64,
}

impl Random {
    pub(crate) fn next(&mut self) -> [u8; DIGEST_BYTES] {
        self.counter += 1;
        let mut hasher = Hasher::new();
        hasher.update(b"wasi random").update(&self.seed).update(&self.counter.to_le_bytes());
        hasher.finish().0
    }
}
