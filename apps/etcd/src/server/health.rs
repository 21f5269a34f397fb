//! Tells whether the node can serve: etcd's probes over HTTP, gRPC's health service, and the alarm.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use etcdapi::{Method, health_check_request, health_check_response};
use http1::RequestHead;
use keyspace::CELL_BYTES;
use kv::KvMachine;

use super::host::Facts;
use super::turn::{Stop, Turn};
use crate::encode::numbers;
use crate::error::Error;
use crate::request::Fields;

/// A store is not full while one part in this many is free, even if the largest request would not fit.
const FREE_SHARE: usize = 20;
/// The values of `HealthCheckResponse.status`.
const SERVING: u64 = 1;
const NOT_SERVING: u64 = 2;
const SERVICE_UNKNOWN: u64 = 3;

/// Whether the alarm `NOSPACE` is raised. It follows from the data alone, so all nodes agree on it, and
/// nobody has to disarm it.
pub(super) fn is_full(machine: &KvMachine) -> bool {
    let capacity = machine.memory_max_bytes();
    let largest = machine.keyspace().item_cells(0, grpc::MESSAGE_MAX_BYTES) * CELL_BYTES;
    capacity.saturating_sub(machine.memory_bytes()) < largest.min(capacity / FREE_SHARE)
}

/// The response to a plain HTTP request.
pub(super) struct Page {
    pub(super) status: u16,
    pub(super) content_type: &'static str,
    pub(super) text: String,
}

impl Page {
    pub(super) fn plain(status: u16, text: &str) -> Page {
        Page { status, content_type: "text/plain; charset=utf-8", text: format!("{text}\n") }
    }

    fn json(status: u16, text: String) -> Page {
        Page { status, content_type: "application/json", text }
    }
}

/// Answers a request that is neither a call nor for metrics.
pub(super) fn page(head: &RequestHead, facts: &Facts, machine: &KvMachine) -> Page {
    let (path, query) = head.target.split_once('?').unwrap_or((&head.target, ""));
    let has = |parameter: &str| query.split('&').any(|it| it == parameter);
    let has_leader = facts.leader.is_some() || has("serializable=true");
    let unhealthy = |why| Page::json(503, format!(r#"{{"health":"false","reason":"{why}"}}"#));
    match path {
        "/version" => {
            let (server, cluster) = (facts.version, facts.version.of_cluster());
            Page::json(200, format!(r#"{{"etcdserver":"{server}","etcdcluster":"{cluster}"}}"#))
        }
        "/health" if is_full(machine) && !has("exclude=NOSPACE") => unhealthy("ALARM NOSPACE"),
        "/health" if !has_leader => unhealthy("RAFT NO LEADER"),
        "/health" => Page::json(200, r#"{"health":"true","reason":""}"#.into()),
        // As in etcd, a full store fails neither probe: a restart would not help, and deletions must arrive.
        "/livez" => Page::plain(200, "ok"),
        "/readyz" if machine.is_restoring() => Page::plain(503, "installing a snapshot"),
        "/readyz" if has_leader || has("exclude=linearizable_read") => Page::plain(200, "ok"),
        "/readyz" => Page::plain(503, "no leader"),
        _ => Page::plain(
            404,
            "this port has version 3 of etcd's API; the console is on the HTTP port",
        ),
    }
}

/// A call of gRPC's health service.
pub(super) struct Probe {
    /// Whether it asks about the server as a whole. As in etcd, single services have no health.
    is_known: bool,
    /// The last status that the client has got.
    told: Option<u64>,
}

impl Probe {
    pub(super) fn new(request: &[u8]) -> Probe {
        let is_known = Fields::of(request).bytes(health_check_request::SERVICE).is_empty();
        Probe { is_known, told: None }
    }

    /// Sends the status if it has changed. A watch never ends by itself.
    pub(super) fn advance(&mut self, turn: &mut Turn<'_>) -> Result<(), Stop> {
        let is_watch = turn.call.method == Method::HealthWatch;
        Error::UnknownService.unless(self.is_known || is_watch)?;
        turn.await_room()?;
        // Clients drop the servers that do not serve. During an ordinary election, that would be all of them.
        let awaits_election = self.told == Some(SERVING) && !turn.is_cut_off;
        let status = match self.is_known {
            false => SERVICE_UNKNOWN,
            true if turn.machine().is_restoring() => NOT_SERVING,
            true if turn.facts.leader.is_some() || awaits_election => SERVING,
            true => NOT_SERVING,
        };
        if self.told.replace(status) != Some(status) {
            let mut out = Vec::new();
            numbers(&mut out, &[(health_check_response::STATUS, status)]);
            turn.send(out);
        }
        if is_watch { Err(Stop::Later) } else { Ok(()) }
    }
}
