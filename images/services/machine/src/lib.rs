//! What an operator otherwise does through the hypervisor: read and restore the disk, replace the image,
//! change settings, and read the log of the previous run. All routes are below `/v1/machine`, where the node
//! asks for the token.
//!
//! Requests take turns. Each is checked when its turn comes, and becomes a [`Job`]: a few steps on the disk,
//! one after the other, and a response.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod disk;
mod images;
mod job;
mod last_log;
mod routes;
mod settings;
#[cfg(test)]
mod tests;

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::format;

use base::{Duration, Instant};
use block::{BlockCompletion, BlockRequest, SECTOR_BYTES};
use net::http;
use pool::Pool;
use service::{
    Effect, ErrorCode, Event, Machine, MachineArea, MachineEffect, Outcome, Request, RequestId,
    Response, Service, ServiceError, Ticket,
};

pub use disk::TRANSFER_MAX_BYTES;
use job::{Job, Step};
pub use routes::DEFINITION;

/// So many requests wait for their turn, each with up to [`TRANSFER_MAX_BYTES`].
const WAITING_MAX: usize = 4;
/// The pause while the log has all disk buffers.
const RETRY_AFTER: Duration = Duration::from_millis(1);

/// What a route asks for.
#[derive(Clone, Copy, Debug)]
enum Operation {
    Status,
    ReadDisk,
    WriteDisk,
    SeizeDisk,
    UploadImage,
    TryImage,
    ConfirmImage,
    ShowSettings,
    TrySettings,
    ConfirmSettings,
    LastLog,
}

/// A request that waits for its turn.
struct Waiting {
    id: RequestId,
    request: Request<Operation>,
}

/// The request whose turn it is.
struct Running {
    id: RequestId,
    job: Job,
}

/// The service.
struct MachineService {
    machine: Machine,
    blocks: Pool,
    /// Invariant: at most [`WAITING_MAX`].
    waiting: VecDeque<Waiting>,
    current: Option<Running>,
    /// Whether a step is in progress.
    is_busy: bool,
    /// When to look for a disk buffer again, if there was none for the next step.
    retry_at: Option<Instant>,
    /// Whether only this service uses the disk, which lasts until the node restarts.
    is_seized: bool,
    upload: Option<images::Upload>,
    /// When to restart, while settings are on trial.
    revert_at: Option<Instant>,
    effects: VecDeque<Effect>,
}

fn conflict(text: &'static str) -> ServiceError {
    ServiceError::new(ErrorCode::Conflict, text)
}

const NO_AREA: &str = "the disk of this node has the layout of release 0.1.0, without room for this; \
    enlarge the disk, and restart the node twice";

impl MachineService {
    fn area(&self) -> Result<&MachineArea, ServiceError> {
        self.machine.area.as_ref().ok_or(conflict(NO_AREA))
    }

    fn new(machine: Machine, blocks: Pool) -> MachineService {
        let area = machine.area.as_ref();
        let notes = area
            .into_iter()
            .flat_map(|it| last_log::note(it).into_iter().chain(settings::note(it)));
        MachineService {
            effects: notes.collect(),
            revert_at: area.and_then(settings::revert_at),
            machine,
            blocks,
            waiting: VecDeque::new(),
            current: None,
            is_busy: false,
            retry_at: None,
            is_seized: false,
            upload: None,
        }
    }

    /// Checks a request, and returns what it has to do.
    fn plan(&mut self, request: Request<Operation>) -> Result<Job, ServiceError> {
        match (request.operation, &request.arguments[..]) {
            (Operation::Status, _) => Ok(Job::of([])),
            (Operation::ReadDisk, [sector, count]) => self.read(sector, count),
            (Operation::WriteDisk, [sector, content]) => self.write(sector, content),
            (Operation::SeizeDisk, []) => Ok(Job::of([Step::Seize])),
            (Operation::UploadImage, [digest, content]) => {
                self.upload(digest, request.body_part(), content)
            }
            (Operation::TryImage, [seconds]) => self.begin_trial(seconds),
            (Operation::ConfirmImage, []) => self.confirm(),
            (Operation::ShowSettings, _) => Ok(Job::responding(self.show_settings()?)),
            (Operation::TrySettings, [seconds, words]) => self.try_settings(seconds, words),
            (Operation::ConfirmSettings, []) => self.confirm_settings(),
            (Operation::LastLog, _) => Ok(Job::responding(self.show_last_log()?)),
            _ => Err(service::invalid("wrong arguments")),
        }
    }

