//! The coordinator of one node: replicates the writes of its clients, and decides when reads may be executed.
//!
//! **Writes.** Each write gets a sequence number. If this node is the leader, it proposes the write to its
//! own log, otherwise it forwards the write to the leader. The write is sent again with the same sequence
//! number if the leader changes or does not respond. It is complete when this node has applied its entry. The
//! module of [`crate::Session`] explains why it is only executed once.
//!
//! **Reads.** A read may be executed on this node's state, once that includes everything that was committed
//! when the read arrived.
//!
//! **Without progress**, a write is abandoned at its deadline, and its client is told whether it may still be
//! executed.
//!
//! **State machines** share the coordinator, because a node has one session. The default one keeps its own
//! queue of writes, and enforces the deadlines of its reads. The coordinator does both for the named ones.
//!
//! The owner must drain [`Coordinator::poll_output`] and [`Coordinator::poll_completion`] after each burst of
//! other calls.

mod forwarding;
mod named;
mod requester;
mod sending;

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use base::{Duration, Instant, LogIndex, NodeId, Term, limits};
use bytes::Bytes;

use crate::clock::Clock;
use crate::draft::Draft;
use crate::entry::{PREFIX_BYTES, RequestId, StateMachine};
use crate::message::Message;
use crate::patience::{Patience, Work};
use crate::reads::Reads;
use crate::relay::Relay;
use crate::reply::Reply;
use crate::table::Sessions;
use crate::writes::Writes;
use named::Named;
pub use named::{Busy, Completion};
pub use requester::Requester;
use requester::Stream;

/// Retry interval for a write that the leader did not answer.
const RETRY_AFTER: Duration = Duration::from_millis(limits::KV_RETRY_AFTER_MS);
/// Retry interval after a temporary error.
const REFUSED_RETRY_AFTER: Duration = Duration::from_millis(limits::KV_REFUSED_RETRY_AFTER_MS);

/// Identifies a run of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Config {
    /// The node.
    pub id: NodeId,
    /// The number of starts of the node, including this one. It must increase at every start.
    pub epoch: u64,
}

/// The caller's ID for a write or a read.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Ticket<S> {
    /// Writes of the same stream are executed in the order in which they were submitted.
    pub stream: S,
    /// Identifies a pending write or read within its stream.
    pub number: u64,
}

/// What a proposed entry contains.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Proposal {
    /// A write of any node.
    Request(RequestId),
    /// A clock tick.
    Tick,
}

/// Why there is no reply to a write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WriteError {
    /// No leader was reached in time. The write was not executed, and will not be.
    NotExecuted,
    /// The log on the leader's disk is full. The write was not executed, and will not be.
    LogFull,
    /// The command is too large for an entry. It was not executed, and will not be.
    TooLarge,
    /// No majority answered in time. The write may have been executed, or may still be.
    Unknown,
    /// The write was executed, but its reply was not stored.
    ReplyLost,
}

/// An action for the caller.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    /// Append this entry to the log. If that fails, call [`Coordinator::handle_propose_failed`].
    Propose {
        /// The payload of the entry. It begins with a prefix, unless its format is that of the first release.
        payload: Bytes,
        /// What the entry contains.
        proposal: Proposal,
        /// The state machine that the entry is for.
        machine: StateMachine,
        /// The offset of the command in the payload.
        command_at: usize,
        /// Whether the format is that of the first release.
        is_first_release: bool,
    },
    /// Send this message to the coordinator of another node, which takes it with
    /// [`Coordinator::handle_forward`]. Deliver it at most once. A lost message does no harm, but after a
    /// duplicate, [`WriteError::NotExecuted`] may be wrong.
    Forward {
        /// The recipient.
        to: NodeId,
        /// The message.
        bytes: Vec<u8>,
    },
    /// Start a read-index round: determine the commit index as of now, and report it with
    /// [`Coordinator::handle_read_ready`] or [`Coordinator::handle_read_failed`].
    ReadIndex {
        /// Identifies the round.
        context: u64,
    },
}

/// A write of the default state machine that has ended, although this node has not applied its entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ended {
    /// The write.
    pub ticket: Ticket<u64>,
    /// The reply from a snapshot, or an error.
    pub result: Result<Reply, WriteError>,
}

/// Counters since the coordinator was created.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counters {
    /// Read-index rounds started.
    pub read_rounds: u64,
    /// Writes abandoned at their deadline.
    pub timed_out: u64,
    /// Writes of other nodes proposed.
    pub relayed: u64,
    /// Writes of other nodes rejected.
    pub refused: u64,
    /// Times that this node has learned of a leader.
    pub leaders: u64,
    /// Clock ticks proposed.
    pub ticks: u64,
    /// Messages of other nodes that were malformed or not acceptable.
    pub malformed_messages: u64,
}

