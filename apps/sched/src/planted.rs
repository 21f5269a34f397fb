//! Bugs that the simulation plants to show that its checkers work. They exist only in tests.

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Bug {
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
}

#[cfg(test)]
thread_local! {
    pub(crate) static PLANTED: core::cell::Cell<Option<Bug>> = const { core::cell::Cell::new(None) };
}

impl Bug {
    #[cfg(test)]
    pub(crate) fn is_planted(self) -> bool {
        PLANTED.get() == Some(self)
    }

    #[cfg(not(test))]
    pub(crate) const fn is_planted(self) -> bool {
        false
    }
}
