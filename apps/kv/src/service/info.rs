//! `INFO`: the state of the node, in the sections and fields that Redis clients and dashboards expect.

use alloc::format;
use alloc::string::String;
use core::fmt;

use base::LogIndex;
use bytes::Bytes;
use sessions::Coordinator;

use super::KvService;
use super::local::REDIS_VERSION;
use crate::command::lower;
use crate::resp::Reply;

const SECONDS_PER_DAY: u64 = 86_400;

/// Facts about the node that the service does not know itself. Unknown values are zero or empty.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct InfoFacts {
    /// The version of the image.
    pub version: &'static str,
    /// The TCP port for clients.
    pub port: u16,
    /// The role of the node in its cluster.
    pub role: Role,
    /// Number of voting members.
    pub voters: usize,
    /// The index of the last log entry.
    pub last_index: LogIndex,
    /// The index of the last entry that is durable on this node's disk.
    pub persisted_index: LogIndex,
    /// The index of the last committed entry.
    pub commit_index: LogIndex,
    /// Size of the log on disk, in bytes.
    pub log_bytes: u64,
    /// Maximum size of the log on disk, in bytes.
    pub log_bytes_max: u64,
    /// Allocated heap memory, in bytes.
    pub heap_bytes: u64,
    /// Maximum number of connections.
    pub clients_max: usize,
    /// Connections that were refused because there were too many.
    pub rejected_connections: u64,
}

/// The role of a node in its cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Role {
    /// The node follows a leader, or waits for one.
    #[default]
    Follower,
    /// The node is a candidate in an election.
    Candidate,
    /// The node is the leader.
    Leader,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Role::Follower => "follower",
            Role::Candidate => "candidate",
            Role::Leader => "leader",
        })
    }
}

