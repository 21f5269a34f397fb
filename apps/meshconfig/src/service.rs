//! Services and their instances.

use alloc::string::String;

use serde::{Deserialize, Serialize};

use crate::{Address, Callers, Labels, Location, Name};

/// The settings of a service: how its instances are reached, chosen and checked.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TrafficPolicy {
    /// What its instances speak.
    pub protocol: Protocol,
    /// For [`Protocol::Tcp`]: the port on which every node accepts its connections.
    pub port: Option<u16>,
    /// How an instance is chosen.
    pub balancing: LoadBalancingPolicy,
    /// What [`LoadBalancingPolicy::ConsistentHash`] hashes.
    pub hash_key: RequestKey,
    /// Its table.
    pub hash_table: HashTable,
    /// With it, an instance has at most this percentage of the average load; 0 is no bound.
    pub hash_load_percent: u16,
    /// The weight of a new or recovered instance rises from a tenth to all of it within this time.
    pub slow_start_ms: u32,
    /// If fewer instances than this percentage are available, health is ignored. With 0, it is ignored only
    /// if none is.
    pub panic_percent: u8,
    /// Each node uses only so many instances; 0 is all.
    pub subset_size: u16,
    /// Maximum number of requests in progress on each node; 0 is no limit.
    pub requests_max: u32,
    /// The longest time to open a connection to an instance; 0 is no limit.
    pub connect_timeout_ms: u32,
    /// See [`crate::Timeouts::response_ms`].
    pub timeout_ms: Option<u32>,
    /// See [`crate::Timeouts::try_ms`].
    pub try_timeout_ms: Option<u32>,
    /// See [`crate::Timeouts::idle_ms`].
    pub idle_timeout_ms: Option<u32>,
    /// Maximum number of its requests on one HTTP/2 connection of a client; 0 is no limit.
    pub streams_max: u32,
    /// Maximum size of the head of a request or a response.
    pub head_max_bytes: u32,
    /// Active health checks.
    pub check: HealthCheck,
    /// Detection of failures in live traffic.
    pub breaker: Breaker,
    /// Whether nodes end the TLS of its clients, instead of passing it on.
    pub terminate_tls: bool,
    /// Whether nodes reach its instances with mutual TLS. Containers do not need that.
    pub instance_tls: bool,
    /// If set, nodes reach its instances with ordinary TLS, and their certificates must have this host name.
    pub tls_server_name: Option<String>,
    /// Who may call it.
    pub callers: Callers,
}

impl Default for TrafficPolicy {
    fn default() -> TrafficPolicy {
        TrafficPolicy {
            protocol: Protocol::Http,
            port: None,
            balancing: LoadBalancingPolicy::Weighted,
            hash_key: RequestKey::Client,
            hash_table: HashTable::Maglev,
            hash_load_percent: 0,
            slow_start_ms: 0,
            panic_percent: 0,
            subset_size: 0,
            requests_max: 0,
            connect_timeout_ms: 2_000,
            timeout_ms: None,
            try_timeout_ms: None,
            idle_timeout_ms: None,
            streams_max: 0,
            head_max_bytes: 16 * 1_024,
            check: HealthCheck::default(),
            breaker: Breaker::default(),
            terminate_tls: false,
            instance_tls: false,
            tls_server_name: None,
            callers: Callers::default(),
        }
    }
}

/// What the instances of a service speak.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Protocol {
    /// HTTP/1.1.
    Http,
    /// HTTP/2 without TLS, such as gRPC.
    #[serde(alias = "grpc")]
    Http2,
    /// Anything over TCP, including TLS.
    Tcp,
}

/// How an instance is chosen.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LoadBalancingPolicy {
    /// In turn, whatever their weights.
    RoundRobin,
    /// The less busy one of two random instances, relative to their weights.
    LeastConnection,
    /// All nodes choose the same instance for the same key.
    ConsistentHash,
    /// In turn, in proportion to their weights, and without bursts.
    Weighted,
    /// Of two random instances, the one with less recent latency and fewer requests in progress.
    PeakEwma,
}

/// What identifies the user of a request. A request without it is treated as that of a random user.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RequestKey {
    /// The client's IP address.
    #[default]
    Client,
    /// Nothing: every request is on its own.
    Random,
    /// The path.
    Path,
    /// The header field with this name.
    Header(String),
    /// The cookie with this name.
    Cookie(String),
    /// The query parameter with this name.
    Query(String),
}