/// The coordinator of one node.
#[derive(Debug)]
pub struct Coordinator {
    config: Config,
    /// The prefix of [`StateMachine::Default`].
    prefix: [u8; PREFIX_BYTES],
    /// See [`Coordinator::set_first_release`].
    is_first_release: bool,
    leader: Option<NodeId>,
    term: Term,
    clock: Clock,
    writes: Writes<Stream>,
    reads: Reads<Stream>,
    named: Named,
    /// The writes that [`Coordinator::poll_ended`] has yet to return.
    ended: VecDeque<Ended>,
    /// Whether a write of any state machine has ended since [`Coordinator::poll_ended`] was last called.
    has_ended: bool,
    patience: Patience,
    /// The sequence number of the last write whose entry was applied.
    last_applied: u64,
    /// When the entry of `last_applied` was applied.
    last_applied_at: Instant,
    relay: Relay,
    /// Forwarded writes that wait until this leader knows the time.
    held: Vec<Message>,
    /// Invariant: the length of the commands in `held`.
    held_bytes: usize,
    outputs: VecDeque<Output>,
    counters: Counters,
}

impl Coordinator {
    /// Creates a coordinator. `wall_ms` is the time at `now`, in milliseconds since 1970. Entries are written
    /// in the formats of the first release until [`set_first_release`](Self::set_first_release) disables
    /// this.
    pub fn new(config: Config, wall_ms: u64, now: Instant) -> Coordinator {
        Coordinator {
            config,
            prefix: [0; PREFIX_BYTES],
            is_first_release: true,
            leader: None,
            term: Term(0),
            clock: Clock::new(wall_ms, now),
            writes: Writes::new(),
            reads: Reads::new(config.epoch),
            named: Named::default(),
            ended: VecDeque::new(),
            has_ended: false,
            patience: Patience::default(),
            last_applied: 0,
            last_applied_at: Instant::ORIGIN,
            relay: Relay::default(),
            held: Vec::new(),
            held_bytes: 0,
            outputs: VecDeque::new(),
            counters: Counters::default(),
        }
    }

    /// Sets the prefix of the entries for [`StateMachine::Default`].
    pub fn set_prefix(&mut self, prefix: [u8; PREFIX_BYTES]) {
        self.prefix = prefix;
    }

    /// Limits the total size of pending writes, before the first one starts.
    pub fn set_write_bytes_max(&mut self, bytes: usize) {
        self.writes.bytes_max = bytes.max(base::limits::KV_WRITES_IN_FLIGHT_MIN_BYTES);
    }

    /// Sets whether entries are written in the formats of the first release, which has only one state
    /// machine. Writes for other state machines wait until this is disabled.
    pub fn set_first_release(&mut self, is_first_release: bool) {
        self.is_first_release = is_first_release;
    }

    /// Sets the current leader and term, as known to this node. Call this after every change of either.
    pub fn handle_leader(&mut self, leader: Option<NodeId>, term: Term, now: Instant) {
        if (self.leader, self.term) != (leader, term) {
            self.counters.leaders += u64::from(leader.is_some());
            self.leader = leader;
            self.term = term;
            self.relay.clear();
            self.refuse_held();
            self.clock.handle_leader(self.is_leader());
            self.writes.resend_all(now);
            self.reads.restart(now);
            self.patience.forget_failures();
        }
    }

    /// What the deadlines of this node's requests follow.
    pub fn patience(&self) -> &Patience {
        &self.patience
    }

    /// What the deadlines follow, to tell it of distance and progress, and to ask it about other deadlines.
    pub fn patience_mut(&mut self) -> &mut Patience {
        &mut self.patience
    }

    /// Whether this write may start. Costly ones are admitted at the rate at which they are committed.
    pub fn has_room(&self, draft: &Draft) -> bool {
        self.writes.has_room(draft)
    }

    /// Submits a write of the default state machine, which is abandoned at `deadline` unless others make
    /// progress. Returns its sequence number.
    ///
    /// # Panics
    /// If there is no [room](Self::has_room) for it.
    #[inline]
    pub fn submit_write(
        &mut self,
        ticket: Ticket<u64>,
        draft: Draft,
        deadline: Instant,
        now: Instant,
    ) -> u64 {
        self.start_write(Requester::Default(ticket), StateMachine::Default, draft, deadline, now)
    }

    fn start_write(
        &mut self,
        requester: Requester,
        machine: StateMachine,
        draft: Draft,
        deadline: Instant,
        now: Instant,
    ) -> u64 {
        let ticket = requester.pack();
        self.writes.start(ticket, machine, draft, deadline, self.patience.round_trip(), now)
    }

    /// The next write of the default state machine that has ended without being applied. After the last one,
    /// there may be room for further writes.
    #[inline]
    pub fn poll_ended(&mut self) -> Option<Ended> {
        self.has_ended = false;
        self.ended.pop_front()
    }

    /// Submits a read of the default state machine. [`release_reads`](Self::release_reads) returns it when it
    /// may be executed.
    pub fn submit_read(&mut self, ticket: Ticket<u64>) {
        self.reads.add(Requester::Default(ticket).pack());
    }

