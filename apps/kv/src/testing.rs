//! A service together with a coordinator, as a node has them, for tests that bring their own log.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::{Deref, DerefMut};

use acl::Policy;
use base::{Instant, LogIndex, NodeId, Term};
use bytes::Bytes;
use sessions::{Config, Coordinator, Proposal, ProposalError, Settings};

use crate::machine::{Decision, RestoreError, Restored};
use crate::service::{self, ClientId, ClientMemory, Question, Status, SubmitError};
use crate::{Command, Connection, KvMachine, KvService, Reply};

/// A service and its coordinator. Calls that need only the service reach it through `Deref`.
#[derive(Debug)]
pub struct Fixture {
    /// The service.
    pub service: KvService,
    /// The coordinator that the service borrows.
    pub coordinator: Coordinator,
}

/// An output of either part.
#[derive(PartialEq, Eq, Debug)]
pub enum Output {
    /// An output of the service, for its clients.
    Service(service::Output),
    /// An output of the coordinator, for the log.
    Log(sessions::Output),
}

impl Fixture {
    /// Creates a service with little memory. `wall_ms` is the time at `now`, in milliseconds since 1970.
    pub fn new(config: Config, wall_ms: u64, now: Instant) -> Fixture {
        Fixture::with_memory(config, ClientMemory::DEFAULT, wall_ms, now)
    }

    /// Creates a service with this much memory for clients.
    pub fn with_memory(
        config: Config,
        memory: ClientMemory,
        wall_ms: u64,
        now: Instant,
    ) -> Fixture {
        let mut coordinator = Coordinator::new(config, wall_ms, now);
        let service = KvService::with_machine(KvMachine::new(), memory, &mut coordinator, now);
        Fixture { service, coordinator }
    }

    /// The next output. Those of the service come first.
    pub fn poll_output(&mut self, now: Instant) -> Option<Output> {
        let own = self.service.poll_output().map(Output::Service);
        own.or_else(|| self.coordinator.poll_output(now).map(Output::Log))
    }

    /// When to call [`Fixture::handle_timeout`].
    pub fn poll_timeout(&self) -> Option<Instant> {
        Instant::earliest([
            self.service.poll_timeout(&self.coordinator),
            self.coordinator.poll_timeout(),
        ])
    }

    /// Handles the deadlines of both parts.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.coordinator.handle_timeout(now);
        self.service.handle_timeout(&mut self.coordinator, now);
    }

    /// Tells both parts of the current leader.
    pub fn handle_leader(&mut self, leader: Option<NodeId>, term: Term, now: Instant) {
        self.coordinator.handle_leader(leader, term, now);
        self.service.handle_leader(&mut self.coordinator, now);
    }

    /// Handles a message from the service or the coordinator of another node.
    pub fn handle_forward(&mut self, from: NodeId, message: &Bytes, now: Instant) {
        let Fixture { service, coordinator } = self;
        if !service.handle_published(from, message, now) {
            let sessions = service.machine().sessions();
            coordinator.handle_forward(from, message, sessions, |it| service.accepts(it), now);
        }
        service.advance(coordinator, now);
    }

    /// Reports that a proposal was certainly not appended to the log.
    pub fn handle_propose_failed(
        &mut self,
        proposal: Proposal,
        refusal: ProposalError,
        now: Instant,
    ) {
        self.coordinator.handle_propose_failed(proposal, refusal, now);
        self.service.advance(&mut self.coordinator, now);
    }

    /// Reports the commit index at the start of a read-index round.
    pub fn handle_read_ready(&mut self, context: u64, index: LogIndex, now: Instant) {
        self.coordinator.handle_read_ready(context, index);
        self.service.advance(&mut self.coordinator, now);
    }

    /// Reports that a read-index round has failed.
    pub fn handle_read_failed(&mut self, context: u64, now: Instant) {
        self.coordinator.handle_read_failed(context, now);
        self.service.advance(&mut self.coordinator, now);
    }

    /// Calls [`Connection::receive`].
    pub fn receive(&mut self, connection: &mut Connection, bytes: &[u8], now: Instant) -> usize {
        connection.receive(bytes, &mut self.service, &mut self.coordinator, now)
    }

    /// Calls [`Connection::receive_end`].
    pub fn receive_end(&mut self, connection: &mut Connection, now: Instant) {
        connection.receive_end(&mut self.service, &mut self.coordinator, now)
    }

    /// Calls [`KvService::submit`].
    ///
    /// # Errors
    /// As for that function.
    pub fn submit(
        &mut self,
        client: ClientId,
        command: Command,
        now: Instant,
    ) -> Result<(), SubmitError> {
        self.service.submit(client, command, &mut self.coordinator, now)
    }

    /// Calls [`KvService::handle_words`].
    ///
    /// # Errors
    /// As for that function.
    pub fn handle_words(
        &mut self,
        client: ClientId,
        words: Vec<Bytes>,
        now: Instant,
    ) -> Result<(), SubmitError> {
        self.service.handle_words(client, words, &mut self.coordinator, now)
    }

    /// Calls [`KvService::handle_call_reply`].
    pub fn handle_call_reply(&mut self, question: Question, reply: Reply, now: Instant) {
        self.service.handle_call_reply(question, reply, &mut self.coordinator, now)
    }

    /// Calls [`KvService::handle_applied`].
    pub fn handle_applied(&mut self, index: LogIndex, payload: &Bytes, now: Instant) {
        self.service.handle_applied(index, payload, &mut self.coordinator, now)
    }

    /// Calls [`KvService::handle_applied_named`].
    pub fn handle_applied_named<D: Into<Decision>>(
        &mut self,
        index: LogIndex,
        payload: &Bytes,
        now: Instant,
        execute: impl FnOnce(u64, LogIndex, &Bytes) -> D,
    ) {
        self.service.handle_applied_named(index, payload, &mut self.coordinator, now, execute)
    }

    /// Calls [`KvService::handle_settings`].
    pub fn handle_settings(&mut self, index: LogIndex, settings: Settings, now: Instant) {
        self.service.handle_settings(index, settings, &mut self.coordinator, now)
    }

    /// Calls [`KvService::handle_skipped`].
    pub fn handle_skipped(&mut self, index: LogIndex, now: Instant) {
        self.service.handle_skipped(index, &mut self.coordinator, now)
    }

    /// Calls [`KvService::set_policy`].
    pub fn set_policy(&mut self, policy: Arc<Policy>, now: Instant) {
        self.service.set_policy(policy, &mut self.coordinator, now)
    }

    /// Calls [`KvService::finish_restore`].
    ///
    /// # Errors
    /// As for that function.
    pub fn finish_restore(&mut self, now: Instant) -> Result<Restored, RestoreError> {
        self.service.finish_restore(&mut self.coordinator, now)
    }

    /// The status of both parts.
    pub fn status(&self) -> Status {
        self.service.status(&self.coordinator)
    }

    /// Checks the invariants of both parts.
    ///
    /// # Panics
    /// If one is violated.
    pub fn check_invariants(&self) {
        self.service.check_invariants();
        self.coordinator.check_invariants();
    }
}

impl Deref for Fixture {
    type Target = KvService;

    fn deref(&self) -> &KvService {
        &self.service
    }
}

impl DerefMut for Fixture {
    fn deref_mut(&mut self) -> &mut KvService {
        &mut self.service
    }
}
