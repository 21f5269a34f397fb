//! Executes commands.

use base::LogIndex;

use super::{Command, Effect, Outcome, Refusal, RefusalKind, State, Step};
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
        let before = (self.index, self.clock_ms);
        (self.index, self.clock_ms) = (index, clock_ms.max(self.clock_ms));
        let outcome = self.execute(command);
        if matches!(outcome, Err(_) | Ok(Effect::Unchanged)) {
            (self.index, self.clock_ms) = before;
        }
        outcome
    }

    fn execute(&mut self, command: Command) -> Outcome {
        match command {
            Command::PutImage { name, digest, size_bytes, members } => {
                self.put_image(name, digest, size_bytes, members)
            }
            Command::DeleteImage { name } => Ok(match self.image_names.remove(&name) {
                Some(_) => Effect::Deleted,
                None => Effect::Unchanged,
            }),
            Command::PutContainer { name, specification } => {
                self.put_container(name, specification)
            }
            Command::DeleteContainer { name } => Ok(self.delete_container(&name)),
            Command::Join { node, boot, previous, capacity } => {
                self.join(node, boot, previous, capacity)
            }
            Command::Report { node, session, view, replicas, images } => {
                Refusal::conflict_unless(self.has_session(node, session), "the session has ended")?;
                replicas.iter().for_each(|observation| _ = self.observe(node, observation));
                self.note_holdings(node, view, &images);
                Ok(Effect::Updated)
            }
            Command::Lead { node, boot, previous } => self.lead(node, boot, previous),
            Command::Expire { reign, sessions } => {
                self.check_reign(reign)?;
                for (node, session) in sessions {
                    if self.has_session(node, session) {
                        self.end_session(node);
                    }
                }
                Ok(Effect::Updated)
            }
            Command::Plan { reign, view, steps } => {
                self.check_reign(reign)?;
                Refusal::conflict_unless(view < self.index, "the plan is ahead of the state")?;
                let skipped = steps.iter().filter(|step| self.step(step, view).is_none()).count();
                Ok(Effect::Planned { skipped: skipped as u16 })
            }
        }
    }

    /// A proposal of a deposed leader is forwarded to the next one, so the log alone does not keep it out.
    fn check_reign(&self, reign: LogIndex) -> Result<(), Refusal> {
        let is_current = self.reign.is_some_and(|current| current.since == reign);
        let is_obeyed = is_current || Bug::FormerLeaderObeyed.is_planted();
        Refusal::conflict_unless(is_obeyed, "the reign has ended")
    }

    /// Returns `None`, and changes nothing, if the step does not go with the state.
    fn step(&mut self, step: &Step, view: LogIndex) -> Option<()> {
        match step {
            Step::Place { replica, node } => {
                self.planned(&replica.container, view, |state| state.place(replica, *node))
            }
            Step::Drain { replica } => {
                self.planned(&replica.container, view, |state| state.drain(replica))
            }
            Step::Promote { container } => {
                self.planned(container, view, |state| state.promote(container))
            }
            Step::RollBack { container, cause } => {
                self.planned(container, view, |state| state.roll_back(container, *cause))
            }
            Step::Copy { digest, node } => self.request_copy(digest, *node),
            Step::Abandon { name } => self.abandon_upload(name),
            Step::Collect { digest } => self.collect(digest),
            Step::Forget { node } => self.forget(*node),
        }
    }
}
