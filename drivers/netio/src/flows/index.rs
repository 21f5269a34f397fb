//! The index of the flow table.
//!
//! Keys may be chosen by an attacker, so the chains use a hash for which collisions cannot be constructed;
//! but that costs more than a hundred instructions. In front of them is a cache with a cheap hash, for which
//! anybody can construct collisions: it remembers the latest results, and flows that collide in it are found
//! through the chains.

use alloc::boxed::Box;
use alloc::vec;
use alloc::vec::Vec;
use core::hash::Hasher;

use siphasher::sip::SipHasher13;

use super::FlowMetadata;
use super::summary::Summary;
use crate::FlowKey;
use crate::limits::{FLOW_CHAINS, FLOW_FRONTS};

/// No position: valid ones are lower.
const NONE: u16 = u16::MAX;

/// The chain that a position belongs to, and the next one in it.
#[derive(Clone, Copy, Debug)]
struct Link {
    chain: u16,
    next: u16,
}

/// The index. The flows, in their positions, are passed to each method.
///
/// Invariants: every flow is in the chain of its key exactly once, and nothing else is in a chain. Every
/// cache entry refers to a flow that belongs there.
#[derive(Clone, Debug)]
pub(super) struct Index {
    /// The secret key of the hash; random for every boot.
    hash_key: [u64; 2],
    front: Box<[u16; FLOW_FRONTS]>,
    /// The summary of the flow at each position.
    summaries: Vec<Summary>,
    chains: Box<[u16; FLOW_CHAINS]>,
    links: Vec<Link>,
}

impl Index {
    /// Creates the index of an empty table with this capacity.
    pub(super) fn new(hash_key: [u64; 2], positions: usize) -> Index {
        Index {
            hash_key,
            front: Box::new([NONE; FLOW_FRONTS]),
            summaries: vec![Summary::NONE; positions],
            chains: Box::new([NONE; FLOW_CHAINS]),
            links: vec![Link { chain: 0, next: NONE }; positions],
        }
    }

    /// The position of a flow with this summary, if it is in the cache.
    #[inline]
    pub(super) fn recent(&self, summary: Summary) -> Option<u16> {
        let position = self.front[summary.front()];
        let found = self.summaries.get(usize::from(position));
        (found == Some(&summary)).then_some(position)
    }

    /// The position of a flow, which is then added to the cache.
    pub(super) fn find(&mut self, flows: &[FlowMetadata], key: &FlowKey) -> Option<u16> {
        let summary = Summary::of(key);
        if let Some(position) = self.recent(summary)
            && flows[usize::from(position)].key == *key
        {
            return Some(position);
        }
        let position = self.find_in_chain(flows, key)?;
        self.front[summary.front()] = position;
        Some(position)
    }

    /// The position of a flow, from its chain.
    pub(super) fn find_in_chain(&self, flows: &[FlowMetadata], key: &FlowKey) -> Option<u16> {
        let mut position = self.chains[usize::from(self.chain_of(key))];
        // There is no flow at the position `NONE`.
        while flows.get(usize::from(position))?.key != *key {
            position = self.links[usize::from(position)].next;
        }
        Some(position)
    }

    /// Adds the flow at `position`, which must not be in the index.
    pub(super) fn insert(&mut self, key: &FlowKey, position: u16) {
        let chain = self.chain_of(key);
        let next = core::mem::replace(&mut self.chains[usize::from(chain)], position);
        self.links[usize::from(position)] = Link { chain, next };
        let summary = Summary::of(key);
        self.summaries[usize::from(position)] = summary;
        self.front[summary.front()] = position;
    }

    /// Removes the flow at `position`, which must be in the index.
    pub(super) fn remove(&mut self, position: u16) {
        let front = &mut self.front[self.summaries[usize::from(position)].front()];
        if *front == position {
            *front = NONE;
        }
        let Link { chain, next } = self.links[usize::from(position)];
        let mut before = self.chains[usize::from(chain)];
        if before == position {
            self.chains[usize::from(chain)] = next;
            return;
        }
        while self.links[usize::from(before)].next != position {
            before = self.links[usize::from(before)].next;
        }
        self.links[usize::from(before)].next = next;
    }

    /// The chain of a key.
    pub(super) fn chain_of(&self, key: &FlowKey) -> u16 {
        let (source_port, destination_port) = key.ports.unwrap_or((0, 0));
        let rest = u64::from(key.protocol) << 32
            | u64::from(source_port) << 16
            | u64::from(destination_port);
        let hash = match key.ipv4() {
            Some((source, destination)) => {
                let addresses =
                    u64::from(source.to_bits()) << 32 | u64::from(destination.to_bits());
                siphash(self.hash_key, &[addresses, rest])
            }
            None => {
                let (source, destination) = key.ipv6();
                let (source, destination) = (source.to_bits(), destination.to_bits());
                let high = |bits: u128| (bits >> 64) as u64;
                let low = |bits: u128| bits as u64;
                let words = [high(source), low(source), high(destination), low(destination), rest];
                siphash(self.hash_key, &words)
            }
        };
        (hash % FLOW_CHAINS as u64) as u16
    }
}

/// SipHash-1-3 of the words in little-endian order, as in the hash tables of Rust's and Python's standard
/// libraries.
fn siphash(key: [u64; 2], words: &[u64]) -> u64 {
    let mut hasher = SipHasher13::new_with_keys(key[0], key[1]);
    words.iter().for_each(|word| hasher.write(&word.to_le_bytes()));
    hasher.finish()
}
