//! The etcd clients of one node, and their calls.
//!
//! The node passes in what connections have received, and what the log has completed. After that, and after
//! it has applied entries, it calls [`Server::work`], and sends what the touched connections have.

mod calls;
mod client;
mod election;
mod host;
mod interests;
mod log;
mod login;
mod long_range;
mod maintenance;
mod task;
mod turn;
mod watch;
mod watches;

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use acl::Transport;
use base::{Duration, IdMap, Instant, limits};
use etcdapi::{METHODS, Method};
use kv::service::ClientId;
use kv::{KvService, Mutant};
use sessions::{Completion, PREFIX_BYTES, Ticket};

use crate::error::Error;
use calls::{Call, Calls};
use client::Client;
use election::Candidate;
pub use host::{Facts, Host, Member};
use interests::Interests;
use log::Log;
use task::Task;
use turn::{STEP_BYTES, STEP_WORK, Stop, Turn, Wait};

/// Calls that insist on a leader still wait for an election.
const LEADERLESS_MAX: Duration = Duration::from_millis(3 * limits::ELECTION_TIMEOUT_MAX_MS);
const ELECTION_ROUND_TRIPS: u64 = 6;
/// Often, because the history is short, and clients resume after what they have heard last.
const PROGRESS_EVERY: Duration = Duration::from_secs(5);
/// The work of a turn apart from its keys, and of all turns between two looks at the network.
const TURN_WORK: usize = 16;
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
    /// Those that have ended with an error.
    pub failed: u64,
}

/// What concerns all calls when it changes.
#[derive(Clone, Copy, PartialEq, Default)]
struct Situation {
    policy: u32,
    is_restoring: bool,
    is_cut_off: bool,
}

/// The server of one node.
#[derive(Default)]
pub struct Server {
    clients: IdMap<ClientId, Box<Client>>,
    /// Those that may have output.
    touched: Vec<ClientId>,
    /// Those that had no memory to receive. Their sockets will not remind anybody.
    starved: Vec<ClientId>,
    calls: Calls,
    log: Log,
    interests: Interests,
    situation: Situation,
    /// When this node will have been without a leader for too long.
    cut_off_at: Option<Instant>,
    progress_at: Option<Instant>,
    is_draining: bool,
    failed: u64,
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Server")
    }
}

impl Server {
    /// A server whose entries have this prefix, which the store must know.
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

    /// A connection has established TLS.
    pub fn set_peer(&mut self, id: ClientId, peer: Transport) {
        self.clients.get_mut(&id).into_iter().for_each(|client| client.peer = peer);
    }

    /// Removes a connection, and cancels its calls.
    pub fn close(&mut self, id: ClientId, kv: &mut KvService, now: Instant) {
        for (_, number) in self.clients.remove(&id).iter().flat_map(|client| &client.calls) {
            self.calls.wake(*number).into_iter().for_each(|call| call.client = None);
        }
        kv.close(id, now);
    }

