//! The commands of Redis Sentinel, with which clients find a primary and follow it.
//!
//! Every node is a sentinel, and the primary is the leader. Any node would serve a client, but the leader is
//! the one node whose failure all others notice, and some clients only move when they are told to.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

use base::NodeId;
use bytes::Bytes;

use crate::command::{Message, lower};
use crate::{CommandError, Reply};

/// The names of the one service. Not every name will do: clients look for theirs in a list, and in messages.
pub const SERVICES: [&str; 2] = ["coterie", "mymaster"];
/// The channel that announces a new primary. Every user may subscribe to it, and none may publish on it.
pub const SWITCH_CHANNEL: &[u8] = b"+switch-master";
/// The channel that announces that the previous primary has become a replica.
const DEMOTED_CHANNEL: &[u8] = b"+slave";
/// The further patterns to which node-redis subscribes at a sentinel, all in one command.
const OTHER_EVENTS: [&str; 5] =
    ["switch-master", "[-+]sdown", "[-+]odown", "+sentinel", "+slave-reconf-done"];

const HELP: &str =
    "SENTINEL GET-MASTER-ADDR-BY-NAME | MASTER | MASTERS | REPLICAS | SENTINELS | CKQUORUM | MYID";
const UNKNOWN_SERVICE: Reply =
    Reply::error("ERR No such master with that name: use 'coterie' or 'mymaster'");
const NO_ADDRESS: Reply = Reply::error(
    "ERR this node does not know where clients reach the Redis ports of the nodes: see coterie.urls",
);
const NO_QUORUM: Reply = Reply::error("NOQUORUM this node is not in contact with a leader");
const MANAGED: Reply = Reply::error(
    "ERR the cluster chooses its primary itself: 'raft transfer' in the shell of the leader moves it",
);

/// Whether the node announces something on this channel, which every user may then read.
pub fn is_announcement(channel: &[u8]) -> bool {
    channel == SWITCH_CHANNEL || channel == DEMOTED_CHANNEL
}

/// Whether every user may subscribe to this channel or pattern. Each message is checked on its own.
pub fn is_open_topic(name: &[u8]) -> bool {
    is_announcement(name) || OTHER_EVENTS.iter().any(|it| it.as_bytes() == name)
}

/// Where clients reach the Redis port of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Endpoint {
    /// The node.
    pub node: NodeId,
    /// An IP address or a host name.
    pub host: String,
    /// The TCP port.
    pub port: u16,
}

/// What a node knows about its cluster.
#[derive(Debug)]
pub struct Topology {
    /// This node.
    pub own: NodeId,
    /// The node for clients. `None` if this node is cut off, so that clients ask another one.
    pub primary: Option<NodeId>,
    /// The members whose addresses are known.
    pub endpoints: Vec<Endpoint>,
    /// The number of votes that elect a leader.
    pub quorum: usize,
    /// The current term, which grows with each election.
    pub term: u64,
}

impl Topology {
    /// The reply to `SENTINEL` with these arguments.
    pub fn answer(&self, arguments: &[Bytes]) -> Reply {
        let Some((name, rest)) = arguments.split_first() else {
            return CommandError::Arity("sentinel").reply();
        };
        let of_service = |answer: &dyn Fn(&'static str) -> Reply| match rest {
            [wanted] => {
                SERVICES.into_iter().find(|it| wanted == it).map_or(UNKNOWN_SERVICE, answer)
            }
            _ => CommandError::Arity("sentinel").reply(),
        };
        match &lower(name)[..] {
            b"help" | b"myid" | b"masters" if !rest.is_empty() => {
                CommandError::Arity("sentinel").reply()
            }
            b"help" => Reply::Array(vec![Reply::Simple(HELP)]),
            b"myid" => run_id(self.own).into(),
            b"failover" | b"monitor" | b"remove" | b"reset" | b"set" => MANAGED,
            _ if self.endpoint(self.primary.unwrap_or(self.own)).is_none() => NO_ADDRESS,
            b"masters" => Reply::Array(SERVICES.map(|it| self.describe_primary(it)).into()),
            // node-redis only asks the next sentinel after an error, and redis-py only after `s_down`.
            b"master" if self.primary.is_none() => NO_QUORUM,
            b"master" => of_service(&|service| self.describe_primary(service)),
            b"get-master-addr-by-name" => of_service(&|_| self.primary_address()),
            // In `INFO` every node is a master, and clients reject a replica that does.
            b"replicas" | b"slaves" => of_service(&|_| Reply::Array(Vec::new())),
            b"sentinels" => of_service(&|_| self.describe_sentinels()),
            b"ckquorum" => of_service(&|_| self.primary.map_or(NO_QUORUM, |_| Reply::Ok)),
            _ => {
                CommandError::UnknownSubcommand { command: "sentinel", name: name.clone() }.reply()
            }
        }
    }

