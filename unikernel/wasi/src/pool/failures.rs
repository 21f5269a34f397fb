//! Ends single workers, so that a request cannot hurt its neighbours.

use alloc::format;
use alloc::string::{String, ToString};

use wasm::{Stop, Trap};

use super::Assignment;
use crate::descriptors::{Descriptor, Target};
use crate::process::Process;
use crate::streams::StreamId;
use crate::system::System;
use crate::worker::{Phase, Slot, Task, Worker};

const SECOND: u64 = 1_000_000_000;
/// After its client has gone, a worker may finish for so many nanoseconds, even if others wait for it.
const GRACE: u64 = 2 * SECOND;
/// After so many nanoseconds, it is ended in any case.
const ABANDONED_MAX: u64 = 60 * SECOND;

const FAILURE_BODY: &str = "The component has failed: see its log.\n";

/// Why a worker ends.
#[derive(Clone, Copy)]
enum Failure {
    Trapped(Trap),
    Exited(u32),
    /// Its client has stopped waiting, which the mesh does when its timeout is over.
    Abandoned,
}

impl Failure {
    fn of(worker: &Worker) -> Option<Failure> {
        match (worker.phase, worker.instance.status()) {
            (_, Stop::Trap(trap)) => Some(Failure::Trapped(trap)),
            (Phase::Exiting(code), _) => Some(Failure::Exited(code)),
            _ => None,
        }
    }

    fn explain(self) -> String {
        match self {
            Failure::Trapped(Trap::MemoryLimit) => {
                "was ended: the replica has used up its memory; raise --memory".to_string()
            }
            Failure::Trapped(trap) => format!("has trapped: {trap}"),
            Failure::Exited(code) => format!("has exited with code {code}"),
            Failure::Abandoned => "was ended: its client has stopped waiting".to_string(),
        }
    }
}

impl Assignment {
    /// The monotonic time at which the worker may have to be ended.
    pub(super) fn deadline(&self) -> Option<u64> {
        Some(self.abandoned_at?.saturating_add(if self.is_overdue { ABANDONED_MAX } else { GRACE }))
    }
}

impl Process {
    /// Frees memory by ending an instance of the pool: an idle one, or else the largest. Returns false if
    /// only the end of the process would help.
    pub fn end_an_instance(&mut self) -> bool {
        let busy = self.system.workers_with_clients();
        let candidates = self.workers.iter().enumerate().filter(|(index, _)| self.survives(*index));
        let Some((index, worker)) =
            candidates.max_by_key(|(_, it)| (it.is_free(busy), it.written_bytes()))
        else {
            return false;
        };
        if worker.is_free(busy) {
            self.system.close_all_of(worker.task.slot, None);
            self.remove_worker(index);
        } else {
            self.fail_worker(index, Failure::Trapped(Trap::MemoryLimit));
        }
        true
    }

    /// Whether the process goes on after a worker has ended. A last worker that fails without a request would
    /// fail again, so it ends the process.
    fn survives(&self, index: usize) -> bool {
        self.workers.len() > 1 || self.workers[index].task.assignment.is_some()
    }

    /// Whether every worker that has ended is the end of the process.
    pub(super) fn has_no_failed_worker(&self) -> bool {
        let mut workers = self.workers.iter().enumerate();
        workers.all(|(index, worker)| Failure::of(worker).is_none() || !self.survives(index))
    }

    pub(super) fn handle_end_of_worker(&mut self) {
        match Failure::of(self.worker()) {
            Some(failure) if self.survives(self.current) => self.fail_worker(self.current, failure),
            Some(_) => self.close_all_after_trap(),
            None => {}
        }
    }

    /// Ends one worker that has worked for too long since its client has gone.
    pub(super) fn end_abandoned_worker(&mut self, is_overloaded: bool) {
        let now = self.system.clock.monotonic;
        for index in 0..self.workers.len() {
            let assignment = self.workers[index].task.assignment.as_mut();
            let is_lost = |it: &Assignment| self.system.streams.is_lost(it.client);
            let Some(assignment) = assignment.filter(|it| it.abandoned_at.is_some() || is_lost(it))
            else {
                continue;
            };
            let age = now.saturating_sub(*assignment.abandoned_at.get_or_insert(now));
            assignment.is_overdue = age >= GRACE;
            if age >= if is_overloaded { GRACE } else { ABANDONED_MAX } {
                return self.fail_worker(index, Failure::Abandoned);
            }
        }
    }

    fn fail_worker(&mut self, index: usize, failure: Failure) {
        let worker = &mut self.workers[index];
        let system = &mut self.system;
        system.log.attribute(worker.task.assignment.map(|it| it.client));
        system.note(&format!("an instance {}{}", failure.explain(), worker.describe_stack()));
        system.pool.failures += 1;
        let assignment = worker.task.assignment.take();
        system.pool.is_growth_paused |= assignment.is_none();
        let answered =
            assignment.filter(|it| !it.is_answered).and_then(|it| system.answer_failure(it));
        let slot = worker.task.slot;
        system.close_all_of(slot, answered);
        if self.workers.len() > 1 || self.add_worker().is_ok() {
            self.remove_worker(self.workers.partition_point(|it| it.task.slot < slot));
        } else {
            self.workers[index].instance.abort_with(Trap::OutOfMemory);
            self.workers[index].task = Task { slot, ..Task::default() };
            self.close_all_after_trap();
        }
    }

    fn remove_worker(&mut self, index: usize) {
        self.workers.remove(index);
        if index < self.current || self.current == self.workers.len() {
            self.current -= 1;
        }
        self.system.pool.has_directory_changed = true;
        self.system.streams.has_changed = true;
    }
}

impl System {
    /// Adds a line of the node's own to the log.
    pub(super) fn note(&mut self, text: &str) {
        let line_end = if self.log.is_within_line() { "\n" } else { "" };
        self.log.write(format!("{line_end}coterie: {text}\n").as_bytes(), self.log_bytes);
    }

    /// Responds with status 500 in place of a worker. Returns the client, unless its buffer has no room.
    fn answer_failure(&mut self, assignment: Assignment) -> Option<StreamId> {
        let body = if assignment.allows_body { FAILURE_BODY } else { "" };
        let response = format!(
            "HTTP/1.1 500 Internal Server Error\r\ncontent-type: text/plain\r\ncontent-length: {}\r\n\
             connection: close\r\n\r\n{body}",
            FAILURE_BODY.len()
        );
        let client = assignment.client;
        self.streams.writable(client).ok().filter(|room| *room >= response.len())?;
        self.streams.write(client, response.as_bytes()).ok().map(|()| client)
    }

    /// Frees all that a worker holds. Its streams are reset, except for one that has got a complete response.
    fn close_all_of(&mut self, slot: Slot, answered: Option<StreamId>) {
        let is_own = |it: &Descriptor| it.opener == slot && !it.is_shared();
        for fd in (0..self.descriptors.end() as u64).rev() {
            if self.descriptors.get(fd).is_ok_and(is_own)
                && let Ok(descriptor) = self.descriptors.take(fd)
            {
                let is_answered =
                    matches!(descriptor.target, Target::Stream(id) if Some(id) == answered);
                self.release(descriptor, !is_answered);
            }
        }
    }
}
