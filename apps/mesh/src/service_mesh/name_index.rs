//! Finds the number that belongs to a name, in the time of a few instructions.

use alloc::vec;
use alloc::vec::Vec;

/// There are at least so many buckets for each name, so that few names are displaced, and none far.
const BUCKETS_PER_NAME: usize = 4;

/// Digits of pi: any numbers with well-mixed bits will do.
const SALTS: [u64; 2] = [0x243f_6a88_85a3_08d3, 0x1319_8a2e_0370_7345];

/// The length and both ends of a name. Most names have no more, and are compared without following a pointer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Outline {
    head: u64,
    tail: u64,
    length: usize,
}

impl Outline {
    #[inline]
    pub fn of(name: &str) -> Outline {
        let bytes = name.as_bytes();
        let (head, tail) = match bytes.first_chunk().zip(bytes.last_chunk()) {
            Some((head, tail)) => (u64::from_le_bytes(*head), u64::from_le_bytes(*tail)),
            None => (bytes.iter().fold(0, |word, &byte| word << 8 | u64::from(byte)), 0),
        };
        Outline { head, tail, length: bytes.len() }
    }

    /// Whether names with this outline are equal.
    #[inline]
    pub fn is_complete(self) -> bool {
        self.length <= 2 * size_of::<u64>()
    }

    /// The hash of the name that has this outline. It has no secret: only operators and registered regions
    /// choose names.
    #[inline]
    pub fn hash(self, name: &str) -> u32 {
        let mut state = SALTS[0] ^ self.length as u64;
        if !self.is_complete() {
            let (words, _) = name.as_bytes().as_chunks();
            state = words
                .iter()
                .fold(state, |state, word| mix(state ^ u64::from_le_bytes(*word), SALTS[1]));
        }
        (mix(state ^ self.head, SALTS[1] ^ self.tail) >> 32) as u32
    }
}

#[inline]
fn mix(first: u64, second: u64) -> u64 {
    let product = u128::from(first) * u128::from(second);
    (product >> 64) as u64 ^ product as u64
}

#[derive(Clone, Copy)]
struct Bucket {
    hash: u32,
    number: u32,
}

const FREE: Bucket = Bucket { hash: 0, number: u32::MAX };

/// Numbers by the hashes of their names, with linear probing. The owner keeps the names.
#[derive(Default)]
pub(super) struct NameIndex {
    /// None, or a power of two.
    buckets: Vec<Bucket>,
    count: usize,
}

impl NameIndex {
    /// The first number with this hash that `is_meant`.
    #[inline]
    pub fn find(&self, hash: u32, is_meant: impl Fn(u32) -> bool) -> Option<u32> {
        let mut position = hash as usize;
        loop {
            let bucket = self.buckets.get(position & self.buckets.len().wrapping_sub(1))?;
            if bucket.number == FREE.number {
                return None;
            } else if bucket.hash == hash && is_meant(bucket.number) {
                return Some(bucket.number);
            }
            position = position.wrapping_add(1);
        }
    }

    pub fn insert(&mut self, hash: u32, number: u32) {
        self.count += 1;
        if self.count * BUCKETS_PER_NAME > self.buckets.len() {
            self.rebuild(FREE.number);
        }
        self.position(Bucket { hash, number });
    }

    /// Removes a number that is there. That is rare enough to build the table anew.
    pub fn remove(&mut self, number: u32) {
        self.count -= 1;
        self.rebuild(number);
    }

    pub fn memory_bytes(&self) -> usize {
        size_of_val(&*self.buckets)
    }

    fn rebuild(&mut self, without: u32) {
        let length = (self.count * BUCKETS_PER_NAME).next_power_of_two();
        for bucket in core::mem::replace(&mut self.buckets, vec![FREE; length]) {
            if bucket.number != FREE.number && bucket.number != without {
                self.position(bucket);
            }
        }
    }

    fn position(&mut self, bucket: Bucket) {
        let mask = self.buckets.len() - 1;
        let mut position = bucket.hash as usize & mask;
        while self.buckets[position].number != FREE.number {
            position = (position + 1) & mask;
        }
        self.buckets[position] = bucket;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(name: &str) -> u32 {
        Outline::of(name).hash(name)
    }

    #[test]
    fn every_byte_of_a_name_counts() {
        for length in 1..=63 {
            let name = "a".repeat(length);
            assert_ne!(Outline::of(&name), Outline::of(&name[1..]));
            for position in 0..length {
                let other = format!("{}b{}", &name[..position], &name[position + 1..]);
                assert_ne!(hash(&name), hash(&other));
                assert!(
                    Outline::of(&name) != Outline::of(&other) || !Outline::of(&name).is_complete()
                );
            }
        }
    }

    #[test]
    fn numbers_with_equal_hashes_survive_growth_and_removals() {
        let mut index = NameIndex::default();
        let hash = |number: u32| u32::MAX - number % 7;
        let has = |index: &NameIndex, number| index.find(hash(number), |it| it == number).is_some();
        assert!(!has(&index, 0));
        (0..100).for_each(|number| index.insert(hash(number), number));
        for removed in 0..100 {
            index.remove(removed);
            assert!((0..100).all(|number| has(&index, number) == (number > removed)));
        }
    }

    #[test]
    fn similar_names_are_spread() {
        let forms: [fn(u32) -> String; 5] = [
            |it| format!("s{it}"),
            |it| format!("service-{it}"),
            |it| format!("{it}-service"),
            |it| format!("{it:063}"),
            |it| format!("payments-{it}-production"),
        ];
        for form in forms {
            let mut index = NameIndex::default();
            (0..256).for_each(|number| index.insert(hash(&form(number)), number));
            let used = index.buckets.iter().zip(0u32..).filter(|(it, _)| it.number != FREE.number);
            let farthest = used.map(|(it, position)| position.wrapping_sub(it.hash) % 1_024).max();
            assert!(farthest <= Some(8), "{}: {farthest:?}", form(0));
        }
    }
}
