//! Runs of the jobs that have a schedule.
//!
//! A run begins with a step in the log, which also moves the job's next time on. So each time gives at most
//! one run, whichever node leads.

use alloc::vec::Vec;

use base::codec::record;

use super::{Container, Effect, Outcome, Phase, Refusal, Replica, State};
use crate::spec::{Schedule, Template};
use crate::{Name, ReplicaId};

/// If the date is set back by more than so many seconds, it was wrong, and its times come again.
const SET_BACK_MAX: u32 = 3 * 3_600;

/// When a job with a schedule runs. All times are in seconds since 1970.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Timetable {
    /// The time of its next run.
    pub next_unix_seconds: u32,
    /// When that was worked out.
    planned_unix_seconds: u32,
    /// When its latest run began, or 0.
    pub last_unix_seconds: u32,
    /// How many runs have begun.
    pub runs: u32,
    /// The number of replicas that the latest run wants of the target revision.
    pub(super) wanted: u16,
    /// How many replicas of the latest run were stopped, and did not start again.
    pub lost: u16,
}

record!(Timetable {
    next_unix_seconds,
    planned_unix_seconds,
    last_unix_seconds,
    runs,
    wanted,
    lost
});

impl Timetable {
    fn plan(&mut self, template: &Template, now: u32) {
        let schedule = template.schedule.as_ref().and_then(|text| text.parse::<Schedule>().ok());
        let next = schedule.and_then(|it| it.next_after(now.into())?.try_into().ok());
        self.next_unix_seconds = next.unwrap_or(u32::MAX);
        self.planned_unix_seconds = now;
    }

    /// Whether its next time was worked out from a date far in the future.
    pub(crate) fn is_misplanned(&self, now: u32) -> bool {
        self.planned_unix_seconds.saturating_sub(now) > SET_BACK_MAX
    }
}

impl Container {
    /// The number of replicas that it wants now. A job with a schedule wants those of its latest run.
    pub fn wanted(&self) -> u16 {
        self.timetable.map_or(u16::MAX, |it| it.wanted).min(self.policy.replicas)
    }

    /// Whether any of its replicas runs, or has yet to.
    pub fn is_busy(&self) -> bool {
        let is_over = |it: &Replica| it.phase.is_final() || it.phase == Phase::Reserved;
        self.unplaced() > 0 || !self.replicas.values().all(|it| is_over(it))
    }

    /// Whether a replica belongs to a run that began before the job was changed. It is left to finish.
    pub(crate) fn is_of_earlier_run(&self, replica: &Replica) -> bool {
        self.timetable.is_some()
            && replica.revision != self.stable
            && self.revision(replica.revision).is_some_and(|it| it.template.schedule.is_some())
    }

    /// Brings its timetable into line with its settings, which were those of `before`.
    pub(super) fn follow_schedule(&mut self, before: Option<&Container>, now: u32) {
        let target = self.target().clone();
        if target.template.schedule.is_none() {
            return self.timetable = None;
        }
        let before = before.filter(|it| it.timetable.is_some());
        let timetable = self.timetable.get_or_insert_default();
        // Times that pass while a job has no replicas are not made up for.
        let goes_on = before.is_some_and(|it| {
            it.target().template.schedule == target.template.schedule
                && (it.policy.replicas > 0 || self.policy.replicas == 0)
        });
        if !goes_on {
            timetable.plan(&target.template, now);
        }
        let is_same_run = before.is_some_and(|it| it.stable == self.stable);
        timetable.wanted = if is_same_run { timetable.wanted.min(self.policy.replicas) } else { 0 };
    }

    /// A replica has lost its place. Returns whether its run goes on without it, because it may have started.
    pub(super) fn gives_up(&mut self, replica: &Replica) -> bool {
        let is_lost = self.revision(replica.revision).is_some_and(|it| it.template.starts_once())
            && replica.phase != Phase::Starting
            && replica.revision == self.stable;
        let Some(timetable) = self.timetable.as_mut().filter(|_| is_lost) else { return false };
        timetable.wanted = timetable.wanted.saturating_sub(1);
        timetable.lost = timetable.lost.saturating_add(1);
        true
    }
}

impl State {
    /// Whether any container has a schedule.
    pub fn has_schedules(&self) -> bool {
        self.containers.values().any(|it| it.timetable.is_some())
    }

    /// Begins the run of a job whose time has come. It stands for all times that have passed.
    pub(super) fn launch(&mut self, name: &Name) -> Option<()> {
        let now = self.unix_seconds();
        let container = self.containers.get_mut(name).filter(|it| it.policy.replicas > 0)?;
        let mut timetable = container.timetable?;
        let is_due = timetable.next_unix_seconds <= now && !container.is_busy();
        (is_due || timetable.is_misplanned(now)).then_some(())?;
        timetable.plan(&container.target().template, now);
        container.timetable = Some(timetable);
        if is_due { self.begin_run(name) } else { Some(()) }
    }

    /// Begins a run besides those of the schedule.
    pub(super) fn launch_now(&mut self, name: &Name, number: Option<u16>) -> Outcome {
        let container = self.existing(name)?;
        Refusal::conflict_unless(number.is_none(), "a job with a schedule runs only as a whole")?;
        Refusal::conflict_unless(
            container.policy.replicas > 0,
            "the job has no replicas: scale it",
        )?;
        Refusal::conflict_unless(
            !container.is_busy(),
            "the job is running: try again when it has ended",
        )?;
        self.begin_run(name);
        self.note_change(name);
        Ok(Effect::Updated)
    }

    fn begin_run(&mut self, name: &Name) -> Option<()> {
        let ended =
            self.containers.get(name)?.replicas.iter().filter(|(_, it)| it.phase.is_final());
        for number in ended.map(|(number, _)| *number).collect::<Vec<u16>>() {
            self.remove_replica(&ReplicaId { container: name.clone(), number });
        }
        let now = self.unix_seconds();
        let container = self.containers.get_mut(name)?;
        let timetable = container.timetable.as_mut()?;
        timetable.last_unix_seconds = now;
        timetable.runs = timetable.runs.saturating_add(1);
        timetable.wanted = container.policy.replicas;
        timetable.lost = 0;
        Some(())
    }
}
