//! Lets Redis clients find the leader and follow it, as they do with Redis Sentinel.
//!
//! Some clients only ask again when their connection closes. So a primary that is replaced closes its
//! connections, as one of Redis does. That only happens once some client uses Sentinel.

use alloc::vec::Vec;

use base::{Duration, Instant, NodeId};
use kv::command::ServiceCommand;
use kv::sentinel::{Endpoint, Topology};
use kv::service::{Dismissal, Question};
use replica::members::Standing;

use super::Node;
use crate::settings::RESP_PORT;
use crate::state::Serving;

/// How often a node that is cut off sends away the clients that have come since, and wait in vain.
const DISMISS_EVERY: Duration = Duration::from_millis(500);
/// How far the HTTP port of a node of a local cluster is above its Redis port, on the host.
const LOCAL_HTTP_OFFSET: u16 = 1_000;

/// What this node tells clients about the primary.
#[derive(Debug, Default)]
pub(super) struct Sentinel {
    /// The leader, or during an election the previous one. `None` while this node is cut off.
    primary: Option<NodeId>,
    /// The last primary that there was.
    announced: Option<NodeId>,
    /// When to look for waiting clients again, while there is no primary.
    dismiss_at: Instant,
}

/// Where clients reach the Redis port of the node that has this URL for HTTP. If something else than the
/// launcher forwards the HTTP port, that is unknown: port 6379 of that host may belong to another program.
fn endpoint(node: NodeId, http_url: &str) -> Option<Endpoint> {
    let authority = http_url.strip_prefix("http://")?;
    let (host, port) = match authority.split_once(':') {
        None => (authority, RESP_PORT),
        Some((host @ "127.0.0.1", port)) => {
            (host, port.parse::<u16>().ok()?.checked_sub(LOCAL_HTTP_OFFSET)?)
        }
        Some(_) => return None,
    };
    Some(Endpoint { node, host: host.into(), port })
}

impl Node {
    /// Answers `SENTINEL` or `ROLE`.
    #[cold]
    pub(super) fn answer_as_sentinel(
        &mut self,
        question: Question,
        command: &ServiceCommand,
        now: Instant,
    ) {
        let Some(topology) = self.topology() else { return };
        let Some(Serving { kv, coordinator }) = self.state.serving_mut() else { return };
        let reply = if command.spec.name == "role" {
            topology.role(kv.applied().0, kv.is_sentinel_used())
        } else {
            kv.note_sentinel_client(coordinator.term());
            topology.answer(&command.arguments)
        };
        kv.handle_call_reply(question, reply, coordinator, now);
    }

    /// Follows the leader. Call this after the monitor of health has observed the node.
    pub(super) fn review_primary(&mut self, now: Instant) {
        let Some(member) = self.replica.member() else { return };
        let is_member =
            || matches!(member.members.standing(&member.raft), Standing::Voter | Standing::Learner);
        let leader = member.raft.leader().or(self.sentinel.primary);
        let primary = leader.filter(|_| self.monitor.is_connected() && is_member());
        if primary != self.sentinel.primary {
            self.switch_primary(primary);
        } else if primary.is_none() && now >= self.sentinel.dismiss_at {
            self.sentinel.dismiss_at = now + DISMISS_EVERY;
            self.state.store_mut().into_iter().for_each(|kv| kv.dismiss(Dismissal::Waiting));
        }
    }

    #[cold]
    fn switch_primary(&mut self, primary: Option<NodeId>) {
        let before = core::mem::replace(&mut self.sentinel.primary, primary);
        let previous = self.sentinel.announced;
        self.sentinel.announced = primary.or(previous);
        let Some(topology) = self.topology() else { return };
        let Some(Serving { kv, coordinator }) = self.state.serving_mut() else { return };
        if primary != previous {
            kv.announce_primary(&topology.announcements(previous), coordinator.term());
        }
        if before == Some(topology.own) {
            kv.dismiss(Dismissal::All);
        }
        self.has_moved = true;
    }

    fn topology(&self) -> Option<Topology> {
        let raft = &self.replica.member()?.raft;
        let members = Vec::from_iter(raft.configuration().members());
        let urls = self.clients.gate().nodes().iter().filter(|(node, _)| members.contains(node));
        Some(Topology {
            own: self.about.settings.id,
            primary: self.sentinel.primary,
            endpoints: urls.filter_map(|(node, url)| endpoint(*node, url)).collect(),
            quorum: raft.configuration().voters.len() / 2 + 1,
            term: raft.term().0,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_are_only_sent_to_ports_of_nodes() {
        for (url, expected) in [
            ("http://192.0.2.7", Some("192.0.2.7:6379")),
            ("http://a.example", Some("a.example:6379")),
            ("http://127.0.0.1:8102", Some("127.0.0.1:7102")),
            ("http://127.0.0.1:81", None),
            ("http://192.0.2.7:8102", None),
            ("https://a.example", None),
        ] {
            let found = endpoint(NodeId::new(2).unwrap(), url);
            assert_eq!(found.map(|it| format!("{}:{}", it.host, it.port)).as_deref(), expected);
        }
    }
}
