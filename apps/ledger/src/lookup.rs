//! The index for finding entries by their content and by their time. It only rules entries out: the caller
//! reads the others, and compares them.
//!
//! Each entry has a fingerprint, of which every bit is stored in a plane of its own. A search thus rules out
//! 64 entries at a time. When the index reaches its memory limit, it drops a plane, which doubles the number
//! of entries that are read in vain.

use alloc::vec;
use alloc::vec::Vec;

use crypto::Digest;
use siphasher::sip::SipHasher13;

/// The entries of a group share one word in each plane.
const GROUP: u64 = u64::BITS as u64;
const CHUNK_GROUPS: usize = 64;
const CHUNK: u64 = GROUP * CHUNK_GROUPS as u64;
const PLANES_MAX: usize = 24;

/// One word for each group of a chunk.
type Plane = [u64; CHUNK_GROUPS];

/// Which entries are wanted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Filter {
    /// Those whose content has this SHA-256.
    Content(Digest),
    /// Those of this time or a later one, in milliseconds since 1970. It is at least 1.
    Since(u64),
}

impl Filter {
    /// Whether an entry is wanted.
    pub fn matches(self, content: &[u8], time_ms: Option<u64>) -> bool {
        match self {
            Filter::Content(digest) => Digest::of(content) == digest,
            Filter::Since(since_ms) => time_ms >= Some(since_ms),
        }
    }
}

/// Consecutive entries.
#[derive(Debug)]
struct Chunk {
    /// The latest time in each group. Times can run backwards, so they cannot be bisected.
    latest_ms: Plane,
    planes: Vec<Plane>,
}

/// The index of the first entries of a ledger.
#[derive(Debug)]
pub struct Lookup {
    /// It has a secret key, so that nobody can append entries that slow down the search for another.
    hasher: SipHasher13,
    bytes_max: usize,
    planes: usize,
    size: u64,
    /// The chunks before these are pruned.
    first_chunk: usize,
    chunks: Vec<Chunk>,
}

impl Lookup {
    /// An empty index. It stays within `bytes_max` as long as that allows one bit for each entry.
    pub fn new(seed: u64, bytes_max: usize) -> Lookup {
        let hasher = SipHasher13::new_with_keys(seed, 0);
        Lookup {
            hasher,
            bytes_max,
            planes: PLANES_MAX,
            size: 0,
            first_chunk: 0,
            chunks: Vec::new(),
        }
    }

    /// The number of entries.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// The memory that the planes and the times take.
    pub fn bytes(&self) -> usize {
        self.chunks.len() * (self.planes + 1) * size_of::<Plane>()
    }

    /// Adds the next entry.
    pub fn push(&mut self, content: &[u8], time_ms: Option<u64>) {
        let (chunk, group) = self.place(self.size);
        if chunk == self.chunks.len() {
            self.add_chunk();
        }
        let fingerprint = self.hasher.hash(&Digest::of(content).0);
        let chunk = &mut self.chunks[chunk];
        chunk.latest_ms[group] = chunk.latest_ms[group].max(time_ms.unwrap_or(0));
        for (bit, plane) in chunk.planes.iter_mut().enumerate() {
            plane[group] |= (fingerprint >> bit & 1) << (self.size % GROUP);
        }
        self.size += 1;
    }

    /// Forgets the first entries, or skips them.
    pub fn prune(&mut self, entries: u64) {
        let (count, _) = self.place(entries);
        self.chunks.drain(..count.min(self.chunks.len()));
        self.first_chunk += count;
        self.size = self.size.max(entries);
    }

    /// The chunk of the entry with this index, which starts at 0, and its group in that chunk.
    fn place(&self, index: u64) -> (usize, usize) {
        ((index / CHUNK) as usize - self.first_chunk, (index % CHUNK / GROUP) as usize)
    }

    fn add_chunk(&mut self) {
        let planes = vec![[0; CHUNK_GROUPS]; self.planes];
        self.chunks.push(Chunk { latest_ms: [0; CHUNK_GROUPS], planes });
        while self.planes > 0 && self.bytes() > self.bytes_max {
            self.planes -= 1;
            for chunk in &mut self.chunks {
                chunk.planes.pop();
                chunk.planes.shrink_to_fit();
            }
        }
    }

