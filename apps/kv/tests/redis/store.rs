//! The service of a cluster with one node, behind its connections.

use std::collections::VecDeque;

use base::{Instant, LogIndex, NodeId, Term};
use kv::Connection;
use kv::command::Write;
use kv::machine::{Order, PREFIX_BYTES, RequestId, Stamp};
use kv::service::ClientId;
use kv::testing::{Fixture, Output};
use kvproto::APPLICATIONS_VERSION;
use sessions::Config;

use crate::peer::{CONNECTIONS, Peer, SUBSCRIBER};
use crate::reply::Reply;
use crate::server::unix_ms;

/// The cluster's clock is this much ahead of the calendar. No reply may depend on that.
const AHEAD_MS: u64 = 50_000_000;

/// An empty store with its connections.
pub struct Store {
    service: Fixture,
    /// Each with the bytes that it has sent.
    connections: [(Connection, VecDeque<u8>); CONNECTIONS],
    started_ms: u64,
    /// What the subscriber has sent to become one.
    subscription: Vec<u8>,
}

impl Store {
    pub fn new() -> Store {
        let (id, now, started_ms) = (NodeId::new(1).unwrap(), Instant::ORIGIN, unix_ms());
        let mut service = Fixture::new(Config { id, epoch: 2 }, started_ms, now);
        service.handle_settings(
            LogIndex(1),
            kv::machine::supported_settings(APPLICATIONS_VERSION, 16 << 20, 64 << 20),
            now,
        );
        let order =
            Order { id: RequestId { origin: id, epoch: 1, sequence: 1 }, after: 0, low_water: 1 };
        let stamp =
            Stamp { time_ms: started_ms + AHEAD_MS, offset_ms: Some(-AHEAD_MS.cast_signed()) };
        let entry = Write::Flush.draft(None).entry(order, stamp, [0; PREFIX_BYTES]);
        service.handle_applied(LogIndex(2), &entry.slice(PREFIX_BYTES..), now);
        service.handle_leader(Some(id), Term(1), now);
        let address = "10.0.2.2:40000".parse().unwrap();
        let open =
            |id| (Connection::open(ClientId(id), address, &mut service, now), VecDeque::new());
        // The subscriber has the highest number, because it gets the next one when it connects again.
        let connections = [1, 5, 2, 3, 4].map(open);
        Store { connections, service, started_ms, subscription: Vec::new() }
    }

    /// Commits all writes, and sends all replies. Returns the client that the service closes.
    fn take_turn(&mut self, now: Instant) -> Option<ClientId> {
        let (service, mut closed) = (&mut self.service, None);
        while let Some(output) = service.poll_output(now) {
            let applied = service.applied();
            match output {
                Output::Log(sessions::Output::Propose { payload, .. }) => {
                    service.handle_applied(applied.next(), &payload.slice(PREFIX_BYTES..), now);
                    service.check_invariants();
                    while service.reclaim() {}
                }
                Output::Log(sessions::Output::ReadIndex { context }) => {
                    service.handle_read_ready(context, applied, now)
                }
                Output::Service(kv::service::Output::Ready { .. })
                | Output::Service(kv::service::Output::Broadcast { .. }) => {}
                Output::Service(kv::service::Output::Close { client }) => closed = Some(client),
                other => panic!("{other:?}"),
            }
        }
        for (connection, sent) in &mut self.connections {
            // Little room, so that replies are cut at all kinds of places.
            while let bytes @ [_, ..] = connection.transmit(23, service, now) {
                sent.extend(bytes);
                let count = bytes.len();
                connection.sent(count);
            }
        }
        closed
    }

    /// Unlike Redis, the store tells of `FLUSHALL` by ending the connection. Other messages must be equal.
    fn subscribe_again(&mut self, id: ClientId, now: Instant) {
        let new = Connection::open(id, "10.0.2.2:40001".parse().unwrap(), &mut self.service, now);
        let (old, mut sent) =
            std::mem::replace(&mut self.connections[SUBSCRIBER], (new, VecDeque::new()));
        old.close(&mut self.service, now);
        let error = sent.split_off(sent.iter().rposition(|byte| *byte == b'-').unwrap());
        assert!(Vec::from(error).starts_with(b"-ERR disconnected: FLUSH"));
        for line in std::mem::take(&mut self.subscription).split_inclusive(|byte| *byte == b'\n') {
            self.send(SUBSCRIBER, line);
        }
        self.connections[SUBSCRIBER].1 = sent;
    }
}

impl Peer for Store {
    fn send(&mut self, connection: usize, request: &[u8]) {
        let now = Instant::from_millis(unix_ms().saturating_sub(self.started_ms));
        if connection == SUBSCRIBER && !request.starts_with(b"PING") {
            self.subscription.extend(request);
        }
        let taken = self.service.receive(&mut self.connections[connection].0, request, now);
        assert_eq!(taken, request.len());
        let mut closed = self.take_turn(now);
        // The service pauses after costly commands.
        while self.service.poll_timeout().is_some_and(|at| at <= now) {
            self.service.handle_timeout(now);
            closed = closed.or(self.take_turn(now));
        }
        if let Some(ClientId(id)) = closed {
            self.subscribe_again(ClientId(id + 1), now);
        }
    }

    fn receive(&mut self, connection: usize) -> Reply {
        Reply::read(&mut self.connections[connection].1)
    }

    fn has_reply(&mut self, connection: usize) -> bool {
        !self.connections[connection].1.is_empty()
    }
}
