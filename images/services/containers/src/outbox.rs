//! The effects of all parts of the service, and what waits for their outcomes.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use base::{LiteMap, NodeId};
use service::{Delivery, Effect, Loan, MemoryEffect, RequestId, Response, Ticket};

use super::ids::{Listener, RunId};
use super::keys::Access;

/// The tickets of connections are their numbers, which are below this.
const FIRST_TICKET: u64 = 1 << 63;

/// What waits for an outcome.
#[derive(Clone, Copy, Debug)]
pub(super) enum Awaited {
    /// A proposal or a read of the scheduler.
    Scheduler(sched::Ticket),
    /// A proposal or a read for a client's request.
    Request(RequestId),
    /// The instance of this listener is registered, or its lease renewed.
    Registration(Listener),
    /// An instance of this run is removed from the mesh, and has no requests any more.
    Drain(RunId),
    /// A program reads from the store.
    Read(Access),
    /// A program writes to the store, with a command of this size.
    Write { access: Access, bytes: usize },
    /// A stream to a service waits for a read.
    Open { run: RunId, stream: wasi::StreamId },
    /// The store lends memory.
    Loan,
    /// The outcome does not matter.
    Nothing,
}

/// The part of the service that a message is for: its first byte.
#[derive(Clone, Copy)]
pub(super) enum Topic {
    Scheduler,
    Blobs,
    Inquiries,
    Tunnels,
    Migration,
}

impl Topic {
    pub(super) fn of(byte: u8) -> Option<Topic> {
        let all =
            [Topic::Scheduler, Topic::Blobs, Topic::Inquiries, Topic::Tunnels, Topic::Migration];
        all.get(usize::from(byte)).copied()
    }
}

#[derive(Default)]
pub(super) struct Outbox {
    pub(super) effects: VecDeque<Effect>,
    awaited: LiteMap<Ticket, Awaited>,
    /// The number of tickets so far.
    issued: u64,
    /// The ticket of the latest loan.
    loan: Option<Ticket>,
}

impl Outbox {
    /// Queues an effect that has an outcome.
    pub(super) fn ask(&mut self, awaited: Awaited, effect: impl FnOnce(Ticket) -> Effect) {
        let ticket = Ticket(FIRST_TICKET + self.issued);
        self.issued += 1;
        self.awaited.insert(ticket, awaited);
        self.effects.push_back(effect(ticket));
    }

    /// Asks for a loan. The previous one has no outcome then.
    pub(super) fn ask_for_loan(&mut self, loan: Loan) {
        self.ask(Awaited::Loan, |ticket| {
            Effect::Memory(MemoryEffect::BorrowFromStore(ticket, loan))
        });
        if let Some(previous) = self.loan.replace(Ticket(FIRST_TICKET + self.issued - 1)) {
            self.awaited.remove(&previous);
        }
    }

    /// What has waited for this ticket; `None` if it is that of a connection.
    pub(super) fn take(&mut self, ticket: Ticket) -> Option<Awaited> {
        self.awaited.remove(&ticket)
    }

    pub(super) fn propose(&mut self, awaited: Awaited, command: Vec<u8>) {
        self.ask(awaited, |ticket| Effect::Propose(ticket, command.into()));
    }

    pub(super) fn call(&mut self, awaited: Awaited, call: mesh_service::Call) {
        self.ask(awaited, |ticket| Effect::call(ticket, call));
    }

    pub(super) fn respond(&mut self, id: RequestId, response: Response) {
        self.effects.push_back(Effect::Respond(id, response));
    }

    pub(super) fn send(&mut self, to: NodeId, topic: Topic, message: &[u8]) {
        let content = [&[topic as u8], message].concat().into();
        self.effects.push_back(Effect::Send(to, Delivery::Prompt, content));
    }
}
