//! Does what the scheduler asks of this node, and tells it what becomes of the programs.

use alloc::format;
use alloc::string::String;

use base::limits::CONTAINER_SLICE_FUEL;
use base::{Duration, Instant, NodeId};
use crypto::{Digest, Hasher};
use sched::{Epoch, Event, Output};

use super::fencing::Access;
use super::outbox::{Awaited, Topic};
use super::programs::Failure;
use super::runs::{Order, RunId};
use super::{Containers, instances, keys};
use crate::journal::Level;
use crate::service::{Effect, ErrorCode, Outcome, Response};

/// How long the connections of a program that has ended may take to receive its last output.
const LINGER: Duration = Duration::from_secs(2);

impl Containers {
    pub(super) fn obey(&mut self, output: Output, now: Instant) {
        match output {
            Output::Send { to, message } => {
                NodeId::new(to.0)
                    .into_iter()
                    .for_each(|to| self.outbox.send(to, Topic::Scheduler, &message));
            }
            Output::Propose { ticket, command } => {
                self.outbox.propose(Awaited::Scheduler(ticket), command)
            }
            Output::Read { ticket } => self.outbox.ask(Awaited::Scheduler(ticket), Effect::Read),
            Output::Start { replica, epoch, revision, .. } => {
                self.orders.push_back(Order { replica, epoch, revision })
            }
            Output::Emigrate { epoch, .. } | Output::Receive { epoch, .. } => {
                let event = Event::MigrationFailed(sched::state::Ending::Rejected);
                self.scheduler.handle_event(epoch, event, now);
            }
            Output::Stay { .. } | Output::Resume { .. } => {}
            Output::Register { epoch, .. } => {
                if let Some(run) = self.runs.of_epoch(epoch).and_then(|id| self.runs.touch(id)) {
                    self.instances.register(run, now);
                }
            }
            Output::Drain { epoch, .. } => self.drain(epoch, now),
            Output::Stop { epoch, .. } => {
                self.orders.retain(|order| order.epoch != epoch);
                self.runs.of_epoch(epoch).into_iter().for_each(|id| self.discard(id));
            }
            Output::FetchImage { digest, size_bytes, from } => match NodeId::new(from.0) {
                Some(from) => self.blobs.fetch(digest, size_bytes, from, now),
                None => self.scheduler.handle_image(digest, false, now),
            },
            Output::DeleteImage { digest } => self.blobs.store.remove(&digest),
        }
    }

    /// Whether [`Containers::start_next`] would make progress.
    pub(super) fn can_start(&self) -> bool {
        self.programs.has_work() || self.can_take_order()
    }

    fn can_take_order(&self) -> bool {
        !self.orders.is_empty() && !self.programs.is_loading() && self.has_memory()
    }

