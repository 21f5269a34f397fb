//! Checks that a replica has one owner at a time, from what its program has written.
//!
//! Each start of the program draws a token, and appends one record after another to the same key: the token
//! (u64), the number of the write, and that of the last one that was acknowledged or 0 (u32 each), all
//! little-endian.

use std::collections::BTreeSet;

const RECORD_BYTES: usize = 16;

/// Checks the value of a key, and returns the number of owners that have written to it.
///
/// A write that has failed may be missing, since its outcome is unknown.
///
/// # Panics
/// If an owner has written after its successor, or a write is lost, repeated or out of order.
pub fn check(key: &str, value: &[u8]) -> u64 {
    let (records, rest) = value.as_chunks::<RECORD_BYTES>();
    assert!(rest.is_empty(), "exactly once: {key} has a part of a write");
    let records: Vec<_> = records.iter().map(|record| u128::from_le_bytes(*record)).collect();
    let mut owners = BTreeSet::new();
    for writes in records.chunk_by(|a, b| *a as u64 == *b as u64) {
        let token = writes[0] as u64;
        assert!(owners.insert(token), "one owner: {token:x} writes to {key} after its successor");
        let mut numbers = vec![0];
        for (number, acknowledged) in writes.iter().map(|it| ((it >> 64) as u32, (it >> 96) as u32))
        {
            let is_next = numbers.last() < Some(&number);
            assert!(is_next, "exactly once: {key} has write {number} of {token:x} again, or late");
            let is_kept = numbers.binary_search(&acknowledged).is_ok();
            assert!(is_kept, "exactly once: {key} lacks write {acknowledged} of {token:x}");
            numbers.push(number);
        }
    }
    owners.len() as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use simkit::seeds::caught;

    #[test]
    fn overlaps_and_lost_or_repeated_writes_are_found() {
        let verdict = |records: &[[u32; 3]]| {
            let words = records.iter().flat_map(|&[token, number, last]| [token, 0, number, last]);
            let value: Vec<u8> = words.flat_map(u32::to_le_bytes).collect();
            caught(|| check("key", &value))
        };
        assert_eq!(verdict(&[[7, 1, 0], [7, 3, 1], [7, 4, 1], [8, 2, 0]]), Ok(2));
        for (records, violated) in [
            (&[[7, 1, 0], [8, 1, 0], [7, 2, 1]][..], "after its successor"),
            (&[[7, 1, 0], [7, 1, 0]], "again"),
            (&[[7, 2, 0], [7, 1, 0]], "late"),
            (&[[7, 1, 0], [7, 3, 2]], "lacks write 2"),
        ] {
            assert!(verdict(records).is_err_and(|text| text.contains(violated)), "{violated}");
        }
    }
}
