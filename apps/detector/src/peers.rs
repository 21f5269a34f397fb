//! The members of the cluster, and their roles. Each has a slot, so that a set of them is a `u64`.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use base::NodeId;
use base::limits::CLUSTER_NODES_MAX;

use super::table::Table;
use meshconfig::{HealthStatus, InstanceKey};

/// The index of a member. It has a meaning only on this node.
pub type Slot = usize;

/// The slot of this node.
pub const SELF: Slot = 0;

const _: () = assert!(CLUSTER_NODES_MAX <= u64::BITS as usize);

/// The set with only this slot.
pub fn bit(slot: Slot) -> u64 {
    1 << slot
}

/// The slots in a set.
pub fn slots(mut set: u64) -> impl Iterator<Item = Slot> {
    core::iter::from_fn(move || {
        let slot = (set != 0).then(|| set.trailing_zeros() as Slot)?;
        set &= set - 1;
        Some(slot)
    })
}

/// The finalizer of SplitMix64. It is part of the protocol: all nodes must hash alike.
fn hash(key: InstanceKey, salt: u16) -> u64 {
    let mut value = u64::from(key.0) << u16::BITS | u64::from(salt);
    value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

/// The digest of a node's votes is the exclusive or of these.
fn vote_hash(key: InstanceKey, vote: HealthStatus) -> u64 {
    match vote {
        HealthStatus::Healthy => 0,
        HealthStatus::Degraded => hash(key, 1),
        HealthStatus::Unhealthy => hash(key, 2),
    }
}

/// A member.
pub struct Peer {
    pub id: NodeId,
    /// The number of ticks since its last report.
    pub silence: u8,
    /// The number of pings that it has not answered, in the current attempt to reach it.
    pub pings: u8,
    /// After it was lost, for how many more ticks its votes keep instances out of service.
    pub linger: u8,
    /// After it has returned, for how many more ticks it may lack an opinion.
    pub warm_up: u8,
    /// The digest of the peer's votes in this node's table.
    pub counted: u64,
    /// The digest of the peer's votes according to its last message.
    pub claimed: u64,
    /// For how many ticks the two have differed.
    pub repair_ticks: u32,
    /// The key from which its votes are fetched next.
    pub repair_from: InstanceKey,
}

impl Peer {
    fn new(id: NodeId) -> Peer {
        Peer {
            id,
            silence: 0,
            pings: 0,
            linger: 0,
            warm_up: 0,
            counted: 0,
            claimed: 0,
            repair_ticks: 0,
            repair_from: InstanceKey(0),
        }
    }

    /// Notes the digest in a message.
    pub fn claim(&mut self, digest: u64) {
        if core::mem::replace(&mut self.claimed, digest) != digest {
            self.repair_ticks = 0;
        }
    }
}

/// All members, with this node.
pub struct Peers {
    /// By slot. Those that are not in `members` are free.
    pub all: Vec<Peer>,
    pub members: u64,
    /// The members that answer.
    pub live: u64,
    /// The members that were lost a moment ago.
    pub lingering: u64,
    /// The members that have returned a moment ago.
    pub returning: u64,
    /// The members that say that they are starved.
    pub starved: u64,
    /// The members that say that no other node is fit.
    pub sole_judges: u64,
    /// The members that are witnesses of some instance.
    pub witnesses: u64,
    /// The witnesses that the current review has come across.
    pub witnesses_reviewed: u64,
}

impl Peers {
    pub fn new(id: NodeId) -> Peers {
        Peers {
            all: alloc::vec![Peer::new(id)],
            members: bit(SELF),
            live: bit(SELF),
            lingering: 0,
            returning: 0,
            starved: 0,
            sole_judges: 0,
            witnesses: 0,
            witnesses_reviewed: 0,
        }
    }

    /// The slot of another member.
    pub fn find(&self, id: NodeId) -> Option<Slot> {
        slots(self.members & !bit(SELF)).find(|&slot| self.all[slot].id == id)
    }

    /// The members with these IDs.
    pub fn set_of(&self, ids: &[NodeId]) -> u64 {
        self.filter(self.members, &|peer| ids.contains(&peer.id))
    }

    fn filter(&self, set: u64, is_wanted: &dyn Fn(&Peer) -> bool) -> u64 {
        slots(set).filter(|&slot| is_wanted(&self.all[slot])).fold(0, |set, slot| set | bit(slot))
    }

    /// Removes the peers that are not in `ids`, and returns them.
    pub fn retain(&mut self, ids: &BTreeSet<NodeId>) -> u64 {
        let removed = self.filter(self.members & !bit(SELF), &|peer| !ids.contains(&peer.id));
        self.members &= !removed;
        self.live &= !removed;
        self.lingering &= !removed;
        self.returning &= !removed;
        self.starved &= !removed;
        self.sole_judges &= !removed;
        self.witnesses &= !removed;
        removed
    }

    /// Adds the peers that are new, and returns them.
    pub fn admit(&mut self, ids: &BTreeSet<NodeId>) -> u64 {
        let before = self.members;
        for &id in ids {
            let slot = self.members.trailing_ones() as Slot;
            if slot < CLUSTER_NODES_MAX && id != self.all[SELF].id && self.find(id).is_none() {
                match self.all.get_mut(slot) {
                    Some(free) => *free = Peer::new(id),
                    None => self.all.push(Peer::new(id)),
                }
                self.members |= bit(slot);
                self.live |= bit(slot);
            }
        }
        self.members & !before
    }

    /// Forgets everything but who the members are.
    pub fn reset(&mut self) {
        self.all.iter_mut().for_each(|peer| *peer = Peer::new(peer.id));
        self.live = self.members;
        self.lingering = 0;
        self.witnesses = 0;
        self.witnesses_reviewed = 0;
        self.returning = 0;
        self.starved = 0;
        self.sole_judges = 0;
    }

    /// Adds a vote to the digest of a member, or removes it if it is there.
    pub fn count_vote(&mut self, voter: Slot, key: InstanceKey, vote: HealthStatus) {
        self.all[voter].counted ^= vote_hash(key, vote);
    }

    /// The checker of an instance, and the set of its witnesses.
    pub fn witnesses_of(&self, key: InstanceKey) -> (Slot, u64) {
        self.witnesses_among(self.live, key)
    }

    /// The checker of an instance and the set of its witnesses, if only the `candidates` were members.
    pub fn witnesses_among(&self, candidates: u64, key: InstanceKey) -> (Slot, u64) {
        let mut best = [None; 3];
        for slot in slots(candidates) {
            let mut candidate = Some((hash(key, self.all[slot].id.get()), slot));
            for position in &mut best {
                if candidate > *position {
                    core::mem::swap(position, &mut candidate);
                }
            }
        }
        let set = best.iter().flatten().fold(0, |set, &(_, slot)| set | bit(slot));
        (best[0].map_or(SELF, |(_, slot)| slot), set)
    }

    /// The live witnesses form a ring in the order of their IDs. These are the two before this node, which it
    /// watches, and the two after it, which watch it.
    pub fn neighbours(&self) -> (u64, u64) {
        if self.witnesses & bit(SELF) == 0 {
            return (0, 0);
        }
        let ring = self.witnesses & self.live & !bit(SELF);
        let distance = |slot: &Slot| self.all[*slot].id.get().wrapping_sub(self.all[SELF].id.get());
        let mut before = 0;
        let mut after = 0;
        for _ in 0..2 {
            before |= slots(ring & !before).max_by_key(distance).map_or(0, bit);
            after |= slots(ring & !after).min_by_key(distance).map_or(0, bit);
        }
        (before, after)
    }

    pub fn memory_bytes(&self) -> usize {
        self.all.capacity() * size_of::<Peer>()
    }

    pub fn check_invariants(&self, table: &Table) {
        assert!(self.live & bit(SELF) != 0 && self.live & self.lingering == 0);
        assert!((self.live | self.lingering) & !self.members == 0);
        let mut digests = [0; CLUSTER_NODES_MAX];
        for entry in &table.entries {
            assert!(entry.voters() & !self.members == 0, "only members vote");
            for voter in slots(entry.voters()) {
                digests[voter] ^= vote_hash(entry.key, entry.vote(voter));
            }
        }
        assert!(slots(self.members).all(|slot| self.all[slot].counted == digests[slot]));
    }
}
