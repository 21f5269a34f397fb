//! CRC-32C (Castagnoli), as used by iSCSI, ext4 and etcd's log (RFC 3720, appendix B.4).
//!
//! It detects accidental corruption, not tampering.

use crc::{CRC_32_ISCSI, CRC_32_ISO_HDLC, Crc, Digest, Table};
use spin::Once;

const CRC32C: Crc<u32, Table<16>> = Crc::<u32, Table<16>>::new(&CRC_32_ISCSI);
static ENGINE: Crc<u32, Table<16>> = CRC32C;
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
    static ENGINE: Crc<u32> = Crc::<u32>::new(&CRC_32_ISO_HDLC);
    ENGINE.checksum(bytes)
}

/// Computes a CRC-32C incrementally, over bytes that are not contiguous.
pub struct Crc32c(State);

enum State {
    Tables(Digest<'static, u32, Table<16>>),
    Register(u32, Instruction),
}

impl Crc32c {
    /// The checksum of no bytes.
    pub fn new() -> Crc32c {
        Crc32c(
            INSTRUCTION
                .get()
                .map_or(State::Tables(ENGINE.digest()), |add| State::Register(!0, *add)),
        )
    }

    /// Adds the next bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        match &mut self.0 {
            State::Tables(digest) => digest.update(bytes),
            State::Register(register, add) => *register = add(*register, bytes),
        }
    }

    /// The checksum of all bytes added so far.
    pub fn finish(self) -> u32 {
        match self.0 {
            State::Tables(digest) => digest.finalize(),
            State::Register(register, _) => !register,
        }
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
    fn published_vectors() {
        assert_eq!(crc32c(b"123456789"), 0xe306_9283);
        assert_eq!(crc32c(&[0; 32]), 0x8a91_36aa);
        assert_eq!(crc32c(&[0xff; 32]), 0x62a8_ab43);
        let ascending: Vec<u8> = (0..32).collect();
        assert_eq!(crc32c(&ascending), 0x46dd_794e);
    }

    #[test]
    fn pieces_give_the_checksum_of_the_whole() {
        fn bit(register: u32, _: u8) -> u32 {
            (register >> 1) ^ (0x82f6_3b78 * (register & 1))
        }
        let bitwise: Instruction = |register, bytes| {
            bytes
                .iter()
                .fold(register, |register, byte| (0..8).fold(register ^ u32::from(*byte), bit))
        };
        for mut digest in [Crc32c::new(), Crc32c(State::Register(!0, bitwise))] {
            digest.update(b"1234");
            digest.update(b"56789");
            assert_eq!(digest.finish(), crc32c(b"123456789"));
        }
    }
}
