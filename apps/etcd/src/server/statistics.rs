//! Counts the calls of each method, and queues the requests for `/metrics`, which only the node can answer.

use alloc::collections::VecDeque;

use base::Instant;
use etcdapi::Method;
use grpc::{CallId, Code};
use histogram::Durations;
use kv::service::ClientId;

use super::Server;

/// How many requests for metrics may wait at a node.
const SCRAPES_MAX: usize = 16;

/// The calls of one method.
#[derive(Clone, Copy, Debug, Default)]
pub struct MethodCounts {
    /// Calls that have begun.
    pub started: u64,
    /// Calls that have ended, by the number of their status code. Success has the number 0.
    pub handled: [u64; Code::NAMES.len()],
    /// How long those calls have taken.
    pub durations: Durations,
}

/// What the server keeps for the metrics.
#[derive(Default)]
pub(super) struct Statistics {
    methods: [MethodCounts; Method::ALL.len()],
    scrapes: VecDeque<(ClientId, CallId)>,
}

impl Statistics {
    pub(super) fn note_start(&mut self, method: Method) {
        self.methods[method as usize].started += 1;
    }

    /// Counts the end of a call, with the code of its failure if it has one.
    pub(super) fn note_end(
        &mut self,
        method: Method,
        failure: Option<Code>,
        began: Instant,
        now: Instant,
    ) {
        let counts = &mut self.methods[method as usize];
        counts.handled[failure.map_or(0, |code| code as usize)] += 1;
        counts.durations.record(now.since(began).as_nanos());
    }

    /// Lets a request for metrics wait. Returns whether there was room.
    pub(super) fn queue_scrape(&mut self, client: ClientId, call: CallId) -> bool {
        let has_room = self.scrapes.len() < SCRAPES_MAX;
        if has_room {
            self.scrapes.push_back((client, call));
        }
        has_room
    }
}

impl Server {
    /// The calls of each method, in the order of [`etcdapi::METHODS`].
    pub fn method_counts(&self) -> &[MethodCounts] {
        &self.statistics.methods
    }

    /// Whether a client waits for [`Server::answer_scrape`].
    #[inline]
    pub fn has_scrape(&self) -> bool {
        !self.statistics.scrapes.is_empty()
    }

    /// Answers the oldest request for `/metrics`.
    pub fn answer_scrape(&mut self, content_type: &str, page: &str) {
        if let Some((id, call)) = self.statistics.scrapes.pop_front()
            && let Some(client) = self.clients.get_mut(&id)
        {
            client.connection.respond(call, 200, content_type, page.as_bytes());
            self.touched.push(id);
        }
    }
}