    /// The messages that announce the primary in place of `previous`.
    pub fn announcements(&self, previous: Option<NodeId>) -> Vec<Message> {
        let Some(new) = self.primary.and_then(|it| self.endpoint(it)) else { return Vec::new() };
        // The previous one may have been removed. Clients only use the new address.
        let Endpoint { host, port, .. } = previous.and_then(|it| self.endpoint(it)).unwrap_or(new);
        let new = format!("{} {}", new.host, new.port);
        let mut messages = Vec::new();
        for name in SERVICES {
            for (channel, text) in [
                (SWITCH_CHANNEL, format!("{name} {host} {port} {new}")),
                (DEMOTED_CHANNEL, format!("slave {host}:{port} {host} {port} @ {name} {new}")),
            ] {
                messages.push(Message { channel: channel.into(), text: text.into() });
            }
        }
        messages
    }

    /// The reply to `ROLE`, on a node that has applied the log up to this index. Clients of Sentinel check it
    /// when they reconnect, so once there are any, only the primary is a master.
    pub fn role(&self, applied: u64, is_sentinel_used: bool) -> Reply {
        let offset = Reply::Integer(applied.cast_signed());
        if !is_sentinel_used || self.primary == Some(self.own) {
            return Reply::Array(vec![Reply::text("master"), offset, Reply::Array(Vec::new())]);
        }
        let (host, port, state) = match self.primary.and_then(|it| self.endpoint(it)) {
            Some(it) => (it.host.clone(), it.port, "connected"),
            None => (String::new(), 0, "connect"),
        };
        let port = Reply::Integer(port.into());
        Reply::Array(vec![Reply::text("slave"), host.into(), port, Reply::text(state), offset])
    }

    fn endpoint(&self, node: NodeId) -> Option<&Endpoint> {
        self.endpoints.iter().find(|it| it.node == node)
    }

    fn others(&self) -> impl Iterator<Item = &Endpoint> {
        self.endpoints.iter().filter(|it| it.node != self.own)
    }

    fn primary_address(&self) -> Reply {
        match self.primary.and_then(|it| self.endpoint(it)) {
            Some(it) => Reply::Array(vec![it.host.clone().into(), it.port.to_string().into()]),
            None => Reply::NilArray,
        }
    }

    /// Without a primary, the node describes itself as one that is down.
    fn describe_primary(&self, service: &str) -> Reply {
        let Some(endpoint) = self.endpoint(self.primary.unwrap_or(self.own)) else {
            return NO_ADDRESS;
        };
        let flags = if self.primary.is_some() { "master" } else { "s_down,o_down,master" };
        let mut fields = describe(service.into(), endpoint, flags);
        fields.extend([Reply::text("role-reported"), Reply::text("master")]);
        for (name, number) in [
            ("config-epoch", self.term),
            ("num-slaves", 0),
            ("num-other-sentinels", self.others().count() as u64),
            ("quorum", self.quorum as u64),
        ] {
            fields.extend([Reply::text(name), number.to_string().into()]);
        }
        Reply::Map(fields)
    }

