//! Keeps a replica whose epoch has ended from having any effect, even if it runs on because its node's clock
//! has stood still.
//!
//! - A write to the store goes through the log with its epoch, which is checked when the write is applied.
//! - A read of a key and a new stream to a service wait for a linearizable read that shows the epoch.
//! - The client ends of [tunnels](super::tunnels) drop what an old epoch sends.
//!
//! A replica that keeps running without a majority is kept only from the store.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

use acl::Grant;
use base::codec::{DecodeError, Reader, Writer};
use base::{Instant, LiteMap, limits};
use bytes::Bytes;
use kvproto::command::{Command, Write};
use sched::{Epoch, NodeKey};
use service::{Effect, Outcome, Owner};

use super::callees::Callee;
use super::custody::Deferred;
use super::ids::{ProgramStream, RunId};
use super::keys::{Access, DENIED};
use super::outbox::{Awaited, Outbox};
use super::{Containers, keys};

/// The first byte of a command `node:2 epoch:8 write`. The scheduler's commands begin with their format.
const WRITE: u8 = 0xff;
/// Programs get a quarter of the writes that a node has in progress, so the scheduler's always find room.
const WRITES_MAX: usize = limits::KV_WRITES_IN_FLIGHT_MAX / 4;
const WRITES_MAX_BYTES: usize = limits::KV_WRITES_IN_FLIGHT_MAX_BYTES / 4;

/// A write that waits for room.
struct QueuedWrite {
    access: Access,
    command: Vec<u8>,
}

/// The requests of programs that wait for the log.
#[derive(Default)]
pub(super) struct Fences {
    /// Oldest first. A program has at most one for each instance that it may have.
    writes: VecDeque<QueuedWrite>,
    /// The number of proposed writes without an outcome. Invariant: at most [`WRITES_MAX`].
    proposed: usize,
    /// Invariant: the size of the commands of the proposed writes.
    proposed_bytes: usize,
    /// Streams that wait for a read, and their services.
    opening: LiteMap<(RunId, wasi::StreamId), Callee>,
}

impl Fences {
    /// Passes on the request of a program that has this epoch on this node. Returns the outcome if the
    /// request is refused at once.
    pub(super) fn access(
        &mut self,
        access: Access,
        request: &wasi::Request,
        node: NodeKey,
        epoch: Epoch,
        allow: &dyn Fn(&Command) -> Option<Grant>,
        outbox: &mut Outbox,
    ) -> Option<Outcome> {
        match keys::command(request).and_then(|command| Some((allow(&command)?, command))) {
            Some((grant, Command::Write(write))) => {
                let mut command = Vec::new();
                Writer::new(&mut command).u8(WRITE).u16(node.0).u64(epoch.0);
                command.extend(write.draft(Some(grant).filter(|it| it.revision > 0)).command());
                self.writes.push_back(QueuedWrite { access, command });
                self.propose(outbox);
            }
            Some((grant, read)) => outbox.ask(Awaited::Read(access), |ticket| {
                Effect::Execute(Owner::Service(ticket, grant), Box::new(read))
            }),
            None => return Some(Outcome::Failed(DENIED)),
        }
        None
    }

    fn propose(&mut self, outbox: &mut Outbox) {
        while self.proposed < WRITES_MAX
            && self.proposed_bytes < WRITES_MAX_BYTES
            && let Some(QueuedWrite { access, command }) = self.writes.pop_front()
        {
            self.proposed += 1;
            self.proposed_bytes += command.len();
            outbox.propose(Awaited::Write { access, bytes: command.len() }, command);
        }
    }

    /// A write of this size has an outcome.
    pub(super) fn handle_written(&mut self, bytes: usize, outbox: &mut Outbox) {
        self.proposed -= 1;
        self.proposed_bytes -= bytes;
        self.propose(outbox);
    }

    pub(super) fn open(&mut self, run: RunId, id: wasi::StreamId, to: Callee, outbox: &mut Outbox) {
        self.opening.insert((run, id), to);
        outbox.ask(Awaited::Open { run, stream: id }, Effect::Read);
    }

    pub(super) fn handle_stream_closed(&mut self, run: RunId, stream: wasi::StreamId) {
        self.opening.remove(&(run, stream));
    }

    /// A program has ended, and needs nothing any more.
    pub(super) fn forget(&mut self, run: RunId) {
        self.writes.retain(|write| write.access.run != run);
    }
}

/// The write in a command, if its epoch is current. The scheduler refuses any other as malformed.
pub(super) fn permitted_write(
    is_owner: impl Fn(NodeKey, Epoch) -> bool,
    command: &Bytes,
) -> Result<(Grant, Write), DecodeError> {
    let mut reader = Reader::new(command);
    let is_permitted =
        reader.u8()? == WRITE && is_owner(NodeKey(reader.u16()?), Epoch(reader.u64()?));
    base::codec::ensure(is_permitted)?;
    let write = command.slice_ref(reader.rest());
    Ok((Write::split(&write).0.grant, Write::decode(&write)?))
}

impl Containers {
    /// Gives a program the outcome of its read or write.
    pub(super) fn answer_access(&mut self, access: Access, outcome: Outcome, now: Instant) {
        let Some(run) = self.runs.touch(access.run) else { return };
        if run.process.is_lent() {
            return run.process.defer(Deferred::Access(access, outcome));
        }
        let is_owner = self.scheduler.state().is_owner(self.id.into(), run.assignment.epoch);
        let outcome = match outcome {
            Outcome::Executed(_) if is_owner || run.assignment.keeps_running() => outcome,
            Outcome::Failed(_) => outcome,
            _ if is_owner => Outcome::Failed(DENIED),
            _ if run.assignment.keeps_running() => Outcome::Failed(keys::NO_LEASE),
            // The program is about to be stopped, and must not act on what it would learn.
            _ => return,
        };
        if let Some(index) = run.store_calls.iter().position(|(it, _)| *it == access.ticket) {
            let (_, mut span) = run.store_calls.swap_remove(index);
            self.tunnels.program_ends.spans.end_store_call(
                &mut span,
                access.operation,
                &outcome,
                now,
            );
        }
        keys::answer(&mut run.process, access.ticket, access.operation, &outcome, now);
        // Many instances may get large values before the program's next turn.
        run.shrink_pool();
    }

    /// Opens a stream to a service, if the read has succeeded and shows its program as the owner.
    pub(super) fn finish_opening(&mut self, id: RunId, stream: wasi::StreamId, outcome: Outcome) {
        if let Some(run) = self.runs.get_mut(id).filter(|run| run.process.is_lent()) {
            return run.process.defer(Deferred::Opening(stream, outcome));
        }
        let service = self.fences.opening.remove(&(id, stream));
        let Some((service, run)) = service.zip(self.runs.touch(id)) else { return };
        let is_owner = self.scheduler.state().is_owner(self.id.into(), run.assignment.epoch);
        if is_owner && outcome == Outcome::Readable {
            self.tunnels.call(ProgramStream { epoch: run.assignment.epoch, stream }, service);
        } else {
            run.process.streams_mut().abort(stream);
        }
    }
}
