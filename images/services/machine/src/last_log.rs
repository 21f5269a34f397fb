//! Shows the end of the previous run's log.

use alloc::format;

use bootdisk::area::{Ending, LastLog};
use service::{Effect, MachineArea, Response, ServiceError};
use shell::{Record, Value};

use crate::MachineService;

/// Why the previous run has failed, if it has.
pub(crate) fn failure(area: &MachineArea) -> Option<&str> {
    match area.last_log.as_ref()?.ending.as_ref()? {
        Ending::Failed(reason) => Some(reason),
        Ending::Stopped(_) => None,
    }
}

/// The line for the log of a start that follows a failure.
pub(crate) fn note(area: &MachineArea) -> Option<Effect> {
    let text = format!("the previous run has failed: {}", failure(area)?);
    Some(Effect::Log(log::Level::Warn, text))
}

impl MachineService {
    pub(crate) fn show_last_log(&self) -> Result<Response, ServiceError> {
        let Some(LastLog { unix_seconds, lines, ending }) = &self.area()?.last_log else {
            return Ok(Response::Nothing("the disk has no log of an earlier run"));
        };
        let (kind, reason) = match ending {
            Some(Ending::Stopped(reason)) => ("stopped", reason.as_str()),
            Some(Ending::Failed(reason)) => ("failed", reason.as_str()),
            None => ("interrupted", "the machine lost power, or was reset or killed"),
        };
        Ok(Record::default()
            .with("unix_seconds", *unix_seconds)
            .with("ending", kind)
            .with("reason", Value::text(reason))
            .with("lines", Value::text(lines))
            .into())
    }
}