    fn status(&self) -> Response {
        let record = shell::Record::default()
            .with("memory_bytes", self.machine.memory_bytes)
            .with("disk_sectors", self.machine.disk_sectors)
            .with("is_seized", self.is_seized)
            .with(
                "last_failure",
                self.machine.area.as_ref().and_then(last_log::failure).map(shell::Value::text),
            );
        self.describe_images(record).into()
    }

    /// Begins the next job or step, or ends the job. Returns `None` if the service has to wait.
    fn advance(&mut self, now: Instant) -> Option<()> {
        let Some(Running { id, job }) = &mut self.current else {
            let Waiting { id, request } = self.waiting.pop_front()?;
            let job =
                self.plan(request).unwrap_or_else(|error| Job::responding(Response::Error(error)));
            self.current = Some(Running { id, job });
            return Some(());
        };
        let mut buffer = None;
        if matches!(job.steps.front(), Some(Step::Read { .. } | Step::Write { .. })) {
            buffer = self.blocks.allocate();
            self.retry_at = buffer.is_none().then(|| now + RETRY_AFTER);
            buffer.as_ref()?;
        }
        let operation = match job.steps.pop_front() {
            Some(Step::Read { sector, sectors }) => block::Operation::Read { sector, sectors },
            Some(Step::Write { sector, content }) => {
                let room = &mut buffer.as_mut()?[..content.len().next_multiple_of(SECTOR_BYTES)];
                room.fill(0);
                room[..content.len()].copy_from_slice(&content);
                block::Operation::Write { sector, sectors: (room.len() / SECTOR_BYTES) as u32 }
            }
            Some(Step::Flush) => block::Operation::Flush,
            Some(Step::Recorded(record)) => {
                self.machine.boot.as_mut()?.record = record;
                return Some(());
            }
            Some(Step::Overridden { overrides, ends_trial }) => {
                return self.take_overrides(overrides, ends_trial);
            }
            Some(Step::Seize) => {
                self.is_busy = true;
                self.effects.push_back(Effect::Machine(MachineEffect::SeizeDisk(Ticket(0))));
                return Some(());
            }
            Some(Step::EndTrial) => return self.end_trial(),
            None => {
                let id = *id;
                let response = job.response.take();
                self.current = None;
                self.effects
                    .push_back(Effect::Respond(id, response.unwrap_or_else(|| self.status())));
                return Some(());
            }
        };
        self.is_busy = true;
        self.effects.push_back(Effect::Disk(BlockRequest { tag: 0, operation, buffer }));
        Some(())
    }

    fn handle_completion(
        &mut self,
        BlockCompletion { operation, buffer, result, .. }: BlockCompletion,
    ) {
        self.is_busy = false;
        let Some(Running { job, .. }) = &mut self.current else { return };
        if let Err(error) = result {
            let response = Response::Http(Box::new(http::Response::text(500, &format!("{error}"))));
            *job = Job::responding(response);
            self.upload = None;
        } else if let (block::Operation::Read { sectors, .. }, Some(buffer)) = (operation, buffer) {
            let content = buffer[..sectors as usize * SECTOR_BYTES].to_vec();
            let content_type = "application/octet-stream";
            let response = http::Response { status: 200, content_type, content, fields: "".into() };
            job.response = Some(Response::Http(Box::new(response)));
        }
    }
}

impl Service for MachineService {
    fn handle_request(&mut self, id: RequestId, request: Request, _: Instant) {
        if self.waiting.len() < WAITING_MAX {
            return self.waiting.push_back(Waiting { id, request: request.into_typed() });
        }
        let busy = Response::error(
            ErrorCode::Busy,
            "too many requests wait for the disk: try again later",
        );
        self.effects.push_back(Effect::Respond(id, busy));
    }

    fn handle_outcome(&mut self, _: Ticket, _: Outcome, _: Instant) {
        self.is_busy = false;
        self.is_seized = true;
        let text =
            "the disk is seized for a restore: this node does nothing else until it restarts";
        self.effects.push_back(Effect::Log(log::Level::Warn, text.into()));
    }

    fn handle_event(&mut self, event: Event<'_>, _: Instant) {
        match event {
            Event::Disk(completion) => self.handle_completion(completion),
            Event::Cancelled(id) => self.waiting.retain(|waiting| waiting.id != id),
            _ => {}
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let notes = (!self.effects.is_empty()).then_some(Instant::ORIGIN);
        Instant::earliest([self.retry_at, self.revert_at, notes])
    }

    fn poll_effect(&mut self, now: Instant) -> Option<Effect> {
        self.revert_if_due(now);
        while self.effects.is_empty() && !self.is_busy && self.advance(now).is_some() {}
        self.effects.pop_front()
    }
}
