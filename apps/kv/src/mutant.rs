//! Deliberate bugs, to test the checkers.

/// A deliberate bug that a checker must find. It has no effect without the feature `mutants`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mutant {
    /// A write that is committed again is executed again.
    ExecutesRepeats,
    /// A read is executed as soon as its read index is known, without waiting until this node has applied it.
    ReadsDoNotWait,
    /// A pause or a jump of a node's monotonic clock counts as elapsed time.
    ClockCountsPauses,
    /// The cluster's clock catches up with the leader's wall clock.
    ClockFollowsWall,
    /// Subscribers stay connected when their node skips entries by loading a snapshot.
    SubscribersMissSnapshots,
}

impl Mutant {
    /// The mutants that the simulator finds.
    pub const ALL: [Mutant; 4] = [
        Mutant::ExecutesRepeats,
        Mutant::ReadsDoNotWait,
        Mutant::ClockCountsPauses,
        Mutant::ClockFollowsWall,
    ];
}
