//! The scheduler of one node: its copy of the state, its agent, and the controller while it leads.

use alloc::rc::Rc;
use alloc::vec::Vec;

use base::codec::DecodeError;
use base::{Instant, LogIndex, Prng};
use crypto::Digest;

use crate::agent::Agent;
use crate::controller::Controller;
use crate::message::Message;
use crate::output::Outbox;
use crate::state::{Capacities, Effect, Outcome, State};
use crate::status::Status;
use crate::{Epoch, Event, NodeKey, Output, Profile, Ticket, encoding};

/// What a scheduler has to know about its node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Config {
    /// The node.
    pub id: NodeKey,
    /// A number that differs for each start of the node. Ownership rests on that.
    pub boot: u64,
    /// What it has for containers. Without memory it does not join, but can still be the controller.
    pub profile: Rc<Profile>,
    /// The limits of the state, which are the same on all nodes.
    pub capacities: Capacities,
}

/// The control plane for containers on one node. Drain [`Scheduler::poll_output`] after every other call.
///
/// `now` is the node's monotonic clock, read after the input has arrived. It must keep running while the
/// machine is paused, and drift by at most [`base::limits::LEASE_CLOCK_ERROR_MAX_PERCENT`].
#[derive(Debug)]
pub struct Scheduler {
    id: NodeKey,
    state: State,
    controller: Controller,
    agent: Agent,
    outbox: Outbox,
    /// Whether there was an input since the controller and the agent have last acted.
    has_input: bool,
}

impl Scheduler {
    /// A scheduler with the initial state, which runs nothing and holds no image.
    pub fn new(config: Config, seed: u64) -> Scheduler {
        let mut prng = Prng::new(seed);
        Scheduler {
            id: config.id,
            state: State::new(config.capacities),
            controller: Controller::new(config.id, config.boot, prng.fork()),
            agent: Agent::new(config, prng),
            outbox: Outbox::default(),
            has_input: true,
        }
    }

    /// This node's copy of the replicated state.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Executes a committed command: see [`State::apply`].
    ///
    /// # Errors
    /// Why it was refused.
    pub fn apply(&mut self, command: &[u8], index: LogIndex, clock_ms: u64) -> Outcome {
        let effect = self.state.apply(command, index, clock_ms)?;
        if let Effect::Planned { skipped } = effect {
            self.outbox.counters.skipped_steps += u64::from(skipped);
        }
        self.handle_state_change();
        Ok(effect)
    }

    /// Replaces the state with a later one from [`State::save`].
    ///
    /// # Errors
    /// If the bytes are not a saved state.
    pub fn restore(&mut self, bytes: &[u8]) -> Result<(), DecodeError> {
        self.state.restore(bytes)?;
        self.handle_state_change();
        Ok(())
    }

    /// See [`State::set_store_bytes`]. Between commands, it only serves to plan.
    pub fn handle_store_bytes(&mut self, bytes: u64) {
        if bytes < self.state.set_store_bytes(bytes) {
            self.controller.look_again();
            self.has_input = true;
        }
    }

    /// Whether the node cannot follow the log until replicas return memory. If it has also lost its lease,
    /// all of them stop, even those with `keep_running`.
    pub fn handle_store_blocked(&mut self, is_blocked: bool) {
        self.agent.handle_store_blocked(is_blocked);
        self.has_input = true;
    }

    /// All members know the [latest extensions](crate::state::Command::latest_extension) from now on.
    pub fn allow_latest_extensions(&mut self) {
        self.agent.allows_latest = true;
        self.has_input = true;
    }

    /// See [`State::set_clock_offset_ms`].
    pub fn handle_clock_offset(&mut self, offset_ms: i64) {
        self.state.set_clock_offset_ms(offset_ms);
    }

    fn handle_state_change(&mut self) {
        self.agent.handle_state_change();
        self.has_input = true;
    }

    /// This node knows another leader, or none. Safety does not depend on this being right.
    pub fn handle_leader(&mut self, leader: Option<NodeKey>) {
        self.controller.handle_leader(leader);
        self.agent.handle_leader(leader);
        self.has_input = true;
    }