    /// Cancels a read of the default state machine that is no longer needed.
    pub fn cancel_read(&mut self, ticket: Ticket<u64>) {
        self.reads.cancel(Requester::Default(ticket).pack());
    }

    /// Completes the read-index round with this context. The log was committed up to `index` when it started.
    pub fn handle_read_ready(&mut self, context: u64, index: LogIndex) {
        self.reads.confirm(context, index);
    }

    /// Handles the failure of the read-index round with this context.
    pub fn handle_read_failed(&mut self, context: u64, now: Instant) {
        self.reads.fail(context, now);
    }

    /// Releases the reads that a state with everything up to `applied` can answer. Those of the default state
    /// machine go to `confirm`. The named ones complete, but not while a snapshot `is_restoring` the state.
    #[inline]
    pub fn release_reads(
        &mut self,
        applied: LogIndex,
        is_restoring: bool,
        now: Instant,
        mut confirm: impl FnMut(Ticket<u64>),
    ) {
        while let Some(tickets) = self.reads.take_answerable(applied) {
            self.patience.note_progress(Work::Read, now);
            for ticket in tickets {
                match Requester::unpack(ticket) {
                    Requester::Default(ticket) => confirm(ticket),
                    Requester::Named(ticket) => self.named.confirmed.push(ticket),
                }
            }
        }
        if !self.named.confirmed.is_empty() && !is_restoring {
            self.named.complete_reads();
        }
    }

    /// Handles the deadlines of named commands and reads. Additional calls are harmless.
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.named.poll_timeout().is_some_and(|at| at <= now) {
            self.expire_named(now);
        }
    }

    /// When to call [`handle_timeout`](Self::handle_timeout), to let the default state machine
    /// [poll](Self::poll_ended), and to drain the outputs.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let reads = self.leader.and_then(|_| self.reads.poll_timeout());
        let ended = self.has_ended.then_some(Instant::ORIGIN);
        Instant::earliest([reads, self.writes.poll_timeout(), self.named.poll_timeout(), ended])
    }

    /// The next action at `now`. All reads that were submitted before a read-index round share it, so drain
    /// the outputs as late as possible.
    pub fn poll_output(&mut self, now: Instant) -> Option<Output> {
        if let Some(output) = self.outputs.pop_front() {
            return Some(output);
        }
        while let Some(sequence) = self.writes.due(now) {
            if let Some(output) = self.act(sequence, now) {
                return Some(output);
            }
        }
        self.leader?;
        let context = self.reads.begin(self.patience.round_trip(), now)?;
        self.counters.read_rounds += 1;
        Some(Output::ReadIndex { context })
    }

    /// The ID and the epoch of this node.
    pub fn config(&self) -> Config {
        self.config
    }

    /// The leader, if this node knows one.
    pub fn leader(&self) -> Option<NodeId> {
        self.leader
    }

    /// The current term.
    pub fn term(&self) -> Term {
        self.term
    }

    /// Whether this node is the leader.
    pub fn is_leader(&self) -> bool {
        self.leader == Some(self.config.id)
    }

    /// Number of pending writes.
    pub fn writes(&self) -> usize {
        self.writes.len()
    }

    /// Total length of the pending writes' commands, in bytes.
    pub fn write_bytes(&self) -> usize {
        self.writes.bytes()
    }

    /// All writes of this node with lower sequence numbers are settled.
    pub fn low_water(&self) -> u64 {
        self.writes.low_water()
    }

    /// Number of waiting reads.
    pub fn reads(&self) -> usize {
        self.reads.len()
    }

    /// Counters since the coordinator was created.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// Checks all invariants.
    ///
    /// # Panics
    /// If one is violated.
    pub fn check_invariants(&self) {
        self.writes.check_invariants();
        self.reads.check_invariants();
    }

    /// Handles a restored snapshot. Completes the writes that it shows to be executed, because their entries
    /// will not be applied here, and sends the others again.
    pub fn handle_snapshot(&mut self, sessions: &Sessions, now: Instant) {
        for sequence in self.writes.sequences() {
            if let Some(reply) = sessions.executed(self.request_id(sequence)) {
                let result = reply.cloned().ok_or(WriteError::ReplyLost);
                self.finish(sequence, result);
            }
        }
        self.writes.resend_all(now);
    }

    /// The ID of a write of this node.
    fn request_id(&self, sequence: u64) -> RequestId {
        let Config { id: origin, epoch } = self.config;
        RequestId { origin, epoch, sequence }
    }

    /// Ends a write whose entry this node will not apply, and reports its result.
    fn finish(&mut self, sequence: u64, result: Result<Reply, WriteError>) {
        let Some(ticket) = self.writes.settle(sequence, None) else { return };
        self.has_ended = true;
        match Requester::unpack(ticket) {
            Requester::Default(ticket) => self.ended.push_back(Ended { ticket, result }),
            Requester::Named(ticket) => self.complete_named(ticket, result),
        }
    }
}