    /// Lets `transfer` move bytes between a connection and its socket, until it returns that none has moved.
    /// It is told whether there is memory to receive.
    pub fn exchange(
        &mut self,
        id: ClientId,
        (kv, host): (&mut KvService, &mut dyn Host),
        now: Instant,
        transfer: &mut dyn FnMut(&mut grpc::Connection, bool) -> bool,
    ) {
        let Some(client) = self.clients.get_mut(&id) else { return };
        let may_receive = client.ration(kv);
        if self.is_draining {
            client.connection.go_away();
        }
        loop {
            let may_receive = may_receive && !client.awaits_memory();
            let has_moved = transfer(&mut client.connection, may_receive);
            client.has_moved |= has_moved;
            if !client.poll(&mut self.calls, kv.machine().policy(), host, now) && !has_moved {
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
        self.clients.get_mut(&id).into_iter().for_each(|client| client.is_touched = false);
        Some(id)
    }

    /// Whether a completion of the store's proposals is for a server.
    pub fn owns(ticket: Ticket<u64>) -> bool {
        ticket.stream & log::STREAMS != 0
    }

    /// Takes such a completion.
    pub fn handle_completion(
        &mut self,
        completion: (Ticket<u64>, Completion),
        kv: &mut KvService,
        now: Instant,
    ) {
        self.log.complete(completion, kv, now, &mut |number, result| {
            // Nobody is charged for a reply until it is sent.
            if result.as_ref().is_ok_and(|reply| reply.len() > STEP_BYTES) {
                self.calls.hurry(number);
            }
            if let Some(call) = self.calls.wake(number) {
                call.basics.wait = Wait::Over(result);
            }
        });
    }

    /// The node is shutting down: ends all calls but the writes that are under way.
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
    pub fn work(&mut self, kv: &mut KvService, host: &mut dyn Host, now: Instant) -> bool {
        let facts = host.facts();
        self.wake_calls(kv, &facts, now);
        let mut work = 0;
        while work < WORK_AT_ONCE
            && let Some(call) = self.calls.take_ready()
        {
            work += TURN_WORK + self.give_turn(call, kv, (host, &facts), now);
        }
        self.log.start_read(kv, now);
        let followed = (!self.interests.is_empty()).then_some(self.interests.revision);
        kv.machine_mut().hold(followed.into_iter().chain(self.calls.lag()).min());
        if followed.is_some() {
            self.progress_at.get_or_insert(now + PROGRESS_EVERY);
        }
        work > 0
    }

    fn wake_calls(&mut self, kv: &mut KvService, facts: &Facts, now: Instant) {
        let parked = self.log.unpark(now);
        if parked.is_some() {
            self.log.send_resignations(kv, now);
        }
        let (machine, calls) = (kv.machine(), &mut self.calls);
        let election_ends =
            || now + LEADERLESS_MAX + kv.patience().round_trip().times(ELECTION_ROUND_TRIPS);
        self.cut_off_at =
            facts.leader.is_none().then(|| self.cut_off_at.unwrap_or_else(election_ends));
        let situation = Situation {
            policy: machine.policy().revision(),
            is_restoring: machine.is_restoring(),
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
                calls.wake(number).into_iter().for_each(|call| call.basics.is_parked = false);
            }
            for id in self.starved.drain(..) {
                self.clients.get_mut(&id).into_iter().for_each(|client| client.is_starved = false);
                self.touched.push(id);
            }
        }
        if !situation.is_restoring {
            self.interests.follow(machine.keyspace(), &mut |(_, number, watch), quiet| {
                calls.wake(number).into_iter().for_each(|it| it.task.handle_change(watch, quiet));
                calls.note_lag(number, quiet);
            });
        }
    }

    /// Why a call cannot go on now, whatever it does.
    fn hindrance(&self, call: &Call, kv: &KvService) -> Option<Stop> {
        let (basics, policy) = (&call.basics, kv.machine().policy());
        let is_clear = || {
            call.client.and_then(|id| self.clients.get(&id)).is_none_or(|it| !it.peer.is_encrypted)
        };
        let is_revoked = !policy.honours(basics.caller.grant) || policy.is_locked() && is_clear();
        Some(match () {
            () if basics.has_written || matches!(call.task, Task::Done) => return None,
            () if self.is_draining => Error::Stopped.into(),
            // Clients open a stream again, and repeat another call with a new token.
            () if is_revoked && METHODS[basics.method as usize].streams_responses => {
                Error::RightsChanged.into()
            }
            () if is_revoked => Error::OldRights.into(),
            () if self.situation.is_cut_off
                && (call.needs_leader || self.situation.is_restoring) =>
            {
                Error::NoLeader.into()
            }
            () if self.situation.is_restoring => Stop::Later,
            () => return None,
        })
    }

    /// Returns the work.
    fn give_turn(
        &mut self,
        mut call: Box<Call>,
        kv: &mut KvService,
        (host, facts): (&mut dyn Host, &Facts),
        now: Instant,
    ) -> usize {
        call.basics.update_caller(kv.machine().policy());
        let (hindrance, had_written) = (self.hindrance(&call, kv), call.basics.has_written);
        let Some((id, client)) = call.client.and_then(|id| Some((id, self.clients.get_mut(&id)?)))
        else {
            self.abandon(call, kv, now);
            return 0;
        };
        client.discount(&call);
        call.basics.queued_bytes = 0;
        let (connection, peer, log, interests) =
            (&mut client.connection, &client.peer, &mut self.log, &mut self.interests);
        let mut turn = Turn {
            call: &mut call.basics,
            client: id,
            is_client_busy: client.response_bytes > 0,
            connection,
            peer,
            kv,
            log,
            interests,
            host,
            facts,
            now,
            work: 0,
        };
        let (result, work) =
            (hindrance.map_or_else(|| call.task.advance(&mut turn), Err), turn.work);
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
                // Its write may have made it miss a reason to end.
                let is_hindered = had_written && self.hindrance(&call, kv).is_some();
                self.suspend(call, is_hindered || matches!(stop, Stop::Again));
                return work;
            }
        };
        client.connection.finish(call.basics.id, result);
        client.forget(call.basics.id);
        if result.is_err() {
            self.failed += 1;
            call.client = None;
            self.abandon(call, kv, now);
        }
        work
    }

    fn suspend(&mut self, mut call: Box<Call>, is_ready: bool) {
        let (number, lag) = (call.basics.number, call.task.lag());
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
    fn abandon(&mut self, call: Box<Call>, kv: &mut KvService, now: Instant) {
        let (basics, number) = (&call.basics, call.basics.number);
        call.task.forget_interests(number, &mut self.interests);
        let is_joining =
            basics.has_written && matches!(basics.method, Method::Lock | Method::Campaign);
        let request = match (&call.task, &basics.wait) {
            (Task::Campaign(candidate), _) => candidate.resignation(),
            (_, Wait::Over(Ok(reply))) if is_joining => Candidate::new(reply.clone()).resignation(),
            (_, Wait::Pending) if is_joining => return self.suspend(call, false),
            _ => None,
        };
        if let Some(request) = request {
            self.log.resign(kv, number, request, now);
        }
    }
}