/// The table for consistent hashing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HashTable {
    /// Balances best.
    Maglev,
    /// Moves the fewest keys when instances change.
    Ring,
}

/// Active health checks.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct HealthCheck {
    /// Whether there are any.
    pub enabled: bool,
    /// The path for a `GET`, which must be answered with a status from 200 to 399. Without one, a check only
    /// opens a connection.
    pub path: Option<String>,
    /// Whether a check calls `grpc.health.v1.Health/Check`, which must answer `SERVING`, instead of using
    /// `path`.
    pub grpc: bool,
    /// The service that a gRPC check asks about. Without one, it asks about the server as a whole.
    pub grpc_service: Option<String>,
    /// A field of the response that must contain the ID of the instance.
    pub identity_header: Option<String>,
    /// The time between two checks of an instance whose state is certain.
    pub interval_ms: u32,
    /// The longest time for a check.
    pub timeout_ms: u32,
    /// This many successes in a row make an instance healthy again.
    pub rise: u8,
    /// This many failures in a row make an instance unhealthy.
    pub fall: u8,
}

impl Default for HealthCheck {
    fn default() -> HealthCheck {
        HealthCheck {
            enabled: true,
            path: None,
            grpc: false,
            grpc_service: None,
            identity_header: None,
            interval_ms: 1_000,
            timeout_ms: 1_200,
            rise: 2,
            fall: 2,
        }
    }
}

/// When a node stops using an instance because of its answers to live traffic. 0 turns a rule off.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Breaker {
    /// After so many attempts in a row without a response: refused, reset or timed out.
    pub local_errors: u8,
    /// After so many responses in a row with a status from 500.
    pub remote_errors: u8,
    /// An instance is ejected if less than this percentage of the attempts in the last ten seconds have
    /// succeeded.
    pub success_percent: u8,
    /// `success_percent` applies only if there were at least this many attempts.
    pub success_requests_min: u16,
    /// The time until the trial request. It doubles with each failed trial.
    pub backoff_ms: u32,
    /// The longest time until a trial request.
    pub backoff_max_ms: u32,
}

impl Default for Breaker {
    fn default() -> Breaker {
        Breaker {
            local_errors: 3,
            remote_errors: 4,
            success_percent: 50,
            success_requests_min: 20,
            backoff_ms: 1_000,
            backoff_max_ms: 30_000,
        }
    }
}

/// A program that serves requests for a service. Its ID is the key under which it is registered.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ServiceInstance {
    /// Where it listens.
    pub address: Location,
    /// How much it can do, relative to others.
    #[serde(default = "default_capacity")]
    pub capacity: u16,
    /// Its share of the traffic, if that is not its capacity. With 0 it gets none.
    #[serde(default)]
    pub weight: Option<u16>,
    /// Instances with a higher number get traffic only when those with lower ones are not enough.
    #[serde(default)]
    pub priority: u8,
    /// Its region. Nodes prefer their own, within a priority.
    #[serde(default)]
    pub region: Option<Name>,
    /// Its zone. Nodes prefer their own, within a region.
    #[serde(default)]
    pub zone: Option<Name>,
    /// What routes can select it by.
    #[serde(default)]
    pub metadata: Labels,
    /// It is removed if it is not registered again within this time.
    #[serde(default)]
    pub ttl_seconds: Option<u32>,
}

fn default_capacity() -> u16 {
    100
}

impl ServiceInstance {
    /// An instance with the defaults.
    pub fn at(address: Address) -> ServiceInstance {
        ServiceInstance {
            address: Location::Fixed(address),
            capacity: default_capacity(),
            weight: None,
            priority: 0,
            region: None,
            zone: None,
            metadata: Labels::default(),
            ttl_seconds: None,
        }
    }

    /// Its share of the traffic.
    pub fn weight(&self) -> u16 {
        self.weight.unwrap_or(self.capacity)
    }
}

/// What the health checks say about an instance.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HealthStatus {
    /// It gets traffic.
    Healthy,
    /// It gets none, unless the service is in panic.
    Unhealthy,
    /// It has answered a check with status 429, and gets traffic only when healthy instances are not enough.
    Degraded,
}

impl HealthStatus {
    /// Its name in the API.
    pub fn name(self) -> &'static str {
        match self {
            HealthStatus::Healthy => "healthy",
            HealthStatus::Unhealthy => "unhealthy",
            HealthStatus::Degraded => "degraded",
        }
    }
}