/// A section: its name, and the function that renders it.
type Section = (&'static str, fn(&KvService, &Coordinator) -> String);

const SECTIONS: &[Section] = &[
    ("server", server),
    ("clients", clients),
    ("memory", memory),
    ("persistence", persistence),
    ("stats", stats),
    ("replication", replication),
    ("cluster", |_, _| "cluster_enabled:0\r\n".into()),
    ("keyspace", keyspace),
];

/// Renders the requested sections in a fixed order. `wanted` selects all sections if it is empty or contains
/// `all`, `default` or `everything`.
pub fn render(service: &KvService, coordinator: &Coordinator, wanted: &[Bytes]) -> Reply {
    let is_wanted = |name: &str| {
        wanted.is_empty()
            || wanted.iter().any(|word| {
                let word = lower(word);
                word == name.as_bytes() || matches!(&word[..], b"all" | b"default" | b"everything")
            })
    };
    let mut text = String::new();
    for (name, section) in SECTIONS.iter().filter(|(name, _)| is_wanted(name)) {
        if !text.is_empty() {
            text.push_str("\r\n");
        }
        let (first, rest) = name.split_at(1);
        text.push_str(&format!("# {}{rest}\r\n", first.to_ascii_uppercase()));
        text.push_str(&section(service, coordinator));
    }
    Reply::Text(text.into())
}

fn server(service: &KvService, coordinator: &Coordinator) -> String {
    let uptime_secs = service.now.since(service.started_at).as_millis() / 1000;
    format!(
        "redis_version:{REDIS_VERSION}\r\n\
         redis_mode:standalone\r\n\
         os:Coterie\r\n\
         process_id:1\r\n\
         run_id:{:020}{:020}\r\n\
         coterie_version:{}\r\n\
         node:{}\r\n\
         epoch:{}\r\n\
         arch_bits:{}\r\n\
         tcp_port:{}\r\n\
         server_time_usec:{}\r\n\
         uptime_in_seconds:{uptime_secs}\r\n\
         uptime_in_days:{}\r\n",
        coordinator.config().id.get(),
        coordinator.config().epoch,
        service.facts.version,
        coordinator.config().id,
        coordinator.config().epoch,
        usize::BITS,
        service.facts.port,
        coordinator.clock().unix_ms(service.now).saturating_mul(1000),
        uptime_secs / SECONDS_PER_DAY,
    )
}

fn clients(service: &KvService, _: &Coordinator) -> String {
    let blocked = service.waiting.len() + service.blocking.commands.len();
    format!(
        "connected_clients:{}\r\n\
         maxclients:{}\r\n\
         client_buffers:{}\r\n\
         client_buffers_max:{}\r\n\
         blocked_clients:{blocked}\r\n",
        service.connections,
        service.facts.clients_max,
        service.client_bytes(),
        service.client_bytes_max(),
    )
}

fn memory(service: &KvService, _: &Coordinator) -> String {
    format!(
        "used_memory:{}\r\n\
         used_memory_human:{}K\r\n\
         maxmemory:{}\r\n\
         maxmemory_policy:noeviction\r\n\
         used_memory_heap:{}\r\n",
        service.machine.memory_bytes(),
        service.machine.memory_bytes() / 1024,
        service.machine.memory_max_bytes(),
        service.facts.heap_bytes,
    )
}

fn persistence(service: &KvService, _: &Coordinator) -> String {
    let facts = &service.facts;
    format!(
        "loading:0\r\n\
         aof_enabled:1\r\n\
         log_last_index:{}\r\n\
         log_persisted_index:{}\r\n\
         log_bytes:{}\r\n\
         log_bytes_max:{}\r\n",
        facts.last_index, facts.persisted_index, facts.log_bytes, facts.log_bytes_max,
    )
}

fn stats(service: &KvService, coordinator: &Coordinator) -> String {
    let (counters, machine) = (service.counters(coordinator), service.machine.counters());
    format!(
        "total_connections_received:{}\r\n\
         total_commands_processed:{}\r\n\
         rejected_connections:{}\r\n\
         keyspace_hits:{}\r\n\
         keyspace_misses:{}\r\n\
         pubsub_channels:{}\r\n\
         pubsub_patterns:{}\r\n\
         refused_requests:{}\r\n\
         total_reads:{}\r\n\
         read_rounds:{}\r\n\
         total_writes:{}\r\n\
         repeated_writes:{}\r\n\
         relayed_writes:{}\r\n\
         timed_out_commands:{}\r\n\
         expired_keys:{}\r\n\
         evicted_keys:0\r\n\
         evicted_clients:{}\r\n",
        counters.clients_opened,
        counters.commands,
        service.facts.rejected_connections,
        counters.hits,
        counters.misses,
        service.topics.channels,
        service.topics.patterns,
        counters.refused,
        counters.reads,
        counters.read_rounds,
        machine.executed,
        machine.repeated,
        counters.relayed,
        counters.timed_out,
        machine.expired,
        counters.evicted,
    )
}

/// Every node accepts all commands, so clients see each one as a `master`. The fields of the cluster follow.
fn replication(service: &KvService, coordinator: &Coordinator) -> String {
    let leader = coordinator.leader().map_or(String::from("none"), |leader| format!("{leader}"));
    format!(
        "role:master\r\n\
         connected_slaves:0\r\n\
         raft_role:{}\r\n\
         raft_leader:{leader}\r\n\
         raft_term:{}\r\n\
         raft_voters:{}\r\n\
         raft_commit_index:{}\r\n\
         raft_applied_index:{}\r\n\
         writes_in_flight:{}\r\n",
        service.facts.role,
        coordinator.term(),
        service.facts.voters,
        service.facts.commit_index,
        service.machine.applied(),
        coordinator.writes(),
    )
}

fn keyspace(service: &KvService, _: &Coordinator) -> String {
    let keyspace = service.machine.keyspace();
    let line = |database| {
        let (keys, expires) = (keyspace.len_of(database), keyspace.deadlines_of(database));
        (keys > 0).then(|| format!("db{database}:keys={keys},expires={expires},avg_ttl=0\r\n"))
    };
    (0..acl::DATABASES).filter_map(line).collect()
}
