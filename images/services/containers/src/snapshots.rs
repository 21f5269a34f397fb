//! Serves the snapshot of a replica of this node, one part for each request.
//!
//! The client sets the pace, so the node holds only one part, and at the end the record. That takes the
//! memory that is meant for an upload, so a node has one upload or snapshot at a time.

use alloc::format;
use core::fmt::Write;

use base::limits::CONTAINER_SNAPSHOT_IDLE_MAX_MS;
use base::{Duration, Instant};
use sched::Epoch;
use service::{ErrorCode, RequestId, Response, ServiceError};
use telemetry::Probe;
use wasi::Capture;

use super::Containers;
use super::custody::Deferred;
use super::ids::RunId;
use super::requests::binary;
use super::runs::{RunningReplica, RunningReplicas};
use crate::arguments::Parameters;
use crate::request::Request;

const IDLE_MAX: Duration = Duration::from_millis(CONTAINER_SNAPSHOT_IDLE_MAX_MS);

const NOT_HERE: ServiceError = ServiceError::new(
    ErrorCode::Absent,
    "this node does not run that replica; see /v1/containers/NAME/status",
);
const BUSY: ServiceError = ServiceError::new(
    ErrorCode::Busy,
    "this node is busy with another snapshot, an upload or this replica's migration: try again later",
);
const GIVEN_UP: ServiceError = ServiceError::new(
    ErrorCode::Conflict,
    "the snapshot was given up, because it has stalled, or its program has ended or migrates: begin again",
);

struct Snapshot {
    run: RunId,
    capture: Capture,
    /// The client has until then to ask for the next part.
    until: Instant,
}

pub(super) struct Snapshots {
    current: Option<Snapshot>,
    /// Names the next part. It is never used again, so a client notices if it has missed one.
    next: u64,
    /// For a clock that advances within an iteration.
    probe: Probe,
}

/// The run of which a request wants a snapshot.
fn subject(request: &Request, runs: &RunningReplicas) -> Result<RunId, ServiceError> {
    let name = request.name()?;
    let Parameters { replica: number, .. } = request.parameters;
    let wanted = runs.all().filter(|run| {
        let replica = &run.assignment.replica;
        replica.container == name && (number == 0 || number == u64::from(replica.number))
    });
    let run = wanted.min_by_key(|run| run.assignment.replica.number).ok_or(NOT_HERE)?;
    runs.of_epoch(run.assignment.epoch).ok_or(NOT_HERE)
}

impl Snapshots {
    pub(super) fn new(probe: Probe, seed: u64) -> Snapshots {
        Snapshots { current: None, next: seed >> 32, probe }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.current.is_none()
    }

    /// Whether a snapshot of this run is being taken.
    pub(super) fn is_of(&self, run: RunId) -> bool {
        self.current.as_ref().is_some_and(|snapshot| snapshot.run == run)
    }

    /// Begins a snapshot of a process that is not lent, or continues it, and returns a part.
    fn handle_request(
        &mut self,
        request: &Request,
        runs: &mut RunningReplicas,
        may_begin: bool,
        now: Instant,
    ) -> Result<Response, ServiceError> {
        let next = request.parameters.next;
        if next == 0 {
            let id = subject(request, runs)?;
            let run = runs.get_mut(id).ok_or(NOT_HERE)?;
            if !(may_begin && self.is_idle()) || run.is_leaving {
                return Err(BUSY);
            }
            self.current =
                Some(Snapshot { run: id, capture: Capture::new(&run.process), until: now });
        } else if next != self.next {
            return Err(GIVEN_UP);
        }
        let snapshot = self.current.take().ok_or(GIVEN_UP)?;
        let run = runs.touch(snapshot.run).ok_or(GIVEN_UP)?;
        self.take_part(snapshot, run, now).inspect_err(|_| run.resume(now))
    }

    /// Returns the next part, and keeps the snapshot if it has further parts.
    fn take_part(
        &mut self,
        mut snapshot: Snapshot,
        run: &mut RunningReplica,
        now: Instant,
    ) -> Result<Response, ServiceError> {
        let capture = &mut snapshot.capture;
        let had_state = capture.has_state();
        let paused_at = self.probe.get().now();
        let paused_at = run.paused_at.unwrap_or(paused_at);
        let part = capture.next_part(&mut run.process, now);
        let part = part.map_err(|error| ServiceError::of(ErrorCode::OutOfMemory, error))?;
        let mut fields = format!("Coterie-Image: sha256:{}\r\n", run.assignment.revision.digest);
        if capture.needs_pause() {
            run.paused_at = Some(paused_at);
        } else if capture.has_state() && !had_state {
            run.resume(now);
            let paused = self.probe.get().now().since(paused_at).as_nanos();
            let fuel = run.process.fuel_used();
            // Writing to a string does not fail.
            let _ = write!(fields, "Coterie-Fuel: {fuel}\r\nCoterie-Paused-Ns: {paused}\r\n");
        }
        self.next += 1;
        if !capture.is_complete() {
            let _ = write!(fields, "Coterie-Next: {}\r\n", self.next);
            self.current = Some(Snapshot { until: now + IDLE_MAX, ..snapshot });
        }
        Ok(binary(part, fields))
    }

    /// Gives up the snapshot of a program that begins to migrate, because the migration needs the marks of
    /// changed chunks.
    pub(super) fn give_up(&mut self, epoch: Epoch, runs: &mut RunningReplicas, now: Instant) {
        if self.current.take_if(|snapshot| Some(snapshot.run) == runs.of_epoch(epoch)).is_some()
            && let Some(run) = runs.touch_epoch(epoch)
        {
            run.resume(now);
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.current.as_ref().map(|snapshot| snapshot.until)
    }

    pub(super) fn handle_timeout(&mut self, runs: &mut RunningReplicas, now: Instant) {
        let stalled = self.current.take_if(|snapshot| snapshot.until <= now);
        if let Some(run) = stalled.and_then(|snapshot| runs.touch(snapshot.run)) {
            run.resume(now);
        }
    }
}

impl Containers {
    /// Answers with a part of a snapshot, as soon as the program's process is at hand.
    pub(super) fn take_snapshot(
        &mut self,
        id: RequestId,
        request: Request,
        now: Instant,
    ) -> Result<(), ServiceError> {
        if request.parameters.next == 0
            && let Some(run) = self.runs.get_mut(subject(&request, &self.runs)?)
            && run.process.is_lent()
        {
            run.process.defer(Deferred::Snapshot(id, request.into()));
            return Ok(());
        }
        let may_begin = self.uploads.is_idle();
        let part = self.snapshots.handle_request(&request, &mut self.runs, may_begin, now)?;
        self.outbox.respond(id, part);
        Ok(())
    }
}
