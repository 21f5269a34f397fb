//! The content coding gzip (RFC 1952), with one member.

use alloc::boxed::Box;
use alloc::vec::Vec;

use base::checksum::crc32;
use miniz_oxide::inflate::TINFLStatus;
use miniz_oxide::inflate::core::inflate_flags::TINFL_FLAG_USING_NON_WRAPPING_OUTPUT_BUF as WHOLE_OUTPUT;
use miniz_oxide::inflate::core::{DecompressorOxide, decompress};

const HAS_CHECKSUM: u8 = 2;
const HAS_EXTRA: u8 = 4;
const HAS_NAME: u8 = 8;
const HAS_COMMENT: u8 = 16;

/// Why a body is not decompressed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GzipError {
    /// It is not gzip, or is damaged.
    Malformed,
    /// The result would exceed the limit.
    TooLarge,
    /// There is no memory for the result at the moment.
    OutOfMemory,
}

/// Decompresses a body.
///
/// # Errors
/// If it is malformed, or the result does not fit.
pub fn gunzip(body: &[u8], max_bytes: usize) -> Result<Vec<u8>, GzipError> {
    let (deflated, trailer) =
        skip_header(body).and_then(<[u8]>::split_last_chunk).ok_or(GzipError::Malformed)?;
    let trailer = u64::from_le_bytes(*trailer);
    let length = Some((trailer >> 32) as usize)
        .filter(|length| *length <= max_bytes)
        .ok_or(GzipError::TooLarge)?;
    let mut output = Vec::new();
    output.try_reserve_exact(length).map_err(|_| GzipError::OutOfMemory)?;
    output.resize(length, 0);
    let result = decompress(
        &mut Box::<DecompressorOxide>::default(),
        deflated,
        &mut output,
        0,
        WHOLE_OUTPUT,
    );
    let is_intact =
        result == (TINFLStatus::Done, deflated.len(), length) && crc32(&output) == trailer as u32;
    if is_intact { Ok(output) } else { Err(GzipError::Malformed) }
}

fn skip_header(body: &[u8]) -> Option<&[u8]> {
    let (&[0x1f, 0x8b, 8, flags, ..], mut rest) = body.split_first_chunk::<10>()? else {
        return None;
    };
    if flags & HAS_EXTRA != 0 {
        let (length, extra) = rest.split_first_chunk()?;
        rest = extra.get(u16::from_le_bytes(*length).into()..)?;
    }
    for _ in 0..(flags & (HAS_NAME | HAS_COMMENT)).count_ones() {
        rest = &rest[rest.iter().position(|byte| *byte == 0)? + 1..];
    }
    rest.get(if flags & HAS_CHECKSUM != 0 { 2.. } else { 0.. })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file with the name `x` that contains 1,000 times `a`.
    const FILE: &[u8] = &[
        31, 139, 8, 8, 0, 0, 0, 0, 2, 255, 120, 0, 75, 76, 28, 5, 163, 96, 20, 12, 119, 0, 0, 3,
        218, 56, 154, 232, 3, 0, 0,
    ];

    #[test]
    fn the_size_is_limited_and_damage_is_detected() {
        assert_eq!(gunzip(FILE, 1_000), Ok(vec![b'a'; 1_000]));
        assert_eq!(gunzip(FILE, 999), Err(GzipError::TooLarge));
        for index in 12..FILE.len() {
            let mut damaged = FILE.to_vec();
            damaged[index] ^= 1;
            // A run can be encoded in several ways.
            assert!(
                gunzip(&damaged, 2_000)
                    .ok()
                    .is_none_or(|plain| index < FILE.len() - 8 && plain == [b'a'; 1_000])
            );
            assert!(gunzip(&FILE[..index], 2_000).is_err(), "{index}");
        }
    }
}
