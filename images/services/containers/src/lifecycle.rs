//! Does what the scheduler asks of this node, and tells it what becomes of the programs.

use alloc::format;
use alloc::string::String;

use base::{Duration, Instant, NodeId};
use crypto::{Digest, Hasher};
use log::Level;
use sched::state::Exit;
use sched::{Epoch, Event, Output};
use service::{Effect, ErrorCode, Outcome};

use super::assignment::Assignment;
use super::callees::Callee;
use super::ids::{Listener, ProgramStream, RunId};
use super::keys::Access;
use super::outbox::{Awaited, Topic};
use super::programs::Failure;
use super::runs::Termination;
use super::{Containers, instances, keys};

/// How long the connections of a program that has ended may take to receive its last output.
const LINGER: Duration = Duration::from_secs(2);

const NO_POOL: &str = "--instances has no effect: it needs a wasi:http component, and one that was \
                       uploaded with release 0.3.0 must be uploaded again";

/// Whether a program has ended in a way that a request may have caused.
fn is_crash(event: Event) -> bool {
    matches!(event, Event::Trapped | Event::Exited(1..) | Event::Failed(Exit::OutOfMemory))
}

/// What the logs say about a program that is stopped.
fn stop_notice(of: &Assignment, exit: Exit, is_memory_recalled: bool) -> (Level, String) {
    let (level, advice) = match exit {
        Exit::Operator => (Level::Info, ""),
        _ if is_memory_recalled => (Level::Warn, ", and the data needs its memory"),
        _ if of.keeps_running() => (Level::Warn, ""),
        _ => (Level::Warn, ", as no majority was in reach (see --without-majority)"),
    };
    (level, format!("stopped: it {exit}{advice}"))
}

impl Containers {
    /// Carries out an output of the scheduler.
    pub(super) fn obey(&mut self, output: Output, now: Instant) {
        match output {
            Output::Send { to, message } => {
                if let Some(to) = NodeId::new(to.0) {
                    self.outbox.send(to, Topic::Scheduler, &message);
                }
            }
            Output::Propose { ticket, command } => {
                self.outbox.propose(Awaited::Scheduler(ticket), command)
            }
            Output::Read { ticket } => self.outbox.ask(Awaited::Scheduler(ticket), Effect::Read),
            Output::Start { replica, epoch, origin, revision } => {
                self.assign(Assignment { replica, epoch, origin, revision, source: None })
            }
            Output::Receive { replica, epoch, origin, revision, from } => {
                if let source @ Some(_) = NodeId::new(from.0) {
                    self.assignments.push_back(Assignment {
                        replica,
                        epoch,
                        origin,
                        revision,
                        source,
                    });
                }
            }
            Output::Resume { epoch } => self.resume(epoch, now),
            Output::Emigrate { epoch, next, to } => {
                self.emigrate(epoch, next, NodeId::new(to.0), now)
            }
            Output::Stay { epoch } => self.stay(epoch, now),
            Output::Register { epoch, .. } => {
                if let Some(run) = self.runs.touch_epoch(epoch) {
                    self.instances.register(run, now);
                }
            }
            Output::Drain { epoch, .. } => self.drain(epoch, now),
            Output::Stop { epoch, reason, .. } => self.stop(epoch, reason, now),
            Output::FetchImage { digest, size_bytes, from } => match NodeId::new(from.0) {
                Some(from) => self.blobs.fetch(digest, size_bytes, from, now),
                None => self.scheduler.handle_image(digest, false, now),
            },
            Output::DeleteImage { digest } => self.blobs.store.remove(&digest),
        }
    }

    fn assign(&mut self, assignment: Assignment) {
        // The reason is in the log of its predecessor, if that still exists.
        let exit = self.scheduler.state().replica(&assignment.replica).and_then(|it| it.last_exit);
        let origin = assignment.origin;
        let has_log = self.logs.get(origin).is_some() || self.runs.is_returning(origin);
        if let Some(exit) = exit.filter(|_| !has_log) {
            let text = format!("starts again: it {exit}");
            self.logs.report(&assignment, Level::Info, &text, &mut self.outbox);
        }
        self.assignments.push_back(assignment);
    }

