//! Executes commands.

use base::LogIndex;

use super::{Command, Effect, Outcome, Phase, Reason, Refusal, RefusalKind, State, Step};
use crate::Name;
use crate::planted::Bug;

impl State {
    /// Executes a committed command, which may contain anything. `index` grows with each call, and
    /// `clock_ms` is the cluster's clock.
    ///
    /// # Errors
    /// Why it was refused. Then nothing has changed.
    pub fn apply(&mut self, command: &[u8], index: LogIndex, clock_ms: u64) -> Outcome {
        let command = Command::decode(command)
            .map_err(|_| Refusal::new(RefusalKind::Invalid, "", "the command is malformed"))?;
        Refusal::conflict_unless(index > self.index, "the state is ahead of the command")?;
        let before = (self.index, self.clock_ms, self.is_extended, self.keeps_revisions);
        let settings_bytes = self.usage.settings_bytes;
        self.is_extended = self.is_extended || command.extension().is_some();
        self.keeps_revisions = self.keeps_revisions || command.latest_extension().is_some();
        self.index = index;
        self.clock_ms = clock_ms.max(self.clock_ms);
        let outcome = self.execute(command);
        if matches!(outcome, Err(_) | Ok(Effect::Unchanged)) {
            (self.index, self.clock_ms, self.is_extended, self.keeps_revisions) = before;
        } else {
            self.admit_nominees();
            self.trim_vacancies();
            if self.usage.settings_bytes > settings_bytes {
                self.trim_revisions();
            }
        }
        outcome
    }

    fn execute(&mut self, command: Command) -> Outcome {
        match command {
            Command::PutImage { name, digest, size_bytes, members } => {
                self.put_image(name, digest, size_bytes, members, 0)
            }
            Command::PutLargeImage { name, digest, size_bytes, members, code_bytes } => {
                self.put_image(name, digest, size_bytes, members, code_bytes)
            }
            Command::DeleteImage { name } => Ok(match self.image_names.remove(&name) {
                Some(_) => Effect::Deleted,
                None => Effect::Unchanged,
            }),
            Command::PutContainer { name, specification } => {
                self.put_container(name, specification, false)
            }
            Command::Scale { name, replicas } => self.scale(name, replicas),
            Command::Restart { name, number } => self.restart(name, number),
            Command::RollBack { name, revision } => self.return_to(name, revision),
            Command::DeleteContainer { name } => Ok(self.delete_container(&name)),
            Command::PutGroup { name, group } => self.put_group(name, group),
            Command::DeleteGroup { name } => self.delete_group(&name),
            Command::Configure { settings } => self.configure(settings),
            Command::Cordon { node, is_cordoned } => self.cordon(node, is_cordoned),
            Command::Migrate { replica, to } => self.migrate(&replica, to, Reason::Request),
            Command::Join { node, boot, previous, profile } => {
                self.join(node, boot, previous, profile)
            }
            Command::Rejoin { node, previous, kept } => self.rejoin(node, previous, &kept),
            Command::Extend | Command::KeepRevisions => Ok(Effect::Updated),
            Command::ReleaseImage { digest } => {
                Ok(self.collect(&digest).map_or(Effect::Unchanged, |()| Effect::Deleted))
            }
            Command::Conclude { node, session, endings } => {
                Refusal::conflict_unless(self.has_session(node, session), "the session has ended")?;
                endings.iter().for_each(|(epoch, ending)| _ = self.conclude(node, *epoch, *ending));
                Ok(Effect::Updated)
            }
            Command::Measure { epoch, measurement } => Ok(self.measure(epoch, measurement)),
            Command::Report { node, session, view, replicas, images } => {
                Refusal::conflict_unless(self.has_session(node, session), "the session has ended")?;
                replicas.iter().for_each(|observation| _ = self.observe(node, observation));
                self.note_holdings(node, view, &images);
                Ok(Effect::Updated)
            }
            Command::Lead { node, boot, previous } => self.lead(node, boot, previous),
            Command::Expire { term, sessions } => {
                self.check_term(term)?;
                for (node, session) in sessions {
                    if self.has_session(node, session) {
                        self.end_session(node);
                    }
                }
                Ok(Effect::Updated)
            }
            Command::Plan { term, view, steps, is_atomic } => {
                self.check_term(term)?;
                self.carry_out(&steps, view, is_atomic)
            }
        }
    }