    /// The first position from `first` to `last` whose entry may be wanted. Positions start at 1.
    ///
    /// # Panics
    /// If `first` is 0 or pruned, or `last` is beyond the size.
    pub fn candidate(&self, filter: Filter, first: u64, last: u64) -> Option<u64> {
        assert!(first > 0 && last <= self.size, "the positions are in the index");
        let fingerprint = match filter {
            Filter::Content(digest) => self.hasher.hash(&digest.0),
            Filter::Since(_) => 0,
        };
        let mut index = first - 1;
        while index < last {
            let (chunk, group) = self.place(index);
            let chunk = &self.chunks[chunk];
            let remaining = u64::MAX << (index % GROUP);
            let candidates = match filter {
                Filter::Content(_) => chunk.agreeing(group, fingerprint, remaining),
                Filter::Since(since_ms) if chunk.latest_ms[group] >= since_ms => remaining,
                Filter::Since(_) => 0,
            };
            index = index - index % GROUP + u64::from(candidates.trailing_zeros());
            if candidates != 0 {
                break;
            }
        }
        (index < last).then_some(index + 1)
    }
}

impl Chunk {
    /// Those of some entries of a group that have this fingerprint, with one bit for each.
    fn agreeing(&self, group: usize, fingerprint: u64, mut entries: u64) -> u64 {
        for (bit, plane) in self.planes.iter().enumerate() {
            entries &= if fingerprint >> bit & 1 == 1 { plane[group] } else { !plane[group] };
            if entries == 0 {
                break;
            }
        }
        entries
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENTRIES: u64 = 20_000;

    /// Each content appears twice. Times go up and down, and some are missing.
    fn entry(position: u64) -> ([u8; 8], Option<u64>) {
        let time_ms = (!position.is_multiple_of(5)).then_some(position + position % 300 * 7);
        ((position % (ENTRIES / 2)).to_le_bytes(), time_ms)
    }

    fn index(bytes_max: usize) -> Lookup {
        let mut lookup = Lookup::new(1, bytes_max);
        for (content, time_ms) in (1..=ENTRIES).map(entry) {
            lookup.push(&content, time_ms);
            assert!(lookup.bytes() <= bytes_max);
        }
        lookup
    }

    fn candidates(lookup: &Lookup, filter: Filter) -> Vec<u64> {
        let from = |first| lookup.candidate(filter, first, ENTRIES);
        core::iter::successors(from(1), |found| from(found + 1)).collect()
    }

    #[test]
    fn less_memory_gives_more_candidates_but_misses_nothing() {
        for (bytes_max, candidates_max) in [(1 << 20, 2), (24_000, 120), (2_560, ENTRIES as usize)]
        {
            let lookup = index(bytes_max);
            for position in [1, 64, 65, 4_096, 4_097, ENTRIES / 2] {
                let found = candidates(&lookup, Filter::Content(Digest::of(&entry(position).0)));
                assert!(found.contains(&position) && found.contains(&(position + ENTRIES / 2)));
                assert!(found.len() <= candidates_max, "{} in {bytes_max}", found.len());
            }
        }
    }

    #[test]
    fn a_pruned_index_is_smaller_and_has_the_later_entries() {
        let (mut whole, mut late) = (index(1 << 20), Lookup::new(1, 1 << 20));
        let bytes = whole.bytes();
        whole.prune(9_000);
        late.prune(9_000);
        (9_001..=ENTRIES).map(entry).for_each(|(content, time_ms)| late.push(&content, time_ms));
        for position in [9_001, 12_288, 12_289, 19_000] {
            let filter = Filter::Content(Digest::of(&entry(position).0));
            assert_eq!(
                [&whole, &late].map(|it| it.candidate(filter, 9_001, ENTRIES)),
                [Some(position); 2]
            );
        }
        assert_eq!([whole.bytes(), late.bytes()], [bytes / 5 * 3; 2]);
    }

    #[test]
    fn the_first_entry_of_a_time_is_in_the_first_candidate_group() {
        let lookup = index(1 << 20);
        for filter in (1..ENTRIES + 3_000).step_by(97).map(Filter::Since) {
            let wanted = (1..=ENTRIES).find(|it| filter.matches(&[], entry(*it).1));
            let start_of_group = wanted.map(|it| it - (it - 1) % GROUP);
            assert_eq!(lookup.candidate(filter, 1, ENTRIES), start_of_group);
        }
    }

    #[test]
    fn candidates_are_within_the_positions_that_were_asked_for() {
        let lookup = index(1 << 20);
        let filter = Filter::Content(Digest::of(&entry(70).0));
        let found = [(1, 69), (1, 70), (70, 70), (71, 9_000), (71, 70)]
            .map(|(first, last)| lookup.candidate(filter, first, last));
        assert_eq!(found, [None, Some(70), Some(70), None, None]);
    }
}
