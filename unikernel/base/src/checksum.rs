//! CRC-32C (Castagnoli), as used by iSCSI, ext4 and etcd's log (RFC 3720, appendix B.4).
//!
//! It detects accidental corruption, not tampering.

use crc::{CRC_32_ISCSI, CRC_32_ISO_HDLC, Crc, Table};
use spin::Once;

static TABLES: [[u32; 256]; 16] = *Crc::<u32, Table<16>>::new(&CRC_32_ISCSI).table();
static INSTRUCTION: Once<Instruction> = Once::new();

/// Adds bytes to the register of a CRC-32C, which is the complement of the checksum so far.
pub type Instruction = fn(u32, &[u8]) -> u32;

/// From now on, CRC-32C is computed by this function instead of with tables. Only the first call counts.
pub fn accelerate(instruction: Instruction) {
    INSTRUCTION.call_once(|| instruction);
}

/// The CRC-32C of `bytes`.
pub fn crc32c(bytes: &[u8]) -> u32 {
    let mut digest = Crc32c::new();
    digest.update(bytes);
    digest.finish()
}

/// The CRC-32 of `bytes`, as used by gzip.
pub fn crc32(bytes: &[u8]) -> u32 {
    crc32_after(0, bytes)
}

/// The CRC-32 of some bytes whose CRC-32 is `before`, followed by `bytes`.
pub fn crc32_after(before: u32, bytes: &[u8]) -> u32 {
    static ENGINE: Crc<u32> = Crc::<u32>::new(&CRC_32_ISO_HDLC);
    let mut digest = ENGINE.digest_with_initial((!before).reverse_bits());
    digest.update(bytes);
    digest.finalize()
}

/// Slicing-by-8 (M. Kounavis and F. Berry, 2005). Unlike the loop of the crate `crc`, it loads words instead
/// of bytes, which nearly halves the memory accesses. Under emulation, those are what takes the time.
fn with_tables(mut register: u32, bytes: &[u8]) -> u32 {
    let (words, rest) = bytes.as_chunks::<8>();
    for word in words {
        let word = u64::from_le_bytes(*word) ^ u64::from(register);
        let part = |place: usize| TABLES[7 - place][usize::from((word >> (8 * place)) as u8)];
        register = (0..8).map(part).fold(0, |sum, part| sum ^ part);
    }
    rest.iter().fold(register, |register, byte| {
        register >> 8 ^ TABLES[0][usize::from(register as u8 ^ byte)]
    })
}

/// Computes a CRC-32C incrementally, over bytes that are not contiguous.
pub struct Crc32c {
    register: u32,
}

impl Crc32c {
    /// The checksum of no bytes.
    pub fn new() -> Crc32c {
        Crc32c { register: !0 }
    }

    /// Adds the next bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        self.register = match INSTRUCTION.get() {
            Some(add) => add(self.register, bytes),
            None => with_tables(self.register, bytes),
        };
    }

    /// The checksum of all bytes added so far.
    pub fn finish(self) -> u32 {
        !self.register
    }
}

impl Default for Crc32c {
    fn default() -> Crc32c {
        Crc32c::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// RFC 3720, appendix B.4.
    #[test]
    fn a_crc32_can_be_continued() {
        assert_eq!(crc32_after(crc32(b"1234"), b"56789"), 0xcbf4_3926);
    }

    #[test]
    fn published_vectors() {
        assert_eq!(crc32c(b"123456789"), 0xe306_9283);
        assert_eq!(crc32c(&[0; 32]), 0x8a91_36aa);
        assert_eq!(crc32c(&[0xff; 32]), 0x62a8_ab43);
        let ascending: Vec<u8> = (0..32).collect();
        assert_eq!(crc32c(&ascending), 0x46dd_794e);
    }

    #[test]
    fn pieces_give_the_checksum_of_the_whole() {
        let bytes: Vec<u8> = (0..=255).rev().collect();
        let expected = Crc::<u32>::new(&CRC_32_ISCSI).checksum(&bytes);
        for (head, tail) in (0..=bytes.len()).map(|at| bytes.split_at(at)) {
            let mut digest = Crc32c::new();
            digest.update(head);
            digest.update(tail);
            assert_eq!(digest.finish(), expected);
        }
    }
}