    fn stop(&mut self, epoch: Epoch, reason: Option<Exit>, now: Instant) {
        let notice =
            |of: &Assignment| reason.map(|it| stop_notice(of, it, self.memory.is_recalled));
        let assignment = match self.runs.touch_epoch(epoch) {
            Some(run) if run.process.is_lent() => {
                run.stop_notice = notice(&run.assignment);
                None
            }
            Some(run) => {
                self.logs.take_output(run, &self.tunnels.program_ends);
                Some(&run.assignment)
            }
            None => self.assignments.iter().find(|it| it.epoch == epoch),
        };
        if let Some(assignment) = assignment
            && let Some((level, text)) = notice(assignment)
        {
            self.logs.report(assignment, level, &text, &mut self.outbox);
        }
        self.assignments.retain(|assignment| assignment.epoch != epoch);
        self.forget_arrival(epoch);
        if let Some(id) = self.runs.of_epoch(epoch) {
            self.discard(id, now);
        }
        // Its program may be unused now.
        self.is_state_changed = true;
    }

    /// A program has as long for its first check as an update would wait for it.
    pub(super) fn allow_for_start(&mut self, epoch: Epoch, now: Instant) {
        let Some(run) = self.runs.touch_epoch(epoch) else { return };
        let container = self.scheduler.state().containers().get(&run.assignment.replica.container);
        let deadline_ms = container.map_or(0, |it| it.policy.deadline_ms);
        run.check.starting_until = now + Duration::from_millis(deadline_ms.into());
    }

    /// Whether [`Containers::start_next`] would make progress.
    pub(super) fn can_start(&self) -> bool {
        (self.programs.has_work() || self.next_assignment().is_some()) && self.has_memory()
    }

    /// The index of the first assignment that need not wait for an image that is being loaded, or for the
    /// last output of its predecessor.
    fn next_assignment(&self) -> Option<usize> {
        self.assignments.iter().position(|it| {
            !self.programs.must_wait(&it.revision) && !self.runs.is_returning(it.origin)
        })
    }

    /// Starts the next program, and does a part of loading others.
    pub(super) fn start_next(&mut self, now: Instant) {
        if !self.has_memory() {
            return;
        }
        if let Some((digest, failure)) = self.programs.work(&mut self.blobs.store) {
            return self.handle_unloadable(digest, failure, now);
        }
        let Some(index) = self.next_assignment() else { return };
        let revision = &self.assignments[index].revision;
        let Some(program) = self.programs.get(&revision.digest) else {
            return self.programs.load(revision);
        };
        let Some(assignment) = self.assignments.remove(index) else { return };
        if let Some(source) = assignment.source {
            return self.receive(assignment, source, program, now);
        }
        let mut hasher = Hasher::new();
        hasher.update(b"container").update(&self.secret.0);
        self.secret = Digest::of(&self.secret.0);
        let epoch = assignment.epoch;
        let unix_nanos = self.origin_unix_nanos.saturating_add(now.as_nanos());
        let seed = hasher.finish().0;
        let secrets = self.identities.secrets(&assignment.revision.template);
        match secrets
            .and_then(|it| self.runs.start(assignment.clone(), program, seed, &it, unix_nanos, now))
        {
            Ok(()) => {
                self.scheduler.handle_event(epoch, Event::Started, now);
                self.allow_for_start(epoch, now);
            }
            Err(reason) => self.fail_to_start(&assignment, &reason, now),
        }
    }

    /// Drops this node's copy of an image, and returns what it has logged.
    pub(super) fn handle_damaged(&mut self, digest: Digest, now: Instant) -> String {
        self.blobs.store.remove(&digest);
        self.scheduler.handle_image(digest, false, now);
        let text = format!("the copy of image sha256:{digest} is damaged, and is fetched again");
        self.outbox.effects.push_back(Effect::Log(Level::Warn, text.clone()));
        text
    }

    fn handle_unloadable(&mut self, digest: Digest, failure: Failure, now: Instant) {
        let reason = match failure {
            Failure::Rejected(reason) => reason,
            Failure::Damaged => self.handle_damaged(digest, now),
        };
        for assignment in core::mem::take(&mut self.assignments) {
            if assignment.revision.digest == digest {
                self.fail_to_start(&assignment, &reason, now);
            } else {
                self.assignments.push_back(assignment);
            }
        }
    }