    /// The time from `since` to `now` does not count against the leases of others, because this node's clock
    /// may have jumped. It does count against this node's own.
    pub fn handle_pause(&mut self, since: Instant, now: Instant) {
        self.controller.handle_pause(since, now);
    }

    /// These are all members of the cluster from now on. Others are forgotten when their lease has expired.
    pub fn handle_members(&mut self, members: Vec<NodeKey>) {
        self.controller.handle_members(members);
        self.has_input = true;
    }

    /// Handles a message from another node's scheduler. One that is malformed is counted and dropped.
    pub fn handle_message(&mut self, from: NodeKey, message: &[u8], now: Instant) {
        match encoding::decode(message) {
            Ok(Message::Renew { session, sent }) => {
                self.controller.handle_renewal(&self.state, from, session, sent, &self.outbox, now);
            }
            Ok(Message::Grant { session, sent }) => {
                self.agent.handle_grant(session, Instant::from_nanos(sent), now);
            }
            Err(DecodeError) => return self.outbox.counters.malformed_messages += 1,
        }
        self.has_input = true;
    }

    /// A proposal or a read has ended. `is_done` says that this node has applied the command, whatever its
    /// outcome, or that the read has succeeded. A proposal that has failed may still be applied later.
    pub fn handle_outcome(&mut self, ticket: Ticket, is_done: bool, now: Instant) {
        self.controller.handle_outcome(ticket, is_done, now);
        self.agent.handle_outcome(ticket, is_done, now);
        self.has_input = true;
    }

    /// Something has happened to the program with this epoch, or to its migration.
    pub fn handle_event(&mut self, epoch: Epoch, event: Event, now: Instant) {
        self.agent.handle_event(epoch, event, &mut self.outbox, now);
        self.has_input = true;
    }

    /// The node has an image: found at its start, uploaded or fetched. Or it has not: a fetch has failed, or
    /// the copy is damaged. For an upload, propose [`crate::state::Command::PutImage`] next.
    pub fn handle_image(&mut self, digest: Digest, is_stored: bool, now: Instant) {
        self.agent.handle_image(digest, is_stored, now);
        self.has_input = true;
    }

    /// Called when the deadline of [`Scheduler::poll_timeout`] has passed, or at any other time.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.has_input |= self.outbox.wake.is_some_and(|at| at <= now);
    }

    /// When to call [`Scheduler::handle_timeout`].
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.outbox.wake
    }

    /// The next thing to do.
    pub fn poll_output(&mut self, now: Instant) -> Option<Output> {
        loop {
            match self.outbox.outputs.pop_front() {
                Some(Output::Send { to, message }) if to == self.id => {
                    self.handle_message(to, &message, now);
                }
                None if self.has_input => {
                    self.has_input = false;
                    self.outbox.wake = None;
                    self.agent.advance(&self.state, &mut self.outbox, now);
                    self.controller.advance(&self.state, &mut self.outbox, now);
                }
                output => return output,
            }
        }
    }

    /// Whether the program with this epoch may execute. Ask before each of its slices, with a fresh `now`:
    /// after a pause, the lease may be over before any timeout was handled.
    pub fn may_run(&self, epoch: Epoch, now: Instant) -> bool {
        self.agent.may_run(epoch, now)
    }

    /// Whether this node has a lease. Without one, only replicas with `keep_running` may execute.
    pub fn has_lease(&self, now: Instant) -> bool {
        self.agent.has_lease(now)
    }

    /// Whether this start of the node owns the epoch, and its replica is not migrating. Then the replica has
    /// no connections but those of its program here.
    pub fn is_sole_owner(&self, epoch: Epoch) -> bool {
        self.agent.is_sole_owner(epoch)
    }

    /// Figures of this node. Those of the cluster are in [`crate::status::containers`] and the state.
    pub fn status(&self, now: Instant) -> Status {
        Status {
            is_controller: self.controller.is_active(),
            lease_left: self.agent.lease_end().unwrap_or(now).since(now),
            programs: self.agent.started(),
            counters: self.outbox.counters,
        }
    }

    /// Checks the invariants of the state.
    ///
    /// # Panics
    /// If one is violated, which is a bug.
    pub fn check_invariants(&self) {
        self.state.check_invariants();
    }
}
