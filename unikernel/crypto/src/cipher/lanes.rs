//! Eight blocks of ChaCha20 at once, one in each lane of a vector.
//!
//! This is plain code, which the compiler turns into vector instructions where it may use them. With AVX2 it
//! is twice as fast as single blocks, and faster than the crate `chacha20` with the same instructions.

use spin::Once;

use super::{BLOCK_BYTES, NONCE_BYTES};
use crate::KEY_BYTES;

const LANES: usize = 8;
/// The size of a batch of blocks.
pub(super) const BATCH_BYTES: usize = LANES * BLOCK_BYTES;
/// The word of the state that counts the blocks.
pub(super) const COUNTER: usize = 12;

/// The same word of all blocks.
type Row = [u32; LANES];

/// A function that calls [`apply_batch`], and is compiled with vector instructions.
pub type ApplyBatch = fn(&[u32; 16], &mut [u8; BATCH_BYTES]);

pub(super) static APPLY_BATCH: Once<ApplyBatch> = Once::new();

/// From now on, ciphers use this function for long texts. Only the first call counts.
pub fn accelerate(apply_batch: ApplyBatch) {
    APPLY_BATCH.call_once(|| apply_batch);
}

/// The state for the block with this number (RFC 8439, section 2.3).
pub(super) fn state(key: &[u8; KEY_BYTES], block: u32, nonce: &[u8; NONCE_BYTES]) -> [u32; 16] {
    let parts = [b"expand 32-byte k".as_slice(), key, &block.to_le_bytes(), nonce];
    let mut words = parts.into_iter().flat_map(|part| part.as_chunks().0);
    core::array::from_fn(|_| words.next().map_or(0, |word| u32::from_le_bytes(*word)))
}

/// Applies the key stream that begins with this state. See [`accelerate`].
#[inline(always)]
pub fn apply_batch(state: &[u32; 16], text: &mut [u8; BATCH_BYTES]) {
    let mut first: [Row; 16] = state.map(|word| [word; LANES]);
    first[COUNTER] = core::array::from_fn(|lane| state[COUNTER].wrapping_add(lane as u32));
    let mut rows = first;
    for _ in 0..10 {
        quarter_round(&mut rows, [0, 4, 8, 12]);
        quarter_round(&mut rows, [1, 5, 9, 13]);
        quarter_round(&mut rows, [2, 6, 10, 14]);
        quarter_round(&mut rows, [3, 7, 11, 15]);
        quarter_round(&mut rows, [0, 5, 10, 15]);
        quarter_round(&mut rows, [1, 6, 11, 12]);
        quarter_round(&mut rows, [2, 7, 8, 13]);
        quarter_round(&mut rows, [3, 4, 9, 14]);
    }
    for (index, word) in text.as_chunks_mut::<4>().0.iter_mut().enumerate() {
        let (lane, row) = (index / 16, index % 16);
        let key = rows[row][lane].wrapping_add(first[row][lane]);
        *word = (u32::from_le_bytes(*word) ^ key).to_le_bytes();
    }
}

#[inline(always)]
fn quarter_round(rows: &mut [Row; 16], [a, b, c, d]: [usize; 4]) {
    add_xor_rotate(rows, [a, b, d], 16);
    add_xor_rotate(rows, [c, d, b], 12);
    add_xor_rotate(rows, [a, b, d], 8);
    add_xor_rotate(rows, [c, d, b], 7);
}

#[inline(always)]
#[expect(clippy::needless_range_loop, reason = "the index selects from three rows")]
fn add_xor_rotate(rows: &mut [Row; 16], [sum, addend, mixed]: [usize; 3], bits: u32) {
    for lane in 0..LANES {
        rows[sum][lane] = rows[sum][lane].wrapping_add(rows[addend][lane]);
        rows[mixed][lane] = (rows[mixed][lane] ^ rows[sum][lane]).rotate_left(bits);
    }
}
