//! Stores changed settings, has them tried at the next start, and keeps them if that is confirmed.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use base::{Duration, Instant};
use bootdisk::TRIAL_SECONDS_MAX;
use bootdisk::area::{Overrides, Trial, WORDS_MAX_BYTES};
use service::{Effect, MachineArea, MachineEffect, Response, ServiceError, invalid, query};
use shell::{Record, Value};

use crate::images::TRIAL_SECONDS_DEFAULT;
use crate::job::{Job, Step};
use crate::{MachineService, conflict};

/// The overrides that this start uses.
fn in_use(area: &MachineArea) -> &str {
    area.trial.as_ref().map_or(&area.overrides.confirmed, |trial| &trial.words)
}

/// The line for the log of a start whose settings are not those of the hypervisor.
pub(crate) fn note(area: &MachineArea) -> Option<Effect> {
    let text = match &area.trial {
        Some(Trial { words, seconds }) => {
            format!("changed settings, on trial for {seconds} s: {words}")
        }
        None if in_use(area).is_empty() => return None,
        None => format!("changed settings: {}", in_use(area)),
    };
    Some(Effect::Log(log::Level::Info, text))
}

/// When the trial of this start ends, if it has one.
pub(crate) fn revert_at(area: &MachineArea) -> Option<Instant> {
    area.trial.as_ref().map(|trial| Instant::ORIGIN + Duration::from_secs(trial.seconds.into()))
}

fn save(area: &MachineArea, overrides: Overrides, ends_trial: bool) -> Job {
    let write = Step::Write {
        sector: area.first_sector + overrides.sector(),
        content: overrides.encode().into(),
    };
    Job::of([write, Step::Flush, Step::Overridden { overrides, ends_trial }])
}

impl MachineService {
    pub(crate) fn show_settings(&self) -> Result<Response, ServiceError> {
        let area = self.area()?;
        let given = area.given.iter().flat_map(|layer| layer.split_ascii_whitespace());
        let is_shown = |word: &&str| {
            word.starts_with("coterie.") && !word.starts_with("coterie.token_sha256=")
        };
        Ok(Record::default()
            .with("given", Value::text(Vec::from_iter(given.filter(is_shown)).join(" ")))
            .with("confirmed", Value::text(&area.overrides.confirmed))
            .with("in_use", Value::text(in_use(area)))
            .with("is_on_trial", area.trial.is_some())
            .with("is_trial_next", area.overrides.trial.is_some())
            .into())
    }

    /// Lets the next start try these words instead of the confirmed ones.
    pub(crate) fn try_settings(&self, seconds: &[u8], words: &[u8]) -> Result<Job, ServiceError> {
        let area = self.area()?;
        let seconds = query::seconds("seconds", seconds, 1..=TRIAL_SECONDS_MAX.into())?;
        let words =
            Vec::from_iter(String::from_utf8_lossy(words).split_whitespace().map(String::from))
                .join(" ");
        if words.len() > WORDS_MAX_BYTES {
            return Err(invalid(format_args!(
                "the changed settings have at most {WORDS_MAX_BYTES} bytes"
            )));
        }
        (area.check)(&area.given, &words).map_err(invalid)?;
        let trial = Trial { words, seconds: seconds.unwrap_or(TRIAL_SECONDS_DEFAULT) as u32 };
        Ok(save(area, area.overrides.followed_by(&area.overrides.confirmed, Some(trial)), false))
    }

    /// Lets all later starts use the settings of this one.
    pub(crate) fn confirm_settings(&self) -> Result<Job, ServiceError> {
        let area = self.area()?;
        if area.trial.is_some() && self.revert_at.is_none() {
            return Err(conflict("the trial is over, and the node is restarting"));
        }
        Ok(save(area, area.overrides.followed_by(in_use(area), None), true))
    }

    /// Notes what is on the disk now. Returns `None` without an area.
    pub(crate) fn take_overrides(&mut self, overrides: Overrides, ends_trial: bool) -> Option<()> {
        let area = self.machine.area.as_mut()?;
        area.overrides = overrides;
        if area.trial.take_if(|_| ends_trial).is_some() {
            self.revert_at = None;
            self.effects
                .push_back(Effect::Log(log::Level::Info, "the settings are confirmed".into()));
        }
        Some(())
    }

    /// Restarts the node if its settings were not confirmed in time.
    pub(crate) fn revert_if_due(&mut self, now: Instant) {
        if self.revert_at.take_if(|at| *at <= now).is_some() {
            let text = "the changed settings were not confirmed in time: going back";
            self.effects.extend([
                Effect::Log(log::Level::Warn, text.into()),
                Effect::Machine(MachineEffect::Restart),
            ]);
        }
    }
}
