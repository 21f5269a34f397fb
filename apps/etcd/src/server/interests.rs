//! Finds the calls that a change may concern, in a time that does not depend on the number of the others.
//!
//! An interest is filed under the hash of the prefix that its keys share, and ends with the first change that
//! has this prefix. Its call then reads the history by itself, so events are never queued.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use keyspace::{Keys, Keyspace};

use super::turn::STEP_WORK;
use crate::store::WORK_MAX;

/// FNV-1a, which yields the hashes of all prefixes in one pass. A collision only wakes a call in vain.
const EMPTY: u64 = 0xcbf2_9ce4_8422_2325;
/// The lower bits of a place are the length of the prefix, and a flag for a whole key.
const LENGTH: u64 = 0x7fff;
const WHOLE: u64 = 0x8000;

fn extend(hash: u64, bytes: &[u8]) -> u64 {
    bytes.iter().fold(hash, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3))
}

/// Where an interest is filed.
pub(super) fn place_of(keys: Keys<'_>) -> u64 {
    let prefix = keys.prefix();
    extend(EMPTY, prefix) << 16 | if let Keys::One(_) = keys { WHOLE } else { prefix.len() as u64 }
}

/// A place, a call, and the ID of its watch.
pub(super) type Interest = (u64, u64, u64);

#[derive(Default)]
pub(super) struct Interests {
    all: BTreeSet<Interest>,
    /// The number of interests for each length of a prefix.
    lengths: Vec<u32>,
    /// No change up to this revision concerns them.
    pub(super) revision: u64,
}

impl Interests {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn add(&mut self, interest: Interest) {
        let length = (interest.0 & LENGTH) as usize;
        self.lengths.resize(self.lengths.len().max(length + 1), 0);
        self.lengths[length] += u32::from(self.all.insert(interest));
    }

    pub(super) fn remove(&mut self, interest: Interest) {
        if self.all.remove(&interest) {
            self.lengths[(interest.0 & LENGTH) as usize] -= 1;
        }
    }

    /// Ends the interests in new changes. `wake` also gets a revision up to which there was none for them.
    pub(super) fn follow(&mut self, keyspace: &Keyspace, wake: &mut dyn FnMut(Interest, u64)) {
        let before = core::mem::replace(&mut self.revision, keyspace.revisions().current);
        if before == self.revision || self.all.is_empty() {
            return;
        }
        let (changes, mut key) = (keyspace.changes_after(before), Vec::new());
        if before < keyspace.oldest_in_memory() {
            return self.end(0, u64::MAX, &mut |interest| wake(interest, before));
        }
        // Beyond this, all calls look for themselves. They do that in steps, but each reads every change.
        let (mut work, work_max) = (0, WORK_MAX.min(self.all.len() * STEP_WORK));
        for change in changes {
            keyspace.cells().copy_key(change.item(), &mut key);
            let wake = &mut |interest| wake(interest, change.revision(keyspace.cells()) - 1);
            work += 1 + key.len() / 64;
            if work > work_max {
                return self.end(0, u64::MAX, wake);
            }
            let (mut hash, mut hashed) = (EMPTY, 0);
            for length in 0..self.lengths.len().min(key.len() + 1) {
                if self.lengths[length] > 0 {
                    (hash, hashed) = (extend(hash, &key[hashed..length]), length);
                    let place = hash << 16 | length as u64;
                    work += 1;
                    self.end(place, place, wake);
                }
            }
            let place = extend(hash, &key[hashed..]) << 16 | WHOLE;
            self.end(place, place, wake);
        }
    }

    fn end(&mut self, first: u64, last: u64, wake: &mut dyn FnMut(Interest)) {
        while let Some(&interest) = self.all.range((first, 0, 0)..).next().filter(|it| it.0 <= last)
        {
            self.remove(interest);
            wake(interest);
        }
    }
}
