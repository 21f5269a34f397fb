//! The etcd clients of one node, and their calls.
//!
//! The node passes in what connections have received, and what the log has completed. After that, and after
//! it has applied entries, it calls [`Server::work`], and sends what the touched connections have.

mod calls;
mod client;
mod election;
mod handover;
mod hashing;
mod health;
mod host;
mod interests;
mod large_write;
mod log;
mod login;
mod long_range;
mod maintenance;
mod statistics;
mod task;
mod turn;
mod version;
mod watch;
mod watches;

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use acl::Transport;
use base::{Duration, IdMap, Instant, limits};
use etcdapi::{METHODS, Method};
use grpc::Code;
use kv::service::ClientId;
use kv::{KvService, Mutant};
use sessions::{Completion, Coordinator, PREFIX_BYTES, Ticket};

use crate::error::Error;
use calls::{Call, Calls};
use client::Client;
use election::Candidate;
pub use host::{Facts, Host, Member};
use interests::Interests;
use log::Log;
pub use statistics::MethodCounts;
use statistics::Statistics;
use task::Task;
use turn::{STEP_BYTES, STEP_WORK, Stop, Turn, Wait};
pub use version::Version;

/// How long calls that insist on a leader still wait for an election, on a fast network.
const LEADERLESS_MAX: Duration = Duration::from_millis(3 * limits::ELECTION_TIMEOUT_MAX_MS);
/// How many round trips between nodes are added to [`LEADERLESS_MAX`].
const ELECTION_ROUND_TRIPS: u64 = 6;
/// How often quiet watches report progress. This is more often than in etcd, because the history is short,
/// and clients resume after the revision that they have heard of last.
const PROGRESS_EVERY: Duration = Duration::from_secs(5);
/// The work of a turn, apart from its keys.
const TURN_WORK: usize = 16;
/// The work of all turns between two looks at the network.
const WORK_AT_ONCE: usize = 2 * STEP_WORK;

/// Statistics of the server.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// Open connections.
    pub connections: usize,
    /// Calls in progress, including streams.
    pub open_calls: usize,
    /// Calls so far.
    pub calls: u64,
    /// Calls that have ended with an error.
    pub failed: u64,
}

/// What concerns all calls when it changes.
#[derive(Clone, Copy, PartialEq, Default)]
struct Situation {
    /// The revision of the users and their rules.
    policy: u32,
    is_restoring: bool,
    /// Whether the store has deleted only a part of the keys of a revision.
    is_deleting: bool,
    /// Whether the node has been without a leader for too long.
    is_cut_off: bool,
}

/// The server of one node.
#[derive(Default)]
pub struct Server {
    clients: IdMap<ClientId, Box<Client>>,
    /// The clients that may have output.
    touched: Vec<ClientId>,
    /// The clients that had no memory to receive. Their sockets will not report the same input again.
    starved: Vec<ClientId>,
    calls: Calls,
    log: Log,
    interests: Interests,
    situation: Situation,
    /// When this node will have been without a leader for too long.
    cut_off_at: Option<Instant>,
    /// When quiet watches report progress next.
    progress_at: Option<Instant>,
    is_draining: bool,
    failed: u64,
    statistics: Statistics,
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Server")
    }
}

impl Server {
    /// Creates a server whose log entries begin with `prefix`. The caller registers the prefix as a state
    /// machine.
    pub fn new(prefix: [u8; PREFIX_BYTES]) -> Server {
        let mut server = Server::default();
        server.log.prefix = prefix;
        server
    }

    /// Adds a connection. It is also a client of the store, which aborts it if memory runs out.
    pub fn open(&mut self, id: ClientId, peer: Transport, kv: &mut KvService, now: Instant) {
        kv.open_internal(id, now);
        self.clients.insert(id, Box::new(Client::new(id, peer)));
    }

    /// Updates what is known about a client, after it has established TLS.
    pub fn set_peer(&mut self, id: ClientId, peer: Transport) {
        if let Some(client) = self.clients.get_mut(&id) {
            client.peer = peer;
        }
    }