    fn fail_to_start(&mut self, assignment: &Assignment, reason: &str, now: Instant) {
        if assignment.source.is_some() {
            return self.reject(&assignment.replica, assignment.epoch, reason, now);
        }
        self.logs.report(
            assignment,
            Level::Warn,
            &format!("cannot start: {reason}"),
            &mut self.outbox,
        );
        self.scheduler.handle_event(assignment.epoch, Event::Failed(Exit::CannotStart), now);
    }

    /// Takes the outputs of the next program to which something has happened. Returns whether there was one.
    pub(super) fn settle_next(&mut self, now: Instant) -> bool {
        self.runs.follow_lease(self.scheduler.has_lease(now), now);
        let Some((id, run)) = self.runs.poll_touched() else { return false };
        let epoch = run.assignment.epoch;
        if run.is_frozen || run.process.is_lent() {
            self.runs.schedule(id);
            return true;
        }
        if !run.is_listening && run.process.has_listened() {
            run.is_listening = true;
            self.scheduler.handle_event(epoch, Event::Listening, now);
            if run.assignment.revision.template.instances > Some(1)
                && run.process.pool_status().is_none()
            {
                self.logs.log(&run.assignment, NO_POOL);
            }
        }
        run.shrink_pool();
        self.logs.take_output(run, &self.tunnels.program_ends);
        self.follow_health(id, now);
        let Some(run) = self.runs.get_mut(id) else { return true };
        let end = run.poll_end();
        if end.as_ref().is_some_and(|(event, _)| is_crash(*event)) {
            self.tunnels.program_ends.answer_after_crash(epoch, run.process.streams());
        }
        self.take_outputs(id, now);
        self.log_refusals();
        #[cfg(feature = "slicing")]
        self.disturb(id, now);
        self.discard_or_schedule(id, end, now);
        true
    }

    /// Discards a program that has ended and has delivered its output. Any other program is scheduled.
    fn discard_or_schedule(&mut self, id: RunId, end: Option<(Event, String)>, now: Instant) {
        let Some(run) = self.runs.get_mut(id) else { return };
        let epoch = run.assignment.epoch;
        if let Some((event, text)) = end {
            let level = if event == Event::Exited(0) { Level::Info } else { Level::Warn };
            self.logs.report(&run.assignment, level, &text, &mut self.outbox);
            self.instances.remove(run, Awaited::Nothing, &mut self.outbox);
            // A program that is killed must give up its memory at once.
            let is_alive =
                matches!(run.process.status(), wasi::Status::Runnable | wasi::Status::Waiting);
            let until = if is_alive { now } else { now + LINGER };
            run.ending = Some(Termination { event, until });
        }
        match run.ending {
            Some(Termination { event, until })
                if until <= now || !self.tunnels.program_ends.has_output_of(epoch) =>
            {
                self.discard(id, now);
                self.scheduler.handle_event(epoch, event, now);
            }
            _ => self.runs.schedule(id),
        }
    }

    /// Removes the instances of a program from the mesh. The scheduler learns when they have no requests any
    /// more.
    fn drain(&mut self, epoch: Epoch, now: Instant) {
        let mut awaited = 0;
        if let Some(id) = self.runs.of_epoch(epoch)
            && let Some(run) = self.runs.touch(id)
        {
            awaited = self.instances.remove(run, Awaited::Drain(id), &mut self.outbox);
            run.draining = awaited;
            run.check.is_withdrawn = false;
        }
        if awaited == 0 {
            self.scheduler.handle_event(epoch, Event::Drained, now);
        }
    }

    /// The mesh has answered a registration, or not.
    pub(super) fn handle_registered(&mut self, listener: Listener, outcome: Outcome, now: Instant) {
        match outcome.into_output::<mesh_service::Call>() {
            Ok(()) => {}
            Err(error) if error.code() == ErrorCode::Full => {
                if self.instances.handle_refusal(listener)
                    && let Some(run) = self.runs.touch_epoch(listener.epoch)
                {
                    self.logs.log(
                        &run.assignment,
                        &format!("clients cannot reach this replica: {}", error.text()),
                    );
                }
            }
            Err(_) => self.instances.handle_failure(listener, now),
        }
    }