    fn carry_out(&mut self, steps: &[Step], view: LogIndex, is_atomic: bool) -> Outcome {
        Refusal::conflict_unless(view < self.index, "the plan is ahead of the state")?;
        let skipped = match is_atomic {
            true => self.try_all(steps, view).map_or(steps.len(), |()| 0),
            false => steps.iter().filter(|step| self.try_one(step, view).is_none()).count(),
        };
        Ok(Effect::Planned { skipped: skipped as u16 })
    }

    /// A proposal of a deposed leader is forwarded to the next one, so the log alone does not keep it out.
    fn check_term(&self, term: LogIndex) -> Result<(), Refusal> {
        let is_current = self.term.is_some_and(|current| current.since == term);
        let is_obeyed = is_current || Bug::FormerLeaderObeyed.is_planted();
        Refusal::conflict_unless(is_obeyed, "the reign has ended")
    }

    /// Returns `None`, and changes nothing, unless all steps go with the state.
    fn try_all(&mut self, steps: &[Step], view: LogIndex) -> Option<()> {
        let mut draft = self.clone();
        steps.iter().try_for_each(|step| draft.step(step, view))?;
        let mut groups = steps.iter().flat_map(|step| draft.groups_joined(step));
        groups.all(|name| draft.members_missing(name) == 0).then(|| *self = draft)
    }

    /// Carries out a single step. Returns `None`, and changes nothing, unless the step goes with the state.
    fn try_one(&mut self, step: &Step, view: LogIndex) -> Option<()> {
        let lacks_others = |name: &Name| self.members_missing(name) > 1;
        (!self.groups_joined(step).iter().any(lacks_others)).then_some(())?;
        self.step(step, view)
    }

    /// The groups to which a step adds a member.
    fn groups_joined(&self, step: &Step) -> &[Name] {
        let (Step::Place { replica, .. } | Step::Nominate { replica, .. }) = step else {
            return &[];
        };
        let container = self.containers.get(&replica.container);
        container.map_or(&[], |container| &container.target().template.constraints.groups)
    }

    fn step(&mut self, step: &Step, view: LogIndex) -> Option<()> {
        match step {
            Step::Place { replica, spot } => self.planned(&replica.container, view, &|state| {
                state.place(replica, *spot, Phase::Starting)
            }),
            Step::Nominate { replica, spot } => self.planned(&replica.container, view, &|state| {
                state.place(replica, *spot, Phase::Nominated)
            }),
            Step::Reserve { replica, spot } => self.planned(&replica.container, view, &|state| {
                state.place(replica, *spot, Phase::Reserved)
            }),
            Step::Move { replica, to, reason } => {
                self.planned(&replica.container, view, &|state| {
                    state.migrate(replica, *to, *reason).ok().map(drop)
                })
            }
            Step::Evict { replica, reason } => {
                self.planned(&replica.container, view, &|state| state.evict(replica, *reason))
            }
            Step::Drain { replica } => {
                self.planned(&replica.container, view, &|state| state.drain(replica))
            }
            Step::Promote { container } => {
                self.planned(container, view, &|state| state.promote(container))
            }
            Step::RollBack { container, cause } => {
                self.planned(container, view, &|state| state.roll_back(container, *cause))
            }
            Step::Launch { container } => {
                self.planned(container, view, &|state| state.launch(container))
            }
            Step::Copy { digest, node } => self.request_copy(digest, *node),
            Step::Abandon { name } => self.abandon_upload(name),
            Step::Collect { digest } => self.collect(digest),
            Step::Forget { node } => self.forget(*node),
        }
    }
}