    /// Removes a connection, and cancels its calls.
    pub fn close(&mut self, id: ClientId, kv: &mut KvService, now: Instant) {
        if let Some(client) = self.clients.remove(&id) {
            for open in &client.calls {
                if let Some(call) = self.calls.wake(open.number) {
                    call.client = None;
                }
            }
        }
        kv.close(id, now);
    }

    /// Lets `transfer` move bytes between a connection and its socket, until it returns that none has moved.
    /// The second argument of `transfer` tells whether there is memory to receive.
    pub fn exchange(
        &mut self,
        id: ClientId,
        kv: &mut KvService,
        host: &mut dyn Host,
        now: Instant,
        transfer: &mut dyn FnMut(&mut grpc::Connection, bool) -> bool,
    ) {
        let Some(client) = self.clients.get_mut(&id) else { return };
        let may_receive = client.limit_input(kv);
        if self.is_draining {
            client.connection.go_away();
        }
        loop {
            let may_receive = may_receive && !client.awaits_memory();
            let has_moved = transfer(&mut client.connection, may_receive);
            client.has_moved |= has_moved;
            let has_events =
                client.poll(&mut self.calls, &mut self.statistics, kv.machine(), host, now);
            if !has_events && !has_moved {
                break client.charge(kv, now);
            }
        }
        if (!may_receive || client.connection.is_held_back())
            && !core::mem::replace(&mut client.is_starved, true)
        {
            self.starved.push(id);
            self.log.retry_soon(now);
        }
    }

    /// The next connection that needs an [`exchange`](Self::exchange).
    pub fn poll_touched(&mut self) -> Option<ClientId> {
        let id = self.touched.pop()?;
        if let Some(client) = self.clients.get_mut(&id) {
            client.is_touched = false;
        }
        Some(id)
    }

    /// Whether a completion of the coordinator is for a server.
    pub fn owns(ticket: Ticket<u64>) -> bool {
        ticket.stream & log::STREAMS != 0
    }

    /// Takes the result for a ticket that the server [owns](Self::owns).
    pub fn handle_completion(
        &mut self,
        ticket: Ticket<u64>,
        completion: Completion,
        kv: &KvService,
        coordinator: &mut Coordinator,
        now: Instant,
    ) {
        self.log.complete(
            ticket,
            completion,
            kv.machine(),
            coordinator,
            now,
            &mut |number, result| {
                // Nobody is charged for a reply until it is sent.
                if result.as_ref().is_ok_and(|reply| reply.len() > STEP_BYTES) {
                    self.calls.hurry(number);
                }
                if let Some(call) = self.calls.wake(number) {
                    call.state.wait = Wait::Over(result);
                }
            },
        );
    }

    /// Ends all calls but the writes that are under way, because the node is shutting down.
    pub fn drain(&mut self) {
        self.is_draining = true;
        self.calls.wake_all(|_| true);
    }

