//! Bugs that the simulation plants to show that its checkers work. They need the feature `testing`.

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[doc(hidden)]
pub enum Bug {
    NoDriftMargin,
    LeaseCountedFromGrant,
    NoWaitAfterLeaderChange,
    GrantWithoutRead,
    GrantWhileExpiring,
    FormerLeaderObeyed,
    SessionSurvivesRestart,
    CapacityIgnored,
    DrainBeforeHealthy,
    UsedImageCollected,
    NoRollback,
    MoveCountedOnce,
    CommitBeforeComplete,
    ResumeWithoutLog,
    RestartWhileMigrating,
    ConclusionEpochIgnored,
    EveryReplicaKept,
    CodeNotCounted,
    ListenerIgnored,
    StartUnannounced,
}

#[cfg(feature = "testing")]
std::thread_local! {
    /// The bug in all schedulers of this thread.
    pub static PLANTED: core::cell::Cell<Option<Bug>> = const { core::cell::Cell::new(None) };
}

impl Bug {
    #[cfg(feature = "testing")]
    pub(crate) fn is_planted(self) -> bool {
        PLANTED.get() == Some(self)
    }

    #[cfg(not(feature = "testing"))]
    pub(crate) const fn is_planted(self) -> bool {
        false
    }
}
