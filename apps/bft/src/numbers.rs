//! Views, sequence numbers, phases, and sets of replicas.

use core::fmt;

/// A view: a period in which one replica is the primary (OSDI '99, section 4). Views are counted from 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct ViewNumber(pub u64);

impl ViewNumber {
    /// The next view.
    ///
    /// # Panics
    /// After 2^64 - 1 views: messages contain none above the limit.
    pub const fn next(self) -> ViewNumber {
        ViewNumber(self.0.checked_add(1).expect("views are never exhausted"))
    }

    /// The slot of this view's primary among `replicas`: p = v mod N (OSDI '99, section 4).
    ///
    /// # Panics
    /// If there are no replicas.
    pub const fn primary(self, replicas: usize) -> usize {
        (self.0 % replicas as u64) as usize
    }
}

impl fmt::Display for ViewNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The sequence number of a batch. The first is 1; 0 is the initial state of a group.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Sequence(pub u64);

impl Sequence {
    /// The next sequence number.
    ///
    /// # Panics
    /// After 2^64 - 1 numbers: messages contain none above the limit.
    pub const fn next(self) -> Sequence {
        Sequence(self.0.checked_add(1).expect("sequence numbers are never exhausted"))
    }

    /// The sequence number plus `count`; saturates.
    pub const fn plus(self, count: u64) -> Sequence {
        Sequence(self.0.saturating_add(count))
    }
}

impl fmt::Display for Sequence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The phases of a sequence number, in order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum PhaseState {
    /// The primary proposes a batch.
    PrePrepare,
    /// A replica accepts the proposal, and no other one in that view.
    Prepare,
    /// A replica knows that a quorum has accepted the proposal: no later view can decide another one.
    Commit,
    /// A replica has executed everything up to here, and reports the digest of its state.
    Checkpoint,
}

impl PhaseState {
    /// The number of the phase in signatures and messages.
    pub const fn number(self) -> u8 {
        match self {
            PhaseState::PrePrepare => 1,
            PhaseState::Prepare => 2,
            PhaseState::Commit => 3,
            PhaseState::Checkpoint => 4,
        }
    }
}

impl fmt::Display for PhaseState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            PhaseState::PrePrepare => "pre-prepare",
            PhaseState::Prepare => "prepare",
            PhaseState::Commit => "commit",
            PhaseState::Checkpoint => "checkpoint",
        })
    }
}

/// A set of replicas, identified by their slots.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct VoterSet(pub u32);

impl FromIterator<usize> for VoterSet {
    fn from_iter<I: IntoIterator<Item = usize>>(slots: I) -> VoterSet {
        let mut set = VoterSet::default();
        slots.into_iter().for_each(|slot| set.insert(slot));
        set
    }
}

impl VoterSet {
    /// Adds a slot.
    ///
    /// # Panics
    /// If the slot is 32 or more.
    pub fn insert(&mut self, slot: usize) {
        assert!(slot < u32::BITS as usize, "a set holds slots 0 to 31");
        self.0 |= 1 << slot;
    }

    /// Removes a slot, if it is in the set.
    pub fn remove(&mut self, slot: usize) {
        self.0 &= !1_u32.checked_shl(slot as u32).unwrap_or(0);
    }

    /// The set without those in `other`.
    pub(crate) fn without(self, other: VoterSet) -> VoterSet {
        VoterSet(self.0 & !other.0)
    }

    /// Whether the slot is in the set.
    pub const fn contains(self, slot: usize) -> bool {
        slot < u32::BITS as usize && self.0 & (1 << slot) != 0
    }

    /// Number of replicas in the set.
    pub const fn len(self) -> usize {
        self.0.count_ones() as usize
    }

    /// Whether the set is empty.
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The slots, in ascending order.
    pub fn iter(self) -> impl Iterator<Item = usize> {
        (0..u32::BITS as usize).filter(move |slot| self.contains(*slot))
    }
}