    fn describe_sentinels(&self) -> Reply {
        let one = |it: &Endpoint| Reply::Map(describe(run_id(it.node), it, "sentinel"));
        Reply::Array(self.others().map(one).collect())
    }
}

/// The fields that primaries and sentinels have in common.
fn describe(name: String, endpoint: &Endpoint, flags: &'static str) -> Vec<Reply> {
    let mut fields = Vec::new();
    for (field, value) in [
        ("name", name),
        ("ip", endpoint.host.clone()),
        ("port", endpoint.port.to_string()),
        ("runid", run_id(endpoint.node)),
        ("flags", flags.into()),
    ] {
        fields.extend([Reply::text(field), value.into()]);
    }
    fields
}

/// Clients expect 40 digits.
fn run_id(node: NodeId) -> String {
    format!("{:040}", node.get())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resp::{Protocol, encode};

    fn topology(primary: Option<u16>) -> Topology {
        let id = |number| NodeId::new(number).unwrap();
        let endpoint = |it| Endpoint { node: id(it), host: "host".into(), port: 7_100 + it };
        let endpoints = [1, 2, 3].map(endpoint).into();
        Topology { own: id(1), primary: primary.map(id), endpoints, quorum: 2, term: 7 }
    }

    /// The reply in RESP3, without the lengths of its strings.
    fn ask(topology: &Topology, line: &'static str) -> String {
        let mut bytes = Vec::new();
        let words = Vec::from_iter(line.split_whitespace().map(Bytes::from));
        encode(&topology.answer(&words), Protocol::Resp3, &mut bytes);
        let text = String::from_utf8(bytes).unwrap();
        Vec::from_iter(text.lines().filter(|it| !it.starts_with('$'))).join(" ")
    }

    #[test]
    fn the_primary_and_the_other_sentinels_are_named() {
        let known = topology(Some(2));
        assert_eq!(ask(&known, "GET-MASTER-ADDR-BY-NAME coterie"), "*2 host 7102");
        let master = ask(&known, "master mymaster");
        assert!(master.starts_with("%10 name mymaster ip host port 7102 runid"), "{master}");
        assert!(master.contains(" flags master ") && master.contains("other-sentinels 2 quorum 2"));
        assert!(ask(&known, "masters").ends_with(&master));
        let sentinels = ask(&known, "sentinels coterie");
        assert!(sentinels.starts_with("*2 %5") && !sentinels.contains("7101"), "{sentinels}");
        assert_eq!(ask(&known, "replicas coterie"), "*0");
        assert_eq!(known.announcements(NodeId::new(3))[2].text, "mymaster host 7103 host 7102");
    }

    #[test]
    fn a_node_that_is_cut_off_names_nobody() {
        let alone = topology(None);
        assert_eq!(ask(&alone, "get-master-addr-by-name coterie"), "_");
        assert!(ask(&alone, "masters").contains("flags s_down,o_down,master"));
        assert!(ask(&alone, "master coterie").starts_with("-NOQUORUM"));
        assert!(ask(&alone, "ckquorum coterie").starts_with("-NOQUORUM"));
        assert!(alone.announcements(NodeId::new(1)).is_empty());
    }

    #[test]
    fn errors_say_what_to_do() {
        let known = topology(Some(2));
        assert!(ask(&known, "master other").contains("use 'coterie'"));
        assert!(ask(&known, "failover coterie").contains("raft transfer"));
        assert!(ask(&known, "other").contains("unknown subcommand"));
        for line in ["", "master", "masters a", "sentinels coterie a", "myid a"] {
            assert!(ask(&known, line).contains("wrong number of arguments"), "{line}");
        }
        let forwarded = Topology { endpoints: Vec::new(), ..known };
        assert!(ask(&forwarded, "masters").contains("coterie.urls"));
    }
}