    /// Starts the next program, or does a part of loading it.
    pub(super) fn start_next(&mut self, now: Instant) {
        if let Some((digest, Err(failure))) = self.programs.work(&mut self.blobs.store) {
            return self.handle_unloadable(digest, failure, now);
        }
        let can_take = self.can_take_order();
        let Some(order) = self.orders.pop_front_if(|_| can_take) else { return };
        let Some(program) = self.programs.get(&order.revision.digest) else {
            self.programs.load(order.revision.digest);
            return self.orders.push_front(order);
        };
        let mut hasher = Hasher::new();
        hasher.update(b"container").update(&self.secret.0);
        self.secret = Digest::of(&self.secret.0);
        let (epoch, unix_nanos) =
            (order.epoch, self.origin_unix_nanos.saturating_add(now.as_nanos()));
        let seed = hasher.finish().0;
        #[cfg(feature = "slicing")]
        self.slicer.note_start(epoch, seed, now);
        match self.runs.start(order, program, seed, unix_nanos, now) {
            Ok(()) => {
                self.outbox.effects.push_back(Effect::Listen(self.runs.ports()));
                self.scheduler.handle_event(epoch, Event::Started, now);
            }
            Err(reason) => self.fail_to_start(epoch, &reason, now),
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
        for order in core::mem::take(&mut self.orders) {
            if order.revision.digest == digest {
                self.fail_to_start(order.epoch, &reason, now);
            } else {
                self.orders.push_back(order);
            }
        }
    }

    fn fail_to_start(&mut self, epoch: Epoch, reason: &str, now: Instant) {
        self.logs.note(epoch, &format!("cannot start: {reason}"));
        self.scheduler.handle_event(epoch, Event::Trapped, now);
    }

    /// Lets the next program execute, if this node still owns it. If not, the scheduler is about to stop it.
    pub(super) fn run_slice(&mut self, now: Instant) {
        let Some((id, run)) = self.runs.next_turn(now) else { return };
        if run.ending.is_none()
            && run.paused_at.is_none()
            && self.scheduler.may_run(run.order.epoch, now)
        {
            let fuel = CONTAINER_SLICE_FUEL;
            #[cfg(feature = "slicing")]
            let fuel = self.slicer.fuel(fuel);
            run.process.run(fuel, now);
            self.pipes.handle_slice(id);
        }
    }

    /// Takes the outputs of the next program to which something has happened. Returns whether there was one.
    pub(super) fn settle_next(&mut self, now: Instant) -> bool {
        let Some((id, run)) = self.runs.poll_touched() else { return false };
        let epoch = run.order.epoch;
        if run.paused_at.is_none()
            && let Some(is_healthy) = run.check.advance(&run.order, run.process.streams_mut(), now)
        {
            let event = if is_healthy { Event::Healthy } else { Event::Unhealthy };
            self.scheduler.handle_event(epoch, event, now);
            self.instances.follow_check(run, &mut self.outbox, now);
        }
        while let (offset, bytes @ [_, ..]) = run.process.log().read(run.logged) {
            self.logs.append(epoch, offset - run.logged, bytes);
            run.logged = offset + bytes.len() as u64;
        }
        self.take_outputs(id, now);
        #[cfg(feature = "slicing")]
        self.disturb(id, now);
        let Some(run) = self.runs.get_mut(id) else { return true };
        if let Some((event, text)) = run.poll_end() {
            self.logs.note(epoch, &text);
            self.instances.remove(run, Awaited::Nothing, &mut self.outbox);
            // A program that is over its memory must give it up at once.
            let is_alive =
                matches!(run.process.status(), wasi::Status::Runnable | wasi::Status::Waiting);
            run.ending = Some((event, if is_alive { now } else { now + LINGER }));
        }
        match run.ending {
            Some((event, until)) if until <= now || !self.pipes.has_output_of(id) => {
                self.discard(id);
                self.scheduler.handle_event(epoch, event, now);
            }
            _ => self.runs.schedule(id),
        }
        true
    }

    fn drain(&mut self, epoch: Epoch, now: Instant) {
        let mut awaited = 0;
        if let Some(id) = self.runs.of_epoch(epoch)
            && let Some(run) = self.runs.touch(id)
        {
            awaited = self.instances.remove(run, Awaited::Drain(id), &mut self.outbox);
            (run.draining, run.check.is_withdrawn) = (awaited, false);
        }
        if awaited == 0 {
            self.scheduler.handle_event(epoch, Event::Drained, now);
        }
    }

    /// The mesh has answered a registration, or not.
    pub(super) fn handle_registered(&mut self, port: u16, outcome: Outcome, now: Instant) {
        match outcome {
            Outcome::Answered(Response::Json(_)) => {}
            Outcome::Answered(Response::Error(error)) if error.code() == ErrorCode::Full => {
                if let Some(epoch) = self.instances.handle_refusal(port) {
                    self.logs.note(
                        epoch,
                        &format!("clients cannot reach this replica: {}", error.text()),
                    );
                }
            }
            _ => self.instances.handle_failure(port, now),
        }
    }

    /// All nodes have finished their requests to an instance of this run.
    pub(super) fn handle_drained(&mut self, id: RunId, now: Instant) {
        let Some(run) = self.runs.touch(id) else { return };
        run.draining -= 1;
        if run.draining == 0 {
            self.scheduler.handle_event(run.order.epoch, Event::Drained, now);
        }
    }

    fn discard(&mut self, id: RunId) {
        let Some(run) = self.runs.remove(id) else { return };
        self.instances.remove(&run, Awaited::Nothing, &mut self.outbox);
        let Order { replica, revision, .. } = &run.order;
        if self
            .scheduler
            .state()
            .containers()
            .get(&replica.container)
            .is_none_or(|it| it.is_deleted)
        {
            instances::delete_services(
                &replica.container,
                &revision.template.ports,
                &mut self.outbox,
            );
        }
        self.pipes.end_all(id);
        self.fences.forget(id);
        self.is_state_changed = true;
        self.outbox.effects.push_back(Effect::Listen(self.runs.ports()));
    }

    pub(super) fn take_outputs(&mut self, id: RunId, now: Instant) {
        let Containers { runs, pipes, fences, outbox, .. } = self;
        let Some(run) = runs.get_mut(id) else { return };
        let (process, owner) = (&mut run.process, (self.id.into(), run.order.epoch));
        while let Some(output) = process.poll_output() {
            match output {
                wasi::Output::Open { stream, service } => match service.parse() {
                    Ok(service) => fences.open(id, stream, service, outbox),
                    Err(_) => process.streams_mut().abort(stream),
                },
                wasi::Output::Readable(stream) | wasi::Output::Writable(stream) => {
                    pipes.handle_stream(id, stream)
                }
                wasi::Output::Closed { stream, is_reset } => {
                    fences.handle_stream_closed(id, stream);
                    pipes.handle_stream_closed(id, stream, is_reset)
                }
                wasi::Output::Store { ticket, request } => {
                    let access = Access { run: id, ticket, operation: request.operation };
                    if let Some(outcome) = fences.access(access, request, owner, outbox) {
                        keys::answer(process, ticket, access.operation, &outcome, now);
                    }
                }
            }
        }
    }
}
