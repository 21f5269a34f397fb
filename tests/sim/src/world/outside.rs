//! Connects the machine of the users to the nodes, and sends the HTTP requests of the final checks.

use base::limits::SCHED_LEASE_MS;
use base::{Duration, NodeId};
use net::addresses::{cluster_mac, outside_mac};
use serde_json::Value;

use super::World;
use super::event::Event;
use crate::etcd::Context;
use crate::http::{Host, Request, Response};

/// How often the users' machine works.
const TICK: Duration = Duration::from_millis(4);
/// After the faults, each goal must be reached within this time. Leases and uploads may time out first.
const CONVERGENCE: Duration = Duration::from_millis(4 * SCHED_LEASE_MS);
const POLL_EVERY: Duration = Duration::from_millis(200);

impl World {
    /// The machine of the users.
    pub(super) fn host(&mut self) -> &mut Host {
        let (mesh, users) =
            (self.mesh.as_mut().map(|it| &mut it.host), self.users.as_mut().map(|it| &mut it.host));
        mesh.or(users).or(self.clients_host.as_mut()).expect("the plan has users")
    }

    /// What the clients of the nodes' ports use.
    pub(super) fn context(&mut self) -> Context<'_> {
        let (time, is_busy) = (self.reading(), self.are_clients_busy);
        let World { users, clients_host, machines, clients, prng, counts, trace, .. } = self;
        let host = users.as_mut().map(|users| &mut users.host).or(clients_host.as_mut());
        let host = host.expect("the clients have a machine");
        Context { host, machines, clients, prng, counts, trace, time, is_busy }
    }

    /// Lets the users work, and sends their frames.
    pub(super) fn serve_users(&mut self) {
        let id = self.anyone();
        let now = self.now;
        let are_busy = self.are_clients_busy;
        let id = self.machine(id).is_ready().then_some(id);
        if let Some(mesh) = &mut self.mesh {
            mesh.advance(id.filter(|_| are_busy), now);
        } else if self.users.is_some() {
            self.users().advance(id, are_busy, now);
            self.serve_streams(id.filter(|_| are_busy));
        }
        if self.plan.has_port_clients() {
            self.host().stack.poll(now);
        }
        self.serve_etcd();
        self.serve_queues();
        for frame in self.host().flush(now) {
            let is_for = |id: &NodeId| {
                frame[0] == 0xff
                    || [outside_mac(*id), cluster_mac(*id)]
                        .iter()
                        .any(|it| frame.starts_with(&it.0))
            };
            for to in self.ids().filter(is_for) {
                let bytes = frame.to_vec();
                self.queue.push(now, Event::Arrival { from: None, to, bytes });
            }
        }
        self.queue.push(now + TICK, Event::Users);
    }

    /// Repeats an attempt until it succeeds, which it must in time.
    pub(super) fn eventually<T>(&mut self, attempt: impl Fn(&mut World) -> Result<T, String>) -> T {
        let end = self.now + CONVERGENCE;
        loop {
            match attempt(self) {
                Ok(result) => return result,
                Err(problem) => assert!(self.now < end, "liveness: {problem}"),
            }
            self.run_for(POLL_EVERY);
        }
    }

    pub(super) fn get(&mut self, id: NodeId, path: &str) -> Result<Value, String> {
        let Response { status, body } = self.fetch(id, &Request::new(format!("GET {path}")));
        let report = serde_json::from_slice(&body).ok().filter(|_| status == 200);
        report.ok_or_else(|| format!("node {id} answers {path} with {status}"))
    }

    pub(super) fn fetch(&mut self, id: NodeId, request: &Request) -> Response {
        let now = self.now;
        let mut call = self.host().call(id, request, now);
        loop {
            let now = self.now;
            if let Some(response) = self.host().advance(&mut call, now) {
                return response;
            }
            self.run_for(TICK);
        }
    }
}
