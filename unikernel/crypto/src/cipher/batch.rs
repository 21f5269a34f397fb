//! Several blocks of ChaCha20 at once, on processors that have vector instructions.

use spin::Once;

use super::{BLOCK_BYTES, NONCE_BYTES};
use crate::KEY_BYTES;

/// The size of a batch of blocks.
pub(super) const BATCH_BYTES: usize = 8 * BLOCK_BYTES;
/// The word of the state that counts the blocks.
pub(super) const COUNTER: usize = 12;

/// The input of a block (RFC 8439, section 2.3).
pub(super) type State = [u32; 16];

/// Applies the key stream that begins with this state.
pub(super) type ApplyBatch = fn(&State, &mut [u8; BATCH_BYTES]);

/// The function for this processor, once it is known to have the instructions.
pub(super) static APPLY_BATCH: Once<ApplyBatch> = Once::new();

/// The state for the block with this number.
pub(super) fn state(key: &[u8; KEY_BYTES], block: u32, nonce: &[u8; NONCE_BYTES]) -> State {
    let mut bytes = [0; BLOCK_BYTES];
    bytes[..16].copy_from_slice(b"expand 32-byte k");
    bytes[16..48].copy_from_slice(key);
    bytes[48..52].copy_from_slice(&block.to_le_bytes());
    bytes[52..].copy_from_slice(nonce);
    core::array::from_fn(|word| u32::from_le_bytes(bytes.as_chunks().0[word]))
}