    /// When to call [`Server::work`] at the latest.
    #[inline]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let cut_off = self.cut_off_at.filter(|_| !self.situation.is_cut_off);
        let ready = self.calls.has_ready().then_some(Instant::ORIGIN);
        Instant::earliest([ready, self.log.retry_at, cut_off, self.progress_at])
    }

    /// The statistics.
    pub fn counts(&self) -> Counts {
        let connections = self.clients.len();
        let open_calls = self.calls.all.len() + self.log.resignations();
        Counts { connections, open_calls, calls: self.calls.begun, failed: self.failed }
    }

    /// Gives calls their turns, with a bounded amount of work. Returns whether there was one.
    pub fn work(
        &mut self,
        kv: &mut KvService,
        host: &mut dyn Host,
        coordinator: &mut Coordinator,
        now: Instant,
    ) -> bool {
        let facts = host.facts();
        self.wake_calls(kv, &facts, coordinator, now);
        let mut work = 0;
        while work < WORK_AT_ONCE
            && let Some(call) = self.calls.take_ready()
        {
            work += TURN_WORK + self.give_turn(call, kv, host, &facts, coordinator, now);
        }
        self.log.start_read(coordinator, now);
        // The history must keep every revision that a call may still read.
        let followed = (!self.interests.is_empty()).then_some(self.interests.revision);
        kv.machine_mut().hold(followed.into_iter().chain(self.calls.lag()).min());
        if followed.is_some() {
            self.progress_at.get_or_insert(now + PROGRESS_EVERY);
        }
        work > 0
    }

    /// Wakes the calls for which time has passed, or for which the node or the keys have changed.
    fn wake_calls(
        &mut self,
        kv: &KvService,
        facts: &Facts,
        coordinator: &mut Coordinator,
        now: Instant,
    ) {
        let parked = self.log.unpark(now);
        if parked.is_some() {
            self.log.send_resignations(coordinator, now);
        }
        let machine = kv.machine();
        let calls = &mut self.calls;
        let election_ends = || {
            now + LEADERLESS_MAX + coordinator.patience().round_trip().times(ELECTION_ROUND_TRIPS)
        };
        if self.cut_off_at.is_some() && facts.leader.is_some() {
            calls.wake_all(|call| matches!(call.task, Task::Probe(_)));
        }
        self.cut_off_at =
            facts.leader.is_none().then(|| self.cut_off_at.unwrap_or_else(election_ends));
        let situation = Situation {
            policy: machine.policy().revision(),
            is_restoring: machine.is_restoring(),
            is_deleting: machine.is_deleting(),
            is_cut_off: self.cut_off_at.is_some_and(|at| at <= now),
        };
        if machine.has_bug(Mutant::SnapshotsRewindWatches) && self.situation.is_restoring {
            self.interests.revision = machine.keyspace().oldest_in_memory();
        }
        if core::mem::replace(&mut self.situation, situation) != situation {
            calls.wake_all(|_| true);
        }
        if self.progress_at.take_if(|at| *at <= now).is_some() {
            calls.wake_all(|call| {
                let Task::Watch(watches) = &mut call.task else { return false };
                watches.handle_progress_due();
                true
            });
        }
        if let Some(parked) = parked {
            for number in parked {
                if let Some(call) = calls.wake(number) {
                    call.state.is_parked = false;
                }
            }
            for id in self.starved.drain(..) {
                if let Some(client) = self.clients.get_mut(&id) {
                    client.is_starved = false;
                }
                self.touched.push(id);
            }
        }
        if !situation.is_restoring && !situation.is_deleting {
            self.interests.follow(machine.keyspace(), &mut |interest, quiet| {
                if let Some(call) = calls.wake(interest.call) {
                    call.task.handle_change(interest.watch, quiet);
                }
                calls.note_lag(interest.call, quiet);
            });
        }
    }

    /// Why a call cannot go on now, whatever it does.
    fn hindrance(&self, call: &Call, kv: &KvService) -> Option<Stop> {
        let state = &call.state;
        let policy = kv.machine().policy();
        let is_clear = || {
            call.client.and_then(|id| self.clients.get(&id)).is_none_or(|it| !it.peer.is_encrypted)
        };
        let is_revoked = !policy.honours(state.caller.grant) || policy.is_locked() && is_clear();
        if state.has_written || matches!(call.task, Task::Done) {
            None
        } else if self.is_draining {
            Some(Error::Stopped.into())
        } else if matches!(state.method, Method::HealthCheck | Method::HealthWatch) {
            None
        } else if is_revoked {
            // With these errors, clients open a stream again, and repeat another call with a new token.
            let is_stream = METHODS[state.method as usize].streams_responses;
            Some(if is_stream { Error::RightsChanged } else { Error::OldRights }.into())
        } else if self.situation.is_cut_off && (call.needs_leader || self.situation.is_restoring) {
            Some(Error::NoLeader.into())
        } else {
            (self.situation.is_restoring || self.situation.is_deleting).then_some(Stop::Later)
        }
    }

    /// Advances a call, and then suspends or ends it. Returns the work that this has taken.
    fn give_turn(
        &mut self,
        mut call: Box<Call>,
        kv: &mut KvService,
        host: &mut dyn Host,
        facts: &Facts,
        coordinator: &mut Coordinator,
        now: Instant,
    ) -> usize {
        call.state.update_caller(kv.machine().policy());
        let hindrance = self.hindrance(&call, kv);
        let had_written = call.state.has_written;
        let Some((id, client)) = call.client.and_then(|id| Some((id, self.clients.get_mut(&id)?)))
        else {
            self.count_end(&mut call, Some(Code::Cancelled), now);
            self.abandon(call, coordinator, now);
            return 0;
        };
        client.discount(&call);
        call.state.queued_bytes = 0;
        let mut turn = Turn {
            call: &mut call.state,
            client: id,
            is_client_busy: client.response_bytes > 0,
            connection: &mut client.connection,
            peer: &client.peer,
            kv,
            coordinator,
            log: &mut self.log,
            interests: &mut self.interests,
            host,
            facts,
            is_cut_off: self.situation.is_cut_off,
            now,
            work: 0,
        };
        let result = match hindrance {
            Some(stop) => Err(stop),
            None => call.task.advance(&mut turn),
        };
        let work = turn.work;
        if !core::mem::replace(&mut client.is_touched, true) {
            self.touched.push(id);
        }
        let result = match result {
            Ok(()) => Ok(()),
            Err(Stop::Failed(error)) => Err(error.status()),
            Err(stop) => {
                client.count(&mut call);
                if client.response_bytes > 0 {
                    // The next turn must know that this memory is taken.
                    client.charge(kv, now);
                }
                // While its write was under way, the call may have missed a reason to end.
                let is_hindered = had_written && self.hindrance(&call, kv).is_some();
                self.suspend(call, is_hindered || matches!(stop, Stop::Again));
                return work;
            }
        };
        client.connection.finish(call.state.id, result);
        client.forget(call.state.id);
        self.count_end(&mut call, result.err().map(|status| status.code), now);
        if result.is_err() {
            self.failed += 1;
            call.client = None;
            self.abandon(call, coordinator, now);
        }
        work
    }

    /// A call that has failed may get further turns, to leave its queue. Only its first end counts.
    fn count_end(&mut self, call: &mut Call, failure: Option<Code>, now: Instant) {
        if let Some(began) = call.began.take() {
            self.statistics.note_end(call.state.method, failure, began, now);
        }
    }

    /// Keeps a call until its next turn. With `is_ready`, it waits for nothing but that turn.
    fn suspend(&mut self, mut call: Box<Call>, is_ready: bool) {
        let number = call.state.number;
        let lag = call.task.lag();
        if core::mem::replace(&mut call.lag, lag).is_none() && lag.is_some() {
            self.calls.lagging.push(number);
        }
        self.calls.all.insert(number, call);
        if is_ready {
            self.calls.wake(number);
        }
    }

    /// Ends a call that has not succeeded. If it has a place in a queue, it must not block the others until
    /// its lease ends.
    #[cold]
    fn abandon(&mut self, call: Box<Call>, coordinator: &mut Coordinator, now: Instant) {
        let state = &call.state;
        let number = state.number;
        call.task.forget_interests(number, &mut self.interests);
        let is_joining =
            state.has_written && matches!(state.method, Method::Lock | Method::Campaign);
        let request = match (&call.task, &state.wait) {
            (Task::Campaign(candidate), _) => candidate.resignation(),
            (_, Wait::Over(Ok(reply))) if is_joining => Candidate::new(reply.clone()).resignation(),
            (_, Wait::Pending) if is_joining => return self.suspend(call, false),
            _ => None,
        };
        if let Some(request) = request {
            self.log.resign(coordinator, number, request, now);
        }
    }
}