    /// All nodes have finished their requests to an instance of this run.
    pub(super) fn handle_drained(&mut self, id: RunId, now: Instant) {
        let Some(run) = self.runs.touch(id) else { return };
        run.draining -= 1;
        if run.draining == 0 {
            self.scheduler.handle_event(run.assignment.epoch, Event::Drained, now);
        }
    }

    /// Removes a program, and all that the service keeps for it.
    fn discard(&mut self, id: RunId, now: Instant) {
        let Some(run) = self.runs.remove(id) else { return };
        let Assignment { replica, epoch, revision, .. } = &run.assignment;
        // A frozen program may go on at another node, with its instances and connections.
        if run.is_frozen {
            self.instances.forget(&run);
            self.tunnels.program_ends.forget(*epoch);
        } else {
            self.instances.remove(&run, Awaited::Nothing, &mut self.outbox);
            self.tunnels.program_ends.end_all(*epoch);
        }
        self.end_departure(*epoch, now);
        let container = self.scheduler.state().containers().get(&replica.container);
        if container.is_none_or(|it| it.is_deleted) {
            instances::delete_services(
                &replica.container,
                &revision.template.ports,
                &mut self.outbox,
            );
        }
        self.tunnels.calls.cancel(*epoch, None);
        self.tunnels.program_ends.spans.forget(*epoch);
        self.fences.forget(id);
        self.tunnels.handle_return(*epoch);
        self.runs.release(id, run);
        self.is_state_changed = true;
    }

    /// Logs why the connections of replicas have failed, because programs only get an error number.
    pub(super) fn log_refusals(&mut self) {
        for (epoch, reason) in self.tunnels.calls.refusals.drain(..) {
            if let Some(run) = self.runs.touch_epoch(epoch).filter(|run| run.last_refusal != reason)
            {
                self.logs.log(&run.assignment, &reason);
                run.last_refusal = reason;
            }
        }
    }

    /// Passes on what a program has asked for: streams to services, room in its streams, and calls to the
    /// store.
    pub(super) fn take_outputs(&mut self, id: RunId, now: Instant) {
        let Containers { runs, tunnels, fences, outbox, .. } = self;
        let Some(run) = runs.get_mut(id) else { return };
        let keeps_running = run.assignment.keeps_running();
        let process = &mut run.process;
        let epoch = run.assignment.epoch;
        while let Some(output) = process.poll_output() {
            match output {
                wasi::Output::Open { stream, service } => {
                    let id_of_stream = ProgramStream { epoch, stream };
                    match Callee::of(service, &run.assignment.revision.template) {
                        Ok(callee) => {
                            let cause = process.streams().cause(stream);
                            tunnels.program_ends.trace_opening(
                                id_of_stream,
                                callee.host(),
                                cause,
                                now,
                            );
                            if keeps_running {
                                tunnels.call(id_of_stream, callee);
                            } else {
                                fences.open(id, stream, callee, outbox);
                            }
                        }
                        Err(reason) => {
                            tunnels.calls.refusals.push((epoch, reason));
                            process.streams_mut().abort(stream);
                        }
                    }
                }
                wasi::Output::Readable(stream) | wasi::Output::Writable(stream) => {
                    tunnels.program_ends.handle_stream(epoch, stream)
                }
                wasi::Output::Closed { stream, is_reset } => {
                    fences.handle_stream_closed(id, stream);
                    tunnels.calls.cancel(epoch, Some(stream));
                    tunnels.program_ends.handle_closed(epoch, stream, is_reset)
                }
                wasi::Output::Store { ticket, request } => {
                    let access = Access { run: id, ticket, operation: request.operation };
                    let refusal = if keeps_running && !self.scheduler.has_lease(now) {
                        Some(Outcome::Failed(keys::NO_LEASE))
                    } else {
                        let template = &run.assignment.revision.template;
                        let allow = |command: &_| {
                            self.identities.grant(template, access.operation, command)
                        };
                        fences.access(access, request, self.id.into(), epoch, &allow, outbox)
                    };
                    if let Some(outcome) = refusal {
                        keys::answer(process, ticket, access.operation, &outcome, now);
                    } else {
                        let cause = process.streams().served();
                        let span = tunnels.program_ends.trace_store_call(epoch, cause, now);
                        run.store_calls.extend(span.map(|span| (ticket, span)));
                    }
                }
            }
        }
    }
}
